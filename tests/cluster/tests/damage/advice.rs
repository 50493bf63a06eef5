//! Runs the commands that `etcdutl rebuild` and related commands suggest, exactly as they are
//! printed.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, chown},
};

use anyhow::{Context, Result, ensure};
use cluster::{
    advice::{Shell, command},
    binary::Binary,
    cluster::{Cluster, Options, Output, READY_LIMIT, patiently},
    recovery::{enable_auth, enable_auth_without_passwords, etcdutl, wait_for_voters},
};
use tempfile::TempDir;

use super::recovery::{VALUE, expect, has, spread};

/// Returns members with mutual TLS and `--wal-dir`, in a directory whose name needs quoting.
pub(super) fn secured(members: usize) -> Result<(Options, TempDir)> {
    let directory = TempDir::with_prefix("the cluster's $files ")?;
    let options = Options::under_test(members)?.tls();
    let path = Some(directory.path().to_owned());
    Ok((Options { wal_dirs: true, directory: path, ..options }, directory))
}

/// Returns a shell with the variables that the documentation tells an administrator to export.
pub(super) fn operator(cluster: &Cluster) -> Result<Shell> {
    let mut shell = Shell::new()?;
    for flag in cluster.client_flags(&cluster.configured()) {
        let (name, value) = flag[2..].split_once('=').context("a flag without a value")?;
        shell.environment.push((format!("ETCDCTL_{}", name.to_uppercase()), value.to_owned()));
    }
    Ok(shell)
}

/// Runs a `rebuild` command, which is denied without the variables of `shell`, and then the one
/// that it suggests for a certificate with them.
pub(super) async fn as_root(shell: &Shell, line: &str) -> Result<Output> {
    let denied = Shell::new()?.run(line, "").await?;
    ensure!(!denied.succeeded && denied.transcript.contains("needs the root role"));
    shell.follow(&denied.transcript, "etcdutl rebuild").await
}

/// Repeats a suggested command until it succeeds, because a learner must catch up first.
async fn promote(shell: &Shell, output: &Output) -> Result<()> {
    let attempt = async || shell.follow(&output.transcript, "member promote").await?.success();
    patiently(attempt).await.map(drop)
}

#[test]
fn printed_commands_lead_from_a_lost_quorum_to_three_voters_without_a_password() -> Result<()> {
    let (options, _directory) = secured(3)?;
    let options = options.flag("--strict-reconfig-check=false").flag("--unsafe-no-fsync");
    Cluster::with(options, async |cluster| {
        enable_auth_without_passwords(cluster).await?;
        spread(cluster, "key", VALUE).await?;
        // A printed command must also work in a shell that lacks the operator's variables.
        let shell = operator(cluster)?;
        let bare = Shell::new()?;
        let mut dirs = Vec::new();
        for slot in [1, 2] {
            let dir = cluster.member(slot).data_dir();
            let roster = dir.join("member/oxetcd.members");
            patiently(async || Ok(fs::metadata(&roster).map(drop)?)).await?;
            cluster.member(slot).terminate().await?;
            dirs.push(quoted("data-dir", &dir));
        }

        // The doctor suggests the command for the survivor.
        let replace = format!("etcdutl rebuild --replace {}", dirs[0]);
        let refusal = shell.run(&replace, "").await?.transcript;
        // The doctor waits for its full timeout on members that are down.
        let doctor = format!("ETCDCTL_COMMAND_TIMEOUT=2s {}", command(&refusal, "doctor")?);
        let diagnose = async || command(&shell.run(&doctor, "").await?.stdout, "etcdutl recover");
        bare.run(&patiently(diagnose).await?, "yes").await?.success()?;

        // The first member learns of the recovery when it starts.
        cluster.member(1).start()?;
        ensure!(cluster.member(1).wait_exit(READY_LIMIT).await? == Some(1));
        let logged = command(&cluster.member(1).log_tail(5), "--replace")?;
        // Root has no password, so each refusal repeats the command that works.
        for words in ["export", "rebuild"] {
            let refusal = shell.run(&format!("etcdutl {words} {}", dirs[0]), "").await?;
            let denied = bare.follow(&refusal.transcript, "--replace").await?;
            let denied = shell.run(&command(&denied.transcript, "--user")?, "guess").await?;
            ensure!(command(&denied.transcript, "etcdutl rebuild")?.contains("--replace"));
        }
        as_root(&shell, &logged).await?.success()?;

        // The second member has no record of its certificates, so the tool cannot use the peer
        // ports.
        let member = cluster.member(2);
        let record = member.data_dir().join("member/oxetcd.config");
        let wal = member.wal_dir();
        fs::remove_file(record)?;
        let replace = format!(
            "etcdutl rebuild --replace {} {} --endpoints={} --cacert=\"$ETCDCTL_CACERT\"",
            dirs[1],
            quoted("wal-dir", &wal.context("no WAL directory")?),
            cluster.member(0).client_url()
        );
        let replace = format!("{replace} --cert=\"$ETCDCTL_CERT\" --key=\"$ETCDCTL_KEY\"");
        let refusal = shell.run(&replace, "").await?.transcript;
        let pki = cluster.certificates().context("no certificates")?;
        let peer = pki.pair("peer");
        let files = [("cacert", pki.ca("peer")), ("cert", peer.cert), ("key", peer.key)];
        let files = files.map(|(flag, path)| quoted(flag, &path)).join(" ");
        bare.run(&format!("{} {files}", command(&refusal, "recover")?), "").await?.success()?;

        // It must wait for the first, because the cluster allows one learner.
        let refusal = shell.run(&replace, "").await?;
        ensure!(refusal.transcript.contains("first start learner"));
        cluster.member(1).start()?;
        promote(&shell, &refusal).await?;
        let replaced = patiently(async || shell.run(&replace, "").await?.success()).await?;
        cluster.member(2).start()?;
        promote(&bare, &replaced).await?;
        wait_for_voters(cluster, 0, 3).await?;
        has(cluster, 2, "key", VALUE).await
    })
}

