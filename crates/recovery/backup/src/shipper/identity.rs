//! A member's knowledge of which timelines belong to its cluster, and how a new one is related to
//! the others ([`crate::lineage`]).

use std::collections::{BTreeMap, BTreeSet};

use api::ids::{ClusterId, RaftIndex};
use mutants::{Mutant, is_on};

use crate::{
    catalog::Catalog,
    lineage::{Kind, Origin, RecoveryPoint},
    names::Timeline,
    succession::{Addresses, Installation},
};

#[derive(Debug, Default)]
pub(super) struct Identity {
    pub(super) cluster: ClusterId,
    /// The timeline that this member writes or follows.
    pub(super) timeline: Option<Timeline>,
    /// The last timeline that this member has followed or has seen itself write since it started.
    pub(super) proven: Option<Timeline>,
    /// The index of the last snapshot that has arrived, and the timeline that it named.
    pub(super) offered: Option<(RaftIndex, Timeline)>,
    /// Timelines that were shown to hold this Raft log.
    pub(super) own: BTreeSet<Timeline>,
    /// Timelines that were shown to hold entries of another Raft log.
    pub(super) foreign: BTreeSet<Timeline>,
    pub(super) addresses: Addresses,
    /// Timelines of clusters at other addresses.
    elsewhere: BTreeSet<Timeline>,
    /// A timeline of this cluster that must not be continued.
    pub(super) closed: Option<Timeline>,
    /// The clusters that this one was recovered from.
    pub(super) ancestors: Vec<ClusterId>,
    /// The recovery point of each ancestor. A stored ancestor may lack one.
    pub(super) points: BTreeMap<ClusterId, RecoveryPoint>,
    /// The fingerprint of the encryption keys.
    pub(super) key: u64,
    /// The operator wants the next timeline to supersede all others.
    pub(super) accepts: bool,
    /// The timelines that compete with this cluster's for the latest state.
    pub(super) rivals: Vec<Timeline>,
    /// See [`super::Status::other_timelines`].
    pub(super) others: Vec<(Timeline, i64)>,
}

impl Identity {
    pub(super) fn is_foreign(&self, timeline: &Timeline) -> bool {
        self.foreign.contains(timeline) || self.elsewhere.contains(timeline)
    }

    /// Finds the timelines of clusters at other addresses, which a cloned volume would continue by
    /// its Raft log alone. Only a member that `writes` compares addresses, because the membership
    /// of any other may be out of date.
    pub(super) fn find_elsewhere(
        &mut self,
        catalog: &Catalog,
        writes: bool,
        written: Option<Timeline>,
    ) {
        self.elsewhere = self.timeline.map(|own| catalog.found_elsewhere(own)).unwrap_or_default();
        if !writes {
            return;
        }

        // A stored marker may name the default of an unset flag instead of the stored addresses.
        let remembered = self.timeline.filter(|_| self.addresses.is_unknown);
        let mut kept = remembered.map(|own| catalog.ancestry(own)).unwrap_or_default();
        kept.extend(written);

        // The original may have begun another timeline since the one that its copy remembers.
        let voters = &self.addresses.voters;
        let others = catalog.tips().into_iter().chain(self.timeline);
        let apart = others
            .filter(|it| !kept.contains(it) && voters.has_marked(*it, catalog) == Some(false));
        let with_past = apart.flat_map(|it| catalog.ancestry(it));
        self.elsewhere.extend(with_past.filter(|it| voters.has_marked(*it, catalog) != Some(true)));
    }

    /// Returns the addresses that the current timeline must have peer markers for. Those of a
    /// timeline that the operator has overruled are free again.
    pub(super) fn addresses_to_mark(&self, catalog: &Catalog) -> Installation {
        let lineage = self.timeline.map(|own| catalog.lineage(own)).unwrap_or_default();
        self.addresses.to_mark(&(&self.elsewhere - &lineage), catalog)
    }

