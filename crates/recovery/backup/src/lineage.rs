//! How the timelines under one prefix are related, which key each is encrypted for, and what has gone wrong
//! with them.
//!
//! These facts are stored in the names of empty marker objects, so a listing shows them without any key:
//!
//! ```text
//! v1/<timeline>/origin-first
//! v1/<timeline>/origin-<kind>-<predecessor>
//! v1/<timeline>/successor-<time>-<cluster>
//! v1/<timeline>/key-<fingerprint>
//! v1/<timeline>/{vanished,vanished-acknowledged,verify-failed}-<time>
//! ```
//!
//! A timeline *supersedes* a predecessor only if it is known to carry the same data forward. Timelines that
//! nothing supersedes are *heads*. With several heads, "the latest state" is ambiguous, and retention leaves
//! the heads of other lineages alone.
//!
//! A restored cluster supersedes a timeline only if its restore has named it as the successor
//! ([`crate::succession`]), and only for as long as that timeline shows nothing later.
//!
//! A predecessor always sorts before its successor, so there are no cycles.

use std::{collections::BTreeSet, fmt};

use api::ids::{ClusterId, RaftIndex, Term};
use mutants::{Mutant, is_on};

use crate::{
    catalog::{Catalog, Contents},
    names::{ROOT, Timeline},
};

/// The relation of a timeline to an older one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// There was no older timeline.
    First,
    /// The same Raft log continues, after a gap, a key change, a clock change or an upgrade.
    Continued,
    /// The cluster was recovered from the predecessor's cluster by `etcdutl recover`.
    Recovered,
    /// The same, but the recovered cluster lacks the predecessor's last writes, or has overruled its cluster.
    Behind,
    /// `etcdutl restore` made the cluster after the predecessor's cluster had stopped.
    Restored,
    /// An operator has confirmed that this timeline replaces the predecessor.
    Accepted,
    /// The same cluster ID at a lower revision: a member restarted empty or from an older snapshot.
    Reset,
    /// The same cluster ID, but not demonstrably the same Raft log: a twin, a clone or a restored snapshot.
    Diverged,
    /// Another cluster ID: a drill, a restored snapshot, or a second cluster with the same URL.
    Unrelated,
}

const KINDS: [(Kind, &str); 9] = [
    (Kind::First, "first"),
    (Kind::Continued, "continued"),
    (Kind::Recovered, "recovered"),
    (Kind::Behind, "behind"),
    (Kind::Restored, "restored"),
    (Kind::Accepted, "accepted"),
    (Kind::Reset, "reset"),
    (Kind::Diverged, "diverged"),
    (Kind::Unrelated, "unrelated"),
];

impl Kind {
    /// Whether the timeline takes the place of its predecessor.
    pub fn supersedes(self) -> bool {
        matches!(self, Kind::Continued | Kind::Recovered | Kind::Restored | Kind::Accepted)
    }

    pub fn name(self) -> &'static str {
        KINDS.iter().find(|(kind, _)| *kind == self).map_or("", |(_, name)| name)
    }

    /// Returns a clause that explains how a timeline began.
    pub fn describe(self) -> &'static str {
        match self {
            Kind::First => "it is the first timeline of its cluster",
            Kind::Continued => "it continues the previous timeline",
            Kind::Recovered => "the cluster was recovered with etcdutl recover",
            Kind::Behind => {
                "the cluster was recovered without the last writes of the previous timeline"
            }
            Kind::Restored => "the cluster was restored with etcdutl restore",
            Kind::Accepted => "an operator accepted it in place of the previous timeline",
            Kind::Reset => {
                "the cluster started at a lower revision, with an empty data directory or from a \
                 snapshot"
            }
            Kind::Diverged => "a cluster with the same ID but a different Raft log started it",
            Kind::Unrelated => "a cluster with a different ID started it",
        }
    }
}

/// One statement about how a timeline began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    pub kind: Kind,
    /// The older timeline; `None` only for [`Kind::First`].
    pub predecessor: Option<Timeline>,
}

impl Origin {
    pub const FIRST: Origin = Origin { kind: Kind::First, predecessor: None };

