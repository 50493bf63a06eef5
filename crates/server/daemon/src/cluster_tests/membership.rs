//! Tests of adding, promoting and removing members.

use super::*;
use member_runtime::operations::members;

#[tokio::test(flavor = "multi_thread")]
async fn members_join_learn_vote_and_leave() {
    let mut rig = Rig::new(3);
    rig.config.set("max-learners", 2).unwrap();
    // Otherwise a removal waits until its members have been connected for five seconds.
    rig.config.set("strict-reconfig-check", false).unwrap();
    rig.try_start(1, rig.settings_of(1, [1], "new")).await.unwrap();
    rig.wait_ready().await;
    rig.put(1, "a", "1").await;
    rig.wait_for_version().await;

    for number in [2, 3] {
        let learner = members::new_member(&[rig.peer_url(number)], true).unwrap();
        members::add(rig.handle(1), &learner).await.unwrap();
        rig.try_start(number, rig.settings_of(number, 1..=number, "existing")).await.unwrap();
        eventually("the learner has the key", || rig.value(number, "a").is_some()).await;
        rig.wait_for_same_membership().await;
        assert_eq!(rig.handle(number).member(), learner.id);
        let membership = rig.handle(number).shared().membership().clone();
        assert!(membership.member(learner.id).unwrap().is_learner);
    }
    for number in [2, 3] {
        let id = rig.handle(number).member();
        retry("promote a learner", || members::promote(rig.handle(1), id, None)).await;
    }
    rig.wait_ready().await;
    rig.put(2, "b", "2").await;
    rig.put(3, "c", "3").await;
    rig.assert_equal().await;

    // A leader that is removed may be cut off before it has handed over, which costs an election
    // timeout.
    rig.make_leader(2).await;
    let gone = rig.handle(1).member();
    retry("remove the first member", || members::remove(rig.handle(2), gone)).await;
    let Running { handle, task, stop } = rig.members[0].take().unwrap();
    drop(handle);
    tokio::time::timeout(TIMEOUT, task).await.expect("a removed member stops").unwrap();
    drop(stop);
    rig.put(2, "d", "4").await;
    rig.assert_equal().await;
    assert_eq!(rig.handle(3).shared().membership().members().count(), 2);
    // A removed member that restarts must stop again.
    rig.wait_unlocked(1).await;
    rig.try_start(1, rig.settings_of(1, [1], "new")).await.unwrap();
    let Running { handle, task, stop } = rig.members[0].take().unwrap();
    drop(handle);
    tokio::time::timeout(TIMEOUT, task).await.expect("it learns of its removal").unwrap();
    drop(stop);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_voter_that_accepts_no_connections_joins_through_its_own() {
    let mut rig = Rig::new(3);
    rig.try_start(1, rig.settings_of(1, [1], "new")).await.unwrap();
    rig.wait_ready().await;
    rig.wait_for_version().await;
    let voter = members::new_member(&[rig.peer_url(2)], false).unwrap();
    members::add(rig.handle(1), &voter).await.unwrap();

    let mut config = rig.settings_of(2, [1, 2], "existing").config;
    config.set("listen-peer-urls", rig.peer_url(3)).unwrap();
    rig.try_start(2, Settings::new(&config).unwrap()).await.unwrap();
    rig.wait_ready().await;

    rig.put(1, "a", "1").await;
    rig.put(2, "b", "2").await;
    rig.assert_equal().await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_not_added_cannot_join() {
    let mut rig = Rig::new(3);
    rig.try_start(1, rig.settings_of(1, [1], "new")).await.unwrap();
    rig.wait_ready().await;
    let error = rig.try_start(2, rig.settings_of(2, [1, 2], "existing")).await.unwrap_err();
    let text = error.to_string();
    assert!(text.starts_with("error validating peerURLs {ClusterID:"), "{text}");
    assert!(text.ends_with(": member count is unequal"), "{text}");
    let error = rig.try_start(3, rig.settings_of(3, [2, 3], "existing")).await.unwrap_err();
    let text = error.to_string();
    let start = "cannot fetch cluster info from peer urls: could not retrieve cluster information \
                 from the given URLs; http://";
    assert!(text.starts_with(start), "{text}");
    rig.end().await;
}
