//! Tests the autopilot's membership changes, and the replication status that the leader reports.

use anyhow::{Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
};

use super::{Ctl, add_learner, logged, measured, options};

const LIST: &str = "member list --replication";

fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.running().into_iter().map(|slot| cluster.server(slot).address).collect()
}

/// Kills the third member, starts a learner, and waits until the learner has replaced it.
async fn replace_the_third(cluster: &mut Cluster) -> Result<()> {
    let ctl = Ctl::at(cluster, 0)?;
    let dead = cluster.id_of(2).await?;
    cluster.put_patiently(0, "key", "value").await?;
    cluster.member(2).kill();
    let silent = format!("oxetcd_member_state{{member_id=\"{dead:x}\",state=\"silent\"}} 1");
    measured(&addresses(cluster), &[&silent, "oxetcd_cluster_failure_tolerance 0"]).await?;
    logged(cluster, &["member is not in sync", &format!("{dead:x}"), "silent"]).await?;
    add_learner(cluster, 3).await?;
    ctl.prints(LIST, 0, &["voter, silent", "no, because it has not started"]).await?;
    cluster.member(3).start()?;
    ctl.prints(LIST, 0, &[&format!("{}, voter", cluster.member(3).name())]).await?;
    let members = cluster.members().await?;
    ensure!(members.len() == 3 && members.iter().all(|it| it.id != dead), "{members:?}");
    ctl.prints("doctor", 0, &["3 of 3 voting members are serving"]).await?;
    ensure!(cluster.get_patiently(3, "key").await?.as_deref() == Some("value"));
    Ok(())
}

#[test]
fn a_learner_takes_the_place_of_a_dead_member() -> Result<()> {
    let options = options(3)?.spare(1).flag("--autopilot").flag("--autopilot-dead-after=5s");
    Cluster::with(options, async |cluster| {
        replace_the_third(cluster).await?;
        logged(cluster, &["autopilot removed a dead member"]).await?;
        measured(&addresses(cluster), &["oxetcd_autopilot_changes_total{action=\"promote\"} 1"])
            .await
    })
}

#[test]
#[ignore = "needs etcd"]
fn etcd_members_tolerate_the_settings_and_are_replaced() -> Result<()> {
    let etcd = Binary::reference()?;
    let binaries = vec![Binary::under_test()?, etcd.clone(), etcd.clone(), etcd];
    Cluster::with(Options { binaries, ..options(3)?.steady().spare(1) }, async |cluster| {
        patiently(async || cluster.move_leader(0).await).await?;
        Ctl::at(cluster, 1)?.prints("autopilot enable", 1, &["it is etcd"]).await?;
        Ctl::at(cluster, 0)?.prints("autopilot enable --dead-after=5s", 0, &["is on"]).await?;
        replace_the_third(cluster).await?;
        cluster.wait_equal(READY_LIMIT).await?;
        Ctl::at(cluster, 1)?.prints("doctor", 0, &["3 of 3 voting members are serving"]).await
    })
}

#[test]
fn settings_made_at_run_time_last_and_decide_about_learners() -> Result<()> {
    Cluster::with(options(1)?.spare(2), async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let name = cluster.member(2).name();
        ctl.prints("autopilot status", 0, &["is off: dead after 5m0s"]).await?;
        ctl.prints("autopilot enable --dead-after=1s", 1, &["at least 5s"]).await?;
        add_learner(cluster, 1).await?;
        ensure!(cluster.add(2, true).await.is_err(), "the first learner does not block the next");
        let enable = format!("autopilot enable --start-within=5s --permanent-learners={name}");
        ctl.prints(&enable, 0, &["is on"]).await?;
        cluster.member(0).terminate().await?;
        cluster.member(0).start()?;
        logged(cluster, &["autopilot removed a member that never started"]).await?;
        ctl.prints("autopilot enable --start-within=1h", 0, &["1h0m0s", &name]).await?;

        add_learner(cluster, 2).await?;
        cluster.member(2).start()?;
        let learner = Ctl::at(cluster, 2)?;
        let status = "endpoint status --replication -w table";
        learner.prints(status, 0, &["in_sync", "no, because it is a permanent learner"]).await?;
        measured(&[cluster.server(2).address], &["oxetcd_autopilot_enabled 1"]).await?;
        ctl.prints("autopilot reset", 0, &["is off", "none"]).await?;
        learner
            .prints("doctor", 0, &["has caught up; run `etcdctl member promote", "hashes match"])
            .await?;
        ctl.prints("autopilot enable --permanent-learners=", 0, &["is on", "none"]).await?;
        ctl.prints(LIST, 0, &[&format!("{name}, voter")]).await?;
        ctl.prints("autopilot disable", 0, &["is off"]).await
    })
}
