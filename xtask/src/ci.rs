//! `ci` and `codegen`: the checks of CI other than tests.

use anyhow::Result;

use crate::{
    bans,
    shell::{command, program, run as sh},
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

/// Writes or checks the generated protocol code.
pub(crate) fn codegen(check: bool) -> Result<()> {
    // The rest of the workspace may not compile until the code is generated.
    let mut generate = program("codegen", &["-p", "codegen"])?;
    sh(generate.args(check.then_some("--check")))
}
