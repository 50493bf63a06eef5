//! Tests leases during changes of leader.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use api::etcdserverpb as pb;
use cluster::{
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    connection::renewed_ttls,
    network::{Rule, links_among},
    requests::put_request,
};
use tokio::task::JoinSet;

/// The TTL of the leases in seconds.
const TTL: u64 = 3;

fn options() -> Result<Options> {
    Ok(Options::under_test(3)?.wired().flag("--unsafe-no-fsync"))
}

/// A leader is paused, is replaced, and resumes without knowing that. Any renewal that it
/// acknowledges before it finds out must still hold. etcd fails this test, because its old leader
/// renews leases in memory for up to an election timeout.
#[test]
#[ignore = "needs network namespaces"]
fn a_replaced_leader_does_not_renew_leases() -> Result<()> {
    Cluster::with(options()?, async |cluster| {
        let old = cluster.wait_leader(READY_LIMIT).await?;
        let stale = cluster.connection(old);
        let survivor = cluster.connection((old + 1) % 3);
        // On a slow machine, the lease can expire before it is renewed.
        let prepare = async || {
            let request = pb::LeaseGrantRequest { ttl: TTL as i64, id: 7 };
            stale.lease.clone().lease_grant(request).await?;
            let request = pb::PutRequest { lease: 7, ..put_request("leased", "value") };
            stale.kv.clone().put(request).await?;
            ensure!(survivor.get("leased", false).await?.is_some(), "the lease has expired");
            let sent = Instant::now();
            let ttl = stale.renew(7).await?;
            ensure!(ttl > 0, "the lease has expired");
            Ok((ttl, renewed_ttls(TTL as i64, sent)))
        };
        let (ttl, expected) = patiently(prepare).await?;
        ensure!(expected.contains(&ttl), "the lease was renewed for {ttl} s");

        cluster.member(old).pause()?;
        let rule = Rule::Delay(Duration::from_millis(250));
        cluster.network.wire()?.impair(links_among(0..3), rule);
        // The new leader restarts the TTL, and adds an election timeout. Some renewals are queued
        // at the old leader when it resumes, and others arrive before it learns of the new one.
        tokio::time::sleep(Duration::from_millis(4000)).await;
        let mut renewals = JoinSet::new();
        for number in 0..60 {
            if number == 5 {
                cluster.member(old).resume()?;
            }
            let stale = stale.clone();
            renewals.spawn(async move {
                let sent = Instant::now();
                let response = tokio::time::timeout(Duration::from_secs(2), stale.renew(7)).await;
                matches!(response, Ok(Ok(ttl)) if ttl > 0).then_some((sent, sent.elapsed()))
            });
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let deadline = Instant::now() + READY_LIMIT;
        while survivor.get("leased", true).await?.is_some() {
            ensure!(Instant::now() < deadline, "the lease never ends");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let gone = Instant::now();
        for (sent, took) in renewals.join_all().await.into_iter().flatten() {
            let early = (sent + Duration::from_secs(TTL)).saturating_duration_since(gone);
            ensure!(early.is_zero(), "answered after {took:?}, the lease ended {early:?} early");
        }
        cluster.network.wire()?.heal();
        cluster.wait_ready(READY_LIMIT).await?;
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

/// A leader is paused for longer than a TTL, is replaced, and resumes. By its own clock the leases
/// have expired, but it must not revoke them, because its successor has renewed them.
#[test]
#[ignore = "needs network namespaces"]
fn a_replaced_leader_does_not_expire_leases() -> Result<()> {
    Cluster::with(options()?, async |cluster| {
        let old = cluster.wait_leader(READY_LIMIT).await?;
        let stale = cluster.connection(old);
        let survivor = cluster.connection((old + 1) % 3);
        // For each lease, a time before its last renewal, or before its grant.
        let mut renewed = BTreeMap::new();
        for id in 1..=40 {
            renewed.insert(id, Instant::now());
            let request = pb::LeaseGrantRequest { ttl: TTL as i64, id };
            let grant = async || match stale.lease.clone().lease_grant(request).await {
                Err(status) if !status.message().contains("already exists") => Err(status.into()),
                _ => Ok(()),
            };
            patiently(grant).await?;
        }
        // A renewal that is forwarded to the suspended leader gets no response, and is sent again.
        let mut renew_all = async || -> Result<()> {
            let sent = Instant::now();
            let renewals = (1..=40).map(|id| {
                let survivor = survivor.clone();
                tokio::time::timeout(Duration::from_millis(700), async move {
                    (id, survivor.renew(id).await, Instant::now())
                })
            });
            for (id, ttl, at) in
                renewals.collect::<JoinSet<_>>().join_all().await.into_iter().flatten()
            {
                match ttl {
                    // On a slow machine, a lease can expire because its renewal is late.
                    Ok(0) => {
                        let age = at - renewed[&id] + Duration::from_millis(100);
                        ensure!(age.as_secs() >= TTL, "lease {id} is gone after {age:?}");
                    }
                    Ok(_) => drop(renewed.insert(id, sent)),
                    Err(_) => {}
                }
            }
            Ok(())
        };
        renew_all().await?;
        cluster.member(old).pause()?;
        let paused = Instant::now();
        while paused.elapsed() < Duration::from_secs(TTL + 3) {
            renew_all().await?;
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        cluster.member(old).resume()?;
        let resumed = Instant::now();
        while resumed.elapsed() < Duration::from_secs(2) {
            renew_all().await?;
        }
        cluster.wait_ready(READY_LIMIT).await?;
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}
