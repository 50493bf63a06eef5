//! Grows and shrinks clusters with `--auto-membership` and `etcdutl resize`, as the chart does.

use std::{cell::Cell, time::Duration};

use anyhow::{Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, Output, READY_LIMIT, patiently},
    requests::range_request,
};

use super::{Ctl, options};

/// Returns the list of the first `size` slots.
fn list(cluster: &Cluster, size: usize) -> String {
    cluster.initial_cluster(&Vec::from_iter(0..size))
}

async fn resize(cluster: &Cluster, list: &str, words: &str) -> Result<Output> {
    let mut flags = vec![format!("--initial-cluster={list}")];
    if let Some(all) = cluster.certificates() {
        let peer = all.pair("peer");
        let files = [("cacert", all.ca("peer")), ("cert", peer.cert), ("key", peer.key)];
        flags.extend(files.map(|(flag, file)| format!("--{flag}={}", file.display())));
    }
    cluster.tool(&Binary::under_test()?, &format!("utl resize {words}"), &flags).await
}

async fn refused(cluster: &Cluster, list: &str, words: &str, why: &str) -> Result<()> {
    let output = resize(cluster, list, words).await?;
    ensure!(!output.succeeded && output.transcript.contains(why), "{}", output.transcript);
    Ok(())
}

async fn wait_voters(cluster: &Cluster, size: usize) -> Result<()> {
    let look = async || {
        let members = cluster.connection(0).members().await?;
        ensure!(members.len() == size && members.iter().all(|it| !it.is_learner), "{members:?}");
        Ok(())
    };
    patiently(look).await
}

/// Runs the command, and then kills or starts processes. They keep their data.
async fn scale(cluster: &mut Cluster, size: usize) -> Result<()> {
    let list = list(cluster, size);
    let running = cluster.running().len();
    resize(cluster, &list, "--timeout=60s").await?.success()?;
    (size..running).for_each(|slot| cluster.member(slot).kill());
    for slot in running..size {
        cluster.member(slot).join_as(&list, "existing");
        cluster.member(slot).start()?;
    }
    wait_voters(cluster, size).await?;
    cluster.wait_ready(READY_LIMIT).await
}

