//! Tests that a cluster that has lost all of its data is restored from its backup.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::{
    backup::{self, Plan},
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
