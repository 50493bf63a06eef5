//! The simulator runs a [`Mirror`] under crashes. These tests cover limits that it does not reach.

use backend::mem::MemBackend;
use vfs::mem::MemFs;

use super::*;
use crate::export::NEWEST;

const MIB: u64 = 1 << 20;
const LIMITS: Limits =
    Limits { entries_min: 100, bytes_min: 64 * MIB, quota: Some(2048 * MIB), retry_ms: 1000 };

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

    fn remove_received(&mut self, _: RaftIndex) {}
}

struct Case {
    fs: MemFs,
    backend: MemBackend,
    mirror: Mirror,
    member: Recorder,
    facts: Facts,
}

impl Case {
    fn new() -> Case {
        let (fs, backend) = (MemFs::new(), MemBackend::new());
        let mut mirror =
            Mirror::open(Arc::new(fs.clone()), "/".into(), &Outline::default(), LIMITS);
        mirror.create_empty(&*backend.read().unwrap()).unwrap();
        let facts = Facts {
            applied: RaftIndex(0),
            release: OLDEST,
            uses_v2: false,
            size: 10 * MIB,
            free_bytes: u64::MAX,
            is_disk_low: false,
            is_disk_full: false,
            now_ms: 0,
        };
        Case { fs, backend, mirror, member: Recorder::default(), facts }
    }

    /// Applies entries of 64 KiB, and takes a step.
    fn write(&mut self, mebibytes: u64) -> Option<Step> {
        for _ in 0..mebibytes * 16 {
            self.mirror.activity.add_entry(64 << 10);
            self.facts.applied.0 += 1;
        }
        self.backend.commit(&meta::put_consistent(self.facts.applied, Term(2))).unwrap();
        self.mirror.step(self.facts, &self.backend, &mut self.member)
    }

    fn has_file(&self) -> bool {
        self.fs.exists("/db".as_ref()).unwrap()
    }
}

#[test]
fn the_file_is_renewed_at_twice_its_size_and_earlier_near_the_quota() {
    let mut case = Case::new();
    assert!(case.write(19).is_none());
    assert!(matches!(case.write(1), Some(Step::Renewed)));
    assert_eq!((case.mirror.wal_bytes(), &case.member.0[..]), (0, &[Some(321)][..]));
    let limit = |size| LIMITS.wal_bytes_max(size * MIB) / MIB;
    assert_eq!([100, 1024, 2000].map(limit), [200, 512, 500]);
}

#[test]
fn without_space_the_old_file_stays_until_the_wal_is_too_long() {
    let mut case = Case::new();
    case.facts.free_bytes = 50 * MIB;
    assert!(matches!(case.write(20), Some(Step::Failed(_))));
    assert!(case.write(19).is_none() && case.has_file() && case.member.0.is_empty());
    assert!(matches!(case.write(1), Some(Step::Removed)));
    assert!(!case.has_file() && case.mirror.obstacle().unwrap().contains(DISK_FULL));
    assert_eq!(case.member.0, [None]);

    // The space that the removal has freed is not enough to resume.
    (case.facts.now_ms, case.facts.free_bytes) = (1000, 100 * MIB);
    assert!(matches!(case.write(0), Some(Step::Failed(_))));
    (case.facts.now_ms, case.facts.free_bytes) = (2000, 300 * MIB);
    assert!(matches!(case.write(0), Some(Step::Renewed)));
    assert_eq!(case.member.0, [None, Some(u64::MAX), Some(640)]);
    assert!(case.has_file() && case.mirror.obstacle().is_none());
}

#[test]
fn the_v2_api_removes_the_file_only_after_etcd_3_5() {
    let mut case = Case::new();
    case.facts.uses_v2 = true;
    assert!(case.write(1).is_none());
    case.facts.release = NEWEST;
    assert!(matches!(case.write(0), Some(Step::Removed)) && !case.has_file());
}

#[test]
fn a_file_that_was_deleted_is_written_again() {
    let mut case = Case::new();
    case.fs.remove("/db".as_ref()).unwrap();
    assert!(matches!(case.write(1), Some(Step::Renewed)) && case.has_file());
}
