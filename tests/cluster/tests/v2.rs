//! Tests the v2 API in clusters. Acknowledged writes must reach every member, despite kills,
//! rebuilds and snapshots.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    http,
    recovery::etcdutl,
};

fn options(members: usize) -> Result<Options> {
    Ok(Options::under_test(members)?.flag("--enable-v2"))
}

/// Sends a request such as `GET /v2/keys` to a member, and returns the status and the body.
async fn ask(cluster: &Cluster, slot: usize, request: &str, form: &str) -> Result<(u16, String)> {
    let headers = [("Content-Type", "application/x-www-form-urlencoded"), ("Connection", "close")];
    let address = cluster.network.client_endpoint(slot);
    let response = http::ask(&address, request, &headers, form).await?;
    Ok((response.status, response.body))
}

/// Repeats a put until it is accepted, which it is not during an election.
async fn put(cluster: &Cluster, slot: usize, key: &str, form: &str) -> Result<()> {
    let put = async || {
        let response = ask(cluster, slot, &format!("PUT /v2/keys/{key}"), form).await?;
        ensure!(matches!(response.0, 200 | 201), "put {key} at {slot}: {response:?}");
        Ok(())
    };
    patiently(put).await
}

/// Returns all keys of a member, without their remaining TTLs.
async fn keys(cluster: &Cluster, slot: usize) -> Result<String> {
    let request = "GET /v2/keys?recursive=true&sorted=true";
    let (status, body) = ask(cluster, slot, request, "").await?;
    ensure!(status == 200, "{status}: {body}");
    let mut parts = body.split("\"ttl\":");
    let first = parts.next().unwrap_or_default().to_owned();
    Ok(parts.fold(first, |all, part| all + part.trim_start_matches(|c: char| c.is_ascii_digit())))
}