    pub fn of(kind: Kind, predecessor: Timeline) -> Origin {
        Origin { kind, predecessor: Some(predecessor) }
    }
}

/// The end of the Raft log that a recovery keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryPoint {
    pub index: RaftIndex,
    pub term: Term,
    /// The last entry that the survivor knew to be committed.
    pub committed: RaftIndex,
    pub revision: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fact {
    /// The fingerprint of the keys that the timeline is encrypted for; 0 if it is not encrypted.
    Key(u64),
    Origin(Origin),
    /// A restored cluster may continue the timeline. This is the earliest timeline that it can
    /// begin, which starts just after everything that its restore has seen.
    Successor(Timeline),
    /// At this time, in Unix milliseconds, a member found that the earlier backup had vanished.
    Vanished(u64),
    /// An operator has acknowledged the [`Fact::Vanished`] with this time, and all earlier ones.
    Acknowledged(u64),
    /// A test restore failed at this time.
    VerifyFailed(u64),
}

/// An empty object whose name states a fact about a timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Marker {
    pub timeline: Timeline,
    pub fact: Fact,
}

impl Marker {
    /// Parses an object name; `None` if it is not a marker's.
    pub fn parse(name: &str) -> Option<Marker> {
        let (timeline, file) = name.strip_prefix(ROOT)?.split_once('/')?;
        let timeline = Timeline::parse(timeline)?;
        let number = || u64::from_str_radix(file.rsplit_once('-')?.1, 16).ok();
        let fact = match file.split_once('-')? {
            ("key", _) => Fact::Key(number()?),
            ("vanished", rest) if rest.contains('-') => Fact::Acknowledged(number()?),
            ("vanished", _) => Fact::Vanished(number()?),
            ("verify", _) => Fact::VerifyFailed(number()?),
            ("successor", rest) => Fact::Successor(Timeline::parse(rest)?),
            ("origin", "first") => Fact::Origin(Origin::FIRST),
            ("origin", rest) => {
                let (word, predecessor) = rest.split_once('-')?;
                let (kind, _) = KINDS[1..].iter().find(|(_, name)| *name == word)?;
                let predecessor = Timeline::parse(predecessor).filter(|older| *older < timeline)?;
                Fact::Origin(Origin::of(*kind, predecessor))
            }
            _ => return None,
        };
        Some(Marker { timeline, fact }).filter(|marker| marker.to_string() == name)
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.timeline.prefix())?;
        match self.fact {
            Fact::Key(fingerprint) => write!(f, "key-{fingerprint:016x}"),
            Fact::Successor(earliest) => write!(f, "successor-{earliest}"),
            Fact::Vanished(time_ms) => write!(f, "vanished-{time_ms:012x}"),
            Fact::Acknowledged(time_ms) => write!(f, "vanished-acknowledged-{time_ms:012x}"),
            Fact::VerifyFailed(time_ms) => write!(f, "verify-failed-{time_ms:012x}"),
            Fact::Origin(Origin { kind, predecessor }) => {
                write!(f, "origin-{}", kind.name())?;
                predecessor.map_or(Ok(()), |predecessor| write!(f, "-{predecessor}"))
            }
        }
    }
}

impl Catalog {
    pub fn markers_of(&self, timeline: Timeline) -> impl Iterator<Item = Marker> {
        let from = Marker { timeline, fact: Fact::Key(0) };
        self.markers.range(from..).take_while(move |marker| marker.timeline == timeline).copied()
    }

    /// The fingerprint in the key marker of a timeline, if it has one.
    pub fn key(&self, timeline: Timeline) -> Option<u64> {
        self.markers_of(timeline).find_map(|marker| match marker.fact {
            Fact::Key(fingerprint) => Some(fingerprint),
            _ => None,
        })
    }