#[test]
fn an_exported_password_goes_only_where_etcdctl_would_send_it() -> Result<()> {
    let (options, _directory) = secured(3)?;
    Cluster::with(options.flag("--unsafe-no-fsync"), async |cluster| {
        enable_auth(cluster).await?;
        spread(cluster, "key", VALUE).await?;
        cluster.member(0).terminate().await?;

        let rebuild = format!(
            "ETCDCTL_USER=root:root etcdutl rebuild {}",
            quoted("data-dir", &cluster.member(0).data_dir())
        );
        let pki = cluster.certificates().context("no certificates")?;
        let exported = |ca| ("ETCDCTL_CACERT".to_owned(), pki.ca(ca).display().to_string());
        let wrong = exported("peer");
        let right = exported("client");
        let mut shell = Shell::new()?;

        shell.environment = vec![wrong];
        let refusal = shell.run(&rebuild, "").await?;
        ensure!(!refusal.succeeded && refusal.transcript.contains("the TLS connection failed"));

        // With an exported CA, an address without a scheme means TLS.
        shell.environment = vec![right];
        let address = cluster.member(1).client_url().replace("https://", "");
        let rebuild = format!("{rebuild} --endpoints={address}");
        patiently(async || shell.run(&rebuild, "").await?.success()).await?;
        cluster.member(0).start()?;
        has(cluster, 0, "key", VALUE).await
    })
}

#[test]
fn an_exported_password_is_not_sent_in_plain_text_beside_an_exported_ca() -> Result<()> {
    Cluster::with(Options::under_test(3)?.flag("--unsafe-no-fsync"), async |cluster| {
        spread(cluster, "key", VALUE).await?;
        enable_auth(cluster).await?;
        let dir = cluster.member(0).data_dir();
        let roster = dir.join("member/oxetcd.members");
        patiently(async || Ok(fs::metadata(&roster).map(drop)?)).await?;
        cluster.member(0).terminate().await?;

        let shell = Shell::new()?;
        let rebuild =
            format!("ETCDCTL_USER=root:root etcdutl rebuild {}", quoted("data-dir", &dir));
        let refusal = shell.run(&format!("ETCDCTL_CACERT=ca.crt {rebuild}"), "").await?;
        ensure!(!refusal.succeeded && refusal.transcript.contains("in plain text only"));
        patiently(async || shell.run(&rebuild, "").await?.success()).await.map(drop)
    })
}

