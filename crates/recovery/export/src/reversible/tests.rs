//! The simulator runs a [`Mirror`] under crashes. These tests cover limits that it does not reach.

use api::{
    ids::Term,
    oxetcdpb::Reversibility,
    raftpb::{ConfChange, Entry, EntryType, HardState},
};
use apply::RequestKind;
use backend::{Bucket, Op, mem::MemBackend};
use member_core::wal_writer::{PersistRequest, WalJob};
use prost::Message;
use vfs::{fault::FaultFs, mem::MemFs};

use super::*;
use crate::NEWEST;

const MIB: u64 = 1 << 20;
const MINUTE: u64 = 60_000;
const LIMITS: Limits = Limits {
    entries_min: 100,
    bytes_min: 64 * MIB,
    quota: Some(2048 * MIB),
    token_ttl_ms: Some(6 * MINUTE),
    retry_ms: 1000,
    needs_file: false,
};

/// The restrictions that a member has received: `None` for all snapshots, or the index that is due.
#[derive(Default)]
struct Recorder(Vec<Option<u64>>);

impl Member for Recorder {
    fn set_recording(&mut self, recording: Recording) {
        self.0.push(match recording {
            Recording::All => None,
            Recording::None => Some(u64::MAX),
            Recording::Only(_, due) => Some(due.0),
        });
    }

    fn flush(&mut self) {}

