//! Tests `etcdctl doctor` with one fault after another. Each printed command is run, and must fix
//! its fault.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest, alarm_request::AlarmAction};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
};

use super::{Ctl, add_learner, logged, measured, options, remedy::PASSWORD};

/// Restarts a member with a peer certificate that the others reject.
async fn cut_off(cluster: &mut Cluster, slot: usize) -> Result<()> {
    let stranger = cluster.certificates().context("the cluster has no TLS")?.pair("stranger");
    cluster.member(slot).kill();
    cluster.member(slot).once = vec![
        format!("--peer-cert-file={}", stranger.cert.display()),
        format!("--peer-key-file={}", stranger.key.display()),
    ];
    cluster.member(slot).start()
}

#[test]
fn a_member_names_its_own_version_and_etcds_clients_read_that_of_etcd() -> Result<()> {
    Cluster::with(options(1)?, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let version = env!("CARGO_PKG_VERSION");
        ctl.prints("doctor", 0, &[&format!("with oxetcd {version} (commit ")]).await?;
        logged(cluster, &[&format!(r#""oxetcd-version":"{version}""#)]).await?;
        let series = ["oxetcd_build_info{commit=", &format!(r#",version="{version}"}} 1"#)];
        measured(&[cluster.server(0).address], &series).await?;
        ensure!(cluster.connection(0).status().await?.version == api::version::SERVER);
        Ok(())
    })
}

#[test]
fn lost_members_are_reported_until_the_printed_recovery_restores_quorum() -> Result<()> {
    Cluster::with(options(3)?.tls(), async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let third = cluster.member(2).name();
        ctl.prints("doctor", 0, &["healthy: 3 of 3 voting members", "failure tolerance is 1"])
            .await?;
        cluster.member(2).terminate().await?;
        ctl.prints("doctor", 10, &[&third, "is down", "will cause a loss of quorum"]).await?;
        cut_off(cluster, 2).await?;
        ctl.prints("doctor", 10, &[&third, "has not responded to the leader"]).await?;
        cluster.member(1).kill();
        ctl.prints("doctor", 20, &["2 of 3 voting members respond, but no leader"]).await?;
        cluster.member(2).kill();
        ctl.remedy("no-quorum").await?.follow("yes").await?;
        ctl.prints("put key value", 0, &["OK"]).await?;
        ctl.prints("doctor", 10, &["was recovered", &third]).await?;
        cluster.member(0).kill();
        ctl.prints("doctor", 2, &["no voting member responded", "connection refused"]).await
    })
}

#[test]
fn a_removed_member_among_the_endpoints_is_reported_and_rejoins_as_printed() -> Result<()> {
    Cluster::with(options(3)?.tls(), async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let third = Ctl::at(cluster, 2)?;
        cluster.member(2).terminate().await?;
        ctl.remedy("down").await?.follow("").await?;
        ctl.prints("doctor", 0, &["healthy: 2 of 2"]).await?;
        cut_off(cluster, 2).await?;
        let both = format!("doctor --endpoints={}", cluster.member(2).client_url());
        ctl.prints(&both, 10, &["is no longer a member"]).await?;
        let remedy = third.remedy("removed-member").await?;
        cluster.member(2).terminate().await?;
        remedy.follow("").await?;
        cluster.member(2).start()?;
        third.prints("doctor", 0, &["healthy", "hashes match"]).await?;
        ensure!(patiently(async || cluster.members().await).await?.len() == 3);
        Ok(())
    })
}

#[test]
fn a_peer_url_that_is_closed_or_leads_to_another_member_is_reported() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let console = test_ports::reserve()?.to_string();
        cluster.member(2).once = vec![
            format!("--listen-peer-urls=http://{}", test_ports::reserve()?),
            format!("--listen-console-urls=http://{console}"),
        ];
        cluster.restart(2).await?;
        let broken = format!("cannot connect to {}", cluster.member(2).name());
        ctl.prints("doctor", 10, &[&broken, "connection refused"]).await?;
        // This member reaches both others, so only they can tell its console.
        let overview = async || {
            let body = cluster::http::ask(&console, "GET /api/overview", &[], "").await?.body;
            ensure!(body.contains(&broken), "{body}");
            Ok(())
        };
        patiently(overview).await?;

        let urls = [1, 2].map(|slot| cluster.member(slot).peer_url().to_owned());
        cluster.member(1).once = vec![format!("--listen-peer-urls={}", urls.join(","))];
        cluster.restart(1).await?;
        ctl.prints("doctor", 10, &[&broken, "another member listens at"]).await?;

        cluster.restart_all().await?;
        ctl.prints("doctor", 0, &["healthy: 3 of 3"]).await
    })
}

#[test]
fn a_suspended_member_is_not_reported_as_down_and_the_wait_is_announced() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let ctl = Ctl::at(cluster, leader)?;
        let follower = cluster.member((leader + 1) % 3);
        follower.pause()?;
        let waiting = format!("waiting for a response from {}", follower.client_url());
        let texts = ["accepts connections but does not respond", &waiting];
        ctl.prints("doctor --command-timeout=2s", 10, &texts).await?;
        follower.resume()?;
        ctl.prints("doctor", 0, &["healthy: 3 of 3"]).await
    })
}

