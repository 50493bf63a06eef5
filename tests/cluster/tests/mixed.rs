//! Tests an oxetcd member that joins two members of a real etcd, as a follower and as their leader.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    connection::renewed_ttls,
    measure,
    requests::{delete, delete_request, put_op, put_request, success},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// The slot of the oxetcd member.
const OURS: usize = 2;
/// The slot for a learner that runs etcd.
const LEARNER: usize = 3;
/// The TTL of a lease in seconds, which outlasts a test.
const TTL: i64 = 600;

/// Runs `test` after an oxetcd member has joined two etcd members that already have data.
fn with_joined(test: impl AsyncFnOnce(&mut Cluster) -> Result<()> + Send) -> Result<()> {
    let etcd = Binary::reference()?;
    let mut options = Options::of(etcd.clone(), 2).spare(2).steady();
    options.flags.extend(etcd.short_log_flags(100, 50));
    options.binaries = vec![etcd.clone(), etcd.clone(), Binary::under_test()?, etcd];
    Cluster::with(options, async move |cluster| {
        cluster.put_patiently(0, "before", "it joined").await?;
        patiently(async || cluster.add(OURS, false).await).await?;
        cluster.start(OURS).await?;
        expect(cluster, "before", Some("it joined")).await?;
        test(cluster).await?;
        let crashes = cluster.crashes();
        ensure!(crashes.is_empty(), "{}", crashes.join("\n"));
        Ok(())
    })
}

#[test]
#[ignore = "needs etcd"]
fn a_member_follows_etcd_votes_for_it_and_is_removed_by_it() -> Result<()> {
    with_joined(async |cluster| {
        cluster.make_leader(0, READY_LIMIT).await?;
        patiently(async || all_list_our_attributes(cluster).await).await?;
        every_member_serves(cluster).await?;
        send_snapshot(cluster, 0, OURS).await?;
        cluster.restart(OURS).await?;

        // While one etcd member is down, the other needs our vote.
        cluster.make_leader(OURS, READY_LIMIT).await?;
        cluster.member(0).kill();
        cluster.make_leader(1, READY_LIMIT).await?;
        cluster.put_patiently(1, "vote", "counted").await?;
        cluster.restart_all().await?;
        expect(cluster, "vote", Some("counted")).await?;

        patiently(async || cluster.remove(OURS).await).await?;
        cluster.member(OURS).wait_exit(READY_LIMIT).await?;
        cluster.put_patiently(0, "after", "it left").await?;
        expect(cluster, "after", Some("it left")).await
    })
}

#[test]
#[ignore = "needs etcd"]
fn a_member_leads_etcd_changes_its_membership_and_is_succeeded_by_it() -> Result<()> {
    with_joined(async |cluster| {
        cluster.make_leader(OURS, READY_LIMIT).await?;
        every_member_serves(cluster).await?;
        send_snapshot(cluster, OURS, 0).await?;

        patiently(async || cluster.add(LEARNER, true).await).await?;
        cluster.member(LEARNER).start()?;
        cluster.promote(LEARNER, READY_LIMIT).await?;
        cluster.put_patiently(LEARNER, "learner", "promoted").await?;
        expect(cluster, "learner", Some("promoted")).await?;
        patiently(async || cluster.remove(LEARNER).await).await?;
        cluster.member(LEARNER).wait_exit(READY_LIMIT).await?;
        ensure!(cluster.wait_leader(READY_LIMIT).await? == OURS, "the leadership moved");

        cluster.member(OURS).kill();
        cluster.put_patiently(0, "leader", "killed").await?;
        cluster.start(OURS).await?;
        expect(cluster, "leader", Some("killed")).await
    })
}

#[test]
#[ignore = "needs etcd"]
fn the_hashes_of_compactions_equal_etcds_over_a_drawn_history() -> Result<()> {
    with_joined(async |cluster| {
        let rng = &mut StdRng::seed_from_u64(1);
        cluster.make_leader(0, READY_LIMIT).await?;
        write_drawn(cluster, rng, 60).await?;

        for epoch in 0..3 {
            match epoch {
                1 => cluster.restart(OURS).await?,
                2 => send_snapshot(cluster, 0, OURS).await?,
                _ => {}
            }
            let compared = compare_compactions(cluster, rng).await;
            compared.with_context(|| format!("epoch {epoch}"))?;
        }
        Ok(())
    })
}

/// Writes transactions with neighbouring or scattered keys, and returns the last revision.
async fn write_drawn(cluster: &Cluster, rng: &mut StdRng, transactions: usize) -> Result<i64> {
    const KEYS: usize = 5003;
    let name = |number: usize| format!("drawn/{:04}", number % KEYS);
    let mut connection = cluster.connection(0);
    let mut revision = 0;
    for _ in 0..transactions {
        let first = rng.random_range(0..KEYS);
        let stride = if rng.random() { 1 } else { rng.random_range(1..KEYS) };
        let mut ops = vec![put_op(put_request("hot", ""))];
        for key in (0..rng.random_range(0..128)).map(|at| name(first + at * stride)) {
            let bytes = if rng.random_bool(0.005) { 20_000 } else { rng.random_range(0..600) };
            ops.push(match rng.random_bool(0.15) {
                true => delete(&key, ""),
                false => put_op(put_request(&key, vec![rng.random::<u8>(); bytes])),
            });
        }
        let response = connection.kv.txn(success(ops)).await?.into_inner();
        revision = response.header.unwrap_or_default().revision;
    }
    Ok(revision)
}

