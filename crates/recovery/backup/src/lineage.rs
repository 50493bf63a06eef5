//! How the timelines under one prefix are related, according to their [`Marker`]s.
//!
//! A timeline *supersedes* a predecessor only if it is known to carry the same data forward.
//! Timelines that nothing supersedes are *heads*. With several heads, "the latest state" is
//! ambiguous, and retention leaves the heads of other lineages alone.
//!
//! A restored cluster supersedes a timeline only if its restore has named it as the successor
//! ([`crate::succession`]), and only for as long as that timeline shows nothing later.
//!
//! A predecessor always sorts before its successor, so there are no cycles.

mod marker;

use std::collections::BTreeSet;

use api::ids::{ClusterId, RaftIndex, Term};
use mutants::{Mutant, is_on};

pub use self::marker::{Fact, Kind, Marker, Origin};
use crate::{
    catalog::{Catalog, Contents},
    names::Timeline,
};

/// The end of the Raft log that a recovery keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryPoint {
    pub index: RaftIndex,
    pub term: Term,
    /// The last entry that the survivor knew to be committed.
    pub committed: RaftIndex,
    pub revision: i64,
}

impl Catalog {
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

    /// Returns how a timeline began. This is inferred if it has no origin marker.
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
        let mut stated: Vec<Origin> = stated.collect();

        // A leader adds the second marker once it can compare the predecessor.
        let is_continued = |older| {
            let fact = Fact::Origin(Origin { kind: Kind::Continued, predecessor: older });
            self.markers.contains(&Marker { timeline, fact })
        };
        stated.retain(|it| it.kind != Kind::Diverged || !is_continued(it.predecessor));
        if stated.is_empty() { self.infer(timeline).into_iter().collect() } else { stated }
    }

    /// A timeline continues the previous one of its cluster if it starts where that ends, or later.
    ///
    /// Another cluster's timeline can look the same. So if either has a key or peer marker, the
    /// storage is taken to have lost the origin, and that stays unknown.
    fn infer(&self, timeline: Timeline) -> Option<Origin> {
        let (index, revision) = positions(self.timelines.get(&timeline)?).next()?;
        let older = self.timelines.range(..timeline).rev();
        let mut older = older.filter(|(older, _)| older.cluster == timeline.cluster);
        let Some((predecessor, contents)) = older.find(|(_, contents)| has_data(contents)) else {
            return Some(Origin::FIRST);
        };
        let follows = positions(contents).all(|end| end.0 <= index && end.1 <= revision);
        let is_marked = |it| self.key(it).is_some() || self.peer_markers(it).next().is_some();
        if follows && (is_marked(timeline) || is_marked(*predecessor)) {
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

    /// Returns the timelines that a timeline's cluster has found at other peer addresses.
    pub fn found_elsewhere(&self, timeline: Timeline) -> BTreeSet<Timeline> {
        let origins = self.ancestry(timeline).into_iter().flat_map(|it| self.origins(it));
        origins.filter(|it| it.kind == Kind::Elsewhere).filter_map(|it| it.predecessor).collect()
    }

    /// Returns the timelines that may hold the past of a head, oldest first. An operator's
    /// acceptance also supersedes clusters that began later, such as a copy, and those are left
    /// out.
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

    /// Returns the last entry of a timeline if the timeline may have writes beyond a recovery
    /// point.
    pub fn end_beyond(&self, timeline: Timeline, point: &RecoveryPoint) -> Option<RaftIndex> {
        let contents = self.timelines.get(&timeline)?;
        let full_backups =
            contents.full_backups.keys().map(|full_backup| (full_backup.term, full_backup.index));
        let ends = full_backups.chain(contents.segments.keys().map(|it| (it.term, it.last)));
        let (term, end) = ends.max().filter(|end| *end > (point.term, point.index))?;
        // Each new leader adds one empty entry, and may have replaced the entries that were not
        // committed.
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

    /// Returns the timelines that `successors` lead back to through origins of the kinds that
    /// `follows` accepts.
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
    use super::{marker::KINDS, *};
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
    fn only_a_known_continuation_supersedes() {
        let old = timeline(1, 7);
        let new = timeline(2, 8);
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
            let index = RaftIndex(index);
            let committed = RaftIndex(committed);
            let point = RecoveryPoint { index, term: Term(term), committed, revision };
            catalog.end_beyond(old, &point).is_some()
        };
        assert!(!is_beyond(2, 9, 5, 5) && !is_beyond(2, 12, 12, 12) && !is_beyond(1, 8, 8, 9));
        assert!(is_beyond(2, 8, 8, 9) && is_beyond(1, 8, 8, 8) && is_beyond(1, 12, 5, 12));
    }

    #[test]
    fn origins_without_markers_are_inferred() {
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
