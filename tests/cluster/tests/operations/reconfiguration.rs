//! Membership changes that overlap, that use certificates, and that meet members with different
//! flags.

use anyhow::{Result, ensure};
use api::etcdserverpb as pb;
use cluster::{
    cluster::{Cluster, READY_LIMIT, patiently},
    recovery::enable_auth,
};

use super::options;

/// Adds a member that never starts, through the member in `slot`.
async fn add(cluster: &Cluster, slot: usize, name: &str, is_learner: bool) -> Result<u64> {
    let peer_urls = vec![format!("unix://{name}:0")];
    let request = pb::MemberAddRequest { peer_urls, is_learner };
    let response = cluster.connection(slot).cluster.member_add(request).await?;
    Ok(response.into_inner().member.unwrap_or_default().id)
}

async fn remove(cluster: &Cluster, slot: usize, id: u64) -> Result<()> {
    cluster.connection(slot).cluster.member_remove(pb::MemberRemoveRequest { id }).await?;
    Ok(())
}

/// Waits until the connections of all members are old enough for the reconfiguration check.
async fn wait_until_healthy(cluster: &Cluster) -> Result<()> {
    for slot in cluster.running() {
        let id = patiently(async || add(cluster, slot, "probe", true).await).await?;
        remove(cluster, slot, id).await?;
    }
    Ok(())
}

#[test]
fn parallel_additions_stop_where_sequential_ones_would() -> Result<()> {
    Cluster::with(options(3)?.steady(), async |cluster| {
        wait_until_healthy(cluster).await?;
        let add = |slot, name| add(cluster, slot, name, false);
        let added = tokio::join!(add(0, "a"), add(1, "b"), add(2, "c"), add(0, "d"));
        let errors = [added.0, added.1, added.2, added.3].into_iter().filter_map(Result::err);
        let errors: Vec<String> = errors.map(|error| error.to_string()).collect();
        let is_refusal = |error: &String| error.contains("not enough started members");
        ensure!(errors.len() == 2 && errors.iter().all(is_refusal), "{errors:?}");
        cluster.put_patiently(0, "key", "value").await?;
        ensure!(cluster.members().await?.len() == 5);
        Ok(())
    })
}

#[test]
fn parallel_removals_of_all_voters_leave_one_that_serves() -> Result<()> {
    Cluster::with(options(3)?.steady(), async |cluster| {
        wait_until_healthy(cluster).await?;
        let ids = [cluster.id_of(0).await?, cluster.id_of(1).await?, cluster.id_of(2).await?];
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let remove = |slot: usize| remove(cluster, leader, ids[slot]);
        let removed = tokio::join!(remove(0), remove(1), remove(2));
        let removed = [removed.0, removed.1, removed.2];
        ensure!(removed.iter().any(Result::is_ok), "{removed:?}");
        let members = patiently(async || cluster.members().await).await?;
        let survivor = ids.iter().position(|id| *id == members[0].id).expect("an initial member");
        cluster.put_patiently(survivor, "key", "value").await.map(drop)
    })
}

#[test]
fn the_learner_limit_of_the_member_that_gets_the_request_applies_everywhere() -> Result<()> {
    let options = options(3)?.steady().flag("--strict-reconfig-check=false");
    let prepare =
        |cluster: &mut Cluster| cluster.member(0).oxetcd_flags.push("--max-learners=2".to_owned());
    Cluster::with_prepared(options, prepare, async |cluster| {
        add(cluster, 1, "a", true).await?;
        let refused = add(cluster, 1, "b", true).await.expect_err("the learner limit is 1");
        ensure!(refused.to_string().contains("too many learner members"), "{refused}");
        add(cluster, 0, "c", true).await?;
        for slot in 0..3 {
            let members = cluster.connection(slot).members().await?;
            ensure!(members.len() == 5, "slot {slot} has {members:?}");
        }
        Ok(())
    })
}

#[test]
fn a_certificate_promotes_a_learner_through_a_follower() -> Result<()> {
    let options = options(2)?.steady().tls().spare(1).flag("--strict-reconfig-check=false");
    Cluster::with(options, async |cluster| {
        enable_auth(cluster).await?;
        patiently(async || cluster.add(2, true).await).await?;
        let request = pb::MemberPromoteRequest { id: cluster.id_of(2).await? };
        let mut follower = cluster.connection(1 - cluster.wait_leader(READY_LIMIT).await?).cluster;
        let refused =
            follower.member_promote(request).await.expect_err("the learner has not started");
        ensure!(refused.message().contains("in sync with leader"), "{refused}");
        cluster.member(2).start()?;
        let promoted = patiently(async || Ok(follower.member_promote(request).await?)).await?;
        ensure!(promoted.into_inner().members.iter().all(|member| !member.is_learner));
        Ok(())
    })
}
