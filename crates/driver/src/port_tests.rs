//! Tests of the ports without a member: the test plays the node thread.

use std::{pin::pin, sync::Arc, time::Instant};

use api::{
    error::Error,
    etcdserverpb::InternalRaftRequest,
    ids::{ClusterId, MemberId, RaftIndex, Term},
};
use apply::StateMachine;
use futures_util::FutureExt as _;

use crate::{
    failure::Failure, limits::Limits, member_status::MemberStatus, observers::Observers,
    progress::Progress, proposal::Proposer, reader::Reader, threads::NodeEvent,
};

fn ports(change: impl FnOnce(&mut Limits)) -> (Arc<Proposer>, Arc<Observers>) {
    let (member, cluster, config) = (MemberId(1), ClusterId(7), config::Config::default());
    let backend = Arc::new(storage::mem::MemBackend::default());
    let (machine, _) = StateMachine::open(backend, apply::Config::new(member, cluster)).unwrap();
    let mut limits = Limits::new(&config);
    change(&mut limits);
    let observers = Arc::new(Observers::start("m", &config, limits.slow_apply));
    let progress = Progress::new(RaftIndex(0), Term(1));
    let status = MemberStatus::new(member, cluster, progress, machine.shared(), limits);
    let window = Arc::new(storage::Window::new());
    (Arc::new(Proposer::new(Arc::new(status), observers.clone(), window)), observers)
}

/// Lets other tasks run, and returns the id of the one request that the node thread has got.
async fn asked(proposer: &Proposer) -> u64 {
    tokio::task::yield_now().await;
    let mut events = Vec::new();
    proposer.node().drain(Some(Instant::now()), &mut events);
    match events[..] {
        [NodeEvent::Propose { id, .. } | NodeEvent::ReadIndex { id }] => id,
        _ => panic!("{} events, and not one request", events.len()),
    }
}

#[tokio::test]
async fn a_proposal_is_pending_until_it_is_answered() {
    let (proposer, observers) = ports(|_| {});
    let mut proposal = pin!(proposer.propose(InternalRaftRequest::default()));
    assert!(proposal.as_mut().now_or_never().is_none());
    assert_eq!(observers.metrics().proposals_pending.get(), 1);
    proposer.waiters().answer([(asked(&proposer).await, Err(Error::NoSpace.into()))]);
    assert!(proposal.await.unwrap_err().is(Error::NoSpace));
    assert_eq!(observers.metrics().proposals_pending.get(), 0);
}

#[tokio::test]
async fn a_proposal_that_never_met_a_leader_ends_with_the_deadline() {
    let (proposer, observers) = ports(|_| {});
    let mut proposal = pin!(proposer.propose(InternalRaftRequest::default()));
    assert!(proposal.as_mut().now_or_never().is_none());
    proposer.waiters().expire(u64::MAX);
    assert_eq!(proposal.await.unwrap_err(), Failure::DEADLINE);
    assert_eq!(observers.metrics().proposals_failed.get(), 1);
}

#[tokio::test]
async fn a_proposal_that_a_full_inbox_refuses_leaves_nothing_counted() {
    let (proposer, observers) = ports(|limits| limits.node_inbox_max = 0);
    let refused = proposer.propose(InternalRaftRequest::default()).await.unwrap_err();
    assert!(refused.is(Error::TooManyRequests));
    assert_eq!(proposer.status().progress().unsynced(), 0);
    assert_eq!(observers.metrics().proposals_pending.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_until_the_confirmed_index_is_applied() {
    let (proposer, observers) = ports(|_| {});
    let reader = Arc::new(Reader::new(proposer.clone(), observers));
    let mut read = pin!(reader.linearizable());
    assert!(read.as_mut().now_or_never().is_none());
    reader.answer(asked(&proposer).await, RaftIndex(5));
    proposer.status().progress().set_applied(RaftIndex(4));
    tokio::task::yield_now().await;
    assert!(read.as_mut().now_or_never().is_none());
    proposer.status().progress().set_applied(RaftIndex(5));
    assert_eq!(read.await, Ok(()));
}
