//! Fatal errors stop one member, which acknowledges nothing afterwards.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
};

use vfs::{File, Fs, OpenMode, os::OsFs};

use super::*;

const WORKS: u8 = 0;
const FAILS: u8 = 1;
const PANICS: u8 = 2;
const STALLS: u8 = 3;

/// The real file system, except for how it syncs WAL files.
#[derive(Clone, Default)]
struct Disk(Arc<AtomicU8>);

struct WalFile(Box<dyn File>, Disk);

impl Disk {
    fn set(&self, mode: u8) {
        self.0.store(mode, Ordering::SeqCst);
    }

    fn sync(&self) -> io::Result<()> {
        loop {
            match self.0.load(Ordering::SeqCst) {
                FAILS => return Err(rustix::io::Errno::IO.into()),
                PANICS => panic!("an invariant is violated"),
                STALLS => std::thread::sleep(Duration::from_millis(5)),
                _ => return Ok(()),
            }
        }
    }

    fn builder(&self) -> Builder {
        let mut builder = Builder::new();
        builder.fs = Arc::new(self.clone());
        builder
    }
}

macro_rules! delegate {
    ($self:ident => $to:expr; $($name:ident($($arg:ident: $type:ty),*) -> $output:ty;)*) => {
        $(fn $name(&$self, $($arg: $type),*) -> io::Result<$output> { $to.$name($($arg),*) })*
    };
}

impl Fs for Disk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let file = OsFs.open(path, mode)?;
        let is_wal = path.extension().is_some_and(|extension| extension == "wal");
        Ok(if is_wal { Box::new(WalFile(file, self.clone())) } else { file })
    }

    delegate! { self => OsFs;
        sync_dir(dir: &Path) -> ();
        rename(from: &Path, to: &Path) -> ();
        remove(path: &Path) -> ();
        remove_dir_all(dir: &Path) -> ();
        create_dir_all(dir: &Path) -> ();
        list(dir: &Path) -> Vec<String>;
        exists(path: &Path) -> bool;
    }
}

impl File for WalFile {
    fn sync_data(&self) -> io::Result<()> {
        self.1.sync().and_then(|()| self.0.sync_data())
    }

    delegate! { self => self.0;
        read_at(buffer: &mut [u8], offset: u64) -> usize;
        write_at(data: &[u8], offset: u64) -> ();
        preallocate(length: u64) -> ();
        truncate(length: u64) -> ();
        sync_all() -> ();
        len() -> u64;
        try_lock() -> bool;
    }
}

/// Sends puts, none of which may be acknowledged, until `has_stopped` holds.
async fn fail_puts_until(kv: &Kv, has_stopped: impl Fn() -> bool) {
    eventually(async || {
        kv.put("during", "1").timeout(Duration::from_millis(300)).await.unwrap_err();
        has_stopped()
    })
    .await;
}

#[tokio::test]
async fn a_failed_wal_sync_or_a_panic_stops_that_member_alone() {
    let disk = Disk::default();
    let bystander = Member::start().await.unwrap();
    let mut member = disk.builder().start().await.unwrap();
    for (mode, expected) in [(FAILS, "Input/output error"), (PANICS, "an invariant is violated")] {
        let kv = kv(&member).await;
        put(&kv, "before", expected).await;
        disk.set(mode);
        fail_puts_until(&kv, || !member.is_running()).await;
        let error = soon(member.wait()).await.unwrap_err();
        assert!(
            matches!(&error, Error::Fatal(why) if why.ends_with(expected)
            || why.ends_with("(os error 5)") && why.contains(expected)),
            "{error}"
        );
        assert!(!listens(&member));
        assert_eq!(member.stop().await, Err(error));
        put(&super::kv(&bystander).await, "a", "1").await;
        disk.set(WORKS);
        member.restart().await.unwrap();
        assert_eq!(value(&kv, "before").await.unwrap(), expected);
    }
}

/// In a cluster, the WAL has its own thread, and the other threads must notice that it is gone.
#[tokio::test]
async fn members_of_a_cluster_commit_nothing_after_their_wal_syncs_fail() {
    let disk = Disk::default();
    let mut cluster = disk.builder().start_cluster(2).await.unwrap();
    let kv = cluster.client().await.unwrap().kv();
    put(&kv, "before", "1").await;
    disk.set(FAILS);
    fail_puts_until(&kv, || cluster.members().iter().any(|member| !member.is_running())).await;
    let error = soon(cluster.stop()).await.unwrap_err();
    assert!(matches!(&error, Error::Fatal(why) if why.ends_with("(os error 5)")), "{error}");
    disk.set(WORKS);
    cluster.resume().await.unwrap();
    assert_eq!(value(&kv, "before").await.unwrap(), "1");
}

#[tokio::test]
async fn a_thread_that_is_blocked_on_its_disk_does_not_hide_the_error() {
    let disk = Disk::default();
    let mut member = disk.builder().flag("disk-stall-timeout", "5s").start().await.unwrap();
    disk.set(STALLS);
    soon(kv(&member).await.put("a", "1")).await.unwrap_err();
    let error = soon(member.wait()).await.unwrap_err().to_string();
    assert!(error.contains("disk stall") && error.contains("still running"), "{error}");
    assert!(!listens(&member));
    disk.set(WORKS);
    eventually(async || member.restart().await.is_ok()).await;
}
