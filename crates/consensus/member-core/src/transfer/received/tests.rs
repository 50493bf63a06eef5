//! Tests of the removal of received databases, and of failed or interrupted transfers.

use api::ids::Term;
use backend::{mem::MemBackend, snapshot::DbSnapshot};
use vfs::{
    fault::{Fault, FaultFs, Operation},
    mem::MemFs,
};

use super::*;

fn root() -> &'static Path {
    Path::new("/")
}

fn with_databases(indexes: impl IntoIterator<Item = u64>) -> MemFs {
    let fs = MemFs::new();
    for index in indexes {
        fs.open(&received_path(root(), RaftIndex(index)), OpenMode::Create).unwrap();
    }
    fs
}

fn indexes(fs: &MemFs) -> Vec<u64> {
    fs.list(root()).unwrap().iter().filter_map(|name| index_of(name)).collect()
}

/// Receives a database that is at `stored` and was announced as index 7.
fn receive(fs: &Arc<dyn Fs>, stored: u64) -> io::Result<()> {
    let backend = MemBackend::new();
    backend.commit(&meta::put_consistent(RaftIndex(stored), Term(1))).unwrap();
    let mut receiver = Receiver::create(fs, root(), RaftIndex(7))?;
    let view = backend.read().unwrap();
    DbSnapshot::plan(&*view).unwrap().write(&mut |chunk| receiver.write(&chunk)).unwrap();
    receiver.finish()
}

#[test]
fn databases_ahead_of_the_backend_and_other_files_stay() {
    let fs = with_databases(0..6);
    let others = ["db", "x.snap.broken"].map(|name| root().join(name));
    for path in &others {
        fs.open(path, OpenMode::Create).unwrap();
    }
    remove_covered(&fs, root(), RaftIndex(4), |path| fs.remove(&path)).unwrap();
    assert_eq!(indexes(&fs), [5]);
    assert!(others.iter().all(|path| fs.exists(path).unwrap()));
}

#[test]
fn a_database_that_is_ahead_of_its_message_leaves_no_file() {
    let fs: Arc<dyn Fs> = Arc::new(MemFs::new());
    assert_eq!(receive(&fs, 8).unwrap_err().kind(), io::ErrorKind::InvalidData);
    assert!(fs.list(root()).unwrap().is_empty());
}

#[test]
fn a_power_loss_never_pairs_a_database_with_the_checksum_of_another() {
    for failing in 1..=3 {
        let disk = MemFs::new();
        let faults = FaultFs::new(Arc::new(disk.clone()));
        let fs: Arc<dyn Fs> = Arc::new(faults.clone());
        receive(&fs, 6).unwrap();
        let path = received_path(root(), RaftIndex(7));
        let corrupt = |file: Box<dyn File>| file.append(b"x").and_then(|()| file.sync_all());
        disk.open(&path, OpenMode::Write).and_then(corrupt).unwrap();
        faults.fail(Operation::SyncDir, failing, Fault::Error(5));
        receive(&fs, 7).unwrap_err();
        for seed in 0..40 {
            let after = disk.crash_clone(seed);
            let is_intact = after.len(&path).is_ok_and(|bytes| bytes.is_multiple_of(2));
            assert_eq!(open(&after, &path).is_ok(), is_intact, "sync {failing}, seed {seed}");
        }
    }
}

#[test]
fn a_database_can_arrive_again_while_it_is_being_installed() {
    let fs: Arc<dyn Fs> = Arc::new(MemFs::new());
    receive(&fs, 7).unwrap();
    let _installing = open(&*fs, &received_path(root(), RaftIndex(7))).unwrap();
    receive(&fs, 7).unwrap();
    assert_eq!(fs.list(root()).unwrap().len(), 2);
}

#[test]
fn a_start_removes_the_copy_that_a_defragmentation_of_etcd_has_left() {
    let fs = MemFs::new();
    for name in ["db", "db.tmp.123", "tmp0"] {
        fs.open(&root().join(name), OpenMode::Create).unwrap();
    }
    remove_temporary(&fs, root()).unwrap();
    assert_eq!(fs.list(root()).unwrap(), ["db"]);
}