/// Returns a flag whose value is quoted for a shell.
fn quoted(flag: &str, path: &std::path::Path) -> String {
    format!("--{flag} '{}'", path.display().to_string().replace('\'', r"'\''"))
}

#[test]
#[ignore = "needs root"]
fn the_printed_commands_overcome_wrong_owners_and_modes() -> Result<()> {
    let (options, _directory) = secured(2)?;
    Cluster::with(Options { user: Some(65534), ..options }, async |cluster| {
        cluster.member(0).terminate().await?;
        cluster.member(1).kill();
        let shell = Shell::new()?;
        let dir = cluster.member(0).data_dir();
        chown(dir.join("member/snap"), Some(0), Some(0))?;
        fs::set_permissions(dir.join("member/snap"), fs::Permissions::from_mode(0o555))?;
        let export = format!("etcdutl export {}", quoted("data-dir", &dir));
        for remedy in ["chown", "chmod"] {
            shell.follow(&shell.run(&export, "").await?.transcript, remedy).await?.success()?;
        }

        // The member's user can no longer rename its WAL directory.
        chown(&cluster.directory, Some(0), Some(0))?;
        fs::set_permissions(&cluster.directory, fs::Permissions::from_mode(0o755))?;
        let recover = format!("etcdutl recover --yes {}", quoted("data-dir", &dir));
        let as_root = command(&shell.run(&recover, "").await?.transcript, "--wal-dir")?;
        shell.run(&as_root, "yes").await?.success()?;
        shell.run(&export, "").await?.success().map(drop)
    })
}

#[test]
#[ignore = "needs root"]
fn a_file_of_another_owner_is_not_mistaken_for_corruption() -> Result<()> {
    let (options, _directory) = secured(1)?;
    Cluster::with(Options { user: Some(65534), ..options }, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        let member = cluster.member(0);
        member.terminate().await?;
        let wal = member.wal_dir().context("no WAL directory")?;
        let segment = wal.join("0000000000000000-0000000000000000.wal");
        let backend = member.data_dir().join("member/snap/db");

        for path in [wal, segment, backend] {
            chown(&path, Some(0), Some(0))?;
            member.start()?;
            member.wait_exit(READY_LIMIT).await?;
            let printed = member.log_tail(1);
            ensure!(printed.contains("chown -R") && !printed.contains("etcdutl"), "{printed}");
            chown(&path, Some(65534), Some(65534))?;
        }

        cluster.start_members(&[0]).await?;
        has(cluster, 0, "key", VALUE).await
    })
}

#[test]
#[ignore = "needs etcd"]
fn peers_that_run_etcd_3_5_are_refused_before_anything_changes() -> Result<()> {
    let ours = Binary::under_test()?;
    let theirs = Binary::reference_3_5()?;
    let options = Options::of(ours.clone(), 3).flag("--strict-reconfig-check=false");
    let binaries = vec![ours, theirs.clone(), theirs];
    Cluster::with(Options { binaries, ..options }, async |cluster| {
        spread(cluster, "key", VALUE).await?;
        let id = patiently(async || cluster.id_of(0).await).await?;
        cluster.member(0).terminate().await?;
        spread(cluster, "later", "1").await?;
        let rebuild = format!("rebuild --endpoints={}", cluster.member(1).client_url());
        expect(etcdutl(cluster, &rebuild, &[0], "")?, false, &["the v2 API keys"])?;
        let replace = async || {
            let refusal = etcdutl(cluster, &format!("{rebuild} --replace"), &[0], "")?;
            expect(refusal.clone(), false, &["the peer runs etcd 3.5"]).map(|()| refusal.1)
        };
        let refusal = patiently(replace).await?;
        ensure!(patiently(async || cluster.id_of(0).await).await? == id);
        cluster.member(0).start()?;
        has(cluster, 0, "later", "1").await?;
        cluster.member(0).terminate().await?;

        let shell = Shell::new()?;
        let remove = async || {
            shell.follow(&refusal, "member remove").await?;
            ensure!(cluster.connection(1).members().await?.len() == 2);
            Ok(())
        };
        patiently(remove).await
    })
}
