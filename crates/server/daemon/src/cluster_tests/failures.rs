//! Tests of partitions and leader changes.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_majority_continues_without_its_leader() {
    let rig = Rig::new(3).with_short_elections().launch().await;
    let old = rig.leader().await;
    rig.put(old, "a", "1").await;
    rig.isolate(old);
    let new = rig.successor_of(old).await;
    assert_ne!(new, old);
    rig.put(new, "b", "2").await;
    // An isolated leader steps down, and serves no linearizable reads.
    eventually("the old leader gives up", || rig.handle(old).progress().leader() == MemberId(0))
        .await;
    let read = tokio::time::timeout(Duration::from_secs(1), rig.handle(old).reader.linearizable());
    assert!(!matches!(read.await, Ok(Ok(()))));
    assert_eq!(rig.value(old, "b"), None);
    rig.rejoin(old);
    rig.put(old, "c", "3").await;
    rig.assert_equal().await;
    assert_eq!(rig.value(old, "b").as_deref(), Some("2"));
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_returning_follower_does_not_cause_an_election() {
    let rig = Rig::new(3).launch().await;
    let follower = rig.follower().await;
    let leader = rig.leader().await;
    rig.isolate(follower);
    let term = rig.handle(leader).progress().term();
    rig.time_out(follower).await;
    rig.put(leader, "a", "1").await;
    rig.rejoin(follower);
    rig.assert_equal().await;
    assert_eq!(rig.handle(leader).progress().term(), term, "prevotes raise no term");
    assert_eq!(rig.leader().await, leader);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_transferred_to_the_target() {
    let rig = Rig::new(3).launch().await;
    let leader = rig.leader().await;
    let follower = rig.follower().await;
    let target = rig.handle(follower).member();
    rig.handle(leader).proposer.transfer_leader(target, TIMEOUT).await.unwrap();
    assert_eq!(rig.leader().await, follower);
    rig.put(leader, "a", "1").await;
    rig.assert_equal().await;
    rig.end().await;
}
