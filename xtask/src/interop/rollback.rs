//! Tests a migration from etcd to oxetcd and the rollback, with each release that `export` supports.

use std::{env, path::Path};

use anyhow::Result;

use crate::shell::{run as sh, test_program};

/// Requests per second. Three unoptimized members must keep up with them on two cores.
const RATE: &str = "150";

/// Runs the test with etcd 3.5, and with the binaries that `LATER_ETCD` lists in the format of `PATH`.
/// Debian has no later release.
pub(super) fn run(etcd_35: &Path, oxetcd: &Path) -> Result<()> {
    migrate_and_roll_back(etcd_35, oxetcd)?;
    let later = env::var_os("LATER_ETCD").filter(|list| !list.is_empty());
    later
        .iter()
        .flat_map(env::split_paths)
        .try_for_each(|etcd| migrate_and_roll_back(&etcd, oxetcd))
}

fn migrate_and_roll_back(etcd: &Path, oxetcd: &Path) -> Result<()> {
    let mut program = test_program("way_back")?;
    sh(program.args(["--rate", RATE, "--etcd"]).arg(etcd).arg("--oxetcd").arg(oxetcd))
}
