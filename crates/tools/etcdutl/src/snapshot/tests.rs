//! Tests that restore and summarize snapshots of real etcd, and that invalid files are rejected.

mod ids;
mod interrupted;

use std::{fs, path::Path, time::Duration};

use api::etcdserverpb::InternalRaftRequest;
use backend::{
    Backend, Bucket,
    engine::{self, LmdbBackend, LmdbOptions},
};
use tempfile::TempDir;

use super::{status::Status, *};
use crate::{defrag, hashkv, migrate};

const ETCD_3_5: &[u8] =
    include_bytes!("../../../../storage/backend/src/bbolt/testdata/etcd-3.5.snap");
const ETCD_3_7: &[u8] =
    include_bytes!("../../../../storage/backend/src/bbolt/testdata/etcd-3.7.snap");
const NOW: Option<Duration> = Some(Duration::ZERO);

/// Creates a directory with a file `snap` that has this content.
fn given(content: &[u8]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("snap"), content).unwrap();
    dir
}

fn config(dir: &Path) -> Restore {
    Restore {
        snapshot: dir.join("snap"),
        name: "default".into(),
        data_dir: dir.join("data"),
        peer_urls: "http://localhost:2380".into(),
        initial_cluster: "default=http://localhost:2380".into(),
        token: "etcd-cluster".into(),
        ..Restore::default()
    }
}

fn sum(path: &Path) -> (u32, i64, usize) {
    let status = status(path, NOW).unwrap();
    (status.hash, status.revision, status.total_keys)
}

#[test]
fn status_is_that_of_etcdutl() {
    for (file, hash, version) in [(ETCD_3_5, 0xd228f0f8, ""), (ETCD_3_7, 0x389e03a5, "3.7.0")] {
        let dir = given(file);
        let expected = Status {
            hash,
            revision: 66,
            total_keys: 62,
            total_bytes: 81_920,
            version: version.to_owned(),
        };
        assert_eq!(status(&dir.path().join("snap"), NOW).unwrap(), expected);
    }
}

/// The hashes are those that etcdutl 3.7.1 printed for the same commands.
#[test]
fn a_restored_database_has_the_content_of_one_that_etcd_restored() {
    let dir = given(ETCD_3_7);
    restore(&config(dir.path())).unwrap();
    let db = dir.path().join("data/member/snap/db");
    assert_eq!(sum(&db), (0x30055392, 66, 62));
    assert_eq!(hashkv::hash(&db, 0, NOW).unwrap().hash, 3_300_551_083);

    let dir = given(ETCD_3_5);
    restore(&Restore {
        name: "a".into(),
        initial_cluster: "a=http://127.0.0.1:1,b=http://127.0.0.1:2".into(),
        peer_urls: "http://127.0.0.1:1".into(),
        bump_revision: 1000,
        mark_compacted: true,
        ..config(dir.path())
    })
    .unwrap();
    let db = dir.path().join("data/member/snap/db");
    // etcdutl 3.7.5 was given the token etcd-cluster/1066-f750dcd841c3c31c-5016.
    assert_eq!(sum(&db), (0x1536c0a2, 1066, 63));
    let hash = hashkv::hash(&db, 0, NOW).unwrap();
    assert_eq!((hash.hash, hash.revision, hash.compact_revision), (3_994_353_842, 1066, 1066));
    let snap = dir.path().join("data/member/snap/0000000000000001-0000000000000002.snap");
    let snapshot = wal::snap::decode(&fs::read(snap).unwrap()).unwrap();
    let metadata = snapshot.metadata.unwrap();
    assert_eq!((metadata.index, metadata.term), (2, 1));
    assert_eq!(metadata.conf_state.unwrap().voters.len(), 2);
}

#[test]
fn a_bump_starts_from_the_current_revision_even_if_no_row_has_it() {
    use backend::{schema::meta, snapshot::DbSnapshot};
    for (mark, current) in [(None, 1), (Some(1_000_000_002), 1_000_000_002)] {
        let store = backend::mem::MemBackend::new();
        store.commit(&Vec::from_iter(mark.map(meta::put_scheduled_compact))).unwrap();
        let view = store.read().unwrap();
        let mut file = Vec::new();
        let mut append = |chunk: bytes::Bytes| {
            file.extend_from_slice(&chunk);
            Ok(())
        };
        DbSnapshot::plan(&*view).unwrap().write(&mut append).unwrap();
        let dir = given(&file);
        let unchecked = Restore { skip_hash_check: true, ..config(dir.path()) };
        restore(&Restore { bump_revision: 1000, mark_compacted: true, ..unchecked }).unwrap();
        assert_eq!(sum(&dir.path().join("data/member/snap/db")).1, current + 1000);
    }
}

