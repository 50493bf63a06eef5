//! Tests of Lock and Campaign calls that fail, or are cancelled or repeated. A call advances only
//! while a test polls it.

use std::sync::Arc;

use api::{
    error::Error,
    v3electionpb::CampaignRequest,
    v3lockpb::{LockRequest, UnlockRequest},
};
use client_api::services::{election, lock};
use futures_util::future::{BoxFuture, FutureExt as _};
use member_runtime::{
    auth::Caller,
    common::RpcError,
    operations::members,
    peers::{client::PeerClient, contenders::Contenders},
};

use super::{races::grant, *};

/// A name that lease 1 holds at first, and that lease 2 asks for.
struct Door<'a> {
    rig: &'a Rig,
    member: &'a Handle,
    is_election: bool,
}

impl<'a> Door<'a> {
    fn call(&self, lease: i64) -> BoxFuture<'a, ()> {
        self.try_call(lease).map(Result::unwrap).boxed()
    }

    fn try_call(&self, lease: i64) -> BoxFuture<'a, Result<(), RpcError>> {
        let Door { member, is_election, .. } = *self;
        Box::pin(async move {
            let caller = Caller::default();
            let name = "door".into();
            if is_election {
                let request = CampaignRequest { name, lease, value: "v".into() };
                election::campaign(member, &caller, request).await.map(drop)
            } else {
                lock::lock(member, &caller, LockRequest { name, lease }).await.map(drop)
            }
        })
    }

    /// Makes this member an isolated leader, whose Raft log has the write of a call that has timed
    /// out. Returns the member's number.
    async fn time_out_write(&self) -> usize {
        let number = self.rig.follower().await;
        self.rig.make_leader(number).await;
        self.settle().await;
        self.rig.isolate(number);
        self.time_out_call().await;
        number
    }

    async fn time_out_call(&self) {
        let (result, ()) = tokio::join!(self.try_call(2), self.time_out_proposal());
        assert!(result.unwrap_err().message().starts_with(Error::Timeout.message()));
    }

    /// Lets the next proposal time out, once Raft has it.
    async fn time_out_proposal(&self) {
        let pending = &self.member.observers().metrics.proposals_pending;
        eventually("a write is proposed", || pending.get() > 0).await;
        // The first answer may come before the end of the step that handles the proposal.
        for _ in 0..2 {
            self.member.inspect_raft().await;
        }
        self.member.proposer.time_out_all();
    }

    /// Returns a call that has seen the result of its write.
    async fn waiting(&self) -> BoxFuture<'a, ()> {
        let mut call = self.call(2);
        for _ in 0..2 {
            assert!(call.as_mut().now_or_never().is_none());
            self.settle().await;
        }
        assert!(self.has_key());
        call
    }

    /// Gives cancelled calls, which propose at most twice, the time to finish.
    async fn settle(&self) {
        for _ in 0..3 {
            tokio::task::yield_now().await;
            self.member.proposer.propose(put_request("other", "")).await.unwrap();
        }
    }

    async fn release(&self) {
        let request = UnlockRequest { key: "door/1".into() };
        lock::unlock(self.member, &Caller::default(), request).await.unwrap();
    }

    fn has_key(&self) -> bool {
        let query = RangeQuery::new(KeyRange::Single("door/2".into()));
        self.member.shared().store.range(&query).unwrap().count == 1
    }
}

/// Waits until a member knows that all its peers run oxetcd.
async fn wait_unmixed(rig: &Rig, member: &Handle) {
    rig.wait_for_version().await;
    eventually("the cluster is known to be unmixed", || {
        let is_published =
            member.shared().membership().members().all(|it| !it.client_urls.is_empty());
        is_published && member.contenders.enter(&"unused".into()).is_unmixed()
    })
    .await;
}

/// Makes sure that no later survey finds the cluster mixed, as during its first moments.
async fn settle_survey(rig: &Rig, member: &Handle) {
    wait_unmixed(rig, member).await;
    member.survey_peers().await;
    wait_unmixed(rig, member).await;
}