    /// Returns the time of the last test restore of a timeline, and whether it succeeded. Checksum
    /// comparisons do not count, because they cannot find everything that makes a restore fail.
    pub fn last_test_restore(&self, timeline: Timeline) -> Option<(u64, bool)> {
        let failed = self.markers_of(timeline).filter_map(|marker| match marker.fact {
            Fact::VerifyFailed(time_ms) => Some((time_ms, false)),
            _ => None,
        });
        let verifications =
            self.timelines.get(&timeline).into_iter().flat_map(|it| &it.verifications);
        let passed = verifications
            .filter(|verification| verification.is_restored)
            .map(|verification| (verification.time_ms, true));
        failed.chain(passed).max()
    }

    /// Returns the time with which to record the result of a test restore. It is later than any
    /// opposite result that it replaces, even if another clock dated that.
    pub fn date_test_restore(&self, timeline: Timeline, time_ms: u64, has_passed: bool) -> u64 {
        let last = self.last_test_restore(timeline).filter(|last| last.1 != has_passed);
        last.map_or(time_ms, |(last_ms, _)| time_ms.max(last_ms.saturating_add(1)))
    }

    /// Returns the earliest timeline with which a restored cluster may continue `timeline`, if any.
    pub fn successor(&self, timeline: Timeline, cluster: ClusterId) -> Option<Timeline> {
        let mut named = self.markers_of(timeline).filter_map(|marker| match marker.fact {
            Fact::Successor(earliest) => Some(earliest),
            _ => None,
        });
        named.find(|earliest| earliest.cluster == cluster && !self.outlasts(timeline, *earliest))
    }

    /// Whether the cluster of a timeline was still running at the start of another.
    fn outlasts(&self, timeline: Timeline, other: Timeline) -> bool {
        self.timelines.get(&timeline).is_some_and(|it| it.last_ms() >= other.start_ms)
            && !is_on(Mutant::RunningClusterSuperseded)
    }

    /// Returns how a timeline began. This is inferred if it has no markers, as with earlier
    /// releases.
    pub fn origins(&self, timeline: Timeline) -> Vec<Origin> {
        let stated = self.markers_of(timeline).filter_map(|marker| match marker.fact {
            Fact::Origin(Origin { kind: Kind::Restored, predecessor: Some(old) })
                if self.outlasts(old, timeline) =>
            {
                Some(Origin::of(Kind::Unrelated, old))
            }
            Fact::Origin(origin) => Some(origin),
            _ => None,
        });
        let stated: Vec<Origin> = stated.collect();
        if stated.is_empty() { self.infer(timeline).into_iter().collect() } else { stated }
    }

    /// A timeline continues the previous one of its cluster if it starts where that ends, or later.
    ///
    /// Another cluster's timeline can look the same. So if either has a key marker, which earlier releases did
    /// not write, the storage is taken to have lost the origin, and that stays unknown.
    fn infer(&self, timeline: Timeline) -> Option<Origin> {
        let (index, revision) = positions(self.timelines.get(&timeline)?).next()?;
        let older = self.timelines.range(..timeline).rev();
        let mut older = older.filter(|(older, _)| older.cluster == timeline.cluster);
        let Some((predecessor, contents)) = older.find(|(_, contents)| has_data(contents)) else {
            return Some(Origin::FIRST);
        };
        let follows = positions(contents).all(|end| end.0 <= index && end.1 <= revision);
        if follows && self.key(timeline).or(self.key(*predecessor)).is_some() {
            return None;
        }
        Some(Origin::of(if follows { Kind::Continued } else { Kind::Reset }, *predecessor))
    }

    /// Returns a timeline and all that it supersedes, directly or indirectly.
    pub fn lineage(&self, timeline: Timeline) -> BTreeSet<Timeline> {
        let mut lineage = self.predecessors(vec![timeline], Kind::supersedes);
        lineage.insert(timeline);
        lineage
    }

    /// Returns a timeline and all whose data it carries forward. That is its lineage without what
    /// an operator's acceptance has added.
    pub(crate) fn ancestry(&self, timeline: Timeline) -> BTreeSet<Timeline> {
        let carries_data = |kind: Kind| kind.supersedes() && kind != Kind::Accepted;
        let mut ancestry = self.predecessors(vec![timeline], carries_data);
        ancestry.insert(timeline);
        ancestry
    }

