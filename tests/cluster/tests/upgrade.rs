//! Tests that this release starts on the data of a cluster of an earlier one. `cargo xtask upgrade`
//! tests mixed releases under load.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use cluster::{
    cluster::{Cluster, Options, READY_LIMIT},
    recovery::wait_for_voters,
};

#[test]
fn a_cluster_of_an_earlier_release_starts_with_all_its_data() -> Result<()> {
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/30cf536");
    let expected = std::fs::read_to_string(kept.join("expected"))?;
    let (revision, hash) = expected.trim().split_once(' ').context("a revision and a hash")?;
    let revision = revision.parse::<i64>()?;
    let hash = hash.parse::<u32>()?;
    let mut options = Options::under_test(3)?;
    options.kept = Some(kept);
    Cluster::with(options, async |cluster| {
        // In the fixture, one member was killed with the last write only in its WAL, and another
        // one is behind.
        let (newest, _) = cluster.wait_equal(READY_LIMIT).await?;
        ensure!(newest == revision + 1, "revision {newest}");
        for slot in 0..3 {
            let connection = cluster.connection(slot);
            let found = connection.hash_kv(revision).await?.hash;
            ensure!(found == hash, "member {slot} has the hash {found} at {revision}, not {hash}");
            let last = cluster.get_patiently(slot, "last").await?;
            ensure!(last.as_deref() == Some("in the log"), "member {slot} has {last:?}");
            let large = connection.get("large", true).await?.context("a large value")?;
            ensure!(large == "large ".repeat(5000), "member {slot} has another large value");
            cluster.put_patiently(slot, &format!("after/{slot}"), &large).await?;
        }
        let mut lease = cluster.connection(0).lease;
        let leases = lease.lease_leases(pb::LeaseLeasesRequest {}).await?.into_inner().leases;
        let id = leases.first().context("a lease")?.id;
        let request = pb::LeaseTimeToLiveRequest { id, keys: true };
        let response = lease.lease_time_to_live(request).await?.into_inner();
        ensure!(response.ttl > 900_000 && response.keys == ["leased"], "{response:?}");
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

#[test]
fn founding_joining_and_healing_continue_where_an_earlier_release_was_killed() -> Result<()> {
    for (case, flag, value) in [
        ("founding-decided", "--auto-membership", None),
        ("founding-swapped", "--auto-membership", None),
        ("joining", "--auto-membership", None),
        ("healing", "--self-heal", Some("kept")),
    ] {
        let mut options = Options::under_test(3)?.flag(flag);
        let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/c96b7021");
        options.kept = Some(kept.join(case));
        let continued = Cluster::with(options, async |cluster| {
            wait_for_voters(cluster, 0, 3).await?;
            for slot in 0..3 {
                ensure!(cluster.get_patiently(slot, "key").await?.as_deref() == value);
                let dir = cluster.member(slot).data_dir();
                let is_done = ["oxetcd.swap", "member.staged", "member.abandoned"]
                    .iter()
                    .all(|name| !dir.join(name).exists());
                ensure!(is_done, "member {slot} has not continued with its data");
            }
            Ok(())
        });
        continued.context(case)?;
    }
    Ok(())
}
