//! Members with `--self-heal` after a recovery, and while healing is impossible or interrupted.

use std::{
    os::unix::net::UnixDatagram,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    recovery::{drill_to_three_voters, etcdutl, is_root, production, wait_for_voters},
};

use super::{
    corrupt_backend, flip,
    recovery::{LOG, VALUE, expect, has, spread},
};

fn healing() -> Result<Options> {
    Ok(Options::under_test(3)?.flag("--self-heal"))
}

/// Waits until a member exits with an error that contains all of these texts, and returns the
/// error.
async fn exits(cluster: &mut Cluster, slot: usize, texts: &[&str]) -> Result<String> {
    let code = cluster.member(slot).wait_exit(READY_LIMIT).await?;
    let printed = cluster.member(slot).log_tail(1);
    ensure!(
        code == Some(1) && texts.iter().all(|text| printed.contains(text)),
        "{code:?}: {printed}"
    );
    Ok(printed)
}

/// Runs the `etcdutl` command that an error recommends and that contains `word`, as it is printed.
fn follow(cluster: &mut Cluster, error: &str, word: &str) -> Result<(bool, String)> {
    let mut commands = error.split('`').filter_map(|text| text.strip_prefix("etcdutl "));
    let command = commands.find(|command| command.contains(word)).context("no such advice")?;
    etcdutl(cluster, command, &[], "yes\n")
}

/// Kills a member and starts it again as soon as any member logs each of these steps. A step is
/// skipped if the promotion comes first, because a kill can lose the line that reports it.
async fn kill_at_each(cluster: &mut Cluster, slot: usize, steps: &[&str]) -> Result<()> {
    let before = [0, 1, 2].map(|slot| cluster.member(slot).log().len());
    cluster.member(slot).start()?;
    for step in steps {
        let deadline = Instant::now() + READY_LIMIT;
        loop {
            let new = [0, 1, 2].map(|at| cluster.member(at).log().split_off(before[at])).concat();
            if new.contains(step) || new.contains(r#""change":"ConfChangeAddNode""#) {
                break;
            }
            ensure!(Instant::now() < deadline, "no member has logged {step:?}");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        cluster.member(slot).kill();
        cluster.member(slot).start()?;
    }
    Ok(())
}

#[test]
fn one_command_leads_from_two_of_three_gone_to_three_voters() -> Result<()> {
    Cluster::with(production(Binary::under_test()?), async |cluster| {
        let survivor = drill_to_three_voters(cluster, false, 2).await?;
        // In ordinary operation, a member without its data is refused.
        let slot = (survivor + 1) % 3;
        cluster.member(slot).wipe()?;
        cluster.member(slot).start()?;
        exits(cluster, slot, &["does not expect this member"]).await.map(drop)
    })
}

#[test]
#[ignore = "needs root"]
fn root_recovers_members_that_run_as_their_own_user() -> Result<()> {
    ensure!(is_root(), "this test must run as root");
    Cluster::with(production(Binary::under_test()?), async |cluster| {
        drill_to_three_voters(cluster, true, 1).await.map(drop)
    })
}

#[test]
fn healing_and_rejoining_continue_after_a_kill_at_each_step() -> Result<()> {
    const STAGED: &str = "staged a new data dir";
    const ADDED: &str = r#""change":"ConfChangeAddLearnerNode""#;
    const LATER: [&str; 2] = ["joining as a new member", "is promoted when it has caught up"];
    Cluster::with(healing()?, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        let old = cluster.id_of(2).await?;
        cluster.member(2).terminate().await?;
        corrupt_backend(&cluster.member(2).data_dir(), VALUE)?;
        let removed = r#""change":"ConfChangeRemoveNode""#;
        let moved = r#""change":"ConfChangeUpdateNode""#;
        let steps = ["data is corrupt", STAGED, ADDED, removed, moved, LATER[0], LATER[1]];
        kill_at_each(cluster, 2, &steps).await?;
        let is_replaced = async || {
            ensure!(cluster.id_of(2).await? != old, "the member has its old ID");
            Ok(())
        };
        patiently(is_replaced).await?;
        wait_for_voters(cluster, 2, 3).await?;
        has(cluster, 2, "key", VALUE).await?;

        (0..3).for_each(|slot| cluster.member(slot).kill());
        cluster.member(2).wipe()?;
        expect(etcdutl(cluster, "recover --yes", &[0], "")?, true, &["Recovered"])?;
        cluster.restart(0).await?;
        let steps = ["has been fenced", "rejoins automatically", STAGED, ADDED, LATER[0], LATER[1]];
        kill_at_each(cluster, 1, &steps).await?;
        wait_for_voters(cluster, 0, 2).await?;
        kill_at_each(cluster, 2, &steps[2..]).await?;
        wait_for_voters(cluster, 0, 3).await?;
        spread(cluster, "whole", "again").await?;
        cluster.wait_equal(READY_LIMIT).await.map(drop)
    })
}

