//! Tests of Lock and Campaign calls that are cancelled or repeated. A call advances only while a
//! test polls it.

use api::{
    v3electionpb::CampaignRequest,
    v3lockpb::{LockRequest, UnlockRequest},
};
use futures_util::future::{BoxFuture, FutureExt as _};
use member_runtime::auth::Caller;

use super::{races::grant, *};
use crate::services::{election, lock};

/// A name that lease 1 holds at first, and that lease 2 asks for.
struct Door<'a> {
    rig: &'a Rig,
    member: &'a Handle,
    is_election: bool,
}

impl<'a> Door<'a> {
    fn call(&self, lease: i64) -> BoxFuture<'a, ()> {
        let Door { member, is_election, .. } = *self;
        Box::pin(async move {
            let caller = Caller::default();
            let name = "door".into();
            if is_election {
                let request = CampaignRequest { name, lease, value: "v".into() };
                election::campaign(member, &caller, request).await.unwrap();
            } else {
                lock::lock(member, &caller, LockRequest { name, lease }).await.unwrap();
            }
        })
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

/// Runs a scenario on a follower with each service, and checks whether lease 2 then has a key.
async fn check(keeps_key: bool, scenario: impl AsyncFn(&Door<'_>)) {
    for is_election in [false, true] {
        let rig = Rig::new(2).launch().await;
        let door = Door { rig: &rig, member: rig.handle(rig.follower().await), is_election };
        for lease in [1, 2] {
            door.member.proposer.propose(grant(lease, 600)).await.unwrap();
        }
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
