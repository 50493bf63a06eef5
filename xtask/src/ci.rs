//! `ci` and `codegen`: the checks of CI other than tests.

use anyhow::Result;

use crate::{
    bans,
    shell::{command, run as sh},
    tidy,
};

/// Checks formatting, lints, the bans, `tidy` and the generated code.
pub(crate) fn run() -> Result<()> {
    sh(command("cargo").args(["fmt", "--all", "--check"]))?;
    sh(command("cargo").args(["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]))?;
    bans::test()?;
    tidy::run()?;
    codegen(true)
}

/// Writes or checks the generated protocol code. The generator has its own workspace, and builds
/// into this project's target directory.
pub(crate) fn codegen(check: bool) -> Result<()> {
    let mut generate = command("cargo");
    generate.args(["run", "--quiet", "--manifest-path", "tools/codegen/Cargo.toml"]);
    generate.env("CARGO_TARGET_DIR", crate::shell::root().join("target"));
    if check {
        generate.args(["--", "--check"]);
    }
    sh(&mut generate)
}
