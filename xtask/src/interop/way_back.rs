//! The journey from etcd to oxetcd and back, with each release that data dirs are exported for.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use super::go;
use crate::shell::{command, root, run as sh};

/// The Go module of etcd's server.
const SERVER: &str = "go.etcd.io/etcd/server/v3";
/// Releases that Debian does not carry.
const FROM_SOURCE: [&str; 2] = ["3.6.17", "3.7.4"];

/// Runs the journey with this etcd 3.5 and, where there is a Go to build them, with 3.6 and 3.7.
pub(super) fn run(etcd_35: &Path, oxetcd: &Path) -> Result<()> {
    journey(etcd_35, oxetcd)?;
    for release in FROM_SOURCE {
        if !go::is_present() {
            println!("way back to etcd {release}: skipped, there is no Go that builds it");
            continue;
        }
        journey(&build(release).with_context(|| format!("build etcd {release}"))?, oxetcd)?;
    }
    Ok(())
}

fn journey(etcd: &Path, oxetcd: &Path) -> Result<()> {
    let mut cargo = command("cargo");
    cargo.args(["run", "--quiet", "--package", "cluster", "--bin", "way_back", "--"]);
    sh(cargo.arg("--etcd").arg(etcd).arg("--oxetcd").arg(oxetcd))
}

/// Builds a release, without optimization: that is faster, and etcd's speed is not measured here.
fn build(release: &str) -> Result<PathBuf> {
    let folder = root().join("target/peers").join(release);
    let etcd = folder.join("etcd");
    if !etcd.exists() {
        fs::create_dir_all(&folder)?;
        fs::write(
            folder.join("go.mod"),
            format!("module peer\ngo 1.26\nrequire {SERVER} v{release}\n"),
        )?;
        let mut go = command("go");
        go.current_dir(&folder).env("GOTOOLCHAIN", "local").env("CGO_ENABLED", "0");
        go.args(["build", "-mod=mod", "-buildvcs=false", "-gcflags=all=-N -l -dwarf=false"]);
        sh(go.args(["-ldflags=-s -w", "-o", "etcd", SERVER]))?;
    }
    Ok(etcd)
}
