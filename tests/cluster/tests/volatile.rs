//! Tests that acknowledged writes survive power losses, which drop unsynced data.

use std::{
    fs::File,
    io::Write,
    os::unix::fs::FileExt,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use api::etcdserverpb::DefragmentRequest;
use cluster::{
    cluster::{Cluster, Options, READY_LIMIT},
    connection::Connection,
    volatile::Volatile,
};

#[test]
#[ignore = "needs FUSE"]
fn programs_see_their_writes_until_a_power_loss() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut has_lost_write = false;
    for seed in 0..10 {
        let mut disk = Volatile::make(directory.path(), &format!("disk{seed}"), seed)?;
        let path = disk.path().join("file");
        let mut file = File::create(&path)?;
        file.write_all(b"synced")?;
        file.sync_all()?;
        File::open(disk.path())?.sync_all()?;
        file.write_all_at(b"later!", 0)?;
        std::fs::write(disk.path().join("other"), vec![7; 100_000])?;
        ensure!(std::fs::read(&path)? == b"later!");
        ensure!(std::fs::read(disk.path().join("other"))?.len() == 100_000);
        drop(file);
        let lost = disk.lose_power();
        ensure!(lost.unsynced > 1, "{lost:?}");
        let left = std::fs::read(&path)?;
        ensure!(left == b"synced" || left == b"later!", "{left:?}");
        has_lost_write |= left == b"synced";

        let full = disk.fill();
        let refused = std::fs::write(disk.path().join("more"), b"x").unwrap_err();
        ensure!(refused.kind() == std::io::ErrorKind::StorageFull, "{refused}");
        ensure!(full.has_struck());
        disk.heal();

        let failing = disk.fail();
        let file = File::options().write(true).open(&path)?;
        file.write_all_at(b"x", 0)?;
        ensure!(!failing.has_struck());
        ensure!(file.sync_all().is_err() && failing.has_struck());
        disk.heal();

        let delay = Duration::from_millis(20);
        let slow = disk.slow(delay);
        let began = Instant::now();
        file.sync_all()?;
        ensure!(began.elapsed() >= delay && slow.has_struck());
    }
    ensure!(has_lost_write, "no loss of power has dropped the unsynced write");
    Ok(())
}

#[test]
#[ignore = "needs FUSE"]
fn acknowledged_writes_survive_power_losses_of_all_members() -> Result<()> {
    Cluster::with(Options::under_test(3)?.volatile(), async |cluster| {
        let mut unsynced = 0;
        for round in 0..4 {
            for number in 0..10 {
                let key = format!("{round}-{number}");
                cluster.put_patiently(number % 3, &key, &key).await?;
            }
            // All members lose power at once, without a graceful shutdown.
            for slot in 0..3 {
                unsynced += cluster.member(slot).lose_power()?.unsynced;
            }
            cluster.start_members(&[0, 1, 2]).await?;
            for earlier in 0..=round {
                for number in 0..10 {
                    let key = format!("{earlier}-{number}");
                    let read = cluster.get_patiently(0, &key).await?;
                    ensure!(read.as_deref() == Some(&key[..]), "{key}: {read:?}");
                }
            }
        }
        println!("{unsynced} changes were not synced");
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

/// After a failed sync, the page cache still shows data that is not on the disk. Whatever a new
/// process reads from the WAL must be durable before it is used.
#[test]
#[ignore = "needs FUSE"]
fn data_left_in_the_page_cache_by_a_failed_sync_is_not_trusted() -> Result<()> {
    use api::{
        raftpb::{Entry, HardState},
        walpb,
    };
    use vfs::{Fs, os::OsFs};
    use wal::Wal;

    let directory = tempfile::tempdir()?;
    let mut found = 0;
    for seed in 0..10 {
        let mut disk = Volatile::make(directory.path(), &format!("disk{seed}"), seed)?;
        let path = disk.path().join("wal");
        let fs: std::sync::Arc<dyn Fs> = std::sync::Arc::new(OsFs);
        let metadata = walpb::Metadata { node_id: 1, cluster_id: 2 };
        let options = wal::Options { segment_bytes: 1 << 20, ..wal::Options::default() };
        let entry =
            |index| Entry { index, term: 1, data: vec![7; 9000].into(), ..Entry::default() };
        let mut log = Wal::create(fs.clone(), &path, &metadata, options.clone())?;
        // With hard states between the entries, only the last write is repeated.
        let state = (seed < 5).then_some(HardState { term: 1, vote: 1, commit: 0 });
        log.save(state.as_ref(), &[entry(1)])?;
        disk.fail();
        ensure!(log.save(state.as_ref(), &[entry(2)]).is_err());
        drop(log);
        disk.heal();

        // A process that another test starts holds our lock until it executes its program.
        let deadline = Instant::now() + READY_LIMIT;
        let open = || loop {
            match Wal::open(fs.clone(), &path, &walpb::Snapshot::default(), options.clone()) {
                Err(wal::Error::Locked(_)) if Instant::now() < deadline => std::thread::yield_now(),
                opened => break opened,
            }
        };
        let (mut log, before) = open()?;
        found = before.entries.len();
        let next = found as u64 + 1;
        log.save(None, &[entry(next)])?;
        drop(log);
        disk.lose_power();
        let (_log, after) = open()?;
        ensure!(after.entries.len() as u64 == next, "seed {seed}: {} entries", after.entries.len());
    }
    ensure!(found == 2, "the page cache shows what the disk does not have");
    Ok(())
}

#[test]
#[ignore = "needs FUSE"]
fn acknowledged_writes_survive_power_losses_during_defragmentations() -> Result<()> {
    // The WAL is truncated early, so that replaying it cannot hide a loss in the backend.
    let options = Options::under_test(1)?.volatile().flag("--snapshot-count=5");
    Cluster::with(options, async |cluster| {
        // The value is compressible, but still large enough to be stored in pieces.
        let value = format!("{:x}{}", cluster::measure::noise(10_000), "v".repeat(20_000));
        let mut written = 0;
        for round in 0..6 {
            if round == 4 {
                cluster.member(0).volatile()?.make_strict();
            }
            let mut maintenance = Connection::to(&cluster.server(0), READY_LIMIT)?.maintenance;
            maintenance.defragment(DefragmentRequest {}).await?;
            tokio::spawn(async move {
                while maintenance.defragment(DefragmentRequest {}).await.is_ok() {}
            });
            for _ in 0..10 + 7 * round {
                cluster.put_patiently(0, &format!("k{written}"), &value).await?;
                written += 1;
            }
            cluster.member(0).lose_power()?;
            cluster.restart(0).await?;
        }
        let connection = cluster.connection(0);
        for number in 0..written {
            let found = connection.get(&format!("k{number}"), false).await?;
            ensure!(found.as_ref() == Some(&value), "k{number} was acknowledged");
        }
        Ok(())
    })
}
