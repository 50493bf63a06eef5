//! Tests mistakes in restores and forced restarts. The member must refuse to start, or the doctor
//! must report the problem.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use cluster::{
    cluster::{Cluster, READY_LIMIT, patiently},
    recovery::etcdutl,
};

use super::{Ctl, add_learner, logged, options, remedy::PASSWORD};
use crate::same_ids::restore_with_same_ids;

/// Replaces a member's data directory with a restored one, and leaves the member stopped. With
/// `cluster_flags`, it gets the name, URLs and token that it had before.
fn restore(cluster: &mut Cluster, slot: usize, file: &Path, cluster_flags: bool) -> Result<()> {
    let member = cluster.member(slot);
    member.kill();
    fs::remove_dir_all(member.data_dir())?;
    let wanted =
        ["--name=", "--initial-cluster=", "--initial-cluster-token=", "--initial-advertise"];
    let mut flags = member.arguments()?;
    flags.retain(|flag| cluster_flags && wanted.iter().any(|name| flag.starts_with(name)));
    let words = format!("snapshot restore {} {}", file.display(), flags.join(" "));
    let (done, output) = etcdutl(cluster, &words, &[slot], "")?;
    ensure!(done, "{output}");
    Ok(())
}

/// Saves a snapshot with each value of the key, at the same revision.
async fn save_at_one_revision(
    cluster: &mut Cluster,
    ctl: &Ctl,
    values: [&str; 2],
) -> Result<[PathBuf; 2]> {
    let base = cluster.directory.join("base");
    ctl.prints(&format!("snapshot save {}", base.display()), 0, &[]).await?;

    let files = values.map(|value| cluster.directory.join(value));
    for (value, file) in values.iter().zip(&files) {
        (0..3).try_for_each(|slot| restore(cluster, slot, &base, true))?;
        (0..3).try_for_each(|slot| cluster.member(slot).start())?;
        ctl.prints(&format!("put key {value}"), 0, &[]).await?;
        ctl.prints(&format!("snapshot save {}", file.display()), 0, &[]).await?;
    }
    Ok(files)
}

#[test]
fn a_member_that_was_restored_from_another_snapshot_is_found_and_rebuilt_as_printed() -> Result<()>
{
    Cluster::with(options(3)?.steady().tls().flag("--bcrypt-cost=4"), async |cluster| {
        let ctl = Ctl::at(cluster, 0)?.with(&format!("--user=root:{PASSWORD}"));
        for command in [&format!("user add root:{PASSWORD}"), "auth enable"] {
            ctl.prints(command, 0, &[]).await?;
        }
        let [old, new] = save_at_one_revision(cluster, &ctl, ["old", "new"]).await?;
        for (slot, file) in [&old, &new, &new].into_iter().enumerate() {
            restore_with_same_ids(cluster, slot, file)?;
        }
        (0..3).try_for_each(|slot| cluster.member(slot).start())?;
        let first = cluster.member(0).name();
        ctl.prints("doctor", 20, &[&format!("critical: {first}"), "has different data"]).await?;
        let mut save = ctl.remedy("data-differs").await?;
        let rebuild = save.split_last()?;
        save.follow(PASSWORD).await?;
        cluster.member(0).terminate().await?;
        rebuild.follow(PASSWORD).await?;
        cluster.member(0).start()?;
        ctl.prints("doctor", 0, &["healthy: 3 of 3", "hashes match"]).await?;
        ctl.prints("get key", 0, &["new"]).await
    })
}

#[test]
fn data_that_only_the_minority_has_is_kept_as_documented() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let [full, other] = save_at_one_revision(cluster, &ctl, ["precious", "other"]).await?;
        for (slot, file) in [&full, &other, &other].into_iter().enumerate() {
            restore_with_same_ids(cluster, slot, file)?;
        }
        (0..3).try_for_each(|slot| cluster.member(slot).start())?;
        let bump = "--bump-revision=1000000000";
        ctl.prints("doctor", 20, &["may hold the only copy of its data", bump]).await?;
        (0..3).for_each(|slot| cluster.member(slot).kill());
        let (done, output) = etcdutl(cluster, &format!("recover --force {bump}"), &[0], "yes\n")?;
        ensure!(done, "{output}");
        cluster.member(0).start()?;
        ctl.prints("get key", 0, &["precious"]).await
    })
}

