//! Tests of the export on an in-memory disk with injected errors and power loss.

use api::{
    etcdserverpb::{InternalRaftRequest, RangeRequest, RequestOp, TxnRequest, request_op},
    ids::{ClusterId, MemberId},
    membershippb::ClusterVersionSetRequest,
    raftpb::{ConfState, Entry, HardState},
};
use backend::{mem::MemBackend, schema::meta};
use membership::{Member, Membership};
use prost::Message;
use vfs::{
    fault::{Fault, FaultFs, Operation},
    mem::MemFs,
};

use super::*;

const APPLIED: u64 = 3;
const TO_OLDEST: Target = Target { release: Some(OLDEST), all_stopped: false };
const ALL_TO_OLDEST: Target = Target { all_stopped: true, ..TO_OLDEST };

/// A member of a cluster at 3.7 whose log has lost its last commit index.
struct Stopped {
    disk: MemFs,
    store: Arc<MemBackend>,
}

fn files(fs: impl Fs + 'static) -> Files {
    let wal_options = wal::Options { segment_bytes: 4096, ..wal::Options::default() };
    Files { fs: Arc::new(fs), snap_dir: "/snap".into(), wal_dir: "/wal".into(), wal_options }
}

impl Stopped {
    /// `unapplied` is the data of the entries after the backend's last one.
    fn new(members: u64, unapplied: &[Vec<u8>]) -> Stopped {
        let disk = MemFs::new();
        let store = Arc::new(MemBackend::new());
        let Files { fs, snap_dir, wal_dir, wal_options } = files(disk.clone());
        fs.create_dir_all(&snap_dir).unwrap();
        let file = fs.open(&snap_dir.join(DB_NAME), OpenMode::CreateNew).unwrap();
        file.write_at(&home::stand_in(), 0).and_then(|()| file.sync_all()).unwrap();
        fs.open(&snap_dir.join("LOCK"), OpenMode::CreateNew).unwrap();
        fs.sync_dir(&snap_dir).unwrap();
        let metadata = walpb::Metadata { node_id: 1, cluster_id: 9 };
        let mut log = Wal::create(fs, &wal_dir, &metadata, wal_options).unwrap();
        let data = [&vec![Vec::new(); APPLIED as usize], unapplied].concat();
        for (index, data) in (1..).zip(data) {
            let entry = Entry { term: 2, index, data: data.into(), ..Entry::default() };
            log.save(Some(&HardState { term: 2, vote: 1, commit: 1 }), &[entry]).unwrap();
        }
        let members = (1..=members).map(|id| Member { id: MemberId(id), ..Member::default() });
        let mut members = Membership::from_members(ClusterId(9), 1, members.collect::<Vec<_>>());
        let mut ops = meta::put_consistent(RaftIndex(APPLIED), Term(2)).to_vec();
        members.set_version(NEWEST, &mut ops);
        members.store_all(&mut ops);
        ops.push(meta::put_storage_version("3.7.0"));
        store.commit(&ops).unwrap();
        Stopped { disk, store }
    }

    fn export(&self, target: Target) -> Result<Exported, Error> {
        self.export_on(self.disk.clone(), target)
    }

    fn export_on(&self, fs: impl Fs + 'static, target: Target) -> Result<Exported, Error> {
        export(&files(fs), self.store.clone(), target, &mut |_, _| {})
    }

    fn has(&self, name: &str) -> bool {
        self.disk.exists(&Path::new("/snap").join(name)).unwrap()
    }

