//! Tests of requests whose check is outdated by the time that they take effect.

use api::{
    etcdserverpb::{
        DowngradeRequest, LeaseGrantRequest, LeaseRevokeRequest, downgrade_request::DowngradeAction,
    },
    ids::LeaseId,
    membershippb::ClusterVersionSetRequest,
    v3lockpb::LockRequest,
};
use client_api::services::lock;
use futures_util::future::FutureExt as _;
use lease::{Lessor, RenewError};
use member_runtime::{
    operations::{downgrade::downgrade, leases},
    peers::versions,
};

use super::*;

pub(super) fn grant(id: i64, ttl: i64) -> InternalRaftRequest {
    InternalRaftRequest { lease_grant: Some(LeaseGrantRequest { id, ttl }), ..Default::default() }
}

fn set_version(version: &str) -> InternalRaftRequest {
    let cluster_version_set = Some(ClusterVersionSetRequest { ver: version.into() });
    InternalRaftRequest { cluster_version_set, ..Default::default() }
}

async fn wait_for_version(handle: &Handle, version: &str) {
    let version = versions::parse_target(version);
    let has_it = || handle.shared().membership().cluster_version() == version;
    eventually("the cluster has the expected version", has_it).await;
}

/// Starts a cluster in which nothing more is proposed, and gives its leader a lessor with short
/// times.
async fn with_quick_leases() -> (Rig, usize) {
    let rig = Rig::new(2).launch().await;
    let leader = rig.leader().await;
    let handle = rig.handle(leader);
    wait_for_version(handle, "3.7").await;
    let options = lease::Options { checkpoint_interval_ms: Some(3000), ..lease::Options::new(1) };
    let mut lessor = Lessor::new(options);
    lessor.promote(handle.progress().term(), 0, 0);
    *handle.shared().lessor.lock() = lessor;
    (rig, leader)
}

/// Returns whether any proposal to revoke a lease has succeeded or failed on this member.
fn has_ended_revocation(handle: &Handle) -> bool {
    let metrics = member_runtime::reports::exposition::text(handle);
    String::from_utf8_lossy(&metrics).lines().any(|line| {
        line.starts_with("etcd_server_request_duration_seconds_count")
            && line.contains(r#"type="LeaseRevoke""#)
            && !line.ends_with(" 0")
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_event_that_hands_over_a_lock_does_not_stay_pending() {
    let rig = Rig::new(1).launch().await;
    let handle = rig.handle(1);
    let caller = member_runtime::auth::Caller::default();
    let lock = || lock::lock(handle, &caller, LockRequest { name: "door".into(), lease: 0 });
    let key = lock().await.unwrap().key;
    let mut waiting = Box::pin(lock());
    eventually("the second call watches the holder's key", || {
        assert!(waiting.as_mut().now_or_never().is_none());
        let metrics = member_runtime::reports::exposition::text(handle);
        String::from_utf8_lossy(&metrics).contains("etcd_debugging_mvcc_watcher_total 1\n")
    })
    .await;
    lock::unlock(handle, &caller, api::v3lockpb::UnlockRequest { key }).await.unwrap();
    waiting.await.unwrap();
    assert_eq!(handle.observers().metrics.events_taken.get(), 1);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expiry_does_not_revoke_a_later_lease_with_the_same_id() {
    let (rig, leader) = with_quick_leases().await;
    let handle = rig.handle(leader);
    let proposer = &rig.handle(leader).proposer;
    // No lease expires until the lessor is promoted again.
    handle.shared().lessor.lock().demote();
    proposer.propose(grant(7, 1)).await.unwrap();

    // The lease expires while the entries that replace it cannot be committed.
    rig.isolate(leader);
    let expire = async {
        let pending = &handle.observers().metrics.proposals_pending;
        eventually("the entries are proposed", || pending.get() >= 3).await;
        handle.shared().lessor.lock().promote(handle.progress().term(), 0, 0);
        eventually("the expiry has a result", || has_ended_revocation(handle)).await;
        rig.rejoin(leader);
    };
    let lease_revoke = Some(LeaseRevokeRequest { id: 7 });
    let put = Some(PutRequest { key: "k".into(), lease: 7, ..Default::default() });
    let (_, granted, written, ()) = tokio::join!(
        biased;
        proposer.propose(InternalRaftRequest { lease_revoke, ..Default::default() }),
        proposer.propose(grant(7, 600)),
        proposer.propose(InternalRaftRequest { put, ..Default::default() }),
        expire,
    );
    granted.and(written).unwrap();

    rig.put(leader, "other", "").await;
    assert!(handle.shared().lessor.lock().contains(LeaseId(7)), "the new lease was revoked");
    assert!(rig.value(leader, "k").is_some());
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_waits_for_a_checkpoint_that_is_not_applied_yet() {
    let (rig, leader) = with_quick_leases().await;
    let handle = rig.handle(leader);
    handle.proposer.propose(grant(7, 600)).await.unwrap();
    rig.isolate(leader);
    let appended = async {
        while handle.inspect_raft().await.unwrap().status.positions.last
            == handle.progress().applied()
        {
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, appended).await.expect("a checkpoint is appended");
    let renewed = handle.shared().lessor.lock().renew(LeaseId(7), 0);
    assert_eq!(renewed, Err(RenewError::Checkpointed));
    rig.rejoin(leader);
    let sent = std::time::Instant::now();
    let renewed = tokio::time::timeout(TIMEOUT, leases::renew_one_here(handle, LeaseId(7))).await;
    assert!(
        matches!(renewed, Ok(Ok(ttl)) if renewed_ttls(600, sent).contains(&ttl)),
        "{renewed:?}"
    );
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_downgrade_reaches_its_target_although_the_version_rose_after_its_check() {
    let mut rig = Rig::new(1);
    rig.start_with(1, |it| it.version_check = Duration::from_millis(50)).await;
    rig.wait_ready().await;
    let handle = rig.handle(1);
    wait_for_version(handle, "3.7").await;
    for version in ["3.6", "3.5"] {
        let action = DowngradeAction::Enable as i32;
        let enable = DowngradeRequest { action, version: version.into() };
        downgrade(handle, enable).await.unwrap();
        wait_for_version(handle, version).await;
    }
    // This is what a monitor proposes that last saw version 3.6 without a downgrade.
    handle.proposer.propose(set_version("3.7.0")).await.unwrap();
    wait_for_version(handle, "3.5").await;
    let cancel = DowngradeRequest { action: DowngradeAction::Cancel as i32, version: "".into() };
    downgrade(handle, cancel).await.unwrap();
    rig.end().await;
}
