//! Tests of members whose WAL disk stalls.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use vfs::{File, Fs, OpenMode, os::OsFs};

use super::{put_request, *};

/// The real file system, except that writes and syncs can be made to stall.
struct StallingFs {
    is_stalled: Arc<AtomicBool>,
}

struct StallingFile {
    file: Box<dyn File>,
    is_stalled: Arc<AtomicBool>,
}

impl StallingFile {
    fn wait(&self) {
        while self.is_stalled.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Fs for StallingFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let file = OsFs.open(path, mode)?;
        Ok(Box::new(StallingFile { file, is_stalled: self.is_stalled.clone() }))
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        OsFs.sync_dir(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        OsFs.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        OsFs.remove(path)
    }
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        OsFs.remove_dir_all(dir)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        OsFs.create_dir_all(dir)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        OsFs.list(dir)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        OsFs.exists(path)
    }
}

impl File for StallingFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.wait();
        self.file.write_at(data, offset)
    }
    fn preallocate(&self, len: u64) -> io::Result<()> {
        self.file.preallocate(len)
    }
    fn truncate(&self, len: u64) -> io::Result<()> {
        self.file.truncate(len)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.wait();
        self.file.sync_data()
    }
    fn sync_all(&self) -> io::Result<()> {
        self.wait();
        self.file.sync_all()
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn try_lock(&self) -> io::Result<bool> {
        self.file.try_lock()
    }
}

/// The limit on the size of the entries that may wait in a member.
const BACKLOG: usize = 512 << 10;

/// Starts a cluster in which each member's disk stalls while its switch is set. The `impatient`
/// members have the short election timeout.
async fn with_switches(impatient: &[usize]) -> (Rig, Vec<Arc<AtomicBool>>) {
    let mut rig = Rig::new(3);
    let switches: Vec<_> = (0..3).map(|_| Arc::new(AtomicBool::new(false))).collect();
    for number in 1..=3 {
        let mut settings = rig.settings(number);
        settings.fs = Arc::new(StallingFs { is_stalled: switches[number - 1].clone() });
        settings.limits.backlog_ceiling = BACKLOG;
        if impatient.contains(&number) {
            settings.limits.election_timeout = SHORT_ELECTION;
        }
        settings.limits.request_timeout = 7 * SHORT_ELECTION;
        rig.try_start(number, settings).await.unwrap();
    }
    rig.wait_ready().await;
    (rig, switches)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_stalled_disk_is_replaced() {
    let (rig, switches) = with_switches(&[1, 2, 3]).await;
    let stuck = rig.leader().await;
    rig.put(stuck, "before", "1").await;
    switches[stuck - 1].store(true, Ordering::SeqCst);
    // A write makes the stall visible. This member cannot complete it.
    let request = put_request("k", "v");
    let handle = rig.handle(stuck).clone();
    let lost = tokio::spawn(async move { handle.proposer.propose(request).await });
    let leader = rig.successor_of(stuck).await;
    rig.put(leader, "meanwhile", "2").await;
    retry("read without the member", || rig.handle(leader).reader.linearizable()).await;
    switches[stuck - 1].store(false, Ordering::SeqCst);
    drop(lost.await);
    rig.put(stuck, "after", "3").await;
    rig.assert_equal().await;
    assert_eq!(rig.value(stuck, "meanwhile").as_deref(), Some("2"));
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_stalled_disk_does_not_block_writes() {
    let (rig, switches) = with_switches(&[3]).await;
    let leader = 1;
    let stuck = 3;
    rig.make_leader(leader).await;
    let term = rig.handle(leader).progress().term();
    switches[stuck - 1].store(true, Ordering::SeqCst);
    let until = tokio::time::Instant::now() + Duration::from_millis(2500);
    let mut count = 0;
    while tokio::time::Instant::now() < until || count < 20 {
        rig.put(leader, "k", &count.to_string()).await;
        count += 1;
    }
    assert_eq!(rig.handle(leader).progress().term(), term, "it does not campaign");
    switches[stuck - 1].store(false, Ordering::SeqCst);
    rig.assert_equal().await;
    assert_eq!(rig.leader().await, leader);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_stalled_disk_has_a_bounded_backlog() {
    let (rig, switches) = with_switches(&[]).await;
    let leader = rig.leader().await;
    let stuck = rig.follower().await;
    switches[stuck - 1].store(true, Ordering::SeqCst);
    let value = "v".repeat(64 << 10);
    for _ in 0..128 {
        rig.put(leader, "k", &value).await;
    }
    let progress = &rig.handle(stuck).progress();
    let backlog = progress.peer_bytes() + progress.unsynced() + progress.unapplied();
    // Messages that arrived together while the backlog was below the limit may exceed it.
    assert!(backlog <= BACKLOG + (3 << 20), "{backlog} bytes wait");
    switches[stuck - 1].store(false, Ordering::SeqCst);
    rig.put(leader, "after", "1").await;
    rig.assert_equal().await;
    let progress = &rig.handle(stuck).progress();
    // The applied index advances before the size of its batch is subtracted.
    eventually("no entry waits to be applied", || progress.unapplied() == 0).await;
    assert_eq!(rig.value(stuck, "after").as_deref(), Some("1"));
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_serves_ahead_of_its_wal_but_its_backend_waits() {
    let (rig, switches) = with_switches(&[]).await;
    for slow in [rig.leader().await, rig.follower().await] {
        rig.put(slow, "k", "before").await;
        rig.assert_equal().await;
        switches[slow - 1].store(true, Ordering::SeqCst);
        rig.put(slow, "k", "ahead").await;
        let handle = rig.handle(slow);
        handle.reader.linearizable().await.unwrap();
        let applied = handle.progress().applied();
        let store = handle.store.clone();
        let stored = || {
            let view = handle.store.backend.read().unwrap();
            backend::schema::read_consistent(&*view).unwrap().unwrap_or_default().0
        };
        let flush = tokio::task::spawn_blocking(move || member_runtime::disk::flush(&store));
        sleep(Duration::from_millis(500)).await;
        let during_stall = stored();
        switches[slow - 1].store(false, Ordering::SeqCst);
        flush.await.unwrap();
        assert!(during_stall < applied && applied <= stored(), "{during_stall}, {applied}");
    }
    rig.end().await;
}
