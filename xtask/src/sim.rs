//! Runs the simulator, and the mutants that it must catch.

use anyhow::Result;

use crate::shell::{command, root, run as sh};

/// Runs the simulator with `args`. `--release` selects the profile `sim`, in which a panic fails
/// only its own seed. That build includes the mutants, switched off, so that `mutants` can reuse
/// it.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let mut cargo = command("cargo");
    cargo.args(["run", "--quiet", "-p", "sim"]);
    if args.iter().any(|arg| arg == "--release") {
        cargo.args(["--profile", "sim", "--features", "switch"]);
    }
    cargo.arg("--").args(args.iter().filter(|arg| *arg != "--release"));
    sh(&mut cargo)
}

/// Runs seeds with each mutant until one fails. Without `--mutant`, it also writes the table.
pub(crate) fn mutants(args: &[String]) -> Result<()> {
    let mut cargo = command("cargo");
    cargo.args(["run", "--quiet", "-p", "sim", "--profile", "sim", "--features", "switch", "--"]);
    if !args.iter().any(|arg| arg == "--seeds") {
        cargo.args(["--seeds", "3000"]);
    }
    if !args.iter().any(|arg| arg == "--mutant" || arg == "--table") {
        cargo.arg("--table").arg(root().join("docs/internals/mutants.md"));
    }
    sh(cargo.args(args))
}
