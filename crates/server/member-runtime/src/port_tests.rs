//! Tests of the ports without a member: the test plays the node thread.

use std::{path::Path, pin::pin, sync::Arc, time::Instant};

use api::{
    error::Error,
    etcdserverpb::{InternalRaftRequest, LeaseTimeToLiveRequest},
    ids::{ClusterId, LeaseId, MemberId, RaftIndex, Term},
    raftpb::ConfChangeType,
};
use apply::{Response, StateMachine, V2Request};
use futures_util::FutureExt as _;
use member_core::renewals::Renewals;
use prost::Message as _;
use tokio::{runtime, sync::Semaphore};

use crate::{
    admission::{Proposer, Reader, checks::Admission, limits::Limits},
    auth::{Authenticator, Caller},
    common::{Failure, Inbox, NodeEvent},
    disk::{
        CompactionProgress, CorruptRows, StoreHandle, StoreParts,
        space::{Disks, keeper},
    },
    operations::{
        leases::{self, LeaseFailure, Leases},
        members::{self, Members},
        v2::{V2Failure, V2Keys},
    },
    peers::client::PeerClient,
    status::{MemberStatus, Monitoring, Progress},
    telemetry::Observers,
};

fn ports(change: impl FnOnce(&mut Limits)) -> (Arc<Proposer>, Arc<Observers>) {
    let (member, cluster, config) = (MemberId(1), ClusterId(7), config::Config::default());
    let backend = Arc::new(backend::mem::MemBackend::default());
    let (machine, _) = StateMachine::open(backend, apply::Config::new(member, cluster)).unwrap();
    let mut limits = Limits::new(&config);
    change(&mut limits);
    let observers = Arc::new(Observers::start("m", &config, limits.slow_apply));
    let progress = Progress::new(RaftIndex(0), Term(1));
    let node_inbox = Arc::new(Inbox::new(limits.node_inbox_max));
    let status = MemberStatus::new(member, cluster, progress, machine.shared(), limits);
    let window = Arc::new(backend::Window::new());
    (Arc::new(Proposer::new(Arc::new(status), observers.clone(), window, node_inbox)), observers)
}

fn store_port(proposer: &Arc<Proposer>, observers: Arc<Observers>, dir: &Path) -> StoreHandle {
    StoreHandle::new(StoreParts {
        status: proposer.status.clone(),
        observers,
        proposer: proposer.clone(),
        node_inbox: proposer.node_inbox.clone(),
        compactions: CompactionProgress::new(0),
        corrupt_rows: CorruptRows::default(),
        disks: Disks::new(dir, dir),
        reversible: Default::default(),
        window: Arc::new(backend::Window::new()),
        backend: Arc::new(backend::mem::MemBackend::default()),
        snapshots: Arc::new(Semaphore::new(1)),
        tasks: runtime::Handle::current(),
    })
}

/// Returns a client that is never used: the membership of these tests is empty.
fn peers() -> Arc<PeerClient> {
    let dial = tls::Connector::plain(&tls::ClientOptions::default());
    Arc::new(PeerClient::new(Arc::new(dial), runtime::Handle::current()))
}

fn members_port(strict: bool) -> (Members, Arc<Proposer>) {
    let (proposer, observers) = ports(|limits| limits.strict_reconfig = strict);
    let monitoring = Arc::new(Monitoring::new(&config::Config::default()));
    let status = proposer.status.clone();
    (
        Members { status, observers, monitoring, peers: peers(), proposer: proposer.clone() },
        proposer,
    )
}

/// Returns the port of a leader that has granted lease 1 for an hour.
fn leases_port() -> (Leases, Arc<Proposer>, Arc<Reader>) {
    let (proposer, observers) = ports(|_| {});
    let reader = Arc::new(Reader::new(
        proposer.status.clone(),
        observers.clone(),
        proposer.node_inbox.clone(),
    ));
    let status = proposer.status.clone();
    status.progress.set_leader(status.member, Some(0));
    status.shared.lessor.lock().promote(Term(1), 0, 0);
    status.shared.lessor.lock().grant(LeaseId(1), 3600, 0, &mut Vec::new()).unwrap();
    let port = Leases {
        status,
        forwards: Arc::default(),
        observers,
        peers: peers(),
        proposer: proposer.clone(),
        reader: reader.clone(),
        renewals: Arc::new(Renewals::trusting(3_600_000)),
        tasks: runtime::Handle::current(),
    };
    (port, proposer, reader)
}

