//! Tests with the backups of commit c96b7021, and with the data directories that its restores left
//! when they were killed, and with a backup that commit 7fa34415 has split.

use std::{fs, time::Duration};

use anyhow::{Result, ensure};
use cluster::{
    advice::Shell,
    binary::Binary,
    cluster::until,
    process::{self, Process},
};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/restores-c96b7021/files.tar.gz");
const SPLIT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/split-7fa34415/files.tar.gz");
const LIMIT: Duration = Duration::from_secs(120);
/// The identity of the member that wrote the backup. Being alone, it never dials that URL.
const MEMBER: &str = "--name=m0 --data-dir=data --initial-cluster=m0=http://127.0.0.1:1 \
                      --initial-advertise-peer-urls=http://127.0.0.1:1";

async fn run(shell: &Shell, line: &str) -> Result<String> {
    Ok(shell.run(line, "").await?.success()?.stdout)
}

/// Unpacks the files, and returns the interrupted directories whose names begin with `kind`.
async fn unpack(kind: &str) -> Result<(Shell, Vec<String>)> {
    let shell = Shell::new()?;
    let names = run(&shell, &format!("tar -xozf {FILES} && ls -d interrupted/{kind}*")).await?;
    Ok((shell, names.lines().map(str::to_owned).collect()))
}

/// Starts a member, and returns it with the `etcdctl` command for it.
fn start(shell: &Shell, flags: &str) -> Result<(Process, String)> {
    let client = test_ports::reserve()?;
    let peer = test_ports::reserve()?;
    let line = format!(
        "server {flags} --listen-peer-urls=http://{peer} \
         --listen-client-urls=http://{client} --advertise-client-urls=http://{client}"
    );
    let mut command = process::command(Binary::under_test()?.path);
    command.args(line.split_whitespace()).current_dir(shell.file(""));
    Ok((Process::start(command, &shell.file("log"))?, format!("etcdctl --endpoints={client}")))
}

/// Starts a member on `data`, and checks that it serves the last value that the backup has.
async fn serves_the_backup(shell: &Shell, flags: &str) -> Result<()> {
    let (mut member, ctl) = start(shell, &format!("{MEMBER} {flags}"))?;
    let get = format!("{ctl} get k --print-value-only");
    let value = until(async || run(shell, &get).await, LIMIT).await;
    member.kill();
    let log = process::read_log(&shell.file("log"));
    ensure!(value.as_ref().is_ok_and(|value| value == "second\n"), "{value:?}\n{log}");
    Ok(())
}