    /// Returns the timelines that may hold the past of a head, oldest first. An operator's
    /// acceptance also supersedes clusters that began later, such as a copy, and those are left out.
    pub(crate) fn past(&self, head: Timeline) -> Vec<Timeline> {
        let own = self.ancestry(head);
        let is_past = |it: &Timeline| own.contains(it) || self.ancestry(*it).first() < own.first();
        self.lineage(head).into_iter().filter(is_past).collect()
    }

    /// The timelines with a full backup that no other such timeline supersedes, oldest first.
    pub fn heads(&self) -> Vec<Timeline> {
        self.not_superseded(|contents| !contents.full_backups.is_empty())
    }

    /// As [`Catalog::heads`], but including timelines that have only segments so far.
    pub fn tips(&self) -> Vec<Timeline> {
        self.not_superseded(has_data)
    }

    /// The highest revision that the names in a timeline show.
    pub fn last_revision(&self, timeline: Timeline) -> i64 {
        let positions = self.timelines.get(&timeline).into_iter().flat_map(positions);
        positions.map(|(_, revision)| revision).max().unwrap_or(0)
    }

    /// Returns the last entry of a timeline if the timeline may have writes beyond a recovery point.
    pub fn end_beyond(&self, timeline: Timeline, point: &RecoveryPoint) -> Option<RaftIndex> {
        let contents = self.timelines.get(&timeline)?;
        let full_backups =
            contents.full_backups.keys().map(|full_backup| (full_backup.term, full_backup.index));
        let ends = full_backups.chain(contents.segments.keys().map(|it| (it.term, it.last)));
        let (term, end) = ends.max().filter(|end| *end > (point.term, point.index))?;
        // Each new leader adds one empty entry, and may have replaced the entries that were not committed.
        let elections = term.0 - point.term.0;
        let shared = if elections == 0 { point.index } else { point.committed };
        // Users, roles and leases change without a new revision.
        let has_writes = end.0.saturating_sub(shared.0) > elections
            || self.last_revision(timeline) > point.revision;
        has_writes.then_some(end)
    }

    fn not_superseded(&self, counts: impl Fn(&Contents) -> bool) -> Vec<Timeline> {
        let counted = self.timelines.iter().filter(|(_, contents)| counts(contents));
        let mut timelines: Vec<Timeline> = counted.map(|(timeline, _)| *timeline).collect();
        let superseded = self.predecessors(timelines.clone(), Kind::supersedes);
        timelines.retain(|timeline| !superseded.contains(timeline));
        timelines
    }

    /// Returns the timelines that `successors` lead back to through origins of the kinds that `follows` accepts.
    pub(crate) fn predecessors(
        &self,
        mut successors: Vec<Timeline>,
        follows: fn(Kind) -> bool,
    ) -> BTreeSet<Timeline> {
        let mut found = BTreeSet::new();
        while let Some(successor) = successors.pop() {
            let origins = self.origins(successor).into_iter();
            let older = origins.filter(|origin| follows(origin.kind));
            let older = older.filter_map(|origin| origin.predecessor);
            successors.extend(older.filter(|older| found.insert(*older)));
        }
        found
    }
}

pub(crate) fn has_data(contents: &Contents) -> bool {
    !(contents.full_backups.is_empty() && contents.segments.is_empty())
}

