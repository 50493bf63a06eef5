//! Members on unusual file systems and mount points.

use std::{fs, io::Write, process::Command};

use anyhow::{Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, until},
    connection::Connection,
    disk::{Disk, free_bytes},
    process::stdout_of,
    recovery::{etcdutl, wait_for_voters},
};

#[test]
#[ignore = "needs root and loop devices"]
fn root_writes_to_the_reserved_blocks_of_ext4() -> Result<()> {
    Cluster::with(Options::under_test(1)?.disks(), async |cluster| {
        cluster.member(0).terminate().await?;
        let ballast = cluster.member(0).data_dir().with_file_name("ballast");
        fs::write(&ballast, "")?;
        let free = free_bytes(&ballast)?;
        // This takes half of the 5% that only root may use, which is about what the WAL releases
        // when it shrinks.
        let length = (free + (48 << 20)).to_string();
        stdout_of(Command::new("fallocate").args(["--length", &length]).arg(&ballast))?;
        cluster.restart(0).await?;
        Connection::to(&cluster.server(0), READY_LIMIT)?.put("key", "value").await?;
        Ok(())
    })
}

#[test]
#[ignore = "needs loop devices"]
fn an_empty_mount_point_serves_as_the_wal_directory_of_a_new_and_a_restored_member() -> Result<()> {
    let binary = Binary::under_test()?;
    let directory = tempfile::tempdir()?;
    let disk = Disk::make(directory.path(), "wal")?;
    let empty = || -> Result<()> {
        for file in fs::read_dir(disk.path())? {
            let path = file?.path();
            fs::remove_file(&path).or_else(|_| fs::remove_dir(&path))?;
        }
        Ok(())
    };
    empty()?;
    let wal_dir = format!("--wal-dir={}", disk.path().display());
    Cluster::with(Options::of(binary.clone(), 1).flag(&wal_dir), async |cluster| {
        Connection::to(&cluster.server(0), READY_LIMIT)?.put("key", "value").await?;
        let snapshot = cluster.directory.join("snapshot.db").display().to_string();
        let save = format!("ctl snapshot save {snapshot}");
        cluster.tool(&binary, &save, &cluster.client_flags(&[0])).await?.success()?;
        cluster.member(0).wipe()?;
        empty()?;
        let flags = [
            wal_dir.clone(),
            cluster.data_dir_flag(0),
            format!("--name={}", cluster.member(0).name()),
            format!("--initial-cluster={}", cluster.initial_cluster(&[0])),
            format!("--initial-advertise-peer-urls={}", cluster.member(0).peer_url()),
        ];
        let restore = format!("utl snapshot restore {snapshot}");
        cluster.tool(&binary, &restore, &flags).await?.success()?;
        cluster.restart(0).await?;
        ensure!(cluster.connection(0).get("key", true).await?.as_deref() == Some("value"));
        Ok(())
    })
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_member_restarts_after_another_program_has_filled_btrfs() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let disk = Disk::make_with(directory.path(), "wal", &["mkfs.btrfs", "-q", "-b", "600M"])?;
    let wal_dir = format!("--wal-dir={}/wal", disk.path().display());
    Cluster::with(Options::under_test(1)?.flag(&wal_dir), async |cluster| {
        // The records must use whole blocks of the reserved space.
        cluster.put_patiently(0, "key", &"v".repeat(50_000)).await?;
        cluster.member(0).terminate().await?;
        for name in ["first", "second", "third"] {
            stdout_of(Command::new("sync").arg("-f").arg(disk.path()))?;
            let path = disk.path().join(name);
            let mut ballast = fs::File::options().append(true).create(true).open(&path)?;
            let length = free_bytes(&path)?.to_string();
            let _may_fail = Command::new("fallocate").args(["-l", &length]).arg(&path).output()?;
            while ballast.write_all(&[0; 4096]).is_ok() {}
        }
        for _ in 0..2 {
            cluster.restart(0).await?;
            ensure!(cluster.get_patiently(0, "key").await?.is_some());
        }
        Ok(())
    })
}

/// Gives every member a disk with the restrictions of SMB and of btrfs.
fn make_strict(cluster: &mut Cluster) {
    for slot in cluster.configured() {
        cluster.member(slot).volatile().expect("the options ask for this disk").make_strict();
    }
}

