//! Checks that the README's two commands compile each crate once, and that a release has none of
//! the features that this takes.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::shell::{capture, command};

/// The crate that enables the features of the tests.
pub(crate) const CRATE: &str = "test-features";

/// Reports each crate that the tests compile again, and a release that has the tests' features.
pub(crate) fn check(findings: &mut Vec<String>) -> Result<()> {
    let tested = crates(&["--workspace"])?;
    let run = crates(&["--edges=no-dev", "--features=dev"])?;
    for other in run.difference(&tested).filter(|line| !line.starts_with("oxetcd ")) {
        findings.push(format!(
            "the tests add features to {other}: enable them in crates/testing/{CRATE}/Cargo.toml"
        ));
    }

    if crates(&["--edges=no-dev"])?.iter().any(|line| line.starts_with(CRATE)) {
        findings.push(format!("a release may not depend on {CRATE}"));
    }
    Ok(())
}

/// Returns a line for each crate of a build, with its version and features.
fn crates(selection: &[&str]) -> Result<BTreeSet<String>> {
    let mut tree = command("cargo");
    tree.args(["tree", "--locked", "--color=never", "--prefix=none", "--format={p} [{f}]"]);
    let lines = capture(tree.args(selection))?;
    Ok(lines.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}
