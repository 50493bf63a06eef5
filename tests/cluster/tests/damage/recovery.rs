//! Tests `etcdutl recover`, `--self-heal`, and the continuation of an interrupted replacement.

use anyhow::{Context, Result, ensure};
use cluster::{
    advice::{Shell, command},
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    recovery::{drill, etcdutl},
};

use super::{corrupt_backend, flip};

pub(super) const VALUE: &str = "<a value to be damaged>";
pub(super) const LOG: &str = "member/wal/0000000000000000-0000000000000000.wal";

fn members(count: usize) -> Result<Options> {
    Ok(Options::under_test(count)?.flag("--strict-reconfig-check=false"))
}

/// Checks whether a command has succeeded, and that its output contains all of `texts`.
pub(super) fn expect(
    (succeeded, printed): (bool, String),
    success: bool,
    texts: &[&str],
) -> Result<()> {
    ensure!(
        succeeded == success && texts.iter().all(|text| printed.contains(text)),
        "{texts:?}: {printed}"
    );
    Ok(())
}

/// Puts a key, and waits until all running members have it.
pub(super) async fn spread(cluster: &mut Cluster, key: &str, value: &str) -> Result<()> {
    let running = cluster.running();
    cluster.put_patiently(running[0], key, value).await?;
    for slot in running {
        has(cluster, slot, key, value).await?;
    }
    Ok(())
}

pub(super) async fn has(cluster: &Cluster, slot: usize, key: &str, value: &str) -> Result<()> {
    let look = async || {
        let read = cluster.connection(slot).get(key, true).await?;
        ensure!(read.as_deref() == Some(value), "slot {slot} has {read:?} for {key}");
        Ok(())
    };
    patiently(look).await
}

async fn is_refused(cluster: &mut Cluster, slot: usize) -> Result<()> {
    let code = cluster.member(slot).wait_exit(READY_LIMIT).await?;
    let printed = cluster.member(slot).log_tail(5);
    ensure!(code == Some(1) && printed.contains("was recovered without it"), "{code:?}: {printed}");
    Ok(())
}

fn replace(cluster: &mut Cluster, slot: usize, peer: usize) -> Result<(bool, String)> {
    let words = format!("rebuild --replace --endpoints={}", cluster.member(peer).client_url());
    etcdutl(cluster, &words, &[slot], "")
}

#[test]
fn a_running_survivor_of_three_is_recovered_and_the_old_members_are_refused() -> Result<()> {
    Cluster::with(members(3)?, async |cluster| {
        let survivor = drill(cluster).await?;
        ensure!(cluster.member(survivor).data_dir().join("member.before-recovery/wal").is_dir());
        expect(etcdutl(cluster, "recover --yes", &[survivor], "")?, true, &["nothing to recover"])?;

        // The two old members would form a quorum. They stay fenced even while the survivor is
        // down.
        let old = [(survivor + 1) % 3, (survivor + 2) % 3];
        old.iter().try_for_each(|slot| cluster.member(*slot).start())?;
        for slot in old {
            is_refused(cluster, slot).await?;
        }
        cluster.member(survivor).kill();
        cluster.member(old[0]).start()?;
        is_refused(cluster, old[0]).await?;
        let refusal = etcdutl(cluster, "recover --yes", &old[..1], "")?;
        expect(refusal, false, &["already been recovered"])?;
        cluster.restart(survivor).await?;

        for slot in old {
            expect(replace(cluster, slot, survivor)?, true, &["member promote"])?;
            cluster.member(slot).start()?;
            has(cluster, slot, "recovered", "yes").await?;
            cluster.promote(slot, READY_LIMIT).await?;
        }
        spread(cluster, "whole", "again").await?;
        cluster.wait_equal(READY_LIMIT).await.map(drop)
    })
}

/// Recovers the first member, which serves a read if it `is_elected`. Then lets the others continue
/// without it, and starts it. Returns its advice.
async fn abandon_a_recovery(cluster: &mut Cluster, key: &str, is_elected: bool) -> Result<String> {
    (0..3).for_each(|slot| cluster.member(slot).kill());
    expect(etcdutl(cluster, "recover --yes", &[0], "")?, true, &["Recovered"])?;
    if is_elected {
        cluster.restart(0).await?;
        ensure!(cluster.get_patiently(0, key).await?.is_none());
        cluster.member(0).kill();
    }
    cluster.start_members(&[1, 2]).await?;
    spread(cluster, key, "committed").await?;

    let before = cluster.member(0).log().len();
    cluster.member(0).start()?;
    let advice = async || {
        let log = cluster.member(0).log().split_off(before);
        let line = log.lines().find(|line| line.contains("would stop that cluster"));
        Ok(line.context("the survivor does not wait")?.to_owned())
    };
    patiently(advice).await
}

