//! Tests corruption and its repair.
//!
//! A member with a corrupt backend reports that, never returns a corrupt row, and is rebuilt with
//! one command. A member with a corrupt WAL refuses to start, and is replaced with one command.

mod advice;
mod recovery;
mod self_healing;

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use cluster::{
    advice::command,
    cluster::{Cluster, READY_LIMIT},
    recovery::{enable_auth_without_passwords, etcdutl},
};

use self::{
    advice::{as_root, operator, secured},
    recovery::expect,
};

/// These tests write less than this. The rest of a WAL segment is zeros, which a debug build would
/// take seconds to search.
const WRITTEN_BYTES_MAX: usize = 4 << 20;

/// Flips a bit in each copy of `value` in the backend of `data_dir`.
fn corrupt_backend(data_dir: &Path, value: &str) -> Result<()> {
    flip(&data_dir.join("member/snap/db"), value)
}

/// Flips a bit in each copy of `value` in a file.
fn flip(path: &Path, value: &str) -> Result<()> {
    let mut file = std::fs::read(path).context("read the file")?;
    let wanted = value.as_bytes();
    let places: Vec<usize> = file
        .windows(wanted.len())
        .take(WRITTEN_BYTES_MAX)
        .enumerate()
        .filter_map(|(at, bytes)| (bytes == wanted).then_some(at))
        .collect();
    ensure!(!places.is_empty(), "{value} is not in {}", path.display());
    for at in places {
        file[at + 1] ^= 0x10;
    }
    std::fs::write(path, file).context("write the file")
}

#[test]
fn a_corrupt_member_is_detected_and_rebuilt() -> Result<()> {
    let (options, _directory) = secured(3)?;
    Cluster::with(options.steady().flag("--scrub-interval=1s"), async |cluster| {
        enable_auth_without_passwords(cluster).await?;
        // These rows are compressed, but the markers stay literal because they are not in the
        // dictionary.
        let bulk = "x".repeat(2000);
        for number in 0..40 {
            let value = format!("<VALUE {number:03}>{bulk}");
            cluster.put_patiently(0, &format!("key{number:03}"), &value).await?;
        }
        cluster.wait_equal(READY_LIMIT).await?;
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let victim = (leader + 1) % 3;
        let member = cluster.member(victim);
        member.terminate().await?;
        let data_dir = member.data_dir();
        expect(etcdutl(cluster, "check", &[victim], "")?, true, &[])?;
        corrupt_backend(&data_dir, "<VALUE 007>")?;
        corrupt_backend(&data_dir, "<VALUE 030>")?;
        let (is_intact, output) = etcdutl(cluster, "check", &[victim], "")?;
        ensure!(!is_intact && output.contains("2 faults found"), "{output}");
        let checked = command(&output, "rebuild")?;

        // The member starts, logs the corrupt rows before any client reads them, and serves all
        // other keys.
        cluster.start_members(&[victim]).await?;
        let began = Instant::now();
        let is_reported = |log: &str| {
            let count = log.matches("a row in the backend is corrupt").count();
            count >= 2 && log.contains("\"key\":\"key007\"") && log.contains("\"key\":\"key030\"")
        };
        while !is_reported(&cluster.member(victim).log()) {
            ensure!(began.elapsed() < READY_LIMIT, "nothing is said of the damage");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        for serializable in [true, false] {
            let error = cluster.connection(victim).get("key007", serializable).await;
            let error = format!("{:#}", error.err().context("a damaged row was answered")?);
            ensure!(error.contains("etcdserver: corrupt cluster"), "{error}");
        }
        ensure!(cluster.get_patiently(victim, "key008").await?.is_some());
        for other in (0..3).filter(|other| *other != victim) {
            ensure!(cluster.get_patiently(other, "key007").await?.is_some());
        }
        cluster.put_patiently(victim, "later", "while it was damaged").await?;

        cluster.member(victim).terminate().await?;
        cluster.put_patiently(leader, "later", "while it was down").await?;
        let logged = command(&cluster.member(victim).log(), "rebuild")?;
        for rebuild in [checked, logged] {
            as_root(&operator(cluster)?, &rebuild).await?.success()?;
        }
        cluster.start_members(&[victim]).await?;
        let read = cluster.connection(victim).get("key007", true).await?;
        ensure!(read.is_some_and(|value| value.starts_with("<VALUE 007>")));
        cluster.wait_equal(READY_LIMIT).await?;
        cluster.member(victim).terminate().await?;
        expect(etcdutl(cluster, "check", &[victim], "")?, true, &[])?;
        cluster.start_members(&[victim]).await?;
        cluster.put_patiently(victim, "last", "1").await?;
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

#[test]
fn a_member_with_a_corrupt_wal_rejoins_as_a_new_member() -> Result<()> {
    let (options, _directory) = secured(3)?;
    Cluster::with(options.steady(), async |cluster| {
        enable_auth_without_passwords(cluster).await?;
        for number in 0..20 {
            let value = format!("<VALUE {number:03}>");
            cluster.put_patiently(0, &format!("key{number:03}"), &value).await?;
        }
        cluster.wait_equal(READY_LIMIT).await?;
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let victim = (leader + 1) % 3;
        let old_id = cluster.id_of(victim).await?;
        let member = cluster.member(victim);
        member.terminate().await?;
        let log = member.wal_dir().context("no WAL directory")?;
        let log = log.join("0000000000000000-0000000000000000.wal");
        flip(&log, "<VALUE 007>")?;
        let checked = etcdutl(cluster, "check", &[victim], "")?;
        expect(checked, false, &["FAULT: WAL: walpb: crc mismatch"])?;

        // Corruption before the end of the WAL has destroyed acknowledged entries, so the member
        // must not start.
        let member = cluster.member(victim);
        member.start()?;
        let code = member.wait_exit(READY_LIMIT).await?;
        let printed = member.log_tail(3);
        ensure!(code == Some(1), "{code:?}: {printed}");
        ensure!(printed.contains("failed to read the WAL: walpb: crc mismatch"), "{printed}");
        ensure!(printed.contains("0000000000000000-0000000000000000.wal"), "{printed}");
        cluster.put_patiently(leader, "later", "while it was down").await?;

        let peer = cluster.member(leader).client_url().to_owned();
        let endpoints = format!("{},{peer}", cluster.member(victim).client_url());
        let rebuild = format!("rebuild --endpoints {endpoints}");
        let (done, output) = etcdutl(cluster, &rebuild, &[victim], "")?;
        ensure!(!done && output.contains("crc mismatch"), "{output}");
        as_root(&operator(cluster)?, &command(&output, "--replace")?).await?.success()?;
        let id = cluster.id_of(victim).await?;
        ensure!(id != old_id, "the id is the old one");
        cluster.start_members(&[victim]).await?;
        let read = cluster.connection(victim).get("key007", true).await?;
        ensure!(read.as_deref() == Some("<VALUE 007>"), "{read:?}");
        cluster.put_patiently(victim, "last", "1").await?;
        cluster.wait_equal(READY_LIMIT).await?;
        cluster.member(victim).terminate().await?;
        expect(etcdutl(cluster, "check", &[victim], "")?, true, &[])?;
        cluster.start_members(&[victim]).await?;
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}