/// The index and revision of each full backup, oldest first, and then of the end of each segment.
fn positions(contents: &Contents) -> impl Iterator<Item = (RaftIndex, i64)> {
    let full_backups =
        contents.full_backups.keys().map(|full_backup| (full_backup.index, full_backup.revision));
    full_backups.chain(contents.segments.keys().map(|segment| (segment.last, segment.revision)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::{FullBackup, Object};

    fn timeline(start_ms: u64, cluster: u64) -> Timeline {
        Timeline { start_ms, cluster: ClusterId(cluster) }
    }

    fn full_backup(timeline: Timeline, at: u64) -> Vec<String> {
        let full_backup =
            FullBackup { index: RaftIndex(at), term: Term(2), revision: at as i64, time_ms: 1 };
        vec![
            Object::Snapshot(timeline, full_backup).to_string(),
            Object::Info(timeline, full_backup).to_string(),
        ]
    }

    fn origin(timeline: Timeline, kind: Kind, predecessor: Timeline) -> Vec<String> {
        vec![Marker { timeline, fact: Fact::Origin(Origin::of(kind, predecessor)) }.to_string()]
    }

    fn catalog(names: &[Vec<String>]) -> Catalog {
        Catalog::read(names.concat().into_iter().map(|name| (name, 1)))
    }

    #[test]
    fn marker_names_are_stable_and_invisible_to_earlier_releases() {
        let prefix = "v1/000000000002-0000000000000007/";
        for file in [
            "origin-first",
            "origin-reset-000000000001-0000000000000007",
            "origin-restored-000000000001-0000000000000006",
            "successor-000000000003-0000000000000008",
            "key-00000000000000ab",
            "vanished-0000000000ab",
            "vanished-acknowledged-0000000000ab",
            "verify-failed-0000000000ab",
        ] {
            let name = format!("{prefix}{file}");
            assert_eq!(Marker::parse(&name).unwrap().to_string(), name);
            assert_eq!(Object::parse(&name), None);
        }
        for file in [
            "origin-continued",
            "origin-continued-000000000002-0000000000000007",
            "origin-first-000000000001-0000000000000007",
            "origin-other-000000000001-0000000000000007",
            "key-ab",
            "verify-passed-0000000000ab",
        ] {
            assert_eq!(Marker::parse(&format!("{prefix}{file}")), None, "{file}");
        }
    }

    #[test]
    fn only_a_known_continuation_supersedes() {
        let (old, new) = (timeline(1, 7), timeline(2, 8));
        for (kind, _) in &KINDS[1..] {
            let catalog =
                catalog(&[full_backup(old, 5), full_backup(new, 9), origin(new, *kind, old)]);
            let heads = if kind.supersedes() { vec![new] } else { vec![old, new] };
            assert_eq!(catalog.heads(), heads, "{kind:?}");
            assert_eq!(catalog.lineage(new).contains(&old), kind.supersedes());
        }
    }

    #[test]
    fn a_timeline_without_a_full_backup_links_others_but_supersedes_nothing() {
        let [a, b, c] = [1, 2, 3].map(|start_ms| timeline(start_ms, 7));
        let mut names =
            vec![full_backup(a, 5), origin(b, Kind::Continued, a), origin(c, Kind::Continued, b)];
        assert_eq!(catalog(&names).heads(), [a]);
        names.push(full_backup(c, 9));
        assert_eq!(catalog(&names).heads(), [c]);
    }

    #[test]
    fn a_timeline_is_beyond_a_recovery_point_unless_it_has_only_the_entries_of_elections() {
        let old = timeline(1, 7);
        // The timeline ends with entry 9 of term 2, at revision 9.
        let catalog = catalog(&[full_backup(old, 9)]);
        let is_beyond = |term, index, committed, revision| {
            let (index, committed) = (RaftIndex(index), RaftIndex(committed));
            let point = RecoveryPoint { index, term: Term(term), committed, revision };
            catalog.end_beyond(old, &point).is_some()
        };
        assert!(!is_beyond(2, 9, 5, 5) && !is_beyond(2, 12, 12, 12) && !is_beyond(1, 8, 8, 9));
        assert!(is_beyond(2, 8, 8, 9) && is_beyond(1, 8, 8, 8) && is_beyond(1, 12, 5, 12));
    }

    #[test]
    fn origins_of_earlier_releases_are_inferred() {
        let [a, b, c] = [1, 2, 3].map(|start_ms| timeline(start_ms, 7));
        let other = timeline(4, 8);
        let catalog = catalog(&[
            full_backup(a, 5),
            full_backup(b, 9),
            full_backup(c, 1),
            full_backup(other, 20),
        ]);
        assert_eq!(catalog.origins(b), [Origin::of(Kind::Continued, a)]);
        assert_eq!(catalog.origins(c), [Origin::of(Kind::Reset, b)]);
        assert_eq!(catalog.heads(), [b, c, other]);
    }
}
