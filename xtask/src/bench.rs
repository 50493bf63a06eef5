//! `bench`: compares a release build with a real etcd, and writes the performance page. The etcd is
//! the one that `REAL_ETCD` names, or else 3.5 from Debian.

use anyhow::Result;

use crate::{
    peers,
    shell::{command, root, run as sh},
};

/// Builds, fetches, compares, draws, writes. `options` go to `oxetcd bench compare`.
pub(crate) fn run(options: &[String]) -> Result<()> {
    let etcd = std::env::var_os("REAL_ETCD").map_or_else(peers::etcd_35, |path| Ok(path.into()))?;
    // Optimized as a whole, like the files of a release.
    let mut build = command("cargo");
    sh(build.env("CARGO_PROFILE_RELEASE_LTO", "fat").args(["build", "--release", "-p", "oxetcd"]))?;
    let oxetcd = root().join("target/release/oxetcd");
    let (json, plots) = (root().join("target/compare.json"), root().join("target/plots"));
    let mut compare = command(&oxetcd);
    compare.args(["bench", "compare", "--oxetcd"]).arg(&oxetcd).arg("--etcd").arg(&etcd);
    sh(compare.arg("--json").arg(&json).args(options))?;
    sh(command(&oxetcd).args(["bench", "plot"]).arg(&json).arg("--dir").arg(plots))?;
    sh(command(&oxetcd).args(["bench", "page"]).arg(&json))
}