    fn pace(&mut self, _: &dyn ReadTx, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn release_database(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn remove_received(&mut self, _: RaftIndex) {}
}

struct Case {
    fs: MemFs,
    backend: MemBackend,
    mirror: Mirror,
    member: Recorder,
    facts: Facts,
}

fn open(fs: &MemFs, log: &LogOutline, applied: RaftIndex) -> Mirror {
    let mut files = Files::new(Arc::new(fs.clone()), "/".into(), "/wal".into());
    files.wal_options.segment_bytes = 4096;
    Mirror::open(files, log, applied, 0, LIMITS).unwrap()
}

fn membership_change(index: u64) -> Entry {
    let data = ConfChange { node_id: 2, ..ConfChange::default() }.encode_to_vec().into();
    Entry { term: 2, index, r#type: EntryType::EntryConfChange as i32, data }
}

impl Case {
    fn new() -> Case {
        let fs = MemFs::new();
        let backend = MemBackend::new();
        fs.open("/db".as_ref(), OpenMode::CreateNew).unwrap().append(&home::stand_in()).unwrap();
        let mut mirror = open(&fs, &LogOutline::default(), RaftIndex(0));
        mirror.create_empty(&backend, 0).unwrap();
        let facts = Facts {
            applied: RaftIndex(0),
            release: OLDEST,
            has_v2_data: false,
            is_corrupt: false,
            size: 10 * MIB,
            free_bytes: u64::MAX,
            is_disk_low: false,
            is_disk_full: false,
            log_held_from: None,
            now_ms: 0,
            unix_ms: 0,
        };
        let case = Case { fs, backend, mirror, member: Recorder::default(), facts };
        case.log(&[]);
        case
    }

    fn apply(&mut self, entry: Entry, kind: Option<RequestKind>, is_write: bool) {
        self.facts.applied.0 += 1;
        let entry = Entry { index: self.facts.applied.0, ..entry };
        self.mirror.status.activity.add_entry(&entry, kind, is_write);
        self.backend.commit(&meta::put_consistent(self.facts.applied, Term(2))).unwrap();
    }

    /// Applies a request that changes no row.
    fn request(&mut self, kind: RequestKind) {
        self.apply(Entry::default(), Some(kind), false);
    }

    /// Applies entries of 64 KiB, and takes a step.
    fn write(&mut self, mebibytes: u64) -> Option<Step> {
        let entry = Entry { data: vec![0; 64 << 10].into(), ..Entry::default() };
        for _ in 0..mebibytes * 16 {
            self.apply(entry.clone(), Some(RequestKind::Put), true);
        }
        self.mirror.inspect(self.facts);
        self.mirror.step(self.facts, &self.backend, &mut self.member)
    }

    fn renews_after(&mut self, minutes: u64) -> bool {
        self.facts.now_ms += minutes * MINUTE;
        self.facts.unix_ms += minutes * MINUTE;
        matches!(self.write(0), Some(Step::Renewed))
    }

    fn close(&mut self) -> Option<Step> {
        self.mirror.close(self.facts, &self.backend, &mut self.member)
    }

    fn restart(&mut self) {
        let at = newest_snapshot(&self.fs, "/wal".as_ref()).unwrap().unwrap();
        let log = Wal::read_keeping(&self.fs, "/wal".as_ref(), &at, Keep::NONE).unwrap();
        self.mirror = open(&self.fs, &log.outline, self.facts.applied);
    }

    /// Replaces the WAL with one that has these entries.
    fn log(&self, entries: &[Entry]) {
        let Files { fs, wal_dir, wal_options, .. } = &self.mirror.files;
        let metadata = walpb::Metadata { node_id: 1, cluster_id: 9 };
        fs.remove_dir_all(wal_dir).unwrap();
        let mut wal = Wal::create(fs.clone(), wal_dir, &metadata, wal_options.clone()).unwrap();
        for entry in entries.chunks(1) {
            wal.save(Some(&HardState { term: 2, vote: 1, commit: 0 }), entry).unwrap();
        }
    }

    fn report(&self) -> Reversibility {
        self.mirror.status.report(self.facts)
    }

    fn can_swap(&self) -> bool {
        self.report().obstacle.is_empty()
    }

    fn has_file(&self) -> bool {
        home::has_database(&self.fs, "/".as_ref())
    }

    fn tamper(&self) {
        let file = self.fs.open("/db".as_ref(), OpenMode::Write).unwrap();
        file.write_at(b"another transaction", 64).unwrap();
    }
}

#[test]
fn the_file_is_renewed_at_twice_its_size_and_earlier_near_the_quota() {
    let mut case = Case::new();
    assert!(case.write(19).is_none());
    assert!(matches!(case.write(1), Some(Step::Renewed)));
    assert_eq!((case.report().wal_bytes, &case.member.0[..]), (0, &[Some(321)][..]));
    let limit = |size| LIMITS.wal_bytes_max(size * MIB) / MIB;
    assert_eq!([100, 1024, 2000].map(limit), [200, 512, 500]);
}

#[test]
fn without_space_the_old_file_stays_until_the_wal_needs_the_space() {
    let mut case = Case::new();
    case.facts.free_bytes = 50 * MIB;
    assert!(matches!(case.write(20), Some(Step::Failed(_))));
    assert!(case.write(99).is_none() && case.has_file() && case.member.0.is_empty());
    case.facts.is_disk_low = true;
    assert!(matches!(case.write(1), Some(Step::Removed)));
    assert!(!case.has_file() && case.report().obstacle.contains(DISK_FULL));
    assert_eq!(case.member.0, [None]);
    assert_eq!(home::content(&case.fs, "/".as_ref()), Content::Backend);

    // The space that the removal has freed is not enough to resume.
    case.facts.now_ms = 1000;
    case.facts.free_bytes = 100 * MIB;
    assert!(matches!(case.write(0), Some(Step::Failed(_))));
    case.facts.now_ms = 2000;
    case.facts.free_bytes = 300 * MIB;
    assert!(matches!(case.write(0), Some(Step::Renewed)));
    assert_eq!(case.member.0, [None, Some(u64::MAX), Some(1920)]);
    assert!(case.has_file() && case.can_swap() && home::has_stored(&case.fs, "/".as_ref()));
}

#[test]
fn a_file_that_another_program_needs_stays_on_a_full_disk() {
    let mut case = Case::new();
    case.mirror.status.limits.needs_file = true;
    case.facts.is_disk_full = true;
    case.facts.free_bytes = 0;
    assert!(matches!(case.write(20), Some(Step::Failed(_))) && case.write(1).is_none());
    assert!(case.has_file() && case.member.0.is_empty());
}

#[test]
fn a_database_of_another_history_is_never_replaced() {
    let restored = include_bytes!("../../../../storage/backend/src/bbolt/testdata/etcd-3.5.snap");
    for foreign in [&restored[..], &restored[..20_000], &home::stand_in()] {
        let mut case = Case::new();
        case.fs.open("/db".as_ref(), OpenMode::Truncate).unwrap().append(foreign).unwrap();
        assert!(matches!(case.write(100), Some(Step::Failed(_))));
        case.facts.is_disk_full = true;
        assert!(!case.renews_after(600) && case.close().is_none());
        case.mirror.remove(String::new(), &case.backend, &mut case.member).unwrap_err();
        assert_eq!(case.fs.read("/db".as_ref()).unwrap(), foreign);
    }
}

#[test]
fn a_small_file_lags_by_a_minute_if_etcd_would_have_written_as_much() {
    // The seconds until the first renewal, with a number of writes in each of them.
    let lag = |size, writes| {
        let mut case = Case::new();
        case.facts.size = size;
        let is_renewed = |_: &u64| {
            (0..writes).for_each(|_| case.apply(Entry::default(), Some(RequestKind::Put), true));
            case.facts.now_ms += 1000;
            case.facts.unix_ms += 1000;
            matches!(case.write(0), Some(Step::Renewed))
        };
        (1..4000).find(is_renewed)
    };
    assert_eq!(lag(MIB, 0), None);
    assert_eq!([lag(MIB, 1), lag(5 * MIB, 10)], [Some(50); 2]);
    assert_eq!([lag(5 * MIB, 1), lag(50 * MIB, 10)], [Some(321); 2]);
    assert_eq!(lag(100 * MIB, 1), Some(3000));
}

#[test]
fn v2_data_removes_the_file_only_after_etcd_3_5() {
    let mut case = Case::new();
    case.facts.has_v2_data = true;
    assert!(case.write(1).is_none());
    case.facts.release = NEWEST;
    assert!(matches!(case.write(0), Some(Step::Removed)) && !case.has_file());
}

#[test]
fn a_displaced_member_leaves_the_file_alone_and_renews_it_once_it_is_back() {
    let mut case = Case::new();
    let faults = FaultFs::new(Arc::new(case.fs.clone()));
    case.mirror.files.fs = Arc::new(faults.clone());
    faults.set_displaced(true);
    case.tamper();
    let foreign = case.fs.read("/db".as_ref()).unwrap();

    assert!(case.write(30).is_none() && !case.renews_after(600) && !case.can_swap());
    assert!(case.mirror.remove(String::new(), &case.backend, &mut case.member).is_err());
    assert!(case.close().is_none() && case.member.0.is_empty());
    assert_eq!(case.fs.read("/db".as_ref()).unwrap(), foreign);

    faults.set_displaced(false);
    assert!(case.renews_after(0) && case.can_swap());
}

#[test]
fn a_file_that_was_deleted_or_changed_is_written_again() {
    let mut case = Case::new();
    case.fs.remove("/db".as_ref()).unwrap();
    assert!(matches!(case.write(1), Some(Step::Renewed)) && case.has_file());
    case.tamper();
    case.mirror.inspect(case.facts);
    assert_eq!(case.report().obstacle, CHANGED);
    assert!(case.renews_after(0) && case.can_swap());
}

#[test]
fn a_corrupt_value_in_the_file_is_found_also_after_a_restart() {
    let mut case = Case::new();
    let key = b"large".to_vec().into();
    let value = vec![7; 3 << 20].into();
    case.backend.commit(&[Op::Put { bucket: Bucket::Meta, key, value }]).unwrap();
    case.log(&[membership_change(1)]);
    case.apply(membership_change(1), None, true);
    assert!(matches!(case.close(), Some(Step::Renewed)));
    case.restart();
    assert!(!case.renews_after(0) && !case.renews_after(0) && case.can_swap());

    case.fs.open("/db".as_ref(), OpenMode::Write).unwrap().write_at(&[8], MIB).unwrap();
    assert!(!case.renews_after(10));
    case.mirror.inspect(case.facts);
    assert_eq!(case.report().obstacle, CHANGED);
    assert!(case.renews_after(0) && case.can_swap());
}

#[test]
fn a_corrupt_backend_neither_replaces_nor_removes_the_file() {
    let mut case = Case::new();
    case.facts.is_corrupt = true;
    assert!(matches!(case.write(100), Some(Step::Failed(_))));
    assert!(case.can_swap() && case.report().renewal_error.contains(CORRUPT));
    case.facts.is_disk_low = true;
    case.facts.is_disk_full = true;
    assert!(case.write(1).is_none() && matches!(case.close(), Some(Step::Failed(_))));
    assert!(case.has_file() && case.member.0.is_empty());
}

#[test]
fn a_backend_of_any_size_is_read_before_the_file_is_removed() {
    type Result<T> = std::result::Result<T, backend::Error>;
    struct Unreadable;
    impl Backend for Unreadable {
        fn read(&self) -> Result<Box<dyn ReadTx + '_>> {
            Err(backend::Error::Engine("a page is corrupt".into()))
        }
        fn commit(&self, _: &[Op]) -> Result<()> {
            unreachable!()
        }
        fn replace(&self, _: &mut dyn Iterator<Item = Result<Op>>) -> Result<()> {
            unreachable!()
        }
        fn size(&self) -> Result<backend::Size> {
            unreachable!()
        }
    }
    let mut case = Case::new();
    case.facts.size = 8192 * MIB;
    case.facts.is_disk_full = true;
    case.mirror.step(case.facts, &Unreadable, &mut case.member);
    assert!(case.has_file() && case.mirror.is_fallback(case.facts, &Unreadable));
}

#[test]
fn a_write_reaches_the_file_within_an_hour_and_an_idle_member_writes_nothing() {
    let mut case = Case::new();
    case.facts.size = 2048 * MIB;
    case.request(RequestKind::Alarm);
    assert!(!case.renews_after(600) && case.close().is_none());
    for _ in 0..2 {
        assert!(case.write(1).is_none() && !case.renews_after(49));
        assert_eq!(case.report().age_ms, 49 * MINUTE);
        assert!(case.renews_after(1) && case.report().age_ms == 0);
    }
}

#[test]
fn a_large_file_is_renewed_less_often_and_not_at_a_shutdown() {
    let mut case = Case::new();
    case.facts.size = 8192 * MIB;
    assert!(case.write(1).is_none() && !case.renews_after(199));
    assert!(matches!(case.close(), Some(Step::Failed(_))));
    assert_eq!(case.report().age_ms, 199 * MINUTE);
    assert!(case.renews_after(1));
}

#[test]
fn revocations_make_a_renewal_due() {
    let mut case = Case::new();
    (0..1999).for_each(|_| case.request(RequestKind::LeaseRevoke));
    assert!(!case.renews_after(0) && case.report().commits == 1999);
    case.request(RequestKind::Compaction);
    assert!(case.renews_after(0) && case.report().commits == 0);
}

#[test]
fn a_login_is_not_left_for_etcd_to_replay_after_its_token_has_expired() {
    let mut case = Case::new();
    case.request(RequestKind::Authenticate);
    assert!(!case.renews_after(4) && case.can_swap() && case.renews_after(1));
    case.facts.size = 1024 * MIB;
    case.request(RequestKind::Authenticate);
    assert!(!case.renews_after(6) && case.report().is_pending);
    assert!(matches!(case.close(), Some(Step::Renewed)) && case.can_swap());
}

#[test]
fn a_replay_that_would_fill_the_disk_ends_the_claim_until_a_renewal() {
    let mut case = Case::new();
    assert!(case.write(19).is_none());
    case.facts.free_bytes = 110 * MIB;
    assert!(!case.can_swap() && !case.report().is_pending);
    assert!(case.renews_after(0) && case.can_swap());
}

#[test]
fn a_membership_change_ends_the_claim_until_a_record_covers_it() {
    let mut case = Case::new();
    let published = case.mirror.status.clone();
    case.apply(membership_change(1), None, true);
    assert!(published.report(case.facts).is_pending);
    assert!(case.renews_after(0) && !case.renews_after(1) && !case.can_swap());
    assert_eq!(case.member.0, [Some(1)]);
    published.activity.add_record(RaftIndex(1));
    assert!(case.can_swap());

    case.request(RequestKind::V2);
    assert!(case.can_swap());
    case.facts.release = NEWEST;
    assert!(!case.can_swap() && case.renews_after(1));
}

#[test]
fn a_record_never_leaves_etcd_an_overwritten_entry() {
    let entries = [1, 2, 1].map(membership_change);
    let mut running = Case::new();
    let mut restarted = Case::new();
    for entry in &entries {
        running.mirror.status.activity.add_job(&WalJob::<()>::Persist(PersistRequest {
            ready: 0,
            hard_state: None,
            entries: vec![entry.clone()],
            bytes: 0,
            must_sync: false,
            can_wait: false,
        }));
    }
    restarted.log(&entries);
    restarted.restart();
    for case in [&mut running, &mut restarted] {
        case.apply(membership_change(1), None, true);
        assert!(case.renews_after(0));
        assert_eq!(case.member.0, [Some(2)]);
    }
}

#[test]
fn a_crash_forgets_neither_the_age_nor_a_membership_change_and_a_shutdown_settles_both() {
    let mut case = Case::new();
    case.log(&[membership_change(1)]);
    case.apply(membership_change(1), None, true);
    case.facts.unix_ms = MINUTE;
    case.restart();
    assert!(case.report().is_pending && case.report().age_ms == MINUTE);
    assert!(matches!(case.close(), Some(Step::Renewed)));
    case.restart();
    assert!(case.can_swap() && case.report().age_ms == 0 && !case.renews_after(600));
}

#[test]
fn a_start_refuses_an_older_database_that_has_replaced_its_own() {
    let mut case = Case::new();
    case.log(&[membership_change(1), membership_change(2)]);
    let mut older = Vec::new();
    for index in 1..=2 {
        older = case.fs.read("/db".as_ref()).unwrap();
        case.apply(membership_change(index), None, true);
        assert!(matches!(case.close(), Some(Step::Renewed)));
    }
    case.restart();

    case.fs.open("/db".as_ref(), OpenMode::Truncate).unwrap().append(&older).unwrap();
    let at = newest_snapshot(&case.fs, "/wal".as_ref()).unwrap().unwrap();
    let log = Wal::read_keeping(&case.fs, "/wal".as_ref(), &at, Keep::NONE).unwrap();
    let files = Files::new(Arc::new(case.fs.clone()), "/".into(), "/wal".into());
    let refused = Mirror::open(files, &log.outline, case.facts.applied, 0, LIMITS);
    assert!(matches!(refused, Err(Error::OlderDatabase { .. })));
}

#[test]
fn a_shutdown_leaves_a_file_alone_on_which_etcd_has_started() {
    let mut case = Case::new();
    assert!(case.write(1).is_none());
    case.tamper();
    assert!(matches!(case.close(), Some(Step::Failed(_))));
    assert_eq!(case.fs.list("/".as_ref()).unwrap(), [DB_NAME, home::STORE_NAME, "wal"]);
}

#[test]
fn a_corrupt_wal_segment_prevents_a_swap_until_it_is_obsolete_and_removed() {
    let mut case = Case::new();
    let large = |index| Entry { term: 2, index, data: vec![1; 3000].into(), ..Entry::default() };
    case.log(&(1..=5).map(large).collect::<Vec<_>>());
    let Files { fs, wal_dir, wal_options, .. } = &case.mirror.files;
    let start = walpb::Snapshot::default();
    let (mut wal, _) = Wal::open(fs.clone(), wal_dir, &start, wal_options.clone()).unwrap();
    let first = "/wal/0000000000000000-0000000000000000.wal".as_ref();
    case.fs.open(first, OpenMode::Write).unwrap().write_at(&[0], 2000).unwrap();
    assert!(case.renews_after(0) && case.write(0).is_none());
    assert!(case.report().obstacle.ends_with("0000000000000000.wal is corrupt"));

    wal.raise_commit(5).unwrap();
    let conf_state = Some(Default::default());
    wal.save_snapshot(&walpb::Snapshot { index: 5, term: 2, conf_state }).unwrap();
    wal.release_to(RaftIndex(5));
    assert!(matches!(case.write(0), Some(Step::SegmentRemoved(_))));
    assert!((0..5).all(|_| case.write(0).is_none()) && case.can_swap());
    Wal::valid_snapshots(&case.fs, "/wal".as_ref()).unwrap();
}
