//! Tests a full disk. The member rejects puts, serves all other requests, and can recover.

use std::{
    fs,
    io::{self, Read},
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use cluster::{
    cluster::{READY_LIMIT, until},
    disk::free_bytes,
    measure::noise,
};
use conformance::{
    member::{Binary, Member},
    plain::ask,
    requests::{delete_request, put_op, put_request},
};
use tonic::Code;

/// A wrapper that starts the server in its own mount namespace, with its data directory on a file
/// system of SIZE MiB.
const ON_A_SMALL_DISK: &str = r#"#!/bin/sh
case " $* " in *" --version "*) exec BINARY "$@";; esac
[ -n "$APART" ] || APART=1 exec unshare -m "$0" "$@"
for argument; do case $argument in --data-dir=*) dir=${argument#--data-dir=};; esac; done
mkdir -p "$dir" && mount -t tmpfs -o size=SIZEm tmpfs "$dir" && exec BINARY "$@"
"#;

/// Starts a member on a small disk, and returns the path for a ballast file on that disk.
async fn on_a_disk_of(mebibytes: u32) -> Result<(Member, PathBuf)> {
    let binary = Binary::under_test()?;
    let dir = tempfile::tempdir()?;
    let script = dir.path().join("oxetcd-on-a-small-disk");
    let path = binary.path.display().to_string();
    let text = ON_A_SMALL_DISK.replace("SIZE", &mebibytes.to_string()).replace("BINARY", &path);
    // Another process writes the script: a descriptor inherited from this one would make it "busy".
    cluster::process::run(Command::new("tee").arg(&script), text.as_bytes())?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    let member = Member::start(&Binary::at(&script)?, &[]).await?;
    let root = format!("/proc/{}/root{}", member.pid()?, member.data_dir().display());
    let ballast = Path::new(&root).join("something-else");
    Ok((member, ballast))
}

/// Fills the disk completely with the ballast file.
fn fill(ballast: &Path) -> Result<()> {
    let free = free_bytes(&ballast.with_file_name(""))?;
    // The member may take some of the space in the meantime.
    if let Err(error) = fs::write(ballast, vec![1; free as usize]) {
        assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    }
    Ok(())
}

/// Puts values under `prefix` until the disk is full, and returns their number.
async fn put_until_full(member: &Member, prefix: &str, value: &[u8]) -> Result<usize> {
    let mut client = member.client().await;
    let mut taken = 0;
    let mut committed = 0;
    loop {
        match client.put(format!("{prefix}{taken}"), value.to_vec()).await {
            Ok(_) => taken += 1,
            Err(status) if committed == taken => {
                assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
                return Ok(taken);
            }
            // Puts that wait for a slow commit count twice. A hash commits them.
            Err(_) => {
                client.maintenance.hash(pb::HashRequest {}).await?;
                committed = taken;
            }
        }
    }
}

/// Runs the command that the doctor prints first for a full disk, exactly as printed, and returns
/// it.
fn follow_the_doctor(member: &Member) -> Result<String> {
    let links = tempfile::tempdir()?;
    symlink(Binary::under_test()?.path.canonicalize()?, links.path().join("etcdctl"))?;
    let shell =
        |line: &str| Command::new("/bin/sh").args(["-c", line]).env("PATH", links.path()).output();
    let printed = shell(&format!("etcdctl doctor --endpoints={}", member.client_url()))?.stdout;
    let printed = String::from_utf8(printed)?;
    let finding = printed.lines().skip_while(|line| !line.contains("Enlarge the volume")).nth(1);
    let command = finding.and_then(|line| line.split('`').nth(1)).context(printed.clone())?;
    let output = shell(command)?;
    ensure!(output.status.success(), "{command}: {output:?}");
    Ok(command.to_owned())
}

/// The probes of all versions of kubeadm, and those of the chart.
const PROBES: [&str; 7] = [
    "/health",
    "/health?serializable=true",
    "/health?serializable=false",
    "/health?exclude=NOSPACE&serializable=true",
    "/livez",
    "/livez/serializable_read",
    "/readyz",
];

/// Checks that monitors see whether the disk is full, and that probes pass in either case.
async fn check_signals(member: &Member, is_full: bool) -> Result<()> {
    let health = ask(member, "GET /health", &[], "").await?;
    ensure!(health.status == if is_full { 503 } else { 200 }, "/health: {}", health.body);
    ensure!(health.body.contains("NOSPACE") == is_full);
    let metrics = ask(member, "GET /metrics", &[], "").await?.body;
    ensure!(metrics.contains(&format!("\noxetcd_disk_full {}\n", u8::from(is_full))));

    let links = tempfile::tempdir()?;
    let etcdctl = links.path().join("etcdctl");
    symlink(Binary::under_test()?.path.canonicalize()?, &etcdctl)?;
    let endpoints = format!("--endpoints={}", member.client_url());
    let output = Command::new(etcdctl).args(["endpoint", "health", &endpoints]).output()?;
    ensure!(output.status.success() != is_full, "{output:?}");
    ensure!(String::from_utf8(output.stderr)?.contains("NOSPACE") == is_full);

    let others = ["/health?exclude=NOSPACE", "/livez", "/readyz"];
    for (agent, paths) in [("kube-probe/1.30", &PROBES[..]), ("curl", &others)] {
        for path in paths {
            let response =
                ask(member, &format!("GET {path}"), &[("user-agent", agent)], "").await?;
            ensure!(response.status == 200, "{path} for {agent}: {}", response.body);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs mount namespaces"]
async fn deleting_a_third_of_the_data_frees_a_disk_that_has_no_space_for_a_copy() -> Result<()> {
    let (mut member, _) = on_a_disk_of(190).await?;
    let mut client = member.client().await;
    let value = noise(1_000_000);
    let stored = put_until_full(&member, "k", &value).await?;
    assert!(stored > 90, "the WAL must leave most of the disk to the backend, not {stored} MB");
    for number in (0..stored).step_by(3) {
        client.delete(format!("k{number}")).await?;
    }
    assert!(follow_the_doctor(&member)?.starts_with("etcdctl compaction"));
    assert!(client.maintenance.defragment(pb::DefragmentRequest {}).await.is_err());
    assert!(client.status().await?.errors.is_empty());
    // This is more than the WAL has space for, so it must reuse its segments.
    for number in 0..stored / 3 - 5 {
        let put = async || Ok(client.put(format!("new{number}"), value.clone()).await.map(drop)?);
        until(put, READY_LIMIT).await?;
    }
    member.terminate().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs mount namespaces"]
async fn a_member_on_a_full_disk_reads_deletes_and_recovers() -> Result<()> {
    let (mut member, ballast) = on_a_disk_of(150).await?;
    let mut client = member.client().await;
    client.put("first", "1").await?;
    // Another program fills the disk.
    fs::write(&ballast, vec![1; 65 << 20])?;

    let value = noise(1_000_000);
    let taken = put_until_full(&member, "k", &value).await?;
    assert!(taken > 0);
    member.log_with("no space left on device").await;
    // A full disk affects only this member, so it raises no cluster-wide alarm.
    let alarms = client.maintenance.alarm(pb::AlarmRequest::default()).await?.into_inner().alarms;
    assert!(alarms.is_empty(), "{alarms:?}");

    for number in 0..taken {
        let found = client.get(format!("k{number}")).await?;
        assert!(found.is_some_and(|kv| kv.value == value), "k{number} was acknowledged");
        client.delete(format!("k{number}")).await?;
    }
    // Without a compaction, only a WAL segment can have been released.
    assert!(put_until_full(&member, "more", &value).await? < 10);
    fs::remove_file(&ballast)?;
    for number in 0..5 {
        client.put(format!("k{number}"), value.clone()).await?;
    }
    member.terminate().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs mount namespaces"]
async fn a_defragmentation_needs_no_space_for_the_holes_in_pages() -> Result<()> {
    let (mut member, ballast) = on_a_disk_of(300).await?;
    let mut client = member.client().await;
    // Three values share a page, and two of them are deleted. That leaves 11 MB in 33 MB of pages.
    let value = noise(1200);
    for batch in 0..200 {
        let keys = (0..120).map(|number| format!("{}/{batch}/{number}", number % 3 / 2));
        let success = keys.map(|key| put_op(put_request(&key, value.clone()))).collect();
        client.txn(pb::TxnRequest { success, ..Default::default() }).await?;
    }
    client.kv.delete_range(delete_request("0", "1")).await?;
    let revision = client.put("a", "b").await?;
    client.kv.compact(pb::CompactionRequest { revision, physical: true }).await?;

    // With the reserve, this leaves 20 MiB for a copy. It is repeated, because the WAL releases
    // space when the disk gets low.
    let mut file = fs::File::create(&ballast)?;
    let defragment_with_little_space = async || {
        client.put("a", "b").await?;
        let excess = free_bytes(&ballast.with_file_name(""))?.saturating_sub(52 << 20);
        io::copy(&mut io::repeat(1).take(excess), &mut file)?;
        // A hash commits the backend, which measures the disk.
        client.maintenance.hash(pb::HashRequest {}).await?;
        ensure!(excess == 0, "the disk had {excess} bytes too many");
        let command = follow_the_doctor(&member)?;
        ensure!(command.starts_with("etcdctl defrag"), "the doctor suggests {command}");
        Ok(())
    };
    until(defragment_with_little_space, READY_LIMIT).await?;

    member.log_with("finished defragmenting directory").await;
    let copy = fs::metadata(ballast.with_file_name("member/snap/db"))?;
    assert!(copy.len() < 13_000_000, "{copy:?}");
    member.terminate().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs mount namespaces"]
async fn delete_compact_and_defragment_free_a_disk_without_a_byte_left() -> Result<()> {
    let (mut member, ballast) = on_a_disk_of(200).await?;
    let mut client = member.client().await;
    for number in 0..50 {
        client.put(format!("k{number}"), noise(1_000_000)).await?;
    }
    // An old WAL segment that is deleted later would give the disk free space again.
    let wal = ballast.with_file_name("member/wal");
    let has_one_segment = async || {
        client.put("a", "b").await?;
        let names = fs::read_dir(&wal)?.flatten().map(|entry| entry.file_name());
        let segments = names.filter(|name| name.to_string_lossy().ends_with(".wal")).count();
        ensure!(segments == 1, "the WAL has {segments} segments");
        Ok(())
    };
    until(has_one_segment, READY_LIMIT).await?;
    // A hash commits the backend.
    client.maintenance.hash(pb::HashRequest {}).await?;
    fill(&ballast)?;
    member.log_with("released the reserve").await;

    let refused = client.maintenance.defragment(pb::DefragmentRequest {}).await.unwrap_err();
    assert!(refused.message().contains("delete keys and compact"), "{refused}");
    assert_eq!(client.put("a", "b").await.unwrap_err().code(), Code::ResourceExhausted);
    assert!(client.status().await?.errors.concat().contains("etcdctl doctor"));
    until(async || check_signals(&member, true).await, READY_LIMIT).await?;
    for number in 2..50 {
        client.delete(format!("k{number}")).await?;
    }
    assert!(follow_the_doctor(&member)?.starts_with("etcdctl compaction"));
    // The backend has free pages now, which are of no use to the WAL.
    assert_eq!(client.put("a", "b").await.unwrap_err().code(), Code::ResourceExhausted);
    assert!(follow_the_doctor(&member)?.starts_with("etcdctl defrag"));
    client.put("a", "b").await?;
    assert_eq!(client.list("k").await?.len(), 2);
    until(async || check_signals(&member, false).await, READY_LIMIT).await?;
    assert!(client.status().await?.errors.is_empty());
    member.terminate().await
}
