//! Tests the server's lock and election services: ownership, the order of waiters, and
//! cancellation.

use std::time::Duration;

use anyhow::Result;
use api::{
    etcdserverpb as pb,
    v3electionpb::{
        CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
        election_client::ElectionClient,
    },
    v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient},
};
use bytes::Bytes;
use conformance::{
    authentication::{add_user, allow, enable, login, with_token},
    client::{Client, decode_one, revision},
    member::Member,
    requests::{assert_error, range_request},
};
use tokio::task::JoinHandle;
use tonic::{Code, Status};

/// Starts a member, and grants these leases for longer than a test takes.
async fn with_leases(flags: &[&str], leases: &[i64]) -> Result<(Member, Client)> {
    let (member, mut client) = Member::with_client(flags).await;
    for &lease in leases {
        client.grant(lease, 600).await?;
    }
    Ok((member, client))
}

async fn lock(client: &Client, name: &str, lease: i64) -> Result<Bytes, Status> {
    let mut locks = LockClient::new(client.channel.clone());
    let request = LockRequest { name: name.to_owned().into(), lease };
    Ok(locks.lock(request).await?.into_inner().key)
}

/// Waits for the lock `door` in the background.
fn queue(client: &Client, lease: i64) -> JoinHandle<Result<Bytes, Status>> {
    let client = client.clone();
    tokio::spawn(async move { lock(&client, "door", lease).await })
}

async fn unlock(client: &Client, key: Bytes) -> Result<(), Status> {
    let mut locks = LockClient::new(client.channel.clone());
    locks.unlock(UnlockRequest { key }).await.map(drop)
}

async fn campaign(
    client: &Client,
    name: &str,
    lease: i64,
    value: &str,
) -> Result<LeaderKey, Status> {
    let name = name.to_owned().into();
    let value = value.to_owned().into();
    let request = CampaignRequest { name, lease, value };
    let response = ElectionClient::new(client.channel.clone()).campaign(request).await?;
    Ok(response.into_inner().leader.expect("a leader"))
}

/// Returns the key and the value of the leader.
async fn leader(client: &Client, name: &str) -> Result<(String, String), Status> {
    let request = LeaderRequest { name: name.to_owned().into() };
    let response = ElectionClient::new(client.channel.clone()).leader(request).await?.into_inner();
    let kv = decode_one(&response.kv.expect("a key"));
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    Ok((text(&kv.key), text(&kv.value)))
}