#[test]
fn of_two_recovered_clusters_the_later_one_stops_and_can_overrule_the_other() -> Result<()> {
    Cluster::with(healing()?, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        for slot in 0..3 {
            cluster.member(slot).terminate().await?;
        }
        for slot in [0, 1] {
            expect(etcdutl(cluster, "recover --yes", &[slot], "")?, true, &["Recovered"])?;
        }
        // The earlier one wins only if it has been written to.
        cluster.restart(0).await?;
        cluster.put_patiently(0, "other", "on the first").await?;
        cluster.member(0).terminate().await?;
        cluster.restart(1).await?;
        cluster.put_patiently(1, "only", "on the second").await?;
        cluster.member(0).start()?;
        let error =
            exits(cluster, 1, &["split brain", "write that the recovered cluster lacks"]).await?;
        cluster.wait_ready(READY_LIMIT).await?;
        expect(follow(cluster, &error, "lost-writes")?, true, &["only"])?;

        expect(follow(cluster, &error, "--overrule")?, true, &["Recovered"])?;
        cluster.member(1).start()?;
        // Its own write keeps it from rejoining by itself.
        exits(cluster, 0, &["write that the recovered cluster lacks"]).await?;
        cluster.member(0).wipe()?;
        cluster.member(0).start()?;
        wait_for_voters(cluster, 1, 2).await?;
        cluster.member(2).start()?;
        wait_for_voters(cluster, 1, 3).await?;
        has(cluster, 0, "only", "on the second").await
    })
}

#[test]
fn the_lone_survivor_of_an_earlier_recovery_stops_no_larger_cluster() -> Result<()> {
    Cluster::with(healing()?, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        for slot in 0..3 {
            cluster.member(slot).terminate().await?;
        }
        for slot in [0, 1] {
            expect(etcdutl(cluster, "recover --yes", &[slot], "")?, true, &["Recovered"])?;
        }
        cluster.restart(0).await?;
        cluster.member(0).terminate().await?;
        cluster.restart(1).await?;
        cluster.member(2).wipe()?;
        cluster.member(2).start()?;
        wait_for_voters(cluster, 1, 2).await?;
        cluster.member(0).start()?;
        cluster.wait_logged(0, "has done without").await?;
        cluster.wait_logged(0, "waits until it is restarted").await?;
        cluster.put_patiently(1, "after", "the return").await?;
        has(cluster, 2, "after", "the return").await
    })
}

#[test]
fn an_earlier_survivor_that_has_never_served_joins_the_later_one() -> Result<()> {
    Cluster::with(healing()?, async |cluster| {
        // The earlier survivor must have nothing that the later one lacks.
        cluster.member(0).terminate().await?;
        spread(cluster, "key", VALUE).await?;
        cluster.member(1).terminate().await?;
        cluster.member(2).kill();
        for slot in [0, 1] {
            expect(etcdutl(cluster, "recover --yes", &[slot], "")?, true, &["Recovered"])?;
        }
        cluster.restart(1).await?;
        cluster.put_patiently(1, "only", "on the second").await?;

        cluster.member(0).start()?;
        wait_for_voters(cluster, 1, 2).await?;
        has(cluster, 0, "only", "on the second").await
    })
}

#[test]
fn a_serving_recovery_with_a_certificate_fences_a_cluster_that_has_forgotten_its_address()
-> Result<()> {
    Cluster::with(Options::under_test(3)?.tls(), async |cluster| {
        spread(cluster, "key", VALUE).await?;
        cluster.member(0).terminate().await?;
        cluster.wait_ready(READY_LIMIT).await?;
        patiently(async || cluster.remove(0).await).await?;
        spread(cluster, "later", "1").await?;
        let list = cluster.initial_cluster(&[1, 2]);
        for slot in 1..3 {
            cluster.member(slot).terminate().await?;
            cluster.member(slot).join_as(&list, "existing");
        }
        expect(etcdutl(cluster, "recover --yes", &[0], "")?, true, &["Recovered"])?;
        cluster.member(0).start()?;
        cluster.put_patiently(0, "after", "the recovery").await?;
        (1..3).try_for_each(|slot| cluster.member(slot).start())?;
        for slot in 1..3 {
            exits(cluster, slot, &[]).await?;
            ensure!(cluster.member(slot).data_dir().join("member/oxetcd.superseded").exists());
        }
        has(cluster, 0, "after", "the recovery").await
    })
}