fn scale_under_writes(options: Options) -> Result<()> {
    Cluster::with(options.spare(4).flag("--auto-membership"), async |cluster| {
        let connection = cluster.connection(0);
        let is_done = Cell::new(false);
        let write = async {
            let mut written = 0;
            while !is_done.get() {
                written +=
                    u32::from(connection.put(&format!("key{written:09}"), "v").await.is_ok());
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            written
        };
        let steps = async {
            scale(cluster, 3).await?;
            scale(cluster, 5).await?;
            cluster.make_leader(4, READY_LIMIT).await?;
            scale(cluster, 1).await?;
            scale(cluster, 3).await
        };
        let (written, scaled) = tokio::join!(write, async {
            let scaled = steps.await;
            is_done.set(true);
            scaled
        });
        scaled?;
        ensure!(written > 0);
        let range = range_request("key", &format!("key{written:09}"));
        let read = async || Ok(cluster.connection(2).kv.range(range.clone()).await?);
        let found = patiently(read).await?.into_inner().count;
        ensure!(found == i64::from(written), "{found} of {written} acknowledged keys exist");
        cluster.wait_equal(READY_LIMIT).await.map(drop)
    })
}

#[test]
fn a_cluster_with_tls_grows_and_shrinks_under_writes() -> Result<()> {
    scale_under_writes(options(1)?.tls())
}

#[test]
fn a_reversible_cluster_with_the_autopilot_grows_and_shrinks_under_writes() -> Result<()> {
    scale_under_writes(options(1)?.flag("--autopilot").flag("--reversible-to=3.5"))
}

#[test]
fn shrinking_needs_the_staying_members_and_is_undone_by_the_former_list() -> Result<()> {
    Cluster::with(options(3)?.flag("--auto-membership"), async |cluster| {
        wait_voters(cluster, 3).await?;
        let one = list(cluster, 1);
        let three = list(cluster, 3);
        let words =
            format!("--if-running --timeout=1ms --peer-urls={}", cluster.member(1).peer_url());
        cluster.member(0).terminate().await?;
        patiently(async || refused(cluster, &one, &words, "repair m1-0 first").await).await?;
        Ctl::at(cluster, 1)?.prints("doctor", 10, &["joins by itself"]).await?;
        cluster.start(0).await?;

        resize(cluster, &one, "--timeout=60s").await?.success()?;
        cluster.member(2).wipe()?;
        cluster.member(2).start()?;
        for slot in [1, 2] {
            cluster.wait_logged(slot, "did not list this member").await?;
        }
        // A restarted leader keeps out both the removed process and a new one.
        cluster.member(2).kill();
        cluster.member(0).terminate().await?;
        cluster.start(0).await?;
        let reason = ["the member at", "to add it again, restart it"];
        Ctl::at(cluster, 0)?.prints("doctor", 10, &reason).await?;
        cluster.member(2).start()?;
        Ctl::at(cluster, 0)?.prints("doctor", 10, &["did not list this member"]).await?;
        wait_voters(cluster, 1).await?;

        resize(cluster, &three, "--timeout=60s").await?.success()?;
        wait_voters(cluster, 3).await
    })
}

#[test]
fn only_a_quorum_can_tell_that_a_silent_host_is_no_member() -> Result<()> {
    Cluster::with(options(2)?.spare(1).flag("--auto-membership"), async |cluster| {
        let two = list(cluster, 2);
        let words = "--if-running --timeout=1ms";
        let shrink = format!("{words} --peer-urls={}", cluster.member(2).peer_url());
        patiently(async || resize(cluster, &two, &shrink).await?.success()).await?;
        cluster.member(1).kill();
        refused(cluster, &two, &shrink, "cannot tell").await?;
        resize(cluster, &two, words).await?.success().map(drop)
    })
}

#[test]
fn a_removed_member_with_the_only_data_names_the_way_out() -> Result<()> {
    Cluster::with(options(2)?.flag("--auto-membership"), async |cluster| {
        resize(cluster, &list(cluster, 1), "--timeout=60s").await?.success()?;
        cluster.wait_logged(1, "did not list this member").await?;
        cluster.member(0).wipe()?;
        cluster.member(0).start()?;
        cluster.wait_logged(0, "start all members on empty data dirs").await?;
        cluster.wait_logged(1, "etcdutl snapshot restore").await?;
        Ok(())
    })
}

#[test]
fn a_missed_list_blocks_no_replacement_and_a_permanent_learner_needs_no_listing() -> Result<()> {
    let options = options(2)?.steady().spare(2).flag("--autopilot-permanent-learners=m4-0");
    Cluster::with(options.flag("--auto-membership"), async |cluster| {
        cluster.make_leader(0, READY_LIMIT).await?;
        let id = cluster.connection(1).status().await?.header.unwrap_or_default().cluster_id;
        let old = format!(r#"{{"cluster":{id},"list":"{}","dry_run":false}}"#, list(cluster, 2));
        let follower = cluster.member(1).peer_url().replace("http://", "");
        let response = cluster::http::ask(&follower, "POST /oxetcd/resize", &[], &old).await?;
        ensure!(response.body.contains("not leader"), "{}", response.body);
        let three = list(cluster, 3);
        let four = list(cluster, 4);
        cluster.member(2).join_as(&three, "existing");
        cluster.start(2).await?;
        wait_voters(cluster, 3).await?;
        cluster.make_leader(1, READY_LIMIT).await?;
        cluster.member(2).wipe()?;
        cluster.start(2).await?;

        cluster.member(3).join_as(&four, "existing");
        cluster.start(3).await?;
        resize(cluster, &three, "--timeout=60s").await?.success()?;
        let members = cluster.members().await?;
        ensure!(members.iter().any(|it| it.is_learner && it.name == "m4-0"), "{members:?}");
        Ok(())
    })
}

fn passes_only_if_nothing_is_to_be_removed(options: Options) -> Result<()> {
    Cluster::with(options, async |cluster| {
        let one = list(cluster, 1);
        let two = list(cluster, 2);
        let words = "--if-running --timeout=1ms";
        resize(cluster, &two, words).await?.success()?;
        refused(cluster, &one, words, "not all members run with --auto-membership").await?;
        match cluster.certificates() {
            Some(_) => {
                refused(cluster, &two.replace("https:", "http:"), words, "require TLS").await?
            }
            None => refused(cluster, &two.replace("http:", "https:"), words, "the scheme").await?,
        }
        (0..2).for_each(|slot| cluster.member(slot).kill());
        resize(cluster, &two, words).await?.success()?;
        refused(cluster, &two, "--timeout=1ms", "cannot tell").await?;
        let words = format!("{words} --peer-urls={}", cluster.member(1).peer_url());
        refused(cluster, &one, &words, "cannot tell").await
    })
}

#[test]
fn without_automatic_membership_only_a_list_of_all_members_passes() -> Result<()> {
    passes_only_if_nothing_is_to_be_removed(options(2)?)?;
    passes_only_if_nothing_is_to_be_removed(options(2)?.tls())
}

#[test]
#[ignore = "needs etcd"]
fn with_etcd_only_a_list_of_all_members_passes() -> Result<()> {
    passes_only_if_nothing_is_to_be_removed(Options::of(Binary::reference()?, 2))
}