/// Empties the inbox of the node thread.
fn drain(proposer: &Proposer) -> Vec<NodeEvent> {
    let mut events = Vec::new();
    proposer.node_inbox.drain(Some(Instant::now()), &mut events);
    // Whether a read is hurried depends on how fast the test runs.
    events.retain(|event| !matches!(event, NodeEvent::HurryReads));
    events
}

/// Yields to other tasks, and returns the ID of the only request in the node thread's inbox.
async fn request_id(proposer: &Proposer) -> u64 {
    tokio::task::yield_now().await;
    let events = drain(proposer);
    match events[..] {
        [NodeEvent::Propose { id, .. } | NodeEvent::ReadIndex { id }] => id,
        _ => panic!("{} events, and not one request", events.len()),
    }
}

#[tokio::test]
async fn a_proposal_is_pending_until_it_has_a_result() {
    let (proposer, observers) = ports(|_| {});
    let mut proposal = pin!(proposer.propose(InternalRaftRequest::default()));
    assert!(proposal.as_mut().now_or_never().is_none());
    assert_eq!(observers.metrics.proposals_pending.get(), 1);
    proposer.waiters.deliver([(request_id(&proposer).await, Err(Error::NoSpace.into()))]);
    assert!(proposal.await.unwrap_err().is(Error::NoSpace));
    assert_eq!(observers.metrics.proposals_pending.get(), 0);
}

#[tokio::test]
async fn a_proposal_that_never_met_a_leader_ends_with_the_deadline() {
    let (proposer, observers) = ports(|_| {});
    let mut proposal = pin!(proposer.propose(InternalRaftRequest::default()));
    assert!(proposal.as_mut().now_or_never().is_none());
    proposer.waiters.expire(u64::MAX);
    assert_eq!(proposal.await.unwrap_err(), Failure::DEADLINE);
    assert_eq!(observers.metrics.proposals_failed.get(), 1);
}