#[test]
fn a_start_revision_is_above_the_source_and_members_agree_only_on_the_same_one() {
    let restored = |source: &[u8], start| {
        let dir = given(source);
        let start_revision = Some(start);
        restore(&Restore { start_revision, skip_hash_check: true, ..config(dir.path()) })?;
        let member = dir.path().join("data/member");
        let owner = wal::Wal::owner(&vfs::os::OsFs, &member.join("wal")).unwrap();
        let db = member.join("snap/db");
        Ok::<_, go_flags::exit::Failure>((sum(&db).1, owner.cluster_id, fs::read(db).unwrap()))
    };
    let clock = backup::revisions::of_clock(::restore::now_ms());
    let (start, cluster, _) = restored(ETCD_3_7, StartRevision::Now).unwrap();
    assert!(start >= clock);
    assert_eq!(restored(ETCD_3_7, StartRevision::At(start)).unwrap().1, cluster);
    let (ahead, other, file) = restored(ETCD_3_7, StartRevision::At(2 * start)).unwrap();
    assert!(ahead == 2 * start && other != cluster);
    assert!(restored(&file, StartRevision::Now).unwrap().0 > ahead);
    assert!(restored(ETCD_3_7, StartRevision::At(66)).is_err());
}

#[test]
fn the_wal_of_a_restored_member_begins_with_its_membership() {
    let dir = given(ETCD_3_5);
    restore(&config(dir.path())).unwrap();
    let log_dir = dir.path().join("data/member/wal");
    let snapshots = wal::Wal::valid_snapshots(&vfs::os::OsFs, &log_dir).unwrap();
    let indexes: Vec<_> = snapshots.iter().map(|snapshot| snapshot.index).collect();
    assert_eq!(indexes, [0, 1]);
    let log = wal::Wal::read_only(&vfs::os::OsFs, &log_dir, &snapshots[0]).unwrap();
    // The IDs that etcd derives from this URL and token.
    assert_eq!(log.metadata.node_id, 0x8e9e05c52164694d);
    assert_eq!(log.metadata.cluster_id, 0xcdf818194e3a8c32);
    assert_eq!((log.hard_state.term, log.hard_state.commit, log.entries.len()), (1, 1, 1));
}

#[test]
fn a_restored_data_dir_is_adopted() {
    let dir = given(ETCD_3_5);
    restore(&config(dir.path())).unwrap();
    let snap = dir.path().join("data/member/snap");
    let options = LmdbOptions {
        map_size: 1 << 24,
        max_readers: 8,
        compress: true,
        cache_bytes: None,
        ..LmdbOptions::default()
    };
    let adopted = engine::adopt(&snap, options, &mut |_, _| {}).unwrap().unwrap();
    assert_eq!(adopted.consistent.map(|(index, term)| (index.0, term.0)), Some((1, 1)));
    let store = snap.join("db");
    let backend = LmdbBackend::open(&snap, options).unwrap();
    let view = backend.read().unwrap();
    assert!(view.get(Bucket::Members, b"8e9e05c52164694d").unwrap().is_some());
    drop(view);
    drop(backend);
    // The other commands work on the imported backend too.
    assert_eq!(hashkv::hash(&store, 0, NOW).unwrap().hash, 3_822_889_270);
    defrag::defrag(&dir.path().join("data"), NOW).unwrap();
    assert_eq!(hashkv::hash(&store, 0, NOW).unwrap().hash, 3_822_889_270);
    assert!(!snap.join("data.mdb.tmp1").exists());
}

/// Returns the message of a failed restore, and checks that it left no files.
#[track_caller]
fn refused(dir: &Path, config: &Restore) -> String {
    let failure = restore(config).unwrap_err();
    assert_eq!(failure.code, 1);
    assert!(!dir.join("data").exists() && !dir.join("wal").exists());
    failure.to_string()
}