/// Compacts several times with a defragmentation in between, and then compares the hashes. A member
/// reads the rows again only for the last, so it returns the others as it has derived them.
async fn compare_compactions(cluster: &Cluster, rng: &mut StdRng) -> Result<()> {
    let mut etcd = cluster.connection(0);
    let mut ours = cluster.connection(OURS);
    let mut revisions = Vec::new();
    for round in 0..8 {
        let revision = write_drawn(cluster, rng, 3).await? - rng.random_range(0..3);
        etcd.kv.compact(pb::CompactionRequest { revision, physical: true }).await?;
        revisions.push(revision);
        // A member that fell far behind would get a snapshot, and miss compactions.
        cluster.get_patiently(OURS, "hot").await?;
        if round == 3 {
            ours.maintenance.defragment(pb::DefragmentRequest {}).await?;
        }
    }

    for revision in revisions {
        let responses = [etcd.hash_kv(revision).await?, ours.hash_kv(revision).await?];
        let [expected, found] = responses.map(|it| (it.compact_revision, it.hash));
        ensure!(found == expected, "at {revision}: {found:?} instead of {expected:?}");
    }
    Ok(())
}

/// Checks a linearizable read on every running member, and that their hashes are equal.
async fn expect(cluster: &Cluster, key: &str, value: Option<&str>) -> Result<()> {
    for slot in cluster.running() {
        let read = cluster.get_patiently(slot, key).await?;
        ensure!(read.as_deref() == value, "member {slot}: {key} is {read:?}");
    }
    cluster.wait_equal(READY_LIMIT).await.map(drop)
}

async fn all_list_our_attributes(cluster: &mut Cluster) -> Result<()> {
    let name = cluster.member(OURS).name();
    let url = cluster.member(OURS).client_url().to_owned();
    let mut lists = Vec::new();
    for slot in cluster.running() {
        let mut members = cluster.connection(slot).members().await?;
        members.sort_by_key(|member| member.id);
        let is_listed = members.iter().any(|it| it.name == name && it.client_urls.contains(&url));
        ensure!(is_listed, "member {slot} lists {members:?}");
        lists.push(members);
    }
    ensure!(lists.windows(2).all(|pair| pair[0] == pair[1]), "the lists differ: {lists:?}");
    Ok(())
}

/// Sends each kind of write through each member.
async fn every_member_serves(cluster: &Cluster) -> Result<()> {
    for slot in cluster.running() {
        let mut connection = cluster.connection(slot);
        let grant = pb::LeaseGrantRequest { ttl: TTL, id: 0 };
        let id = connection.lease.lease_grant(grant).await?.into_inner().id;
        connection.kv.put(pb::PutRequest { lease: id, ..put_request("leased", "1") }).await?;
        expect(cluster, "leased", Some("1")).await?;
        every_member_renews(cluster, id).await?;
        connection.lease.lease_revoke(pb::LeaseRevokeRequest { id }).await?;
        expect(cluster, "leased", None).await?;

        let puts = (0..5).map(|key| put_op(put_request(&format!("txn/{key}"), "1")));
        connection.kv.txn(success(puts.collect())).await?;
        connection.kv.delete_range(delete_request("txn/3", "txn/5")).await?;
        let revision = connection.put("compact", "here").await?;
        connection.kv.compact(pb::CompactionRequest { revision, physical: true }).await?;
        expect(cluster, "txn/2", Some("1")).await?;
        expect(cluster, "txn/3", None).await?;
    }
    Ok(())
}

async fn every_member_renews(cluster: &Cluster, id: i64) -> Result<()> {
    for slot in cluster.running() {
        let mut connection = cluster.connection(slot);
        let sent = Instant::now();
        let ttl = connection.renew(id).await?;
        ensure!(
            renewed_ttls(TTL, sent).contains(&ttl),
            "member {slot} renewed the lease for {ttl} s"
        );
        let request = pb::LeaseTimeToLiveRequest { id, keys: true };
        let lease = connection.lease.lease_time_to_live(request).await?.into_inner();
        ensure!(lease.granted_ttl == TTL && lease.keys == ["leased"], "member {slot}: {lease:?}");
    }
    Ok(())
}

/// Keeps `behind` down until `leader` has to send it a snapshot.
async fn send_snapshot(cluster: &mut Cluster, leader: usize, behind: usize) -> Result<()> {
    cluster.member(behind).kill();
    measure::fill(cluster.connection(leader), 8, 400, 100).await?;
    cluster.trim_raft_logs(None).await?;
    let earlier = cluster.member(behind).log().len();
    cluster.start(behind).await?;
    cluster.wait_equal(READY_LIMIT).await?;
    patiently(async || {
        let log = cluster.member(behind).log();
        ensure!(log[earlier..].contains("applied snapshot"), "member {behind} got no snapshot");
        Ok(())
    })
    .await
}