#[tokio::test]
async fn an_interrupted_restore_is_complete_or_can_be_repeated() -> Result<()> {
    for (kind, words, wal) in [
        ("snapshot", "snapshot restore snapshot.db", ""),
        ("wal", "snapshot restore snapshot.db", "--wal-dir=data/log"),
        ("backup", "restore --from=file://$PWD/backup", ""),
    ] {
        let (shell, directories) = unpack(kind).await?;
        for directory in directories {
            run(&shell, &format!("rm -rf data && mv {directory} data")).await?;
            let check = shell.run(&format!("etcdutl check --data-dir=data {wal}"), "").await?;
            if !check.succeeded {
                ensure!(check.transcript.contains("run the same etcdutl command again"));
                run(&shell, &format!("etcdutl {words} {MEMBER} {wal}")).await?;
            }
            serves_the_backup(&shell, wal).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn an_interrupted_restore_can_be_abandoned_as_its_message_says() -> Result<()> {
    let (shell, directories) = unpack("backup").await?;
    run(&shell, &format!("etcdutl snapshot restore snapshot.db {MEMBER}")).await?;
    serves_the_backup(&shell, "").await?;
    let mut abandoned = 0;
    for directory in directories {
        fs::rename(shell.file("data/member"), shell.file("old"))?;
        run(&shell, &format!("rm -r data && mv {directory} data")).await?;
        let check = shell.run("etcdutl check --data-dir=data", "").await?;
        run(&shell, "rm -rf data/member && mv old data/member").await?;
        if !check.succeeded {
            shell.follow(&check.transcript, "rm -r").await?.success()?;
            abandoned += 1;
        }
        run(&shell, "etcdutl check --data-dir=data").await?;
    }
    ensure!(abandoned > 0);
    serves_the_backup(&shell, "").await
}

#[tokio::test]
async fn an_interrupted_founder_continues() -> Result<()> {
    let (shell, directories) = unpack("founder").await?;
    let url = format!("file://{}", shell.file("copy").display());
    for directory in directories {
        run(&shell, &format!("rm -rf data copy && cp -r backup copy && mv {directory} data"))
            .await?;
        let flags = format!("--auto-membership --restore-from=latest --backup-url={url}");
        serves_the_backup(&shell, &flags).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_rehearsal_that_has_continued_the_backup_is_not_taken_for_production() -> Result<()> {
    let (shell, _) = unpack("").await?;
    let url = format!("file://{}", shell.file("rehearsed").display());
    let latest = shell.run(&format!("etcdutl restore --from={url} {MEMBER}"), "").await?;
    ensure!(!latest.succeeded && latest.transcript.contains("a cluster with other peer URLs"));
    // The rehearsal has used the same value.
    let flags = format!("--auto-membership --restore-from=revision:3 --backup-url={url}");
    serves_the_backup(&shell, &flags).await
}

/// Unpacks the split backup, and returns its URL and its two timelines.
async fn unpack_split() -> Result<(Shell, String, Vec<String>)> {
    let shell = Shell::new()?;
    let names = run(&shell, &format!("tar -xozf {SPLIT} && ls backup/v1")).await?;
    let url = format!("file://{}", shell.file("backup").display());
    Ok((shell, url, names.lines().map(str::to_owned).collect()))
}

#[tokio::test]
async fn every_restore_of_a_split_backup_asks_for_the_timeline() -> Result<()> {
    let (shell, url, timelines) = unpack_split().await?;
    let asks = |text: &str| {
        let lists_all = timelines.iter().all(|timeline| text.contains(timeline));
        ensure!(text.contains("it is ambiguous") && lists_all, "{text}");
        Ok(())
    };

    let restore = format!("etcdutl restore --from={url} {MEMBER}");
    for flags in ["", "--dry-run", "--revision=3", "--index=100", "--at=2100-01-01"] {
        let output = shell.run(&format!("{restore} {flags}"), "").await?;
        ensure!(!output.succeeded, "{}", output.transcript);
        asks(&output.transcript)?;
    }
    for source in [format!("latest --backup-url={url}"), format!("latest@{url}")] {
        let flags = format!("{MEMBER} --auto-membership --restore-from={source}");
        let (mut founder, _) = start(&shell, &flags)?;
        until(async || asks(&process::read_log(&shell.file("log"))), LIMIT).await?;
        founder.kill();
        run(&shell, "rm -rf data log").await?;
    }

    run(&shell, &format!("{restore} --timeline={}", timelines[1])).await?;
    serves_the_backup(&shell, "").await
}

#[tokio::test]
async fn a_restart_without_initial_flags_does_not_split_the_backup() -> Result<()> {
    let shell = Shell::new()?;
    let url = format!("file://{}", shell.file("backup").display());
    for flags in [MEMBER, "--name=m0 --data-dir=data", MEMBER] {
        let (mut member, ctl) = start(&shell, &format!("{flags} --backup-url={url}"))?;
        for words in ["put k second", "backup now", "backup status --check"] {
            until(async || run(&shell, &format!("{ctl} {words}")).await, LIMIT).await?;
        }
        member.kill();
    }

    run(&shell, &format!("rm -r data && etcdutl restore --from={url} {MEMBER}")).await?;
    serves_the_backup(&shell, "").await
}
