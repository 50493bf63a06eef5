//! Members on unusual file systems and mount points.

use std::{fs, process::Command};

use anyhow::{Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT},
    connection::Connection,
    disk::{Disk, free_bytes},
    process::stdout_of,
};

#[test]
#[ignore = "needs root and loop devices"]
fn root_writes_to_the_reserved_blocks_of_ext4() -> Result<()> {
    Cluster::with(Options::under_test(1)?.disks(), async |cluster| {
        cluster.member(0).terminate().await?;
        let ballast = cluster.member(0).data_dir().with_file_name("ballast");
        fs::write(&ballast, "")?;
        let free = free_bytes(&ballast)?;
        // This takes half of the 5% that only root may use, which is about what the WAL releases when it shrinks.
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
    let (binary, directory) = (Binary::under_test()?, tempfile::tempdir()?);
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