    /// Reads the files as etcd 3.5 does, and checks that the database has the entries up to
    /// `applied`. Returns the indexes of the entries that it replays.
    fn open_as_oldest(&self, applied: u64) -> Vec<u64> {
        let Files { fs, snap_dir, wal_dir, .. } = files(self.disk.clone());
        let file = fs.read(&snap_dir.join(DB_NAME)).unwrap();
        let db = MemBackend::new();
        backend::snapshot::restore(&db, &backend::bbolt::Db::open(&file[..]).unwrap()).unwrap();
        let view = db.read().unwrap();
        assert_eq!(meta::read_storage_version(&*view).unwrap(), None);
        assert_eq!(meta::read_consistent(&*view).unwrap(), Some((RaftIndex(applied), Term(2))));
        let members = Membership::load(&*view, ClusterId(9), 1).unwrap();
        assert_eq!(members.cluster_version(), Some(OLDEST));
        let cut = Wal::valid_snapshots(&*fs, &wal_dir).unwrap().pop().unwrap();
        let snap = wal::snap::newest(&*fs, &snap_dir, |_| true).unwrap();
        assert_eq!(snap.metadata.unwrap().index, cut.index);
        assert!(String::from_utf8_lossy(&snap.data).contains(&members.to_v2_node()));
        let log = Wal::read_only(&*fs, &wal_dir, &cut).unwrap();
        assert_eq!(log.hard_state, HardState { term: 2, vote: 1, commit: applied });
        log.entries.iter().map(|entry| entry.index).collect()
    }
}

#[test]
fn an_error_and_a_power_loss_at_any_step_leave_the_backend_or_a_complete_export() {
    use Operation::{Open, Preallocate, Remove, Rename, Sync, SyncDir, Write};
    let operations = [Open, Write, Preallocate, Sync, SyncDir, Rename, Remove];
    // Only a sole voter knows that the two unapplied entries are committed.
    let sizes = [(1, 5, &[5][..]), (3, APPLIED, &[4, 5])];
    for (operation, (size, applied, replayed)) in
        operations.into_iter().flat_map(|operation| sizes.map(|size| (operation, size)))
    {
        for nth in 1.. {
            let member = Stopped::new(size, &[vec![], vec![]]);
            let faulty = FaultFs::new(Arc::new(member.disk.clone()));
            faulty.fail(operation, nth, Fault::ShortWrite(5));
            let done = member.export_on(faulty.clone(), ALL_TO_OLDEST).is_ok();
            for seed in 0..8 {
                let disk = member.disk.crash_clone(seed);
                let store = Arc::new(member.store.fork());
                let after = Stopped { disk, store };
                if home::has_database(&after.disk, "/snap".as_ref()) {
                    after.open_as_oldest(applied);
                }
                if !done && home::has_backend(&after.disk, "/snap".as_ref()) {
                    after.export(ALL_TO_OLDEST).unwrap();
                }
                assert!(after.has(EXPORTED_NAME) && !after.has(STORE_NAME), "{operation:?} {nth}");
                assert_eq!(after.open_as_oldest(applied), replayed);
            }
            if !faulty.exhausted() {
                assert!(done && nth > 1, "{operation:?}");
                break;
            }
        }
    }
}

#[test]
fn the_version_of_several_members_is_lowered_only_when_all_are_stopped() {
    let member = Stopped::new(3, &[]);
    assert!(matches!(member.export(TO_OLDEST), Err(Error::ClusterIsNewer(NEWEST))));
    assert_eq!(member.disk.list(Path::new("/snap")).unwrap(), ["LOCK", DB_NAME]);
    member.export(ALL_TO_OLDEST).unwrap();
    assert_eq!(
        member.open_as_oldest(APPLIED),
        [APPLIED],
        "one entry stays after the snapshot record"
    );
    assert_eq!(Stopped::new(3, &[]).export(Target::default()).unwrap().release, NEWEST);
}

#[test]
fn unapplied_entries_are_refused_for_a_release_that_cannot_apply_them() {
    let version = InternalRaftRequest {
        header: Some(Default::default()),
        cluster_version_set: Some(ClusterVersionSetRequest { ver: "3.7.0".into() }),
        ..Default::default()
    };
    let v2 = b"\x08\x01\x12\x03PUT\x1a\x04/1/a".to_vec();
    let range =
        request_op::Request::RequestRange(RangeRequest { revision: 9, ..Default::default() });
    let txn = InternalRaftRequest {
        header: Some(Default::default()),
        txn: Some(TxnRequest {
            success: vec![RequestOp { request: Some(range) }],
            ..Default::default()
        }),
        ..Default::default()
    };
    for (data, rejecting, accepting) in [
        (version.encode_to_vec(), ALL_TO_OLDEST, Target::default()),
        (txn.encode_to_vec(), ALL_TO_OLDEST, Target::default()),
        (v2, Target::default(), ALL_TO_OLDEST),
    ] {
        let member = Stopped::new(3, &[data]);
        assert!(matches!(member.export(rejecting), Err(Error::Entry(4, _))));
        member.export(accepting).unwrap();
    }
}