#[test]
fn members_that_were_restored_from_different_data_reject_each_other_and_say_why() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let ctl = Ctl::at(cluster, 1)?;
        let [old, new] = save_at_one_revision(cluster, &ctl, ["old", "new"]).await?;
        for (slot, file) in [&old, &new, &new].into_iter().enumerate() {
            restore(cluster, slot, file, true)?;
        }

        let cause = "were restored from different data";
        let both =
            Ctl::at(cluster, 1)?.with(&format!("--endpoints={}", cluster.member(0).client_url()));
        (0..2).try_for_each(|slot| cluster.member(slot).start())?;
        logged(cluster, &["cluster ID mismatch", cause]).await?;
        both.prints("doctor", 20, &[cause, "Restore them from one source"]).await?;

        cluster.member(2).start()?;
        ctl.prints("get key", 0, &["new"]).await?;
        both.prints("doctor", 20, &[cause, "--initial-cluster-state=existing"]).await?;

        let first = cluster.member(0);
        first.wipe()?;
        first.once = vec!["--initial-cluster-state=existing".to_owned()];
        first.start()?;
        both.prints("doctor", 0, &["healthy: 3 of 3", "hashes match"]).await
    })
}

#[test]
fn members_that_start_empty_with_their_first_flags_join_a_restored_one() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let file = cluster.directory.join("snapshot");
        ctl.prints("put key precious", 0, &[]).await?;
        ctl.prints(&format!("snapshot save {}", file.display()), 0, &[]).await?;
        (1..3).try_for_each(|slot| cluster.member(slot).wipe())?;
        restore(cluster, 0, &file, true)?;
        cluster.member(0).start()?;
        ctl.prints("doctor", 20, &["no quorum has formed yet"]).await?;

        for slot in 1..3 {
            cluster.member(slot).start()?;
            Ctl::at(cluster, slot)?.prints("get key", 0, &["precious"]).await?;
        }

        // It has voted, so it must not return empty.
        cluster.member(2).wipe()?;
        cluster.member(2).start()?;
        ensure!(cluster.member(2).wait_exit(READY_LIMIT).await? == Some(1));
        logged(cluster, &["has already been bootstrapped"]).await
    })
}

#[test]
fn a_member_that_started_empty_too_early_leads_no_other_away_from_the_restored_one() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let file = cluster.directory.join("snapshot");
        Ctl::at(cluster, 0)?.prints("put key precious", 0, &[]).await?;
        Ctl::at(cluster, 0)?.prints(&format!("snapshot save {}", file.display()), 0, &[]).await?;
        (0..2).try_for_each(|slot| cluster.member(slot).wipe())?;
        restore(cluster, 2, &file, true)?;

        // Each has its identity before it could ask the restored member.
        for slot in [0, 1] {
            cluster.member(slot).start()?;
            Ctl::at(cluster, slot)?.prints("doctor", 20, &["no quorum has formed yet"]).await?;
            cluster.member(slot).kill();
        }
        cluster.member(2).start()?;
        Ctl::at(cluster, 2)?.prints("doctor", 20, &["no quorum has formed yet"]).await?;
        (0..2).try_for_each(|slot| cluster.member(slot).start())?;
        logged(cluster, &["it only needs an empty data directory again"]).await?;

        (0..2).try_for_each(|slot| cluster.member(slot).wipe())?;
        cluster.member(2).kill();
        for (slot, finding) in [(0, "no quorum has formed yet"), (2, "cluster ID mismatch")] {
            cluster.member(slot).start()?;
            Ctl::at(cluster, slot)?.prints("doctor", 20, &[finding]).await?;
        }
        cluster.member(1).start()?;
        Ctl::at(cluster, 1)?.prints("get key", 0, &["precious"]).await
    })
}

#[test]
fn members_that_start_empty_beside_one_that_etcd_restored_never_serve() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let file = cluster.directory.join("snapshot");
        ctl.prints("put key precious", 0, &[]).await?;
        ctl.prints(&format!("snapshot save {}", file.display()), 0, &[]).await?;
        (0..3).for_each(|slot| cluster.member(slot).kill());
        restore_with_same_ids(cluster, 0, &file)?;
        cluster.member(0).start()?;

        for slot in 1..3 {
            fs::remove_dir_all(cluster.member(slot).data_dir())?;
            // A supervisor starts it again.
            for _ in 0..2 {
                cluster.member(slot).start()?;
                ensure!(cluster.member(slot).wait_exit(READY_LIMIT).await? == Some(1));
            }
            ensure!(cluster.member(slot).log().contains("started with restored data"));
        }

        cluster.member(0).kill();
        let (done, output) = etcdutl(cluster, "recover --yes", &[0], "")?;
        ensure!(done, "{output}");
        cluster.member(0).start()?;
        ctl.prints("get key", 0, &["precious"]).await
    })
}

