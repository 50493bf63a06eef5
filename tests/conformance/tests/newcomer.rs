//! Tests the advice for a member that should join a cluster, but is started with
//! `--initial-cluster-state=new`.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use conformance::{
    member::{Binary, Member},
    plain::call,
};

#[tokio::test]
async fn a_new_member_that_would_bootstrap_the_cluster_prints_how_to_join_it() -> Result<()> {
    let running = Member::under_test(&[]).await;
    let listed = call(&running, "/v3/cluster/member/list", "{}").await?.body;
    let listed: serde_json::Value = serde_json::from_str(&listed)?;
    let first = listed["members"][0]["peerURLs"][0].as_str().context("a peer URL")?;
    let directory = tempfile::tempdir()?;
    let binary = Binary::under_test()?;
    let mut newcomer =
        cluster::cluster::Member::alone("newcomer", &binary, "http", directory.path(), &[])?;
    newcomer.join_as(&format!("default={first},{}", newcomer.initial_entry()), "new");
    newcomer.start()?;
    let deadline = Instant::now() + conformance::PATIENCE;
    // The advice appears once at startup, and in each line about a refused peer request.
    let has_advice = |text: &str| {
        let advises = |line: &&str| line.contains("--initial-cluster-state=existing");
        let lines: Vec<&str> = text.lines().filter(advises).collect();
        let refused =
            |line: &&str| line.contains("ignored by remote peer due to cluster ID mismatch");
        lines.iter().any(refused) && lines.iter().any(|line| !refused(line))
    };
    while !has_advice(&newcomer.log()) {
        ensure!(Instant::now() < deadline, "{}", newcomer.log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // The existing member is configured correctly, so it logs no advice.
    ensure!(!running.log().contains("--initial-cluster-state=existing"));
    Ok(())
}