    /// Makes a timeline that matches the Raft log the current one.
    pub(super) fn follow(&mut self, catalog: &Catalog, timeline: Timeline) {
        self.own.insert(timeline);
        self.timeline = Some(timeline);
        self.proven = Some(timeline);
        self.elsewhere.extend(catalog.found_elsewhere(timeline));
        // After a rollback or a clone, the timeline that this member remembers has continued
        // without it.
        self.own = &self.own - &self.rejected(catalog);
    }

    /// The current timeline and those of this Raft log that it supersedes, oldest first.
    pub(super) fn own_lineage(&self, catalog: &Catalog) -> Vec<Timeline> {
        let lineage = self.timeline.into_iter().flat_map(|own| catalog.lineage(own));
        lineage.filter(|it| self.own.contains(it) && !self.is_foreign(it)).collect()
    }

    /// Whether a timeline holds this Raft log, or continues one that does.
    pub(super) fn is_own(&self, catalog: &Catalog, timeline: Timeline) -> bool {
        let lineage = catalog.lineage(timeline);
        let current = self.timeline.map(|own| catalog.lineage(own)).unwrap_or_default();
        // A timeline of another Raft log can share an ancestor with this cluster's.
        !self.is_foreign(&timeline)
            && !lineage.is_disjoint(&self.own)
            && self.rejected(catalog).intersection(&lineage).all(|other| current.contains(other))
    }

    /// The timelines that a leader of this cluster did not recognize as its own when it started a
    /// new one.
    pub(super) fn rejected(&self, catalog: &Catalog) -> BTreeSet<Timeline> {
        let current = self.timeline.map(|own| catalog.lineage(own)).unwrap_or_default();
        let origins = current.into_iter().flat_map(|timeline| catalog.origins(timeline));
        let origins = origins
            .filter(|origin| matches!(origin.kind, Kind::Reset | Kind::Diverged | Kind::Elsewhere));
        origins.filter_map(|origin| origin.predecessor).collect()
    }

    /// Updates the rivals, and returns whether one of them claims to supersede this cluster's
    /// timeline.
    pub(super) fn find_rivals(&mut self, catalog: &Catalog) -> bool {
        let Some(own) = self.timeline else {
            self.note_others(catalog, &catalog.heads());
            return false;
        };

        let lineage = catalog.lineage(own);
        let is_successor = |head: &Timeline| {
            head.cluster == self.cluster
                && !self.is_foreign(head)
                && catalog.lineage(*head).contains(&own)
        };
        let mut rivals = catalog.heads();
        rivals.retain(|head| !lineage.contains(head) && !is_successor(head));
        self.note_others(catalog, &rivals);
        self.rivals = rivals;
        self.rivals.iter().any(|rival| catalog.lineage(*rival).contains(&own))
    }

    /// Returns the oldest rival of which nothing shows that it holds another Raft log.
    pub(super) fn undecided_rival(&self, catalog: &Catalog) -> Option<Timeline> {
        self.rivals.iter().copied().find(|rival| self.is_undecided(catalog, *rival))
    }

    fn is_undecided(&self, catalog: &Catalog, rival: Timeline) -> bool {
        rival.cluster == self.cluster
            && !self.is_foreign(&rival)
            && matches!(self.recorded_relation(catalog, rival), None | Some(Kind::Diverged))
    }

    /// Returns what this cluster has recorded about an older timeline when it began one.
    fn recorded_relation(&self, catalog: &Catalog, older: Timeline) -> Option<Kind> {
        let own = self.timeline.map(|own| catalog.lineage(own)).unwrap_or_default();
        let mut origins = own.into_iter().flat_map(|timeline| catalog.origins(timeline));
        origins.find(|origin| origin.predecessor == Some(older)).map(|origin| origin.kind)
    }

    fn note_others(&mut self, catalog: &Catalog, timelines: &[Timeline]) {
        let describe = |it: &Timeline| (*it, catalog.last_revision(*it));
        self.others = timelines.iter().map(describe).collect();
    }