#[test]
#[ignore = "needs loop devices"]
fn a_stalled_disk_is_never_reported_as_a_dead_member() -> Result<()> {
    Cluster::with(Options::under_test(3)?.disks(), async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let ctl = Ctl::at(cluster, leader)?;
        let follower = (leader + 1) % 3;
        cluster.member(follower).freeze_disk()?;
        cluster.put_patiently(leader, "key", "value").await?;
        ctl.prints("doctor", 20, &["has not answered for", "is running, but its disk is stalled"])
            .await?;
        let host = cluster.member(follower).client_url().replace("http://", "");
        for (request, text) in [("GET /readyz", "has not answered"), ("GET /version", "etcdserver")]
        {
            let body = cluster::http::ask(&host, request, &[], "").await?.body;
            ensure!(body.contains(text), "{request}: {body}");
        }
        cluster.member(follower).thaw_disk()?;
        cluster.wait_equal(READY_LIMIT).await.map(drop)
    })
}

#[test]
fn the_commands_for_alarms_the_quota_and_learners_work_as_printed() -> Result<()> {
    let options =
        options(1)?.spare(1).flag("--quota-backend-bytes=2000000").flag("--bcrypt-cost=4");
    Cluster::with(options, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let mut connection = cluster.connection(0);
        add_learner(cluster, 1).await?;
        ctl.remedy("unstarted").await?.follow("").await?;
        ctl.prints("doctor", 0, &["healthy: 1 of 1"]).await?;

        let action = AlarmAction::Activate.into();
        let alarm = AlarmType::Corrupt.into();
        let member_id = cluster.id_of(0).await?;
        connection.maintenance.alarm(AlarmRequest { action, member_id, alarm }).await?;
        ctl.remedy("corrupt").await?.follow("").await?;

        let value = "x".repeat(100_000);
        for _ in 0..17 {
            connection.put("key", &value).await?;
        }
        let sizes = ctl.remedy("quota-near").await?.follow("").await?;
        ensure!(sizes.contains("1 key  total"), "{sizes}");
        ctl.prints("doctor", 0, &["healthy: "]).await?;

        for command in [&format!("user add root:{PASSWORD}"), "user add guest:guest"] {
            ctl.prints(command, 0, &[]).await?;
        }
        while connection.put("key", &value).await.is_ok() {}
        ctl.prints("auth enable", 0, &[]).await?;
        // etcdctl rejects a flag whose environment variable is set, so the commands must not repeat
        // it.
        let variables = [("ETCDCTL_ENDPOINTS", cluster.member(0).client_url())];
        let root = Ctl(Binary::under_test()?, vec![format!("--user=root:{PASSWORD}")]);
        root.remedy_with("no-space", &variables).await?.follow(PASSWORD).await?;
        ctl.prints(&format!("put key value --user=root:{PASSWORD}"), 0, &["OK"]).await?;

        ctl.prints("doctor", 2, &["authenticate with --user"]).await?;
        let partly = ["healthy as far as checked", "certificates of m1"];
        ctl.prints("doctor --user=guest:guest", 0, &partly).await?;
        ctl.prints("autopilot enable --user=guest:guest", 1, &["permission denied"]).await?;
        ctl.prints(&format!("autopilot enable --user=root:{PASSWORD}"), 0, &["is on"]).await
    })
}

/// Restarts a member with one bit changed wherever its backend contains `text`.
async fn corrupt(cluster: &mut Cluster, slot: usize, text: &str) -> Result<()> {
    cluster.member(slot).terminate().await?;
    let path = cluster.member(slot).data_dir().join("member/snap/db");
    let mut bytes = fs::read(&path)?;
    while let Some(at) = bytes.windows(text.len()).position(|it| it == text.as_bytes()) {
        bytes[at] ^= 1;
    }
    fs::write(&path, bytes)?;
    cluster.member(slot).start()
}

#[test]
fn a_corrupt_row_that_only_hashing_detects_is_reported_in_the_same_run() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        cluster.put_patiently(0, "key", "never-read").await?;
        cluster.wait_equal(READY_LIMIT).await?;
        corrupt(cluster, 2, "never-read").await?;

        let first_mention = async || {
            let text = String::from_utf8(ctl.run("doctor", &[]).await?.stdout)?;
            ensure!(text.contains("corrupt"), "{text}");
            Ok(text)
        };
        let printed = patiently(first_mention).await?;
        ensure!(
            printed.starts_with("critical: ") && printed.contains("`etcdutl rebuild "),
            "{printed}"
        );
        Ok(())
    })
}