#[test]
fn the_survivor_of_an_abandoned_recovery_waits_until_it_is_dropped_or_insisted_on() -> Result<()> {
    Cluster::with(members(3)?, async |cluster| {
        let advice = abandon_a_recovery(cluster, "first", false).await?;
        ensure!(advice.contains("(etcdctl member remove), add it again"), "{advice}");
        cluster.member(0).kill();
        patiently(async || cluster.remove(0).await).await?;
        patiently(async || cluster.add(0, true).await).await?;
        cluster.member(0).wipe()?;
        cluster.member(0).start()?;
        has(cluster, 0, "first", "committed").await?;
        cluster.promote(0, READY_LIMIT).await?;

        let advice = abandon_a_recovery(cluster, "second", true).await?;
        let revision = cluster.put_patiently(1, "while", "it waits").await?;
        cluster.member(0).kill();
        Shell::new()?.run(&command(&advice, "--overrule")?, "yes").await?.success()?;
        cluster.restart(0).await?;
        is_refused(cluster, 1).await?;
        is_refused(cluster, 2).await?;
        ensure!(cluster.get_patiently(0, "second").await?.is_none());
        ensure!(cluster.put_patiently(0, "after", "the decision").await? > revision);
        Ok(())
    })
}

#[test]
fn a_founder_that_serves_alone_and_empty_is_no_quorum_and_is_reported_until_it_is_fenced()
-> Result<()> {
    Cluster::with(members(1)?.spare(1), async |cluster| {
        patiently(async || cluster.add(1, true).await).await?;
        cluster.start(1).await?;
        cluster.promote(1, READY_LIMIT).await?;
        spread(cluster, "key", VALUE).await?;

        cluster.member(1).terminate().await?;
        cluster.member(0).kill();
        cluster.member(0).wipe()?;
        cluster.start(0).await?;
        cluster.put_patiently(0, "empty", "store").await?;
        expect(etcdutl(cluster, "recover --yes", &[1], "")?, false, &["started empty"])?;
        expect(etcdutl(cluster, "recover --yes --force", &[1], "")?, true, &["Ignored"])?;
        cluster.member(1).start()?;
        cluster.wait_logged(1, "add this cluster's members to its --initial-cluster").await?;
        let shell = Shell::new()?;
        let doctor = format!("etcdctl --endpoints={} doctor", cluster.member(1).client_url());
        let reports = async |expected| {
            let printed = shell.run(&doctor, "").await?.stdout;
            let findings = printed.split("Recent events:").next().unwrap_or_default();
            ensure!(findings.contains("cannot be fenced") == expected, "{printed}");
            Ok(())
        };
        patiently(async || reports(true).await).await?;

        let list = cluster.initial_cluster(&[0, 1]);
        cluster.member(0).kill();
        cluster.member(0).join_as(&list, "new");
        cluster.member(0).start()?;
        is_refused(cluster, 0).await?;
        patiently(async || reports(false).await).await?;
        has(cluster, 1, "key", VALUE).await
    })
}

#[test]
fn a_learner_is_recovered_when_the_five_voters_are_lost_corrupt_or_behind() -> Result<()> {
    Cluster::with(members(5)?.spare(1), async |cluster| {
        patiently(async || cluster.add(5, true).await).await?;
        cluster.member(5).start()?;
        spread(cluster, "first", VALUE).await?;
        cluster.member(0).terminate().await?;
        spread(cluster, "second", "kept").await?;
        cluster.member(5).terminate().await?;
        spread(cluster, "third", "lost").await?;
        cluster.member(1).terminate().await?;
        (2..5).for_each(|slot| cluster.member(slot).kill());
        corrupt_backend(&cluster.member(1).data_dir(), VALUE)?;
        expect(etcdutl(cluster, "recover --yes", &[2, 3, 4], "")?, false, &["which is a quorum"])?;
        expect(etcdutl(cluster, "recover --yes", &[1], "")?, false, &["--drop-corrupt-rows"])?;

        let plan = [
            "Plan: m6-0",
            "m2-0: 1 backend rows are corrupt",
            "Lost: entries that m2-0 has",
            "At risk",
        ];
        expect(etcdutl(cluster, "recover --dry-run --yes", &[0, 1, 5], "")?, true, &plan)?;
        expect(etcdutl(cluster, "recover", &[0, 1, 5], "no\n")?, false, &["not confirmed"])?;
        ensure!(!cluster.member(5).data_dir().join("member.before-recovery").exists());
        let recover = "recover --bump-revision=1000";
        expect(etcdutl(cluster, recover, &[0, 1, 5], "yes\n")?, true, &["Recovered: m6-0"])?;
        expect(etcdutl(cluster, recover, &[0, 1, 5], "")?, true, &["nothing to recover"])?;

        cluster.member(0).start()?;
        is_refused(cluster, 0).await?;
        cluster.restart(5).await?;
        has(cluster, 5, "second", "kept").await?;
        ensure!(cluster.get_patiently(5, "third").await?.is_none());
        ensure!(cluster.put_patiently(5, "fourth", "new").await? > 1000);
        Ok(())
    })
}

