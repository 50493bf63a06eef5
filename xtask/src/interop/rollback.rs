//! The journey from etcd to oxetcd and back, with each release that data dirs are exported for.

use std::{env, path::Path};

use anyhow::Result;

use crate::shell::{run as sh, test_program};

/// Requests per second. Three unoptimized members must keep up with them on two cores.
const RATE: &str = "150";

/// Runs the journey with this etcd 3.5, and with the binaries that `LATER_ETCD` lists like `PATH`:
/// Debian carries no later release.
pub(super) fn run(etcd_35: &Path, oxetcd: &Path) -> Result<()> {
    journey(etcd_35, oxetcd)?;
    let later = env::var_os("LATER_ETCD").filter(|list| !list.is_empty());
    later.iter().flat_map(env::split_paths).try_for_each(|etcd| journey(&etcd, oxetcd))
}

fn journey(etcd: &Path, oxetcd: &Path) -> Result<()> {
    let mut journey = test_program("way_back")?;
    sh(journey.args(["--rate", RATE, "--etcd"]).arg(etcd).arg("--oxetcd").arg(oxetcd))
}