#[test]
fn bad_snapshots_are_refused_and_nothing_is_written() {
    let mut flipped = ETCD_3_7.to_vec();
    flipped[50_000] ^= 1;
    let mut other_version = ETCD_3_7.to_vec();
    for page in [0, 4096] {
        other_version[page + 20] ^= 1;
    }
    let mut broken_page = ETCD_3_7.to_vec();
    // Corrupt the element count of the root page.
    let root = backend::bbolt::Db::open(ETCD_3_7).unwrap().meta.root as usize * 4096;
    broken_page[root + 10..root + 12].copy_from_slice(&u16::MAX.to_le_bytes());
    let cases: [(&[u8], bool, &str); 13] = [
        (b"", false, "is empty"),
        (b"", true, "is empty"),
        (b"short", true, "is not a valid snapshot: it has only 5 bytes"),
        (b"\x1f\x8b\x08\0\0\0\0\0\0\x03", false, "is a gzip file: decompress it first"),
        (b"PK\x03\x04\x14\0\0\0\x08\0", true, "is a zip file: extract it first"),
        (&ETCD_3_7[..81_920], false, "snapshot missing hash but --skip-hash-check=false"),
        (
            &ETCD_3_7[..40_000],
            false,
            "is truncated or not a snapshot: file is truncated: it has 40000 bytes",
        ),
        (&[7; 24_000], false, "is truncated or not a snapshot: invalid database"),
        (&ETCD_3_7[..40_000], true, "file is truncated: it has 40000 bytes, its pages need 81920"),
        (&flipped, false, "expected sha256 [160 153 91 162"),
        (&other_version, true, "version mismatch"),
        (&[7; 20_000], true, "invalid database"),
        (&broken_page, true, "more elements than fit in the page"),
    ];
    for (content, skip_hash_check, message) in cases {
        let dir = given(content);
        let config = Restore { skip_hash_check, ..config(dir.path()) };
        let error = refused(dir.path(), &config);
        assert!(error.contains(message), "{error}");
    }
    // With the check skipped, a flipped bit in a value is accepted, as in etcd.
    let dir = given(&flipped);
    restore(&Restore { skip_hash_check: true, ..config(dir.path()) }).unwrap();
}

#[test]
fn bad_configurations_are_refused_and_nothing_is_written() {
    let dir = given(ETCD_3_7);
    let good = config(dir.path());
    let refused = |config: Restore| refused(dir.path(), &config);
    assert_eq!(
        refused(Restore { name: "x".into(), ..good.clone() }),
        "couldn't find local name \"x\" in the initial cluster configuration"
    );
    assert_eq!(
        refused(Restore { initial_cluster: "default=http://127.0.0.1:1".into(), ..good.clone() }),
        "--initial-cluster has default=http://127.0.0.1:1 but missing from \
         --initial-advertise-peer-urls=http://localhost:2380 (resolved urls: \
         \"http://localhost:2380\" != \"http://127.0.0.1:1\")"
    );
    assert_eq!(
        refused(Restore { peer_urls: "foo".into(), ..good.clone() }),
        "URL scheme must be http, https, unix, or unixs: foo"
    );
    let wal_dir = Some(dir.path().to_owned());
    let error = refused(Restore { wal_dir, ..good.clone() });
    assert!(error.contains("exists and is not empty: it contains \"snap\""), "{error}");
    let bump_revision = u64::MAX;
    let error = refused(Restore { bump_revision, mark_compacted: true, ..good.clone() });
    assert!(error.contains("would overflow"), "{error}");

    fs::create_dir(dir.path().join("data")).unwrap();
    fs::write(dir.path().join("data/x"), "").unwrap();
    let error = restore(&good).unwrap_err().to_string();
    assert!(error.contains("not empty: it contains \"x\""), "{error}");
    assert_eq!(fs::read_dir(dir.path().join("data")).unwrap().count(), 1);
}

#[test]
fn a_restore_accepts_a_new_volume_and_status_rejects_a_directory() {
    let dir = given(ETCD_3_7);
    fs::create_dir_all(dir.path().join("data/lost+found")).unwrap();
    fs::create_dir_all(dir.path().join("log/lost+found")).unwrap();
    let wal_dir = Some(dir.path().join("log"));
    restore(&Restore { wal_dir, ..config(dir.path()) }).unwrap();
    assert!(dir.path().join("data/member/snap/db").exists());
    assert!(wal::Wal::exists(&vfs::os::OsFs, &dir.path().join("log")).unwrap());
    let error = status(dir.path(), NOW).unwrap_err().to_string();
    assert!(error.ends_with(": is a directory"), "{error}");
}

