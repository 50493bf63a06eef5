//! Tests the client library against a member: locks, elections, sessions, and watches across
//! restarts.

use std::time::Duration;

use api::etcdserverpb::{LeaseRevokeRequest, PutRequest, WatchCreateRequest};
use client::{
    client::Client,
    config::Config,
    election::{self, Election},
    endpoint::Endpoint,
    error::Error,
    kv,
    mutex::Mutex,
    session::Session,
};
use conformance::member::Member;
use tokio::{sync::mpsc, time::timeout};

/// Long enough for anything that should happen, on a busy machine.
const LONG: Duration = conformance::PATIENCE;
/// Long enough to show that something does not happen.
const SHORT: Duration = Duration::from_millis(300);

async fn start() -> (Member, Client) {
    let member = Member::under_test(&[]).await;
    let config = Config::new(vec![Endpoint::parse(&member.client_url())]);
    (member, Client::new(config).await.unwrap())
}

/// Returns a session that outlasts the test.
async fn session(client: &Client) -> Session {
    Session::new(client, 600).await.unwrap()
}

#[tokio::test]
async fn a_lock_has_one_owner_and_a_queue() {
    let (_member, client) = start().await;
    let sessions = [session(&client).await, session(&client).await, session(&client).await];
    let mut first = Mutex::new(&sessions[0], "l");
    first.lock().await.unwrap();
    assert_eq!(first.key(), format!("l/{:x}", sessions[0].lease()));
    // The owner may lock it again.
    first.lock().await.unwrap();

    let mut second = Mutex::new(&sessions[1], "l");
    let queued = async {
        while client.kv().get_prefix("l/").await.unwrap().count < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        tokio::time::sleep(SHORT).await;
    };
    tokio::select! {
        locked = second.lock() => panic!("the lock has two owners: {locked:?}"),
        () = queued => {}
    }
    let mut third = Mutex::new(&sessions[2], "l");
    let waiting = async { timeout(LONG, third.lock()).await.unwrap().unwrap() };
    let leaving = async {
        // The second leaves the queue, and the first releases the lock.
        second.unlock().await.unwrap();
        first.unlock().await.unwrap();
    };
    tokio::join!(waiting, leaving);
    assert!(third.header().revision > first.header().revision);
    third.unlock().await.unwrap();
}

#[tokio::test]
async fn a_lock_is_released_when_its_session_ends() {
    let (_member, client) = start().await;
    let lost = session(&client).await;
    Mutex::new(&lost, "l").lock().await.unwrap();
    // The session detects its revocation at its next renewal, after a third of its TTL.
    let successor = Session::new(&client, 20).await.unwrap();
    let mut mutex = Mutex::new(&successor, "l");
    let (locked, ()) = tokio::join!(timeout(LONG, mutex.lock()), async {
        lost.close().await.unwrap();
    });
    locked.unwrap().unwrap();

    // A waiter whose lease has been revoked does not get the lock.
    let owner = session(&client).await;
    Mutex::new(&owner, "m").lock().await.unwrap();
    let mut late = Mutex::new(&successor, "m");
    let (locked, ()) = tokio::join!(timeout(LONG, late.lock()), async {
        while client.kv().get_prefix("m/").await.unwrap().count < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        client.lease_revoke(LeaseRevokeRequest { id: successor.lease() }).await.unwrap();
        owner.close().await.unwrap();
    });
    assert_eq!(locked.unwrap(), Err(Error::Recipe("mutex: session is expired")));
    timeout(LONG, successor.done()).await.unwrap();
}

#[tokio::test]
async fn an_election_has_one_leader_at_a_time() {
    let (_member, client) = start().await;
    let (leaders, mut seen) = mpsc::channel(8);
    let observer = client.clone();
    tokio::spawn(async move { election::observe(&observer, "e", leaders).await });
    let mut leader = async || {
        let response = timeout(LONG, seen.recv()).await.unwrap().unwrap();
        String::from_utf8(response.kvs[0].decode().unwrap().value.to_vec()).unwrap()
    };

    let one = session(&client).await;
    let two = session(&client).await;
    let mut first = Election::new(&one, "e");
    let mut second = Election::new(&two, "e");
    first.campaign("first").await.unwrap();
    assert_eq!(leader().await, "first");
    first.proclaim("still first").await.unwrap();
    assert_eq!(leader().await, "still first");
    assert!(timeout(SHORT, second.campaign("second")).await.is_err());
    let (elected, ()) = tokio::join!(timeout(LONG, second.campaign("second too")), async {
        first.resign().await.unwrap();
    });
    elected.unwrap().unwrap();
    // The abandoned campaign may have left its key, so either value can be observed first.
    assert!(["second", "second too"].contains(&leader().await.as_str()));
    assert_eq!(first.proclaim("x").await, Err(Error::Recipe("election: not leader")));
    second.resign().await.unwrap();
}

/// Replaces the key of the second contender for a name, and then removes the first contender.
async fn replace_waiting_key(client: &Client, name: &str, first: Session, second: &Session) {
    let key = format!("{name}/{:x}", second.lease());
    while client.kv().get(&key).await.unwrap().is_none() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    client.kv().delete(&key).await.unwrap();
    client.kv().put(key, "").await.unwrap();
    first.close().await.unwrap();
}

#[tokio::test]
async fn a_mutex_whose_key_was_created_again_is_not_acquired() {
    let (_member, client) = start().await;
    let one = session(&client).await;
    let two = session(&client).await;
    Mutex::new(&one, "l").lock().await.unwrap();
    let mut mutex = Mutex::new(&two, "l");
    let (locked, ()) =
        tokio::join!(timeout(LONG, mutex.lock()), replace_waiting_key(&client, "l", one, &two));
    assert_eq!(locked.unwrap(), Err(Error::Recipe("mutex: session is expired")));
}

#[tokio::test]
async fn a_candidate_that_lost_its_key_is_not_elected() {
    let (_member, client) = start().await;
    let one = session(&client).await;
    let two = session(&client).await;
    Election::new(&one, "e").campaign("one").await.unwrap();
    let mut late = Election::new(&two, "e");
    let (elected, ()) = tokio::join!(
        timeout(LONG, late.campaign("two")),
        replace_waiting_key(&client, "e", one, &two)
    );
    assert_eq!(elected.unwrap(), Err(Error::Recipe("election: not leader")));
}

#[tokio::test]
async fn a_watch_outlives_the_member() {
    let (mut member, client) = start().await;
    let put = async |value: &'static str| {
        let put = PutRequest { key: "k".into(), value: value.into(), ..PutRequest::default() };
        timeout(LONG, client.put(put)).await.unwrap()
    };
    let request = WatchCreateRequest { key: "k".into(), ..WatchCreateRequest::default() };
    let mut watcher = client.watch(request).await;
    let mut values = Vec::new();
    put("1").await.unwrap();
    for value in ["2", "3"] {
        member.kill();
        member.restart().await.unwrap();
        // The first call after a restart may use the broken connection. A read is retried until it
        // reconnects.
        timeout(LONG, client.range(kv::get("k"))).await.unwrap().unwrap();
        put(value).await.unwrap();
    }
    while values.len() < 3 {
        let response = timeout(LONG, watcher.next()).await.unwrap().unwrap();
        assert_eq!(response.error(), None);
        let value = |event: &api::mvccpb::Event| event.kv.as_ref().unwrap().decode().unwrap().value;
        values.extend(response.events.iter().map(value));
    }
    assert_eq!(values, ["1", "2", "3"]);
}
