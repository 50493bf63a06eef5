//! Runs the examples of the `client` crate. The documentation tests run `examples/hello.rs`.

#![allow(dead_code, reason = "the `main` functions only connect and print")]

#[path = "../../../../client/examples/election.rs"]
mod election;
#[path = "../../../../client/examples/lock.rs"]
mod lock;
#[path = "../../../../client/examples/watch.rs"]
mod watch;

use std::cell::RefCell;

use super::*;

#[test]
fn the_manual_shows_the_tested_program() {
    let program = include_str!("../../examples/hello.rs").split_once("\n\n").unwrap().1;
    assert!(include_str!("../../../../../docs/reference/embed.md").contains(program));
    assert!(program.lines().count() < 20);
}

#[tokio::test]
async fn the_watch_example_prints_the_keys_and_then_their_changes() {
    let member = Member::start().await.unwrap();
    let client = member.client().await.unwrap();
    let kv = client.kv();
    let lines = RefCell::new(Vec::new());
    kv.put("/config/a", "1").await.unwrap();
    let change = async {
        eventually(async || !lines.borrow().is_empty()).await;
        kv.put("/config/a", "2").await.unwrap();
        kv.put("/other", "3").await.unwrap();
        kv.delete("/config/a").await.unwrap();
        kv.put("/config/stop", "").await.unwrap();
    };
    let watching = soon(watch::run(&client, |line| lines.borrow_mut().push(line)));
    tokio::join!(watching, change).0.unwrap();
    assert_eq!(lines.take(), ["/config/a is 1", "/config/a is now 2", "/config/a was deleted"]);
}

#[tokio::test]
async fn the_lock_example_loses_no_increment() {
    let member = Member::start().await.unwrap();
    let client = member.client().await.unwrap();
    let increments = (0..5).map(|_| lock::increment(&client));
    let mut counts = soon(futures_util::future::try_join_all(increments)).await.unwrap();
    counts.sort_unstable();
    assert_eq!(counts, [1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn the_election_example_has_one_leader_at_a_time() {
    let member = Member::start().await.unwrap();
    let client = member.client().await.unwrap();
    let leader = async || client::election::leader(&client, "/elections/scheduler").await.unwrap();
    let terms = RefCell::new(Vec::new());
    let candidates = ["a", "b", "c"].map(|name| {
        let leader = &leader;
        let terms = &terms;
        election::lead(&client, name, async move {
            terms.borrow_mut().push(name);
            assert_eq!(leader().await.unwrap().value, name);
            terms.borrow_mut().push(name);
        })
    });
    soon(futures_util::future::try_join_all(candidates)).await.unwrap();
    let terms = terms.take();
    assert!(terms.len() == 6 && terms.chunks(2).all(|term| term[0] == term[1]), "{terms:?}");
    assert_eq!(leader().await, None);
}