#[test]
fn members_that_were_restored_without_cluster_flags_are_found_and_joined_as_printed() -> Result<()>
{
    Cluster::with(options(2)?, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let file = cluster.directory.join("snapshot");
        ctl.prints(&format!("snapshot save {}", file.display()), 0, &[]).await?;
        (0..2).try_for_each(|slot| restore(cluster, slot, &file, false))?;
        (0..2).try_for_each(|slot| cluster.member(slot).start())?;
        logged(cluster, &["differs from the peer URLs in the membership", "localhost:2380"])
            .await?;
        logged(cluster, &["never belonged to this cluster", "m2-0"]).await?;

        let both =
            Ctl::at(cluster, 0)?.with(&format!("--endpoints={}", cluster.member(1).client_url()));
        let remedy = both.remedy("two-clusters").await?;
        remedy.follow("").await?;
        ensure!(remedy.file("first.db").exists() && remedy.file("second.db").exists());

        ctl.remedy("peer-urls").await?.follow("").await?;
        let remedy = ctl.remedy("missing-members").await?;
        let second = cluster.member(1);
        second.terminate().await?;
        fs::remove_dir_all(second.data_dir())?;
        let printed = remedy.follow("").await?;
        let listed = printed.lines().find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="));
        second.join_as(listed.context("no settings")?.trim_matches('"'), "existing");
        second.start()?;
        ctl.remedy("learner-ready").await?.follow("").await?;
        both.prints("doctor", 0, &["healthy: 2 of 2", "hashes match"]).await
    })
}

#[test]
fn an_added_member_that_founds_its_own_cluster_joins_as_printed() -> Result<()> {
    Cluster::with(options(1)?.spare(1), async |cluster| {
        cluster.put_patiently(0, "key", "precious").await?;
        add_learner(cluster, 1).await?;
        let ctl = Ctl::at(cluster, 0)?;
        let stray = cluster.member(1);
        stray.join_as(&stray.initial_entry(), "new");
        stray.start()?;

        let both = ctl.with(&format!("--endpoints={}", stray.client_url()));
        let stop = format!("Stop the server at {}", stray.client_url());
        let diagnose = async || {
            let text = String::from_utf8(both.run("doctor", &[]).await?.stdout)?;
            // The advice has a placeholder until the server has published its name.
            ensure!(text.contains(&stop) && !text.contains("NAME="), "{text}");
            Ok(text)
        };
        let text = patiently(diagnose).await?;
        let listed = text.split(' ').find_map(|word| word.strip_prefix("--initial-cluster="));

        stray.terminate().await?;
        fs::rename(stray.data_dir(), stray.data_dir().with_extension("aside"))?;
        stray.join_as(listed.context("no flags")?.trim_matches('\''), "existing");
        stray.start()?;
        both.prints("doctor", 0, &["healthy: 1 of 1", "hashes match"]).await
    })
}

#[test]
fn endpoints_of_clusters_with_different_ids_are_distinguished() -> Result<()> {
    Cluster::with(options(1)?.spare(1), async |cluster| {
        let stray = cluster.member(1);
        stray.join_as(&stray.initial_entry(), "new");
        stray.start()?;
        let both = format!("doctor --endpoints={}", stray.client_url());
        Ctl::at(cluster, 0)?.prints(&both, 20, &["clients that use both see different data"]).await
    })
}

#[test]
fn an_old_wal_dir_does_not_undo_a_restore() -> Result<()> {
    Cluster::with(options(1)?, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let file = cluster.directory.join("snapshot");
        let wal_dir = cluster.directory.join("wal");
        let own = cluster.member(0).data_dir().join("member/wal");
        let start = |cluster: &mut Cluster| {
            cluster.member(0).once = vec![format!("--wal-dir={}", wal_dir.display())];
            cluster.member(0).start()
        };
        ctl.prints("put key value", 0, &[]).await?;
        ctl.prints(&format!("snapshot save {}", file.display()), 0, &[]).await?;
        cluster.member(0).terminate().await?;
        fs::rename(&own, &wal_dir)?;
        start(cluster)?;
        // The second time, the old WAL itself begins with a restore.
        for evidence in ["this WAL has no record of that", "this WAL has later writes"] {
            ctl.prints("del key", 0, &[]).await?;
            restore(cluster, 0, &file, true)?;
            start(cluster)?;
            ensure!(cluster.member(0).wait_exit(READY_LIMIT).await? == Some(1));
            logged(cluster, &["different histories", evidence, "put that directory in its place"])
                .await?;
            fs::remove_dir_all(&wal_dir)?;
            fs::rename(&own, &wal_dir)?;
            start(cluster)?;
            ctl.prints("get key", 0, &["value"]).await?;
        }
        Ok(())
    })
}

#[test]
fn a_removed_member_refuses_to_force_a_new_cluster_or_serves() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        patiently(async || cluster.remove(2).await).await?;
        cluster.member(2).wait_exit(READY_LIMIT).await?;
        // Otherwise they could notify it of its removal again, before it has applied theirs.
        (0..2).for_each(|slot| cluster.member(slot).kill());
        cluster.member(2).once = vec!["--force-new-cluster".to_owned()];
        cluster.member(2).start()?;
        // It may have exited on a peer's notice, before its WAL recorded that the removal was
        // committed.
        let settled = async || {
            if !cluster.member(2).log().contains("cannot force a new cluster") {
                cluster.connection(2).put("key", "value").await?;
            }
            Ok(())
        };
        patiently(settled).await
    })
}
