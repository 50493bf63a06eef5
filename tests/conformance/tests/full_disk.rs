//! A disk that is full: the member refuses writes, and goes on with all else.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;
use api::etcdserverpb as pb;
use cluster::measure::noise;
use conformance::member::{Binary, Kind, Member};
use tonic::Code;

/// Starts the server in a mount namespace of its own, where its data dir is a file system of SIZE MiB.
const ON_A_SMALL_DISK: &str = r#"#!/bin/sh
case " $* " in *" --version "*) exec BINARY "$@";; esac
[ -n "$APART" ] || APART=1 exec unshare -m "$0" "$@"
for argument; do case $argument in --data-dir=*) dir=${argument#--data-dir=};; esac; done
mkdir -p "$dir" && mount -t tmpfs -o size=SIZEm tmpfs "$dir" && exec BINARY "$@"
"#;

/// Starts a member, and names a file on its disk.
async fn on_a_disk_of(mebibytes: u32) -> Result<Option<(Member, PathBuf)>> {
    let binary = Binary::under_test()?;
    let may_mount = Command::new("unshare").args(["-m", "true"]).output();
    if binary.kind() == Kind::Etcd || !may_mount.is_ok_and(|output| output.status.success()) {
        eprintln!("passed over: etcd ends here, and others than root cannot mount a small disk");
        return Ok(None);
    }
    let dir = tempfile::tempdir()?;
    let script = dir.path().join("oxetcd-on-a-small-disk");
    let path = binary.path().display().to_string();
    fs::write(
        &script,
        ON_A_SMALL_DISK.replace("SIZE", &mebibytes.to_string()).replace("BINARY", &path),
    )?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    let member = Member::start(&Binary::at(&script)?, &[]).await?;
    let root = format!("/proc/{}/root{}", member.pid()?, member.data_dir().display());
    let ballast = Path::new(&root).join("something-else");
    Ok(Some((member, ballast)))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_on_a_full_disk_reads_deletes_and_recovers() -> Result<()> {
    let Some((mut member, ballast)) = on_a_disk_of(150).await? else { return Ok(()) };
    let mut client = member.client().await;
    client.put("first", "1").await?;
    // Something else fills the disk; the log has the room that it needs.
    fs::write(&ballast, vec![1; 65 << 20])?;

    let value = noise(1_000_000);
    let (mut taken, mut committed) = (0, 0);
    let refused = loop {
        match client.put(format!("k{taken}"), value.clone()).await {
            Ok(_) => taken += 1,
            Err(status) if committed == taken => break status,
            // Puts that wait for a slow commit count twice. A hash commits them.
            Err(_) => {
                client.maintenance.hash(pb::HashRequest {}).await?;
                committed = taken;
            }
        }
        assert!(taken < 30, "more than the disk has");
    };
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    member.log_with("no space left on device").await;
    // That is this member's own matter: the cluster is not stopped.
    let alarms = client.maintenance.alarm(pb::AlarmRequest::default()).await?.into_inner().alarms;
    assert!(alarms.is_empty(), "{alarms:?}");

    for number in 0..taken {
        let found = client.get(format!("k{number}")).await?;
        assert!(found.is_some_and(|kv| kv.value == value), "k{number} was acknowledged");
        client.delete(format!("k{number}")).await?;
    }
    assert_eq!(
        client.put("more", value.clone()).await.unwrap_err().code(),
        Code::ResourceExhausted
    );
    fs::remove_file(&ballast)?;
    for number in 0..5 {
        client.put(format!("k{number}"), value.clone()).await?;
    }
    member.terminate().await
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_compact_and_defragment_free_a_disk_without_a_byte_left() -> Result<()> {
    let Some((mut member, ballast)) = on_a_disk_of(200).await? else { return Ok(()) };
    let mut client = member.client().await;
    for number in 0..30 {
        client.put(format!("k{number}"), noise(1_000_000)).await?;
    }
    // A hash commits the store.
    client.maintenance.hash(pb::HashRequest {}).await?;
    let left =
        Command::new("stat").args(["-fc", "%a %S"]).arg(ballast.with_file_name("")).output()?;
    let left = String::from_utf8(left.stdout)?;
    let left: Result<usize, _> = left.split_whitespace().map(str::parse::<usize>).product();
    // The member may take some of it meanwhile.
    if let Err(error) = fs::write(&ballast, vec![1; left?]) {
        assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    }
    member.log_with("released the reserve").await;

    let refused = client.maintenance.defragment(pb::DefragmentRequest {}).await.unwrap_err();
    assert!(refused.message().contains("delete keys and compact"), "{refused}");
    assert_eq!(client.put("a", "b").await.unwrap_err().code(), Code::ResourceExhausted);
    assert!(client.status().await?.errors.concat().contains("etcdctl defrag"));
    for number in 2..30 {
        client.delete(format!("k{number}")).await?;
    }
    let revision = client.status().await?.header.expect("a header").revision;
    client.compact(revision).await?;
    // The store has free pages now, which are of no use to the log.
    assert_eq!(client.put("a", "b").await.unwrap_err().code(), Code::ResourceExhausted);
    client.maintenance.defragment(pb::DefragmentRequest {}).await?;
    client.put("a", "b").await?;
    assert_eq!(client.list("k").await?.len(), 2);
    assert!(client.status().await?.errors.is_empty());
    member.terminate().await
}