    pub(super) fn describe_rival(&self, catalog: &Catalog, rival: Timeline) -> String {
        let why = match self.recorded_relation(catalog, rival) {
            Some(Kind::Behind) => "has writes that this cluster lost when it was recovered",
            Some(Kind::Elsewhere) => {
                "was written at other peer URLs, so one cluster is a copy of the other, or this \
                 cluster has moved"
            }
            _ if rival.cluster != self.cluster => "belongs to a cluster with another ID",
            Some(Kind::Reset) => {
                "was ahead of this cluster, so either a second cluster with the same ID has \
                 written it, or this one has lost its data or was restored from a snapshot"
            }
            _ if self.is_undecided(catalog, rival) => {
                "has this cluster's ID, but this member cannot tell whether it holds this \
                 cluster's past or other data"
            }
            _ => "belongs to another cluster with the same ID",
        };
        format!("timeline {rival}, at revision {}, {why}", catalog.last_revision(rival))
    }

    /// Returns a name that sorts after those of all existing timelines.
    pub(super) fn next_timeline(&self, catalog: &Catalog, time_ms: u64) -> Timeline {
        let marked = catalog.markers.last().map(|marker| marker.timeline);
        let newest = catalog.timelines.keys().next_back().copied().max(marked);
        let named = catalog.tips().into_iter().filter_map(|it| catalog.successor(it, self.cluster));
        let newest = newest.max(named.max());
        let after_ms = newest.max(self.timeline).map_or(0, |newest| newest.start_ms + 1);

        // After a timeline that is dated in the future, two clusters must not both choose the next
        // name.
        let start_ms = if time_ms < after_ms { after_ms + time_ms % 4096 } else { time_ms };
        Timeline { start_ms, cluster: self.cluster }
    }

    /// How a new timeline that starts at `revision` is related to the existing ones.
    pub(super) fn origins(&self, catalog: &Catalog, revision: i64) -> Vec<Origin> {
        let mut older = catalog.tips();
        let is_alone = |cluster| older.iter().filter(|tip| tip.cluster == cluster).count() == 1;
        // If an ancestor has several timelines, only the operator can choose the one to supersede.
        let is_recovered = |cluster| {
            self.ancestors.contains(&cluster)
                && is_alone(cluster)
                && older.iter().all(|tip| tip.cluster != self.cluster)
        };
        let recovered: Vec<Timeline> =
            older.iter().copied().filter(|tip| is_recovered(tip.cluster)).collect();

        let last = self.timeline.filter(|last| catalog.markers_of(*last).next().is_some());
        older.extend(last.filter(|last| !older.contains(last)));
        let kind = |it| self.relation(catalog, it, recovered.contains(&it), revision);
        let origins: Vec<Origin> = older.into_iter().map(|it| Origin::of(kind(it), it)).collect();
        if origins.is_empty() { vec![Origin::FIRST] } else { origins }
    }

    fn relation(
        &self,
        catalog: &Catalog,
        timeline: Timeline,
        is_ancestor: bool,
        revision: i64,
    ) -> Kind {
        let is_same_id = timeline.cluster == self.cluster;
        let is_elsewhere = self.elsewhere.contains(&timeline);

        if is_same_id && (self.is_own(catalog, timeline) || is_on(Mutant::AnyTimelineSuperseded)) {
            Kind::Continued
        } else if is_ancestor && !self.lacks_writes_of(catalog, timeline) && !is_elsewhere {
            Kind::Recovered
        } else if self.accepts {
            Kind::Accepted
        } else if !is_same_id && catalog.successor(timeline, self.cluster).is_some() {
            Kind::Restored
        } else if is_elsewhere && (is_same_id || is_ancestor) {
            Kind::Elsewhere
        } else if is_ancestor {
            Kind::Behind
        } else if !is_same_id {
            Kind::Unrelated
        } else if revision < catalog.last_revision(timeline) {
            Kind::Reset
        } else {
            Kind::Diverged
        }
    }

    /// Whether an ancestor's timeline has writes that the recovery has dropped. It may be their
    /// only copy, so it is not superseded until an operator agrees. An ancestor without a recovery
    /// point was overruled.
    fn lacks_writes_of(&self, catalog: &Catalog, timeline: Timeline) -> bool {
        let points = &self.points;
        points
            .get(&timeline.cluster)
            .map_or(!points.is_empty(), |point| catalog.end_beyond(timeline, point).is_some())
    }
}