#[test]
fn a_fence_request_that_no_known_peer_confirms_is_ignored() -> Result<()> {
    Cluster::with(healing()?, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        let host = cluster.member(0).peer_url().trim_start_matches("http://").to_owned();
        let report = cluster::http::ask(&host, "GET /oxetcd/standing", &[], "").await?;
        let mut forged: serde_json::Value = serde_json::from_str(&report.body)?;
        let id = forged["cluster"].as_u64().context("the report has no cluster ID")?;
        forged["cluster"] = serde_json::json!(id ^ 1);
        forged["removed"] = serde_json::json!([id]);
        let body = forged.to_string();
        let response = cluster::http::ask(&host, "POST /oxetcd/fence", &[], &body).await?;
        ensure!(response.body == "false", "{}", response.body);
        ensure!(!cluster.member(0).data_dir().join("member/oxetcd.superseded").exists());
        spread(cluster, "later", "1").await
    })
}

#[test]
fn a_member_with_newer_writes_reports_them_and_does_not_rejoin() -> Result<()> {
    Cluster::with(healing()?, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        cluster.member(0).terminate().await?;
        cluster.wait_ready(READY_LIMIT).await?;
        for number in 0..5 {
            cluster.put_patiently(1, "late", &number.to_string()).await?;
        }
        has(cluster, 2, "late", "4").await?;
        cluster.member(1).terminate().await?;
        cluster.member(2).kill();
        expect(etcdutl(cluster, "recover --yes", &[0], "")?, true, &["At risk"])?;
        cluster.restart(0).await?;
        cluster.member(1).start()?;
        let error = exits(cluster, 1, &["holds 5 committed writes", "does not rejoin"]).await?;
        ensure!(patiently(async || cluster.members().await).await?.len() == 1);
        expect(follow(cluster, &error, "--discard-writes")?, true, &[])?;
        cluster.member(1).start()?;
        has(cluster, 1, "key", VALUE).await
    })
}

#[test]
fn a_member_that_cannot_heal_keeps_serving_and_one_that_waits_blocks_no_recovery() -> Result<()> {
    Cluster::with(healing()?, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        spread(cluster, "later", "1").await?;
        let old = cluster.id_of(2).await?;
        let dir = cluster.member(2).data_dir();
        cluster.member(2).terminate().await?;
        corrupt_backend(&dir, VALUE)?;
        let wal = dir.join("member/wal");
        let elsewhere = dir.join("elsewhere");
        std::fs::rename(&wal, &elsewhere)?;
        std::os::unix::fs::symlink(&elsewhere, &wal)?;
        cluster.member(2).start()?;
        cluster.wait_logged(2, "cannot heal, so it keeps serving").await?;
        spread(cluster, "later", "2").await?;
        ensure!(
            cluster.id_of(2).await? == old
                && patiently(async || cluster.members().await).await?.len() == 3
        );

        (1..3).for_each(|slot| cluster.member(slot).kill());
        std::fs::remove_file(&wal)?;
        std::fs::rename(&elsewhere, &wal)?;
        flip(&dir.join(LOG), VALUE)?;
        let path = cluster.directory.join("notify");
        let systemd = UnixDatagram::bind(&path)?;
        systemd.set_read_timeout(Some(READY_LIMIT))?;
        let environment =
            [("NOTIFY_SOCKET", path.display().to_string()), ("WATCHDOG_USEC", "400000".to_owned())];
        cluster.member(2).environment = environment.to_vec();
        cluster.member(2).start()?;
        cluster.wait_logged(2, "waiting to be replaced").await?;
        for _ in 0..5 {
            let mut message = [0; 64];
            let length = systemd.recv(&mut message)?;
            ensure!(&message[..length] == b"WATCHDOG=1");
        }
        drop(systemd);
        expect(etcdutl(cluster, "recover --yes", &[0], "")?, true, &["It accepts writes"])?;
        wait_for_voters(cluster, 0, 2).await?;
        has(cluster, 2, "key", VALUE).await
    })
}

#[test]
#[ignore = "needs etcd"]
fn old_members_are_fenced_by_a_survivor_that_was_exported_to_etcd() -> Result<()> {
    Cluster::with(Options::under_test(3)?, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        for slot in 0..3 {
            cluster.member(slot).terminate().await?;
        }
        expect(etcdutl(cluster, "recover --yes", &[0], "")?, true, &["Recovered"])?;
        expect(etcdutl(cluster, "export --target-version=3.5", &[0], "")?, true, &[])?;
        cluster.member(0).install(&Binary::reference()?);
        cluster.restart(0).await?;
        (1..3).try_for_each(|slot| cluster.member(slot).start())?;
        for slot in 1..3 {
            exits(cluster, slot, &["was recovered without it"]).await?;
        }
        Ok(())
    })
}