#[test]
fn corrupt_rows_of_the_only_member_are_repaired_as_printed() -> Result<()> {
    Cluster::with(options(1)?.spare(1).flag("--scrub-interval=0"), async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        for (is_overwritten, value) in [(true, "an-old-revision"), (false, "a-current-revision")] {
            ctl.prints(&format!("put {value} {value}-value"), 0, &[]).await?;
            if is_overwritten {
                cluster.put_patiently(0, value, "new").await?;
            }
            // No client reads the row, so only the doctor can find it.
            corrupt(cluster, 0, &format!("{value}-value")).await?;
            let mut rebuild = ctl.remedy("damaged").await?;
            let compaction = rebuild.split_last()?;
            if is_overwritten {
                compaction.follow("").await?;
            } else {
                cluster.member(0).terminate().await?;
                rebuild.follow("").await?;
                cluster.member(0).start()?;
                ctl.prints(&format!("get {value}"), 0, &["-value"]).await?;
            }
            ctl.prints("doctor", 0, &["healthy: 1 of 1"]).await?;
        }
        ctl.prints("get an-old-revision", 0, &["new"]).await?;

        // With an intact learner, the remedy loses nothing.
        ctl.prints("put shared on-both-members", 0, &[]).await?;
        add_learner(cluster, 1).await?;
        cluster.member(1).start()?;
        Ctl::at(cluster, 1)?.prints("get shared --consistency=s", 0, &["on-both-members"]).await?;
        corrupt(cluster, 0, "on-both-members").await?;
        ctl.prints("get shared", 1, &["corrupt"]).await?;
        let mut promotion = ctl.remedy("damaged").await?;
        let rebuild = promotion.split_last()?;
        ensure!(promotion.follow("").await?.contains("promoted"));
        // Only a member that knows of its promotion serves linearizable reads.
        Ctl::at(cluster, 1)?.prints("get shared", 0, &["on-both-members"]).await?;
        cluster.member(0).terminate().await?;
        rebuild.follow("").await?;
        cluster.member(0).start()?;
        ctl.prints("doctor", 0, &["healthy: 2 of 2", "hashes match"]).await?;
        ctl.prints("get shared", 0, &["on-both-members"]).await
    })
}

#[test]
fn writes_and_compactions_are_not_mistaken_for_different_data() -> Result<()> {
    compare_under_load(options(3)?)
}

#[test]
#[ignore = "needs etcd"]
fn members_that_run_etcd_are_not_mistaken_for_different_data() -> Result<()> {
    let binaries = vec![Binary::under_test()?, Binary::reference()?];
    compare_under_load(Options { binaries, ..options(3)? })
}

fn compare_under_load(options: Options) -> Result<()> {
    Cluster::with(options, async |cluster| {
        let mut connection = cluster.connection(0);
        let ctl = Ctl::at(cluster, 0)?;
        let load = async {
            for count in 1..u64::MAX {
                // An election on a busy machine may fail a request.
                let revision = connection.put(&format!("key{}", count % 7), "value").await;
                if let (Ok(revision), 0) = (revision, count % 20) {
                    let _ = connection
                        .kv
                        .compact(CompactionRequest { revision, physical: false })
                        .await;
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        let checks = async {
            for _ in 0..15 {
                let text = String::from_utf8(ctl.run("doctor", &[]).await?.stdout)?;
                ensure!(!text.contains("different data"), "{text}");
            }
            ctl.prints("doctor", 0, &["hashes match"]).await
        };
        tokio::select! {
            checked = checks => checked?,
            () = load => {}
        }
        let revision = cluster.put_patiently(0, "last", "value").await?;
        ctl.prints(&format!("compaction {revision}"), 0, &[]).await?;
        ctl.prints("doctor", 0, &["hashes match"]).await?;
        ctl.prints("doctor --skip-hashes", 0, &["healthy as far as checked"]).await
    })
}

#[test]
fn the_commands_for_a_migration_skipped_hashes_and_autopilot_flags_work_as_printed() -> Result<()> {
    Cluster::with(options(2)?.flag("--reversible-to=3.6"), async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        ctl.prints("doctor", 0, &["can start"]).await?;
        // A directory in the place of the next file keeps the member from writing it.
        let snap = cluster.member(1).data_dir().join("member/snap");
        let blocker = snap.join("tmp-export-db");
        patiently(async || Ok(fs::create_dir(&blocker)?)).await?;
        fs::remove_file(snap.join("db"))?;
        ctl.prints("doctor", 10, &["a stopped one needs"]).await?;
        let mut export = ctl.remedy("swap-needs-export").await?;
        // The last command is the alternative, which ends the migration.
        export.split_last()?;
        cluster.member(1).terminate().await?;
        fs::remove_dir(&blocker)?;
        export.follow("").await?;
        ensure!(snap.join("oxetcd.exported").exists());
        cluster.member(1).start()?;
        ctl.prints("doctor", 0, &["healthy: 2 of 2", "can start"]).await?;
        ctl.remedy("reversible").await?.follow("").await?;
        let partial = Ctl::at(cluster, 0)?.with("--skip-hashes").remedy("unchecked").await?;
        partial.follow("").await?;
        cluster.member(1).once = vec!["--autopilot".to_owned()];
        cluster.restart(1).await?;
        ctl.remedy("autopilot-differs").await?.follow("").await?;
        ctl.prints("doctor", 0, &["healthy: 2 of 2"]).await
    })
}
