//! Runs the simulator, and the mutants that it must catch.

use anyhow::Result;

use crate::shell::{build_optimized, command, program, root, run as sh};

/// Runs the simulator with `args`. `--release` selects the profile `optimized`.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let mut sim = match args.iter().any(|arg| arg == "--release") {
        true => command(build_optimized("sim")?),
        false => program("sim", &["-p", "sim"])?,
    };
    sh(sim.args(args.iter().filter(|arg| *arg != "--release")))
}

/// Runs seeds with each mutant until one fails. Without `--mutant`, it also writes the table.
pub(crate) fn mutants(args: &[String]) -> Result<()> {
    let mut sim = command(build_optimized("sim")?);
    if !args.iter().any(|arg| arg == "--seeds") {
        sim.args(["--seeds", "3000"]);
    }
    if !args.iter().any(|arg| arg == "--mutant" || arg == "--table") {
        sim.arg("--table").arg(root().join("docs/internals/mutants.md"));
    }
    sh(sim.args(args))
}
