//! Copies and restores that meet the cluster that they come from, with default flags.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    http::ask,
    process::{PATIENT_ETCDCTL, all_output, command, run_async},
    recovery::etcdutl,
};
use tokio::time::timeout;

use crate::{
    founding::{start, waits},
    returning::{copy_data, put_back},
    same_ids::restore_with_same_ids,
};

/// Runs `etcdctl` against one member until it prints `expected`.
async fn ctl(cluster: &Cluster, slot: usize, words: &str, expected: &str) -> Result<()> {
    patiently(async || {
        let mut ctl = command(&Binary::under_test()?.path);
        ctl.arg("ctl").args(words.split(' ')).args(cluster.client_flags(&[slot]));
        if words.starts_with("member add") {
            // An addition that times out may take effect, and then every repetition fails.
            ctl.envs(PATIENT_ETCDCTL);
        }

        let printed = all_output(&run_async(ctl, b"").await?);
        ensure!(printed.contains(expected), "{printed}");
        Ok(())
    })
    .await
}

async fn has(cluster: &Cluster, slot: usize, value: &str) -> Result<()> {
    let found = cluster.get_patiently(slot, "key").await?;
    ensure!(found.as_deref() == Some(value), "slot {slot} has {found:?}");
    Ok(())
}

async fn counts_forks(metrics: &str, count: usize) -> Result<()> {
    patiently(async || {
        let scraped = ask(metrics, "GET /metrics", &[], "").await?.body;
        ensure!(scraped.contains(&format!("\noxetcd_forked_peers {count}\n")), "not {count} forks");
        Ok(())
    })
    .await
}

/// Makes a copy of the first member a cluster of two. The copy ends with the original's peer URL,
/// so that the new member keeps calling the original, and not only while it replays the Raft log.
fn serves_beside_a_growing_copy(members: usize) -> Result<()> {
    Cluster::with(Options::under_test(members)?.steady().spare(2), async |cluster| {
        let copy = members;
        let added = members + 1;
        cluster.put_patiently(0, "key", "production").await?;
        let data = copy_data(cluster, 0).await?;
        let metrics = start(cluster, 0, members)?;
        has(cluster, 0, "production").await?;
        cluster.make_leader(0, READY_LIMIT).await?;
        let id = cluster.id_of(0).await?;

        put_back(cluster, copy, &data)?;
        cluster.member(copy).once.push("--force-new-cluster".to_owned());
        start(cluster, copy, members)?;
        cluster.put_patiently(copy, "key", "staging").await?;

        let [original_url, copy_url, added_url] =
            [0, copy, added].map(|slot| cluster.member(slot).peer_url().to_owned());
        let update = |url| format!("member update {id:x} --peer-urls={url}");
        ctl(cluster, copy, &update(&copy_url), "updated").await?;
        ctl(cluster, copy, &format!("member add added --peer-urls={added_url}"), "added to")
            .await?;
        let list = cluster.initial_cluster(&[copy, added]);
        cluster.member(added).join_as(&list, "existing");
        cluster.member(added).start()?;
        has(cluster, added, "staging").await?;

        // Open streams outlive an update, so the new member must start with the update applied.
        ctl(cluster, copy, &update(&original_url), "updated").await?;
        has(cluster, added, "staging").await?;
        cluster.member(added).terminate().await?;
        cluster.member(added).start()?;

        counts_forks(&metrics, 1).await?;
        cluster.wait_logged(0, "has another history").await?;
        ctl(cluster, 0, "doctor", &format!("under this cluster's ID at {added_url}")).await?;
        for slot in 0..members {
            has(cluster, slot, "production").await?;
            ensure!(!cluster.member(slot).log().contains("restarting to"), "slot {slot}");
        }

        cluster.member(added).kill();
        counts_forks(&metrics, 0).await
    })
}

#[test]
fn a_quorum_serves_beside_its_growing_copy_and_reports_it() -> Result<()> {
    serves_beside_a_growing_copy(3)
}

#[test]
fn a_single_member_serves_beside_its_growing_copy_and_reports_it() -> Result<()> {
    serves_beside_a_growing_copy(1)
}

#[test]
fn a_moved_member_serves_before_its_peers_have_its_address_and_updates_it() -> Result<()> {
    Cluster::with(Options::under_test(3)?.steady().spare(1), async |cluster| {
        cluster.make_leader(0, READY_LIMIT).await?;
        let id = cluster.id_of(2).await?;
        cluster.member(2).terminate().await?;
        cluster.put_patiently(0, "key", "kept").await?;

        let data = cluster.member(2).data_dir();
        put_back(cluster, 3, &data)?;
        start(cluster, 3, 3)?;
        has(cluster, 3, "kept").await?;

        let update = format!("member update {id:x} --peer-urls={}", cluster.member(3).peer_url());
        ctl(cluster, 3, &update, "updated").await?;
        ensure!(!cluster.member(3).log().contains("is a copy"));
        Ok(())
    })
}

#[test]
fn a_copy_waits_only_while_its_original_responds() -> Result<()> {
    Cluster::with(Options::under_test(3)?.steady().spare(1), async |cluster| {
        cluster.put_patiently(0, "key", "kept").await?;
        has(cluster, 2, "kept").await?;
        let data = copy_data(cluster, 2).await?;
        (0..2).for_each(|slot| cluster.member(slot).kill());
        put_back(cluster, 3, &data)?;

        // On a busy machine, the original may respond too late. The copy has no peers to disturb.
        patiently(async || {
            let metrics = start(cluster, 3, 3)?;
            timeout(Duration::from_secs(10), waits(&metrics, "another process runs as")).await?
        })
        .await?;

        cluster.member(2).kill();
        (0..2).try_for_each(|slot| cluster.member(slot).start())?;
        has(cluster, 3, "kept").await
    })
}

/// Recovers the first member alone, and lets it lose its quorum to a voter that never starts.
async fn abandon_a_recovery(cluster: &mut Cluster) -> Result<()> {
    for slot in 0..3 {
        cluster.member(slot).terminate().await?;
    }
    let (is_done, printed) = etcdutl(cluster, "recover --yes", &[0], "")?;
    ensure!(is_done, "{printed}");

    cluster.member(0).start()?;
    let add = format!("member add absent --peer-urls=http://{}", test_ports::reserve()?);
    ctl(cluster, 0, &add, "added to").await
}

#[test]
fn a_recovery_without_a_quorum_does_not_stop_the_members_that_are_restored_beside_it() -> Result<()>
{
    Cluster::with(Options::under_test(3)?.steady(), async |cluster| {
        cluster.put_patiently(0, "key", "saved").await?;
        let snapshot = cluster.directory.join("saved.db");
        ctl(cluster, 0, &format!("snapshot save {}", snapshot.display()), "saved at").await?;
        abandon_a_recovery(cluster).await?;

        for slot in [2, 1, 0] {
            restore_with_same_ids(cluster, slot, &snapshot)?;
            cluster.member(slot).start()?;

            if slot == 1 {
                // The recovered member sends its notice every second.
                has(cluster, 1, "saved").await?;
                tokio::time::sleep(Duration::from_secs(3)).await;
            }
        }
        for slot in 0..3 {
            has(cluster, slot, "saved").await?;
        }
        Ok(())
    })
}