#[tokio::test]
async fn a_proposal_that_a_full_inbox_refuses_leaves_nothing_counted() {
    let (proposer, observers) = ports(|limits| limits.node_inbox_max = 0);
    let refused = proposer.propose(InternalRaftRequest::default()).await.unwrap_err();
    assert!(refused.is(Error::TooManyRequests));
    assert_eq!(proposer.status.progress.unsynced(), 0);
    assert_eq!(observers.metrics.proposals_pending.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_until_the_confirmed_index_is_applied() {
    let (proposer, observers) = ports(|_| {});
    let reader =
        Arc::new(Reader::new(proposer.status.clone(), observers, proposer.node_inbox.clone()));
    let mut read = pin!(reader.linearizable());
    assert!(read.as_mut().now_or_never().is_none());
    reader.confirm(request_id(&proposer).await, RaftIndex(5));
    proposer.status.progress.set_applied(RaftIndex(4));
    tokio::task::yield_now().await;
    assert!(read.as_mut().now_or_never().is_none());
    proposer.status.progress.set_applied(RaftIndex(5));
    assert_eq!(read.await, Ok(()));
}

#[tokio::test]
async fn the_store_ends_a_wait_when_compaction_reaches_its_revision() {
    let (proposer, observers) = ports(|_| {});
    let dir = tempfile::tempdir().unwrap();
    let store = store_port(&proposer, observers, dir.path());
    let mut wait = pin!(store.wait_compacted(5));
    store.compactions.finish(4);
    assert!(wait.as_mut().now_or_never().is_none());
    assert!(store.compactions.is_awaited());
    store.compactions.finish(5);
    assert!(wait.now_or_never().is_some());
    assert!(!store.compactions.is_awaited());
}

#[tokio::test]
async fn the_store_reports_a_full_disk_and_still_admits_deletes() {
    let (proposer, observers) = ports(|_| {});
    let dir = tempfile::tempdir().unwrap();
    let store = store_port(&proposer, observers, dir.path());
    assert_eq!(store.check_quota(1024).await, Ok(()));
    assert!(keeper::trouble(&store).is_none());
    store.status.progress.set_db_size(backend::Size { free: 0, ..backend::Size::default() });
    assert!(keeper::trouble(&store).is_some());
    assert_eq!(store.check_quota(0).now_or_never(), Some(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn writes_measure_the_disk_again_before_any_commit() {
    let (proposer, observers) = ports(|_| {});
    let dir = tempfile::tempdir().unwrap();
    let store = store_port(&proposer, observers, dir.path());
    let outdated = 1 << 60;
    for _ in 0..2 {
        store
            .status
            .progress
            .set_db_size(backend::Size { free: outdated, ..backend::Size::default() });
        for _ in 0..4 {
            assert_eq!(store.status.progress.db_free(), outdated);
            assert_eq!(store.check_quota(1 << 20).await, Ok(()));
        }
        assert!(store.status.progress.db_free() < outdated);
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_renewal_waits_for_a_quorum_and_the_next_does_not() {
    let (port, proposer, reader) = leases_port();
    let mut first = pin!(leases::renew_one_here(&port, LeaseId(1)));
    assert!(first.as_mut().now_or_never().is_none());
    reader.confirm(request_id(&proposer).await, RaftIndex(5));
    port.status.progress.set_applied(RaftIndex(5));
    assert_eq!(first.await, Ok(3600));
    assert_eq!(leases::renew_one_here(&port, LeaseId(1)).now_or_never(), Some(Ok(3600)));
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_reported_unknown_only_if_the_term_outlasts_the_quorum() {
    for (term, expected) in [(Term(1), LeaseFailure::NotFound), (Term(2), LeaseFailure::NotPrimary)]
    {
        let (port, proposer, reader) = leases_port();
        let request = LeaseTimeToLiveRequest { id: 2, keys: false };
        let mut response = pin!(leases::time_to_live_here(&port, request));
        assert!(response.as_mut().now_or_never().is_none());
        reader.confirm(request_id(&proposer).await, RaftIndex(5));
        port.status.progress.set_term(term);
        port.status.progress.set_applied(RaftIndex(5));
        assert_eq!(response.await.unwrap_err(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_member_reports_a_lease_unknown_only_after_applying_what_is_committed() {
    let (port, proposer, reader) = leases_port();
    let only = membership::Member { id: port.status.member, ..Default::default() };
    port.status.shared.membership_mut().apply(&membership::Change::Add(only), &mut Vec::new());
    assert!(port.status.shared.membership().is_only(port.status.member));
    let request = LeaseTimeToLiveRequest { id: 2, keys: false };
    let mut ttl = pin!(leases::time_to_live_here(&port, request));
    let mut renewal = pin!(leases::renew_one_here(&port, LeaseId(2)));
    assert!(ttl.as_mut().now_or_never().is_none());
    assert!(renewal.as_mut().now_or_never().is_none());
    // Entry 5 is the grant, which a removed member has already acknowledged.
    reader.confirm(request_id(&proposer).await, RaftIndex(5));
    let now_ms = port.status.clock.now_ms();
    port.status.shared.lessor.lock().grant(LeaseId(2), 3600, now_ms, &mut Vec::new()).unwrap();
    port.status.progress.set_applied(RaftIndex(5));
    assert_eq!(ttl.await.unwrap().granted_ttl, 3600);
    port.status.progress.set_serves_reads(true);
    assert_eq!(renewal.await, Ok(3600));
}

#[test]
fn a_member_that_is_added_again_within_a_second_gets_another_id() {
    let urls = ["http://127.0.0.1:1".to_owned()];
    let [first, second] = [0, 1_000].map(|nanos| {
        let now = std::time::Duration::new(1_700_000_000, nanos);
        members::new_member_at(now, &urls, true).unwrap().id
    });
    assert_ne!(first, second);
}

#[tokio::test]
async fn adding_a_learner_proposes_it_and_returns_the_members() {
    let (port, proposer) = members_port(false);
    let new = members::new_member(&["http://127.0.0.1:1".to_owned()], true).unwrap();
    let mut added = pin!(members::add(&port, &new));
    assert!(added.as_mut().now_or_never().is_none());
    let events = drain(&proposer);
    let [NodeEvent::ProposeConfChange { change, .. }] = &events[..] else {
        panic!("not one change")
    };
    assert_eq!(change.r#type(), ConfChangeType::ConfChangeAddLearnerNode);
    assert_eq!(change.node_id, new.id.0);
    proposer.waiters.deliver([(change.id, Ok(Response::Members(vec![new.clone()])))]);
    assert_eq!(added.await, Ok(vec![new.clone()]));
}

#[tokio::test]
async fn an_overtaken_change_is_checked_again_before_it_is_proposed_again() {
    let (_, proposer) = members_port(false);
    let progress = &proposer.status.progress;
    let check = || match progress.applied().0 {
        ..20 => Ok(()),
        _ => Err(Error::UnhealthyCluster.into()),
    };
    let mut changed =
        pin!(proposer.propose_conf_change(Default::default(), check, || async { true }));
    for index in [10, 20].map(RaftIndex) {
        assert!(changed.as_mut().now_or_never().is_none());
        let events = drain(&proposer);
        let [NodeEvent::ProposeConfChange { checked_at, .. }] = &events[..] else {
            panic!("not one change")
        };
        assert_eq!(*checked_at, progress.applied());
        progress.set_applied(index);
        progress.set_members_changed(index);
    }
    assert!(changed.await.unwrap_err().is(Error::UnhealthyCluster));
    assert!(drain(&proposer).is_empty());
}

#[tokio::test]
async fn an_overtaken_change_is_waited_for_if_the_leader_may_still_append_it() {
    let (_, proposer) = members_port(false);
    let mut changed =
        pin!(proposer.propose_conf_change(Default::default(), || Ok(()), || async { false }));
    assert!(changed.as_mut().now_or_never().is_none());
    let events = drain(&proposer);
    let [NodeEvent::ProposeConfChange { change, .. }] = &events[..] else {
        panic!("not one change")
    };
    proposer.status.progress.set_members_changed(RaftIndex(20));
    assert!(changed.as_mut().now_or_never().is_none());
    assert!(drain(&proposer).is_empty());
    proposer.waiters.deliver([(change.id, Ok(Response::Members(Vec::new())))]);
    assert_eq!(changed.await, Ok(Vec::new()));
}

#[tokio::test]
async fn unsafe_and_malformed_changes_of_members_never_reach_raft() {
    let (port, proposer) = members_port(true);
    let new = members::new_member(&["http://127.0.0.1:1".to_owned()], true).unwrap();
    let added = members::add(&port, &new).now_or_never().unwrap();
    assert!(added.unwrap_err().is(Error::UnhealthyCluster));
    let moved = members::update(&port, new.id, vec!["no URL".to_owned()]).now_or_never().unwrap();
    assert!(moved.unwrap_err().is(Error::MemberBadUrls));
    assert!(drain(&proposer).is_empty());
}

#[tokio::test]
async fn v2_reads_stay_local_and_changes_carry_their_id_and_time_through_raft() {
    let (proposer, observers) = ports(|_| {});
    let dir = tempfile::tempdir().unwrap();
    let store = store_port(&proposer, observers.clone(), dir.path());
    let keys =
        V2Keys { status: proposer.status.clone(), observers, proposer: proposer.clone(), store };
    let Err(V2Failure::Store(missing)) = keys.get("/1/a", false) else { panic!("a key is there") };
    assert_eq!(missing.code, v2store::Code::KeyNotFound);

    let request =
        V2Request { method: "DELETE".into(), path: "/1/a".into(), ..V2Request::default() };
    let mut deleted = pin!(keys.propose(request));
    assert!(deleted.as_mut().now_or_never().is_none());
    let events = drain(&proposer);
    let [NodeEvent::Propose { id, data, .. }] = &events[..] else { panic!("not one proposal") };
    let entry = V2Request::decode(data.clone()).unwrap();
    assert_eq!(entry.id, *id);
    assert!(entry.time > 0);
    proposer.waiters.deliver([(*id, Ok(Response::V2(Err(missing.clone()))))]);
    assert_eq!(deleted.await, Err(V2Failure::Store(missing)));
}

#[tokio::test]
async fn a_bad_token_is_ignored_while_authentication_is_off() {
    let (proposer, observers) = ports(|_| {});
    let (dir, inbox) = (tempfile::tempdir().unwrap(), proposer.node_inbox.clone());
    let reader = Arc::new(Reader::new(proposer.status.clone(), observers.clone(), inbox));
    let auth = Authenticator::new(&config::Config::default(), proposer.clone(), reader.clone());
    let store = store_port(&proposer, observers, dir.path());
    let port = Admission::new(Arc::new(auth.unwrap()), proposer.clone(), reader, store);
    let mut request = tonic::Request::new(InternalRaftRequest::default());
    request.metadata_mut().insert("token", "bad".parse().unwrap());
    let (caller, request) = Caller::split(request);
    let mut proposal = pin!(port.propose(&caller, request));
    assert!(proposal.as_mut().now_or_never().is_none());
    proposer.waiters.deliver([(request_id(&proposer).await, Ok(Response::Empty))]);
    assert_eq!(proposal.await, Ok(Response::Empty));
}