/// Runs a scenario on a follower with each service, and checks whether lease 2 then has a key.
async fn check(keeps_key: bool, scenario: impl AsyncFn(&Door<'_>)) {
    for is_election in [false, true] {
        let rig = Rig::new(2).launch().await;
        let door = Door { rig: &rig, member: rig.handle(rig.follower().await), is_election };
        for lease in [1, 2] {
            door.member.proposer.propose(grant(lease, 600)).await.unwrap();
        }
        settle_survey(&rig, door.member).await;
        door.call(1).await;
        scenario(&door).await;
        door.settle().await;
        eventually("only a winner has a key", || door.has_key() == keeps_key).await;
        rig.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_is_cancelled_when_its_turn_has_come_leaves_no_key() {
    check(false, async |door| {
        let _call = door.waiting().await;
        door.release().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_is_cancelled_during_its_write_leaves_no_key() {
    check(false, async |door| {
        assert!(door.call(2).now_or_never().is_none());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_call_and_its_cancelled_retry_leave_no_key() {
    check(false, async |door| {
        let _calls = (door.waiting().await, door.waiting().await);
        door.release().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_call_does_not_release_what_its_retry_holds() {
    check(true, async |door| {
        let _first = door.waiting().await;
        door.release().await;
        door.call(2).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_call_does_not_take_the_place_of_its_waiting_retry() {
    check(true, async |door| {
        let first = door.waiting().await;
        let retry = door.waiting().await;
        drop(first);
        door.settle().await;
        door.release().await;
        retry.await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_retry_does_not_release_what_the_first_call_holds() {
    check(true, async |door| {
        let first = door.waiting().await;
        let _retry = door.waiting().await;
        door.release().await;
        first.await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_whose_key_another_has_withdrawn_joins_the_queue_again() {
    check(true, async |door| {
        let first = door.waiting().await;
        drop(door.waiting().await);
        eventually("the key is withdrawn", || !door.has_key()).await;
        door.release().await;
        first.await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn while_a_peer_may_run_etcd_only_a_key_that_waits_behind_another_is_withdrawn() {
    let mut rig = Rig::new(3).launch().await;
    settle_survey(&rig, rig.handle(1)).await;
    rig.stop(3).await;
    rig.stop(1).await;
    rig.start_ready(1).await;
    rig.make_leader(1).await;

    let door = Door { rig: &rig, member: rig.handle(1), is_election: false };
    let keeps_key = async |call| {
        drop(call);
        door.member.progress().wait_undelayed().await;
        door.has_key()
    };
    for lease in [1, 2] {
        door.member.proposer.propose(grant(lease, 600)).await.unwrap();
    }
    door.call(1).await;
    assert!(!keeps_key(door.waiting().await).await);

    let has_its_turn = door.waiting().await;
    door.release().await;
    assert!(keeps_key(has_its_turn).await);

    let request = UnlockRequest { key: "door/2".into() };
    lock::unlock(door.member, &Caller::default(), request).await.unwrap();
    let mut writes = door.call(2);
    let _rarely_won_already = writes.as_mut().now_or_never();
    assert!(keeps_key(writes).await);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_call_of_the_holder_releases_nothing() {
    check(true, async |door| {
        door.release().await;
        door.call(2).await;
        door.call(2).now_or_never();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_keeps_waiting_when_the_leader_is_lost_during_its_read() {
    check(true, async |door| {
        let rig = door.rig;
        let follower = door.rig.follower().await;
        let mut call = door.call(2);
        assert!(call.as_mut().now_or_never().is_none());
        door.settle().await;
        rig.isolate(follower);
        assert!(call.as_mut().now_or_never().is_none());
        rig.time_out(follower).await;
        rig.rejoin(follower);
        rig.make_leader(follower).await;
        door.release().await;
        call.await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_is_applied_after_its_call_has_timed_out_is_undone() {
    check(false, async |door| {
        door.release().await;
        let number = door.time_out_write().await;
        let store = &door.member.shared().store;
        let before = store.revision();
        door.rig.rejoin(number);
        eventually("the key is put and deleted", || store.revision() == before + 2).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_has_timed_out_does_not_release_what_its_retry_holds() {
    check(true, async |door| {
        door.release().await;
        let number = door.time_out_write().await;
        let mut retry = door.call(2);
        assert!(retry.as_mut().now_or_never().is_none());
        door.rig.rejoin(number);
        retry.await;
        door.member.progress().wait_undelayed().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_that_is_lost_is_repeated_unless_a_retry_has_adopted_the_key() {
    for is_retried in [false, true] {
        check(is_retried, async |door| {
            let follower = door.rig.follower().await;
            let call = door.waiting().await;
            door.rig.isolate(follower);
            drop(call);
            door.time_out_proposal().await;

            let other = Door { member: door.rig.handle(3 - follower), ..*door };
            let mut retry = is_retried.then(|| other.call(2));
            retry.iter_mut().for_each(|it| assert!(it.as_mut().now_or_never().is_none()));
            other.member.inspect_raft().await;
            door.rig.rejoin(follower);
            door.member.progress().wait_undelayed().await;
            if let Some(retry) = retry {
                other.release().await;
                retry.await;
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_writes_that_are_applied_after_their_calls_have_timed_out_are_undone() {
    check(false, async |door| {
        door.release().await;
        let number = door.time_out_write().await;
        door.time_out_call().await;
        door.rig.rejoin(number);
        door.member.progress().wait_undelayed().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_write_does_not_take_the_place_of_a_call_on_another_member() {
    check(true, async |door| {
        let other = Door { member: door.rig.handle(door.rig.leader().await), ..*door };
        let waiting = other.waiting().await;
        let number = door.time_out_write().await;
        door.rig.rejoin(number);
        door.member.progress().wait_undelayed().await;
        door.release().await;
        waiting.await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_write_is_undone_while_one_member_is_down_and_another_has_never_started() {
    let mut rig = Rig::new(3).with("strict-reconfig-check", false).launch().await;
    rig.make_leader(1).await;
    settle_survey(&rig, rig.handle(1)).await;
    rig.stop(3).await;

    let door = Door { rig: &rig, member: rig.handle(1), is_election: false };
    door.member.proposer.propose(grant(2, 600)).await.unwrap();
    let peer_url = format!("http://127.0.0.1:{}", free_ports(1)[0]);
    let learner = members::new_member(&[peer_url], true).unwrap();
    members::add(door.member, &learner).await.unwrap();
    let store = &door.member.shared().store;
    let before = store.revision();
    let link = door.member.status.network.transport().unwrap();
    link.pause(rig.handle(2).member());
    door.time_out_call().await;
    link.resume(rig.handle(2).member());
    eventually("the key is put and deleted", || store.revision() == before + 2).await;
    drop(link);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_began_while_a_peer_was_unknown_is_never_undone_late() {
    let mut rig = Rig::new(3).launch().await;
    settle_survey(&rig, rig.handle(1)).await;
    rig.stop(3).await;
    rig.stop(1).await;
    rig.start_ready(1).await;
    let ticket = rig.handle(1).contenders.enter(&"door/2".into());
    rig.start_ready(3).await;
    wait_unmixed(&rig, rig.handle(1)).await;
    assert!(!ticket.is_unmixed());
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_has_connected_and_left_without_an_answer_prevents_late_deletions() {
    let mut rig = Rig::new(3).with("strict-reconfig-check", false).launch().await;
    rig.make_leader(1).await;
    let member = rig.handle(1).clone();
    let peer = rig.handle(3).member();
    settle_survey(&rig, &member).await;

    // A client whose runtime has ended cannot connect, so it gets no answers.
    let ended = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let dial = Arc::new(tls::Connector::plain(&tls::ClientOptions::default()));
    let deaf = PeerClient::new(dial, ended.handle().clone());
    ended.shutdown_background();

    // The member's own periodic survey must not get the answers first.
    let contenders = Arc::new(Contenders::default());
    let survey = async |peers: &PeerClient| contenders.survey(&member.status, peers, TIMEOUT).await;
    let is_connected = || member.status.active_since(peer).is_some();
    assert!(survey(&member.peers).await);
    let ticket = contenders.enter(&"door/2".into());

    rig.stop(3).await;
    eventually("the peer has left", || !is_connected()).await;
    for _ in 0..2 {
        rig.start_ready(3).await;
        eventually("the peer is back", is_connected).await;
        assert!(survey(&member.peers).await && ticket.is_unmixed());
        rig.stop(3).await;
        eventually("the peer has left", || !is_connected()).await;

        rig.start_ready(3).await;
        eventually("the peer is back", is_connected).await;
        assert!(!survey(&deaf).await);
        rig.stop(3).await;
        eventually("the peer has left", || !is_connected()).await;
        assert!(!survey(&member.peers).await);
    }

    members::remove(&member, peer).await.unwrap();
    assert!(survey(&member.peers).await && !ticket.is_unmixed());
    drop(member);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_down_is_not_taken_for_oxetcd_or_etcd() {
    let rig = Rig::serving(1).launch().await;
    let runs_oxetcd = async |url| rig.handle(1).peers.runs_oxetcd(&[url], TIMEOUT).await;
    assert_eq!(runs_oxetcd(rig.peer_url(1)).await, Some(true));
    // Like etcd's peer listener, the client listener lacks the path.
    assert_eq!(runs_oxetcd(rig.client_url(1)).await, Some(false));
    assert_eq!(runs_oxetcd(format!("http://127.0.0.1:{}", free_ports(1)[0])).await, None);
    rig.end().await;
}
