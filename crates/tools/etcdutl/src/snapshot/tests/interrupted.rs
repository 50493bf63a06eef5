//! Tests of the files that a restore leaves if it is killed after any of its steps.

use std::sync::Arc;

use api::{
    raftpb::{HardState, Snapshot, SnapshotMetadata},
    walpb::Metadata,
};
use datadir::{DataDir, RESTORE_DIR, RESTORE_MARKER};
use vfs::os::OsFs;

use super::*;

const WAL_DIRS: [Option<&str>; 4] = [None, Some("log"), Some("data/log"), Some("data/member/log")];
/// The number of steps up to and including the commit.
const COMMITTED: usize = 3;

fn copy_tree(from: &Path, to: &Path) {
    if !from.is_dir() {
        fs::copy(from, to).unwrap();
        return;
    }
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        copy_tree(&entry.path(), &to.join(entry.file_name()));
    }
}

/// Leaves the files as they are after some steps, by undoing the cleanup that a kill would skip.
fn killed_after(steps: usize, wal: Option<&str>) -> (TempDir, Restore) {
    let dir = given(ETCD_3_7);
    let config = Restore { wal_dir: wal.map(|wal| dir.path().join(wal)), ..config(dir.path()) };
    let creation = Creation::begin(&config).unwrap();
    if steps > 1 {
        creation.write(&config, &backend::bbolt::Db::open(ETCD_3_7).unwrap(), None).unwrap();
    }
    if steps == COMMITTED {
        creation.commit().unwrap();
    }
    let copy = tempfile::tempdir().unwrap();
    copy_tree(dir.path(), copy.path());
    drop(creation);
    fs::remove_dir_all(dir.path()).unwrap();
    fs::rename(copy.path(), dir.path()).unwrap();
    (dir, config)
}

/// Replaces `member` and the WAL with those of a member that has joined through a snapshot, so that
/// its only segment cannot be read from index 0. Returns the files with its data.
fn put_old_member_back(dir: &DataDir) -> [std::path::PathBuf; 2] {
    let _missing = [dir.wal(), &dir.root().join("member")].map(fs::remove_dir_all);
    fs::create_dir_all(dir.snap()).unwrap();
    fs::write(dir.snap().join("db"), "old data").unwrap();
    let options = wal::Options { zero_fill: false, ..wal::Options::default() };
    let mut log =
        wal::Wal::create(Arc::new(OsFs), dir.wal(), &Metadata::default(), options).unwrap();
    let metadata = SnapshotMetadata { index: 20, term: 3, conf_state: Some(Default::default()) };
    let snapshot = Snapshot { data: "{}".into(), metadata: Some(metadata) };
    let state = HardState { term: 3, vote: 0, commit: 20 };
    repair::rules::recreate::record(&mut log, &OsFs, &dir.snap(), &snapshot, &state).unwrap();
    log.save(None, &[api::raftpb::Entry { index: 21, term: 3, ..Default::default() }]).unwrap();
    log.close().unwrap();
    [dir.snap().join("db"), dir.wal().join("0000000000000000-0000000000000000.wal")]
}

fn data_dir(config: &Restore) -> DataDir {
    DataDir::new(&config.data_dir, config.wal_dir.as_deref())
}

#[test]
fn an_interrupted_restore_is_complete_or_blocks_a_start_and_can_be_repeated() {
    for (wal, steps) in WAL_DIRS.into_iter().flat_map(|wal| (1..=COMMITTED).map(move |n| (wal, n)))
    {
        let (dir, good) = killed_after(steps, wal);
        let member = data_dir(&good);
        if steps < COMMITTED {
            let error = member.check_restore_finished().unwrap_err().to_string();
            assert!(error.contains("run the same etcdutl command again"), "{error}");
            restore(&Restore { snapshot: dir.path().join("missing"), ..good.clone() }).unwrap_err();
            assert!(member.check_restore_finished().is_err());
            restore(&good).unwrap();
        }
        member.check_restore_finished().unwrap();
        assert_eq!(sum(&member.snap().join("db")), (0x30055392, 66, 62));
        assert!(wal::Wal::exists(&OsFs, member.wal()).unwrap());
        assert!(restore(&good).unwrap_err().to_string().contains("not empty"));
    }
}

#[test]
fn a_member_that_is_put_back_starts_and_no_repetition_deletes_it() {
    for (wal, steps) in WAL_DIRS.into_iter().flat_map(|wal| (1..=COMMITTED).map(move |n| (wal, n)))
    {
        let (_dir, config) = killed_after(steps, wal);
        let member = data_dir(&config);
        let files = put_old_member_back(&member);
        member.check_restore_finished().unwrap();
        let error = restore(&config).unwrap_err().to_string();
        assert!(error.contains("To keep what is there instead, run `rm -r "), "{error}");
        assert!(files.iter().all(|file| file.exists()));

        // Its separate WAL is also safe on its own.
        if !member.wal().starts_with(member.root().join("member")) {
            fs::remove_dir_all(member.root().join("member")).unwrap();
            assert!(restore(&config).is_err() && files[1].exists());
        }
    }
}

#[test]
fn the_marker_of_an_earlier_release_does_not_let_a_restore_delete_a_member() {
    let (_dir, config) = killed_after(1, None);
    fs::write(config.data_dir.join(RESTORE_DIR).join(RESTORE_MARKER), "member/wal").unwrap();
    let member = data_dir(&config);
    let files = put_old_member_back(&member);
    assert!(restore(&config).is_err() && files.iter().all(|file| file.exists()));
    assert!(member.check_restore_finished().is_err());

    // Without a WAL, it looks like the beginning of that release's restore.
    fs::remove_dir_all(member.wal()).unwrap();
    restore(&config).unwrap();
    let kept = fs::read(config.data_dir.join("member.interrupted/snap/db"));
    assert_eq!(kept.unwrap(), b"old data");
}
