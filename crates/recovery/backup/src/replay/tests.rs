//! A replay leads to the very store that a member had, at any place; what is wrong on the way is an error.

use api::{
    etcdserverpb::{
        AuthUserAddRequest, CompactionRequest, DeleteRangeRequest, InternalRaftRequest,
        LeaseGrantRequest, PutRequest, RequestHeader,
    },
    raftpb::EntryType,
};
use backend::{hash_all, mem::MemBackend};
use proptest::prelude::*;
use prost::Message;

use super::*;
use crate::segment::{Mark, Writer};

const CLUSTER: ClusterId = ClusterId(7);

/// A member, with copies of its store after each entry.
struct Original {
    machine: StateMachine,
    backend: MemBackend,
    window: Window,
    entries: Vec<Entry>,
    /// After how many entries: the store, and the revision.
    states: Vec<(MemBackend, i64)>,
}

impl Original {
    fn new() -> Original {
        let backend = MemBackend::new();
        let config = apply::Config::new(MemberId(1), CLUSTER);
        let (machine, _) = StateMachine::open(Arc::new(backend.clone()), config).unwrap();
        let states = vec![(backend.fork(), 1)];
        Original { machine, backend, window: Window::new(), entries: Vec::new(), states }
    }

    fn apply(&mut self, request: InternalRaftRequest) {
        let index = self.entries.len() as u64 + 1;
        let header = Some(RequestHeader { id: index, ..Default::default() });
        let data = InternalRaftRequest { header, ..request }.encode_to_vec().into();
        let entry = Entry { term: 1 + index / 9, index, r#type: 0, data };
        let context = Context { now_ms: 5, has_waiter: true, size_in_use: 0, unix_ns: 0 };
        let applied = self.machine.apply(&entry, context);
        let shared = self.machine.shared();
        let store = shared.store();
        self.window.append(applied.ops, (RaftIndex(index), Term(entry.term)), store.revision());
        let parts = Parts { store, window: &self.window, backend: &self.backend };
        parts.flush().unwrap();
        while store.compacting().is_some() {
            parts.compact(3).unwrap();
            parts.flush().unwrap();
        }
        self.entries.push(entry);
        self.states.push((self.backend.fork(), store.revision()));
    }

    fn base(&self, after: usize) -> Base {
        let (index, revision) = (RaftIndex(after as u64), self.states[after].1);
        let term = Term(after.checked_sub(1).map_or(0, |last| self.entries[last].term));
        Base { index, term, revision, time_ms: after as u64 * 1000 }
    }

    /// Entries `from..to`, counted from 0, each with the second of its index.
    fn segment(&self, from: usize, to: usize) -> Segment {
        let before =
            from.checked_sub(1).map_or(Joint::default(), |last| Joint::of(&self.entries[last]));
        let mut writer = Writer::new(CLUSTER, before);
        for entry in &self.entries[from..to] {
            writer.entry(entry);
            let time_ms = entry.index * 1000;
            writer.mark(Mark { time_ms, exact: true });
        }
        Segment::read(writer.finish()).unwrap()
    }
}

fn hash(backend: &MemBackend) -> u32 {
    hash_all(&*backend.read().unwrap()).unwrap()
}

fn put(key: u8, lease: i64) -> InternalRaftRequest {
    let put =
        PutRequest { key: vec![b'k', key].into(), value: "v".into(), lease, ..Default::default() };
    InternalRaftRequest { put: Some(put), ..Default::default() }
}

fn request() -> impl Strategy<Value = InternalRaftRequest> {
    let delete = |key| DeleteRangeRequest { key: vec![b'k', key].into(), ..Default::default() };
    prop_oneof![
        8 => (0..4u8, 0..3i64).prop_map(|(key, lease)| put(key, lease)),
        3 => (0..4u8).prop_map(move |key| InternalRaftRequest {
            delete_range: Some(delete(key)),
            ..Default::default()
        }),
        2 => (1..3i64).prop_map(|id| InternalRaftRequest {
            lease_grant: Some(LeaseGrantRequest { id, ttl: 60 }),
            ..Default::default()
        }),
        2 => (1..30i64).prop_map(|revision| InternalRaftRequest {
            compaction: Some(CompactionRequest { revision, physical: false }),
            ..Default::default()
        }),
        1 => (0..4u8).prop_map(|name| InternalRaftRequest {
            auth_user_add: Some(AuthUserAddRequest {
                name: format!("u{name}"),
                hashed_password: "aGFzaA==".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        }),
    ]
}

fn restored(
    original: &Original,
    base: usize,
    target: Target,
    segments: &[Segment],
) -> Result<(MemBackend, Progress), ReplayError> {
    let backend = original.states[base].0.fork();
    let rules = Rules::default();
    let mut replay =
        Replay::open(Arc::new(backend.clone()), CLUSTER, rules, &original.base(base), target)?;
    for segment in segments {
        replay.apply(segment, &mut |_| {})?;
    }
    Ok((backend, replay.finish()?))
}

fn ten_puts() -> Original {
    let mut original = Original::new();
    (0..10).for_each(|key| original.apply(put(key, 0)));
    original
}

proptest! {
    #[test]
    fn any_state_comes_back(
        requests in proptest::collection::vec(request(), 1..50),
        base: prop::sample::Index,
        end: prop::sample::Index,
        cuts in proptest::collection::vec((any::<prop::sample::Index>(), 0..3usize), 0..4),
        by_time: bool,
    ) {
        let mut original = Original::new();
        requests.into_iter().for_each(|request| original.apply(request));
        let count = original.entries.len();
        let base = base.index(count);
        let end = base + end.index(count - base + 1);
        // Segments that overlap by a few entries, from somewhere at or before the base.
        let mut places: Vec<usize> = cuts.iter().map(|(at, _)| at.index(count)).collect();
        places.extend([0, count]);
        places.sort_unstable();
        places.dedup();
        let segments: Vec<Segment> = places.windows(2).enumerate().map(|(at, between)| {
            let overlap = cuts.get(at).map_or(0, |(_, overlap)| *overlap);
            original.segment(between[0].saturating_sub(overlap), between[1])
        }).collect();
        let (_, revision) = original.states[end];
        let target = match by_time {
            true => Target::Time(end as u64 * 1000),
            false => Target::Revision(revision),
        };
        let (backend, progress) = restored(&original, base, target, &segments).unwrap();
        // The first state that has the revision; requests may have changed nothing since.
        let first = (base..=end).find(|at| original.states[*at].1 >= revision).unwrap();
        let expected = if by_time { end } else { first };
        prop_assert_eq!(progress.index, RaftIndex(expected as u64));
        prop_assert_eq!(progress.revision, revision);
        prop_assert_eq!(hash(&backend), hash(&original.states[expected].0));
    }
}

#[test]
fn hashes_on_the_way_are_compared() {
    let original = ten_puts();
    let noted = original.machine.shared().store().hash_kv(0).unwrap();
    let with = |hash: HashKv| {
        let mut writer = Writer::new(CLUSTER, Joint::default());
        original.entries.iter().for_each(|entry| writer.entry(entry));
        writer.hash(hash);
        let segment = Segment::read(writer.finish()).unwrap();
        restored(&original, 0, Target::Latest, &[segment]).map(|(_, progress)| progress.hashes)
    };
    assert_eq!(with(noted).unwrap(), 1);
    assert_eq!(with(original.machine.shared().store().hash_kv(3).unwrap()).unwrap(), 1);
    assert!(with(HashKv { revision: 3, ..noted }).is_err());
    // Of another state: it says nothing about this one.
    assert_eq!(with(HashKv { revision: 99, ..noted }).unwrap(), 0);
    assert_eq!(with(HashKv { compact_revision: 3, ..noted }).unwrap(), 0);
    let error = with(HashKv { hash: 5, ..noted }).unwrap_err();
    assert!(
        error.to_string().contains("but the cluster recorded 00000005 at revision 11"),
        "{error}"
    );
}

#[test]
fn what_is_wrong_is_said() {
    let original = ten_puts();
    let replay = |base, segments: &[Segment]| {
        let restored = restored(&original, base, Target::Latest, segments);
        restored.err().unwrap().to_string()
    };
    let (first, gap) = (original.segment(0, 3), original.segment(5, 9));
    assert_eq!(replay(0, &[first, gap.clone()]), "entries 4 to 5 are missing");
    assert_eq!(replay(2, &[gap]), "entries 3 to 5 are missing");

    let mut other = ten_puts();
    other.entries[4].data = Entry::default().data;
    let joint = replay(0, &[original.segment(0, 5), other.segment(5, 9)]);
    assert!(
        joint.starts_with(
            "the segments are not contiguous: the previous one ends with entry 5 of term 1 ("
        ),
        "{joint}"
    );
    // Also where they overlap.
    let joint = replay(0, &[original.segment(0, 5), other.segment(3, 9)]);
    assert!(
        joint.starts_with(
            "the segments are not contiguous: the previous one ends with entry 5 of term 1 ("
        ),
        "{joint}"
    );

    for (kind, data, what) in [
        (EntryType::EntryNormal, &b"\xff"[..], "entry 1 is corrupt: no request"),
        (EntryType::EntryConfChange, b"\xff", "entry 1 is corrupt: no conf change"),
        (EntryType::EntryConfChange, b"", "entry 1 is corrupt: a malformed conf change"),
        (EntryType::EntryConfChangeV2, b"", "entry 1 is corrupt: it has type 2"),
    ] {
        let mut writer = Writer::new(CLUSTER, Joint::default());
        writer.entry(&Entry { index: 1, term: 1, r#type: kind as i32, data: data.into() });
        let text = replay(0, &[Segment::read(writer.finish()).unwrap()]);
        assert!(text.starts_with(what), "{text}");
    }

    let mut writer = Writer::new(ClusterId(9), Joint::default());
    writer.entry(&original.entries[0]);
    let text = replay(0, &[Segment::read(writer.finish()).unwrap()]);
    assert_eq!(text, "the segment belongs to cluster 9, expected cluster 7");

    let backend = Arc::new(original.states[3].0.fork());
    let opened =
        Replay::open(backend, CLUSTER, Rules::default(), &original.base(4), Target::Latest);
    let text = opened.err().unwrap().to_string();
    assert_eq!(text, "the snapshot of the full backup ends at entry 3, but its name has entry 4");
}