/// Opening the directory as a backend would create an empty one in it.
#[test]
fn hashkv_rejects_a_directory_without_a_backend_and_leaves_it_unchanged() {
    let dir = given(ETCD_3_7);
    let error = hashkv::hash(dir.path(), 0, NOW).unwrap_err().to_string();
    assert!(error.ends_with(": is a directory"), "{error}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    let error = status(Path::new("/dev/null"), NOW).unwrap_err().to_string();
    assert!(error.contains("is not a regular file"), "{error}");
}

#[test]
fn status_detects_corruption() {
    let mut file = ETCD_3_7.to_vec();
    let db = backend::bbolt::Db::open(ETCD_3_7).unwrap();
    // Put the second key of the first branch page out of order. The tree can still be traversed.
    let pages = db.size() as usize / 4096;
    let branch = (2..pages).find(|page| file[page * 4096 + 8] == 1).unwrap() * 4096;
    let pos = u32::from_le_bytes(file[branch + 32..branch + 36].try_into().unwrap()) as usize;
    file[branch + 32 + pos] = 0xff;
    let dir = given(&file);
    let error = status(&dir.path().join("snap"), NOW).unwrap_err();
    assert!(error.message.starts_with("snapshot file integrity check failed. "), "{error}");

    // Only the hash covers the unused end of a meta page.
    let mut flipped = ETCD_3_7.to_vec();
    flipped[4000] ^= 1;
    for (content, message) in [
        (&b""[..], "is empty"),
        (&ETCD_3_7[..40_000], "file is truncated"),
        (&flipped, "expected sha256"),
        (&ETCD_3_7[..ETCD_3_7.len() - 5], "its end is cut off"),
    ] {
        let dir = given(content);
        let error = status(&dir.path().join("snap"), NOW).unwrap_err();
        assert!(error.message.contains(message), "{error}");
    }
}

#[test]
fn hashes_at_revisions_are_those_of_etcdutl() {
    let dir = given(ETCD_3_7);
    let path = dir.path().join("snap");
    let hash = |revision| hashkv::hash(&path, revision, NOW).map(|hash| hash.hash);
    assert_eq!(hash(30), Ok(542_709_082));
    assert_eq!(hash(40), Ok(3_992_966_960));
    let text = |revision| hash(revision).unwrap_err().to_string();
    assert_eq!(text(20), "mvcc: required revision has been compacted");
    assert_eq!(text(99), "mvcc: required revision is a future revision");
    // Hashing does not change the file.
    assert_eq!(fs::read(&path).unwrap(), ETCD_3_7);
}

#[test]
fn a_database_in_use_is_waited_for() {
    let dir = given(ETCD_3_7);
    let path = dir.path().join("snap");
    let etcd = engine::DbFile::open(&path).unwrap();
    assert!(etcd.try_lock(engine::Share::Nobody).unwrap());
    assert_eq!(hashkv::hash(&path, 0, NOW).unwrap_err().to_string(), "timeout");
    assert_eq!(status(&path, NOW).unwrap_err().to_string(), "timeout");
    drop(etcd);
    assert!(status(&path, NOW).is_ok());
}

#[test]
fn defragmentation_keeps_every_entry() {
    let dir = given(ETCD_3_7);
    restore(&config(dir.path())).unwrap();
    let data = dir.path().join("data");
    let db = data.join("member/snap/db");
    fs::write(&db, ETCD_3_7).unwrap();
    let before = sum(&db);
    defrag::defrag(&data, NOW).unwrap();
    assert_eq!(sum(&db), before);
    assert!(fs::metadata(&db).unwrap().len() < 81_920);

    let other = tempfile::tempdir().unwrap();
    let error = defrag::defrag(other.path(), NOW).unwrap_err().to_string();
    assert!(error.starts_with("Failed to defragment etcd data[") && error.contains("no such file"));
}

#[test]
fn migration_sets_and_clears_the_version() {
    for adopted in [false, true] {
        let dir = given(ETCD_3_5);
        restore(&config(dir.path())).unwrap();
        let data = dir.path().join("data");
        let snap = data.join("member/snap");
        if adopted {
            let options = LmdbOptions {
                map_size: 1 << 24,
                max_readers: 8,
                compress: true,
                cache_bytes: None,
                ..LmdbOptions::default()
            };
            engine::adopt(&snap, options, &mut |_, _| {}).unwrap();
        }
        let version = || {
            if !adopted {
                return status(&snap.join("db"), NOW).unwrap().version;
            }
            let store = LmdbBackend::open(&snap, LmdbOptions::default()).unwrap();
            let view = store.read().unwrap();
            let version = backend::schema::meta::read_storage_version(&*view).unwrap();
            version.unwrap_or_default()
        };
        let to = |target: &str, force| {
            let target = migrate::parse_target(target).unwrap();
            migrate::migrate(&data, target, force, NOW).map_err(|failure| failure.to_string())
        };
        assert_eq!(to("3.5", false), Ok(()));
        assert_eq!(version(), "");
        assert_eq!(to("3.7", false), Ok(()));
        assert_eq!(version(), "3.7.0");
        assert_eq!(to("3.6", false), Ok(()));
        assert_eq!(version(), "3.6.0");
        let unknown = "cannot create migration plan: version \"3.8.0\" is not supported";
        assert_eq!(to("3.8", false), Err(unknown.to_owned()));
        assert_eq!(to("3.8", true), Ok(()));
        assert_eq!(version(), "3.8.0");
        assert_eq!(to("3.5", true), Ok(()));
        assert_eq!(version(), "");
    }
}

#[test]
fn a_wal_with_newer_entries_prevents_a_downgrade() {
    use api::{etcdserverpb::DowngradeVersionTestRequest, raftpb::Entry, raftpb::HardState};
    use prost::Message;

    let dir = given(ETCD_3_7);
    restore(&config(dir.path())).unwrap();
    let data = dir.path().join("data");
    let log_dir = data.join("member/wal");
    let fs: std::sync::Arc<dyn vfs::Fs> = std::sync::Arc::new(vfs::os::OsFs);
    let at = wal::Wal::valid_snapshots(&*fs, &log_dir).unwrap().pop().unwrap();
    let (mut log, _) = wal::Wal::open(fs, &log_dir, &at, wal::Options::default()).unwrap();
    let test = DowngradeVersionTestRequest { ver: "3.7.0".into() };
    let request = InternalRaftRequest {
        downgrade_version_test: Some(test),
        ..InternalRaftRequest::default()
    };
    let data_of_entry = request.encode_to_vec().into();
    let entry = Entry { index: 2, term: 1, data: data_of_entry, ..Entry::default() };
    log.save(Some(&HardState { term: 1, vote: 0, commit: 2 }), &[entry]).unwrap();
    log.close().unwrap();
    let target = migrate::parse_target("3.6").unwrap();
    let error = migrate::migrate(&data, target, false, NOW).unwrap_err().to_string();
    assert_eq!(
        error,
        "cannot downgrade storage, WAL contains newer entries, as the target version (3.6.0) is \
         lower than the version (3.7.0) detected from WAL logs"
    );
    assert_eq!(status(&data.join("member/snap/db"), NOW).unwrap().version, "3.7.0");
    migrate::migrate(&data, target, true, NOW).unwrap();
    assert_eq!(status(&data.join("member/snap/db"), NOW).unwrap().version, "3.6.0");
}

#[test]
fn only_the_alarms_of_the_new_members_are_restored() {
    use api::etcdserverpb::AlarmMember;
    use backend::{mem::MemBackend, schema::alarm};

    let [own, other] = [0x8e9e05c52164694d, 7].map(|member_id| AlarmMember { member_id, alarm: 1 });
    let source: &dyn Backend = &MemBackend::new();
    source.commit(&[alarm::put(&own), alarm::put(&other)]).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path());
    let creation = Creation::begin(&config).unwrap();
    creation.write(&config, &source, None).unwrap();
    creation.finish(0).unwrap();
    let db = engine::open_db(&config.data_dir.join("member/snap/db")).unwrap();
    backend::snapshot::restore(source, &db).unwrap();
    assert_eq!(alarm::all(&*source.read().unwrap()).unwrap(), [own]);
}

#[test]
#[ignore = "needs root"]
fn new_directories_get_the_owner_of_their_nearest_parent() {
    use std::os::unix::fs::{MetadataExt, chown};

    let dir = given(ETCD_3_7);
    chown(dir.path(), Some(12_345), Some(12_345)).unwrap();
    let data_dir = dir.path().join("new/data");
    let wal_dir = dir.path().join("log");
    let config = Restore { data_dir, wal_dir: Some(wal_dir), ..config(dir.path()) };
    let acting = act_as_owner(&config);
    restore(&config).unwrap();
    drop(acting);
    let owner = |name: &str| fs::metadata(dir.path().join(name)).unwrap().uid();
    for name in ["new", "new/data", "new/data/member/snap/db", "log"] {
        assert_eq!(owner(name), owner("."), "{name}");
    }
}
