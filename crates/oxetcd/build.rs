//! Finds the commit that is being built, for `--version`, the metrics and `etcdctl doctor`.
//!
//! This is the last crate of the build, so a new commit compiles no other crate again.

use std::{env, path::Path, process::Command};

fn main() {
    println!("cargo::rerun-if-env-changed=OXETCD_GIT_SHA");
    if let Some(commit) = env::var("OXETCD_GIT_SHA").ok().or_else(commit_of_clone) {
        println!("cargo::rustc-env=OXETCD_GIT_SHA={commit}");
    }
}

/// Returns the commit that is checked out, followed by `-dirty` if files have changed since.
fn commit_of_clone() -> Option<String> {
    let root = Path::new("../..");
    // Unpacked sources may lie inside another project's repository.
    if !root.join(".git").exists() {
        return None;
    }
    // Every commit and checkout changes one of the first two.
    let head = git(root, &["rev-parse", "--git-path", "HEAD"])?;
    let reflog = git(root, &["rev-parse", "--git-path", "logs/HEAD"])?;
    for name in [&head, &reflog, "crates", "Cargo.toml", "Cargo.lock"] {
        let path = root.join(name);
        // Cargo would run this script for every build if a path were missing.
        if path.exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    git(root, &["describe", "--always", "--dirty", "--abbrev=7", "--exclude=*"])
}

fn git(root: &Path, args: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(root).args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