#[test]
fn a_sole_voter_knows_that_its_entries_are_committed_until_it_adds_a_voter() {
    use api::raftpb::{ConfChange, ConfChangeType, EntryType};
    let tail = |applied, uncertain, has_committed| Tail { applied, uncertain, has_committed };
    for (kind, limit, expected) in [
        (
            ConfChangeType::ConfChangeAddLearnerNode,
            r#""maxLearners":2,"#,
            tail(RaftIndex(5), 0, false),
        ),
        // Without a limit in the entry, the member's flags decide whether the learner is added.
        (ConfChangeType::ConfChangeAddLearnerNode, "", tail(RaftIndex(APPLIED), 1, true)),
        (ConfChangeType::ConfChangeAddNode, "", tail(RaftIndex(4), 1, false)),
    ] {
        let member = Stopped::new(1, &[]);
        let is_learner = kind == ConfChangeType::ConfChangeAddLearnerNode;
        let peer_urls = vec!["http://b:2380".to_owned()];
        let added = Member { id: MemberId(2), is_learner, peer_urls, ..Member::default() };
        let context = membership::member_to_json(&added);
        let context = [&context[..1], limit.as_bytes(), &context[1..]].concat().into();
        let change = ConfChange { r#type: kind as i32, node_id: 2, context, id: 0 };
        let put = InternalRaftRequest {
            header: Some(Default::default()),
            put: Some(api::etcdserverpb::PutRequest { key: "a".into(), ..Default::default() }),
            ..Default::default()
        };
        let entry = |index, kind: EntryType, data: Vec<u8>| Entry {
            term: 2,
            index,
            r#type: kind as i32,
            data: data.into(),
        };
        let Files { fs, wal_dir, wal_options, .. } = files(member.disk.clone());
        let (mut log, _) = Wal::open(fs, &wal_dir, &Default::default(), wal_options).unwrap();
        let change = entry(4, EntryType::EntryConfChange, change.encode_to_vec());
        log.save(None, &[change, entry(5, EntryType::EntryNormal, put.encode_to_vec())]).unwrap();
        log.close().unwrap();
        assert_eq!(member.export(Target::default()).unwrap().tail, expected);
    }
}

#[test]
fn a_lease_checkpoint_is_left_to_etcd_if_a_feature_gate_decides_its_result() {
    let checkpoint = InternalRaftRequest {
        header: Some(Default::default()),
        lease_checkpoint: Some(Default::default()),
        ..Default::default()
    };
    let unapplied = [vec![], checkpoint.encode_to_vec()];
    assert_eq!(
        Stopped::new(1, &unapplied).export(Target::default()).unwrap().tail.applied,
        RaftIndex(5)
    );

    let member = Stopped::new(1, &unapplied);
    let mut ops = vec![meta::delete_storage_version()];
    Membership::new(ClusterId(9), 1).set_version(OLDEST, &mut ops);
    member.store.commit(&ops).unwrap();
    assert!(member.export(Target::default()).unwrap().tail.has_committed);
    assert_eq!(member.open_as_oldest(4), [5]);
}

#[test]
fn a_wal_from_another_history_is_refused_before_any_of_it_is_applied() {
    let member = Stopped::new(1, &[vec![]]);
    let position = (RaftIndex(APPLIED), Term(5));
    member.store.commit(&meta::put_consistent(position.0, position.1)).unwrap();
    assert!(matches!(member.export(TO_OLDEST), Err(Error::Tail(tail::Error::OtherHistory(_)))));
    assert_eq!(meta::read_consistent(&*member.store.read().unwrap()).unwrap(), Some(position));
}

#[test]
fn the_tail_of_a_database_of_etcd_stays_in_the_wal() {
    let member = Stopped::new(1, &[vec![], vec![]]);
    member.disk.remove(&Path::new("/snap").join(DB_NAME)).unwrap();
    assert!(member.export(TO_OLDEST).unwrap().tail.has_committed);
    assert_eq!(member.open_as_oldest(APPLIED), [4, 5]);
}

#[test]
fn v2_keys_are_exported_only_for_3_5() {
    let member = Stopped::new(1, &[]);
    let mut v2 = v2store::Store::new();
    let mut ops = Vec::new();
    v2.set("/1/old", false, "kept", v2store::Ttl { expire: None, refresh: false, now: 0 }).unwrap();
    v2.take_ops(&mut ops);
    member.store.commit(&ops).unwrap();
    assert!(matches!(member.export(Target::default()), Err(Error::V2Keys(key)) if key == "/old"));
    member.export(TO_OLDEST).unwrap();
    let snap = wal::snap::newest(&member.disk, Path::new("/snap"), |_| true).unwrap();
    let kept = v2store::Store::recover(&snap.data).unwrap().get("/1/old", false, 0).unwrap();
    assert_eq!(kept.node.value.as_deref(), Some("kept"));
}

#[test]
fn a_wal_that_is_in_use_or_does_not_overlap_the_backend_is_refused() {
    let member = Stopped::new(1, &[]);
    let Files { fs, wal_dir, wal_options, .. } = files(member.disk.clone());
    let (mut log, _) = Wal::open(fs, &wal_dir, &Default::default(), wal_options).unwrap();
    assert!(matches!(member.export(TO_OLDEST), Err(Error::Log(_))));
    let conf_state = Some(ConfState::default());
    log.save_snapshot(&walpb::Snapshot { index: 8, term: 2, conf_state }).unwrap();
    log.save(Some(&HardState { term: 2, vote: 1, commit: 8 }), &[]).unwrap();
    log.close().unwrap();
    assert!(matches!(member.export(TO_OLDEST), Err(Error::BackendBehind(RaftIndex(APPLIED)))));
    member.store.commit(&meta::put_consistent(RaftIndex(9), Term(2))).unwrap();
    assert!(matches!(
        member.export(TO_OLDEST),
        Err(Error::Tail(tail::Error::WalBehind(RaftIndex(9))))
    ));
}

#[test]
fn a_tail_is_applied_up_to_an_index_even_if_none_of_it_is_known_to_be_committed() {
    let Stopped { disk, store } = Stopped::new(3, &[vec![], vec![]]);
    let store: Arc<dyn Backend> = store;
    let log = Log::read(&disk, Path::new("/wal")).unwrap();
    assert_eq!(
        tail::commit(&store, &log, Until::Index(RaftIndex(5))).unwrap().applied,
        RaftIndex(5)
    );
}

#[test]
fn a_corrupt_segment_before_the_snapshot_does_not_keep_etcd_from_starting() {
    let member = Stopped::new(3, &[]);
    let Files { fs, wal_dir, wal_options, .. } = files(member.disk.clone());
    let (mut wal, _) = Wal::open(fs.clone(), &wal_dir, &Default::default(), wal_options).unwrap();
    // The last two entries are written again, with a segment boundary between them.
    let state = HardState { term: 2, vote: 1, commit: APPLIED };
    for (index, bytes) in [(APPLIED - 1, 5000), (APPLIED, 0)] {
        let data = vec![1; bytes].into();
        let entry = Entry { term: 2, index, data, ..Entry::default() };
        wal.save(Some(&state), &[entry]).unwrap();
    }
    let conf_state = Some(Default::default());
    wal.save_snapshot(&walpb::Snapshot { index: APPLIED, term: 2, conf_state }).unwrap();
    wal.close().unwrap();
    let first = wal_dir.join("0000000000000000-0000000000000000.wal");
    fs.open(&first, OpenMode::Write).unwrap().write_at(&[0], 2000).unwrap();
    member.export(ALL_TO_OLDEST).unwrap();
    member.open_as_oldest(APPLIED);
}
