//! `upgrade`: tests a rolling upgrade from the build of another commit.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result};

use crate::shell::{command, oxetcd_under_test, root, run as sh, test_program};

/// The commit to upgrade from, unless another is named. It is that of the last release, 0.1.0.
const EARLIER: &str = "98fafdee";

/// Builds both commits, and upgrades a cluster of three and a single member. `options` may start
/// with a commit, and the rest go to the program `upgrade`. `OXETCD_BIN` may name a binary of this
/// release.
pub(crate) fn run(options: &[String]) -> Result<()> {
    let (commit, options) = match options.split_first() {
        Some((commit, options)) if !commit.starts_with('-') => (commit.as_str(), options),
        _ => (EARLIER, options),
    };
    let from = earlier(commit).with_context(|| format!("build {commit}"))?;
    let to = oxetcd_under_test()?;
    // These options act while the releases are mixed, which they never are in a single member.
    let is_mixed = options.iter().any(|it| it == "--faults" || it.starts_with("--heal"));
    let sizes: &[&str] = if is_mixed { &["3"] } else { &["3", "1"] };
    for &members in sizes {
        let mut upgrade = test_program("upgrade")?;
        upgrade.arg("--from").arg(&from).arg("--to").arg(&to);
        sh(upgrade.args(["--members", members]).args(options))?;
    }
    Ok(())
}

/// Builds a commit in a temporary worktree, and returns the path of its binary.
fn earlier(commit: &str) -> Result<PathBuf> {
    let place = root().join("target/earlier").join(commit);
    let binary = place.join("oxetcd");
    if binary.exists() {
        return Ok(binary);
    }
    let tree = place.join("tree");
    if !tree.exists() {
        sh(command("git").args(["worktree", "add", "--detach"]).arg(&tree).arg(commit))?;
    }
    let mut build = command("cargo");
    build
        .args(["build", "--locked", "--release", "-p", "oxetcd", "--target-dir"])
        .arg(place.join("target"));
    sh(build.current_dir(&tree))?;
    fs::copy(place.join("target/release/oxetcd"), &binary).context("keep the binary")?;
    sh(command("git").args(["worktree", "remove", "--force"]).arg(&tree))?;
    fs::remove_dir_all(place.join("target")).context("remove what was built beside it")?;
    Ok(binary)
}