/// Runs `etcdutl` on a stopped member and starts it. It must still have the key.
async fn survives(cluster: &mut Cluster, slot: usize, commands: &[&str]) -> Result<()> {
    for words in commands {
        let (is_done, printed) = etcdutl(cluster, words, &[slot], "")?;
        ensure!(is_done, "{words}: {printed}");
    }
    cluster.restart(slot).await?;
    ensure!(cluster.get_patiently(slot, "key").await?.is_some(), "lost after {commands:?}");
    Ok(())
}

#[test]
#[ignore = "needs FUSE"]
fn a_member_is_saved_converted_and_restored_where_open_files_cannot_be_renamed() -> Result<()> {
    let binary = Binary::under_test()?;
    Cluster::with_prepared(Options::under_test(1)?.volatile(), make_strict, async |cluster| {
        cluster.put_patiently(0, "key", "value").await?;
        let snapshot = cluster.member(0).data_dir().with_file_name("saved").display().to_string();
        for words in ["ctl defrag --command-timeout=60s", &format!("ctl snapshot save {snapshot}")]
        {
            cluster.tool(&binary, words, &cluster.client_flags(&[0])).await?.success()?;
        }
        cluster.member(0).terminate().await?;
        survives(cluster, 0, &["defrag", "export", "defrag", "export --target-version=3.5"])
            .await?;
        let member = cluster.member(0);
        member.wipe()?;
        let restore = format!(
            "snapshot restore {snapshot} --name={} --initial-cluster={} --initial-advertise-peer-urls={}",
            member.name(),
            member.initial_entry(),
            member.peer_url()
        );
        survives(cluster, 0, &[&restore]).await
    })
}

#[test]
#[ignore = "needs FUSE"]
fn members_are_repaired_where_open_files_cannot_be_renamed() -> Result<()> {
    let options = Options::under_test(3)?.volatile().flag("--self-heal");
    Cluster::with_prepared(options, make_strict, async |cluster| {
        cluster.put_patiently(0, "key", "value").await?;
        cluster.wait_equal(READY_LIMIT).await?;
        // A new member may take a second to store the addresses of its peers.
        for slot in 0..3 {
            let roster = cluster.member(slot).data_dir().join("member/oxetcd.members");
            until(async || Ok(fs::metadata(&roster)?), READY_LIMIT).await?;
        }
        cluster.member(1).terminate().await?;
        survives(cluster, 1, &["rebuild"]).await?;
        (0..3).for_each(|slot| cluster.member(slot).kill());
        survives(cluster, 0, &["recover --yes"]).await?;
        ensure!(etcdutl(cluster, "rebuild --replace", &[1], "")?.0);
        cluster.restart(1).await?;
        cluster.promote(1, READY_LIMIT).await?;
        cluster.member(2).start()?;
        wait_for_voters(cluster, 0, 3).await
    })
}

#[test]
#[ignore = "needs FUSE"]
fn a_disk_that_refuses_overwrites_serves_reads_and_is_reported_as_full() -> Result<()> {
    Cluster::with_prepared(Options::under_test(1)?.volatile(), make_strict, async |cluster| {
        cluster.put_patiently(0, "key", "value").await?;
        // FUSE accepts a write to a map that btrfs would answer with SIGBUS, so there must be no
        // such map.
        let member = cluster.member(0);
        let maps = fs::read_to_string(format!("/proc/{}/maps", member.pid().unwrap_or(0)))?;
        let mut own = maps.lines().filter(|line| line.contains("/member/snap/")).peekable();
        ensure!(own.peek().is_some() && own.all(|line| line.contains(" r--s ")), "{maps}");
        member.break_disk(true)?;
        ensure!(cluster.get_patiently(0, "key").await?.is_some());

        let member = cluster.member(0);
        member.kill();
        member.start()?;
        member.wait_exit(READY_LIMIT).await?;
        let error = member.log_tail(1);
        ensure!(error.contains("space left") && !error.contains("corrupt"), "{error}");
        member.heal_disk();
        survives(cluster, 0, &[]).await
    })
}
