//! `torture`: the model-based test of real members (`docs/internals/torture.md`).

use anyhow::Result;

use crate::shell::{oxetcd_under_test, run as sh, test_program};

/// Runs the program `torture` with these options, on an optimized build unless a binary is named.
pub(crate) fn run(options: &[String]) -> Result<()> {
    let mut torture = test_program("torture")?;
    if !options.iter().any(|option| option.starts_with("--binary") || option == "--help") {
        torture.arg("--binary").arg(oxetcd_under_test()?);
    }
    sh(torture.args(options))
}