/// Waits until there are `wanted` keys with a prefix, and returns them.
async fn keys_below(client: &mut Client, prefix: &str, wanted: usize) -> Result<Vec<String>> {
    loop {
        let keys = client.list(prefix).await?;
        if keys.len() == wanted {
            let names = keys.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned());
            return Ok(names.collect());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn waiters_acquire_a_lock_in_order() -> Result<()> {
    let (_member, mut client) = with_leases(&[], &[0x10, 0x11, 0x12]).await?;
    let first = lock(&client, "door", 0x10).await?;
    assert_eq!(first, "door/10");
    assert_eq!(lock(&client, "door", 0x10).await?, first, "its holder has it");
    let second = queue(&client, 0x12);
    keys_below(&mut client, "door/", 2).await?;
    let third = queue(&client, 0x11);
    keys_below(&mut client, "door/", 3).await?;
    assert!(!second.is_finished() && !third.is_finished());
    unlock(&client, first).await?;
    assert_eq!(second.await??, "door/12");
    assert!(!third.is_finished());
    // Revoking the holder's lease also releases the lock.
    client.revoke(0x12).await?;
    assert_eq!(third.await??, "door/11");
    Ok(())
}

#[tokio::test]
async fn a_lock_creates_its_own_lease() -> Result<()> {
    let (_member, mut client) = Member::with_client(&[]).await;
    let key = lock(&client, "", 0).await?;
    let lease = client.get(key.clone()).await?.expect("the key is there").lease;
    assert_eq!(String::from_utf8_lossy(&key), format!("/{lease:x}"));
    let left = client.time_to_live(lease).await?;
    assert_eq!(left.granted_ttl, 60);
    unlock(&client, key.clone()).await?;
    assert_eq!(client.get(key).await?, None);
    assert_eq!(client.time_to_live(lease).await?.granted_ttl, 60, "the lease stays");
    client.grant(-5, 60).await?;
    assert_eq!(lock(&client, "n", -5).await?, "n/-5");
    Ok(())
}

#[tokio::test]
async fn a_cancelled_waiter_leaves_no_key() -> Result<()> {
    let (_member, mut client) = with_leases(&[], &[1, 2, 3]).await?;
    lock(&client, "door", 1).await?;
    let waiting = queue(&client, 2);
    keys_below(&mut client, "door/", 2).await?;
    waiting.abort();
    assert_eq!(keys_below(&mut client, "door/", 1).await?, ["door/1"]);
    // A waiter whose deadline expires also removes its key.
    let mut locks = LockClient::new(client.channel.clone());
    let mut request = tonic::Request::new(LockRequest { name: "door".into(), lease: 3 });
    request.set_timeout(Duration::from_millis(300));
    assert!(locks.lock(request).await.is_err());
    assert_eq!(keys_below(&mut client, "door/", 1).await?, ["door/1"]);
    Ok(())
}

#[tokio::test]
async fn a_waiter_that_loses_its_key_does_not_get_the_lock() -> Result<()> {
    let (_member, mut client) = with_leases(&[], &[1, 2]).await?;
    let held = lock(&client, "door", 1).await?;
    let waiting = queue(&client, 2);
    keys_below(&mut client, "door/", 2).await?;
    client.revoke(2).await?;
    unlock(&client, held).await?;
    assert_error(waiting.await?, Code::Unknown, "mutex: session is expired");
    Ok(())
}

#[tokio::test]
async fn a_waiter_whose_key_was_created_again_does_not_get_the_lock() -> Result<()> {
    let (_member, mut client) = with_leases(&[], &[1, 2, 3]).await?;
    let held = lock(&client, "door", 1).await?;
    let stale = queue(&client, 2);
    keys_below(&mut client, "door/", 2).await?;
    let next = queue(&client, 3);
    keys_below(&mut client, "door/", 3).await?;
    unlock(&client, "door/2".into()).await?;
    let last = queue(&client, 2);
    keys_below(&mut client, "door/", 3).await?;
    unlock(&client, held).await?;
    let held = next.await??;
    assert_error(stale.await?, Code::Unknown, "mutex: session is expired");
    unlock(&client, held).await?;
    assert_eq!(last.await??, "door/2");
    Ok(())
}

#[tokio::test]
async fn a_candidate_whose_lease_ended_is_not_elected() -> Result<()> {
    let (_member, mut client) = with_leases(&[], &[1, 2]).await?;
    campaign(&client, "crown", 1, "one").await?;
    let other = client.clone();
    let waiting = tokio::spawn(async move { campaign(&other, "crown", 2, "two").await });
    keys_below(&mut client, "crown/", 2).await?;
    client.revoke(2).await?;
    client.revoke(1).await?;
    assert_error(waiting.await?, Code::Unknown, "election: not leader");
    Ok(())
}

#[tokio::test]
async fn candidates_become_leader_in_turn() -> Result<()> {
    let (_member, mut client) = with_leases(&[], &[1, 2]).await?;
    assert_error(leader(&client, "crown").await, Code::Unknown, "election: no leader");
    let first = campaign(&client, "crown", 1, "one").await?;
    assert_eq!((&first.name[..], &first.key[..], first.lease), (&b"crown"[..], &b"crown/1"[..], 1));
    assert_eq!(leader(&client, "crown").await?, ("crown/1".into(), "one".into()));
    let other = client.clone();
    let second = tokio::spawn(async move { campaign(&other, "crown", 2, "two").await });
    keys_below(&mut client, "crown/", 2).await?;
    // A second campaign of the leader acts as a proclamation of the new value.
    let again = campaign(&client, "crown", 1, "uno").await?;
    assert_eq!(again.rev, first.rev);
    assert_eq!(leader(&client, "crown").await?.1, "uno");
    let mut elections = ElectionClient::new(client.channel.clone());
    let proclaim = ProclaimRequest { leader: Some(first.clone()), value: "eins".into() };
    elections.proclaim(proclaim.clone()).await?;
    assert_eq!(leader(&client, "crown").await?.1, "eins");
    assert!(!second.is_finished());
    elections.resign(ResignRequest { leader: Some(first) }).await?;
    let second = second.await??;
    assert_eq!(leader(&client, "crown").await?, ("crown/2".into(), "two".into()));
    assert_error(elections.proclaim(proclaim).await, Code::Unknown, "election: not leader");
    // Resigning succeeds even for a caller that is not the leader.
    let other = LeaderKey { rev: second.rev + 1, ..second };
    elections.resign(ResignRequest { leader: Some(other) }).await?;
    assert_eq!(leader(&client, "crown").await?.1, "two");
    Ok(())
}

#[tokio::test]
async fn observers_see_each_leader_and_its_proclamations() -> Result<()> {
    let (_member, mut client) = with_leases(&[], &[1, 2]).await?;
    let mut elections = ElectionClient::new(client.channel.clone());
    let request = LeaderRequest { name: "crown".into() };
    // A server may delay the response headers until there is a leader.
    let mut observer = elections.clone();
    let (observed, first) =
        tokio::join!(observer.observe(request), campaign(&client, "crown", 1, "one"));
    let mut observed = observed?.into_inner();
    let first = first?;
    let mut next = async || -> Result<(String, i64, i64)> {
        let response = observed.message().await?.expect("the stream stays open");
        let kv = decode_one(&response.kv.expect("a key"));
        let text =
            format!("{}={}", String::from_utf8_lossy(&kv.key), String::from_utf8_lossy(&kv.value));
        Ok((text, kv.mod_revision, revision(&response.header)))
    };
    let seen = next().await?;
    assert_eq!(seen, ("crown/1=one".into(), first.rev, first.rev));
    let proclaim = ProclaimRequest { leader: Some(first.clone()), value: "uno".into() };
    elections.proclaim(proclaim).await?;
    assert_eq!(next().await?.0, "crown/1=uno");
    let other = client.clone();
    let second = tokio::spawn(async move { campaign(&other, "crown", 2, "two").await });
    keys_below(&mut client, "crown/", 2).await?;
    client.revoke(1).await?;
    second.await??;
    assert_eq!(next().await?.0, "crown/2=two");
    Ok(())
}

/// Both waiting for a lock and cleaning up after a cancellation use the caller's permissions.
#[tokio::test]
async fn locks_are_acquired_with_the_permissions_of_the_caller() -> Result<()> {
    use api::authpb::permission::Type;
    let (_member, mut client) = with_leases(&["--bcrypt-cost=4"], &[1, 2]).await?;
    add_user(&mut client, "alice").await?;
    allow(&mut client, "alice", Type::Readwrite, "door/", "door0").await?;
    enable(&mut client).await?;
    let root = login(&mut client, "root").await?;
    let alice = login(&mut client, "alice").await?;
    let mut locks = LockClient::new(client.channel.clone());
    let request = |lease| LockRequest { name: "door".into(), lease };
    assert_error(locks.lock(request(1)).await, Code::Unknown, "etcdserver: user name is empty");
    let held = locks.lock(with_token(request(1), &root)).await?.into_inner().key;
    let mut others = locks.clone();
    let token = alice.clone();
    let waiting = tokio::spawn(async move { others.lock(with_token(request(2), &token)).await });
    let count = async |client: &mut Client| -> Result<i64> {
        let range = pb::RangeRequest { count_only: true, ..range_request("door/", "door0") };
        Ok(client.kv.range(with_token(range, &alice)).await?.into_inner().count)
    };
    while count(&mut client).await? != 2 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    waiting.abort();
    while count(&mut client).await? != 1 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    locks.unlock(with_token(UnlockRequest { key: held }, &alice)).await?;
    assert_eq!(count(&mut client).await?, 0);
    Ok(())
}
