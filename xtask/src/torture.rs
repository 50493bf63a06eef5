//! `torture`: the model-based test of the release binary (`docs/internals/torture.md`).

use anyhow::Result;

use crate::shell::{build_oxetcd, run as sh, test_program};

/// Runs the program `torture` with these options, on a release build unless they name a binary.
pub(crate) fn run(options: &[String]) -> Result<()> {
    let mut torture = test_program("torture")?;
    if !options.iter().any(|option| option.starts_with("--binary") || option == "--help") {
        torture.arg("--binary").arg(build_oxetcd()?);
    }
    sh(torture.args(options))
}