#[test]
fn of_two_running_survivors_of_five_with_tls_the_better_is_recovered_and_the_other_exits()
-> Result<()> {
    Cluster::with(members(5)?.tls(), async |cluster| {
        spread(cluster, "first", "1").await?;
        cluster.member(0).terminate().await?;
        spread(cluster, "second", "2").await?;
        // After its restart, this member is not the leader, so it cannot bring the other survivor
        // up to date.
        cluster.member(1).terminate().await?;
        (2..5).for_each(|slot| cluster.member(slot).kill());
        cluster.member(1).start()?;

        let pki = cluster.certificates().context("no certificates")?;
        let ca = pki.ca("peer");
        let pair = pki.pair("peer");
        let ca = ca.display();
        let cert = pair.cert.display();
        let key = pair.key.display();
        let recover = format!("recover --yes --cacert={ca} --cert={cert} --key={key}");
        // Without this file, the tool cannot find the member's certificates.
        std::fs::remove_file(cluster.member(0).data_dir().join("member/oxetcd.config"))?;
        let blind =
            async || expect(etcdutl(cluster, "recover --dry-run", &[0], "")?, true, &["https://"]);
        patiently(blind).await?;
        let refusal = etcdutl(cluster, "recover --yes", &[0], "")?;
        expect(refusal, false, &["did not report its Raft state"])?;
        let refusal = etcdutl(cluster, &recover, &[0], "")?;
        expect(refusal, false, &["data directory of m2-0 was not specified"])?;
        cluster.member(0).start()?;
        expect(etcdutl(cluster, &recover, &[1], "")?, true, &["It accepts writes"])?;
        is_refused(cluster, 0).await?;
        has(cluster, 1, "second", "2").await
    })
}

/// Waits until there are three voters, none of which has the ID `old`.
async fn is_healed(cluster: &mut Cluster, slot: usize, old: u64) -> Result<()> {
    let look = async || {
        let all = cluster.members().await?;
        ensure!(all.len() == 3 && all.iter().all(|m| m.id != old && !m.is_learner), "{all:?}");
        Ok(())
    };
    patiently(look).await?;
    ensure!(cluster.member(slot).data_dir().join("member.damaged/wal").is_dir());
    has(cluster, slot, "key", VALUE).await
}

#[test]
fn corrupt_members_heal_but_not_while_the_quorum_needs_them() -> Result<()> {
    let options = Options::under_test(3)?.flag("--self-heal");
    Cluster::with(options, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        spread(cluster, "later", "1").await?;
        let old = [cluster.id_of(0).await?, cluster.id_of(1).await?];
        cluster.member(0).terminate().await?;
        corrupt_backend(&cluster.member(0).data_dir(), VALUE)?;
        cluster.member(2).kill();
        cluster.member(0).start()?;
        cluster.wait_logged(0, "which is not a quorum").await?;
        spread(cluster, "later", "with the vote of the damaged member").await?;
        cluster.member(2).start()?;
        is_healed(cluster, 0, old[0]).await?;

        cluster.member(1).terminate().await?;
        flip(&cluster.member(1).data_dir().join(LOG), VALUE)?;
        cluster.member(1).start()?;
        is_healed(cluster, 1, old[1]).await?;
        cluster.wait_equal(READY_LIMIT).await.map(drop)
    })
}

#[test]
fn a_replacement_resumes_after_the_removal_and_after_the_addition() -> Result<()> {
    Cluster::with(members(3)?.steady(), async |cluster| {
        spread(cluster, "key", VALUE).await?;
        for (slot, was_added) in [(1, false), (2, true)] {
            let roster = cluster.member(slot).data_dir().join("member/oxetcd.members");
            patiently(async || Ok(std::fs::metadata(&roster).map(drop)?)).await?;
            cluster.member(slot).terminate().await?;
            patiently(async || cluster.remove(slot).await).await?;
            if was_added {
                patiently(async || cluster.add(slot, false).await).await?;
            }
            expect(replace(cluster, slot, 0)?, true, &["Start it."])?;
            cluster.restart(slot).await?;
            has(cluster, slot, "key", VALUE).await?;
            ensure!(patiently(async || cluster.members().await).await?.len() == 3);
        }
        Ok(())
    })
}