/// Waits until all running members have the same keys, and returns them.
async fn equal_keys(cluster: &Cluster) -> Result<String> {
    let deadline = Instant::now() + READY_LIMIT;
    loop {
        let mut all = Vec::new();
        for slot in cluster.running() {
            all.push(keys(cluster, slot).await?);
        }
        if all.windows(2).all(|pair| pair[0] == pair[1]) {
            return Ok(all.swap_remove(0));
        }
        ensure!(Instant::now() < deadline, "keys differ:\n{}", all.join("\n"));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until a key has expired.
async fn wait_gone(cluster: &Cluster, slot: usize, key: &str) -> Result<()> {
    let deadline = Instant::now() + READY_LIMIT;
    while ask(cluster, slot, &format!("GET /v2/keys/{key}"), "").await?.0 != 404 {
        ensure!(Instant::now() < deadline, "{key} is still there");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

#[test]
fn writes_through_a_follower_survive_its_crash() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let follower = cluster.follower(leader)?;
        for i in 0..20 {
            put(cluster, follower, &format!("a/{i}"), &format!("value={i}")).await?;
        }
        put(cluster, follower, "soon", "value=x&ttl=1").await?;
        put(cluster, follower, "later", "value=x&ttl=1000").await?;
        cluster.member(follower).kill();
        put(cluster, leader, "meanwhile", "value=1").await?;
        cluster.restart(follower).await?;
        let request = "GET /v2/keys/meanwhile?quorum=true";
        let read = async || {
            let (status, _) = ask(cluster, follower, request, "").await?;
            ensure!(status == 200, "the entry is not applied");
            Ok(())
        };
        patiently(read).await?;
        wait_gone(cluster, follower, "soon").await?;
        let before = equal_keys(cluster).await?;
        ensure!(before.contains(r#""key":"/a/19","value":"19""#), "{before}");
        cluster.restart_all().await?;
        ensure!(equal_keys(cluster).await? == before, "something changed");
        // The event history has survived too.
        let request = "GET /v2/keys/a/7?wait=true&waitIndex=1";
        let (_, event) = ask(cluster, follower, request, "").await?;
        ensure!(event.contains(r#""action":"set","node":{"key":"/a/7","value":"7""#), "{event}");
        Ok(())
    })
}

/// `etcdutl rebuild` copies the v2 keys from the same peer as the backend.
#[test]
fn a_member_that_is_rebuilt_has_the_keys() -> Result<()> {
    Cluster::with(options(3)?.steady(), async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let follower = cluster.follower(leader)?;
        for i in 0..20 {
            put(cluster, follower, &format!("a/{i}"), &format!("value={i}")).await?;
        }
        put(cluster, follower, "later", "value=x&ttl=1000").await?;
        equal_keys(cluster).await?;
        for more in ["", "--replace"] {
            cluster.member(follower).terminate().await?;
            put(cluster, leader, "meanwhile", "value=1").await?;
            let endpoint = cluster.member(leader).client_url();
            let rebuild = format!("rebuild --endpoints {endpoint} {more}");
            let (succeeded, output) = etcdutl(cluster, &rebuild, &[follower], "")?;
            ensure!(succeeded, "{output}");
            cluster.start_members(&[follower]).await?;
            // Later changes get the same indexes on all members.
            put(cluster, follower, "after", "value=1").await?;
            let keys = equal_keys(cluster).await?;
            ensure!(keys.contains(r#""key":"/a/19","value":"19""#), "{keys}");
            ensure!(keys.contains(r#""key":"/after""#), "{keys}");
        }
        Ok(())
    })
}

/// Writes while the member `behind` is down, so that it needs a snapshot when it restarts. Returns
/// the keys.
async fn leave_behind(cluster: &mut Cluster, behind: usize) -> Result<String> {
    let writer = cluster.follower(behind)?;
    put(cluster, writer, "gone/x", "value=1").await?;
    put(cluster, writer, "kept", "value=1&ttl=1000").await?;
    equal_keys(cluster).await?;
    cluster.member(behind).kill();
    let request = "DELETE /v2/keys/gone?recursive=true";
    while ask(cluster, writer, request, "").await?.0 == 500 {}
    for i in 0..400 {
        put(cluster, writer, &format!("many/{}", i % 37), &format!("value={i}")).await?;
    }
    cluster.trim_raft_logs(None).await?;
    cluster.restart(behind).await?;
    equal_keys(cluster).await
}

#[test]
fn a_snapshot_from_the_leader_includes_the_keys() -> Result<()> {
    let mut options = options(3)?;
    options.flags.extend(options.binaries[0].short_log_flags(100, 20));
    Cluster::with(options, async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let behind = cluster.follower(leader)?;
        let keys_then = leave_behind(cluster, behind).await?;
        cluster.wait_logged(behind, "applied snapshot").await?;
        ensure!(!keys_then.contains("gone") && keys_then.contains("/kept"), "{keys_then}");
        cluster.member(behind).kill();
        cluster.restart(behind).await?;
        ensure!(equal_keys(cluster).await? == keys_then, "something changed");
        Ok(())
    })
}

/// etcd 3.5 and oxetcd members replicate v2 keys, and send each other snapshots with them.
#[test]
#[ignore = "needs etcd"]
fn keys_are_shared_with_members_of_etcd() -> Result<()> {
    let reference = Binary::reference_3_5()?;
    let mut options = options(3)?;
    options.flags.extend(reference.short_log_flags(100, 20));
    let own = options.binaries[0].clone();
    options.binaries = vec![reference.clone(), own, reference];
    Cluster::with(options, async |cluster| {
        cluster.wait_leader(READY_LIMIT).await?;
        for slot in 0..3 {
            put(cluster, slot, &format!("at/{slot}"), "value=1").await?;
            let request = "POST /v2/keys/order";
            while ask(cluster, slot, request, "value=1").await?.0 == 500 {}
        }
        put(cluster, 1, "soon", "value=x&ttl=1").await?;
        wait_gone(cluster, 0, "soon").await?;
        for behind in [1, 0, 2] {
            leave_behind(cluster, behind).await?;
        }
        Ok(())
    })
}
