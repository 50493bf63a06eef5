//! Tests that a cluster that has lost all of its data is restored from its backup.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::{
    backup::{self, Plan},
    binary::Binary,
    cluster::{Cluster, Options},
};

#[test]
fn a_lost_cluster_is_restored_to_a_given_second() -> Result<()> {
    let bucket = tempfile::tempdir()?;
    let url = format!("file://{}/backups", bucket.path().display());
    let options = Options::under_test(3)?.flag(&format!("--backup-url={url}"));
    let plan =
        Plan { url, clients: 8, pause: Duration::from_millis(10), calm: Duration::from_secs(2) };
    let summary = Cluster::with(options, async move |cluster| backup::run(cluster, &plan).await)?;
    println!("{summary}");
    ensure!(summary.before > 0, "there was nothing to lose");
    ensure!((summary.missing, summary.extra) == (0, 0), "{summary}");
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn etcd_and_its_own_tools_take_over_a_snapshot_of_a_restored_member() -> Result<()> {
    let etcd = Binary::reference_3_5()?;
    let bucket = tempfile::tempdir()?;
    let url = format!("file://{}/backups", bucket.path().display());
    let flag = format!("--backup-url={url}");
    let plan =
        Plan { url, clients: 2, pause: Duration::from_millis(10), calm: Duration::from_secs(1) };
    let enable_backup = |cluster: &mut Cluster| cluster.member(0).oxetcd_flags.push(flag);
    Cluster::with_prepared(Options::under_test(1)?, enable_backup, async |cluster| {
        let summary = backup::run(cluster, &plan).await?;
        ensure!(summary.before > 0, "there was nothing to lose");
        backup::hand_to_etcd(cluster, &etcd).await
    })
}
