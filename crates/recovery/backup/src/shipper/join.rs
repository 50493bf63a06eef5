//! Decides which timeline is this cluster's, by comparing the ends of the timelines with the Raft
//! log.
//!
//! The cluster ID is not enough: a member that restarts empty, a restored snapshot, a cloned
//! machine and a second cluster with the same flags all have the same one. A leader never competes
//! for a timeline. It writes the one that its own Raft log continues. If there is none, it starts a
//! new one, whose markers record its relation to the others ([`crate::lineage`]).

use std::collections::{BTreeMap, BTreeSet};

use api::{
    ids::{ClusterId, RaftIndex},
    raftpb::Entry,
};
use mutants::{Mutant, is_on};

use super::{
    Aspect, Request, Shipper, Work,
    active::{ActiveTimeline, joint_of},
    calls::Call,
};
use crate::{
    lineage::{Fact, Kind, Marker, Origin, RecoveryPoint},
    names::{Segment, Timeline},
    segment::Joint,
    succession::Installation,
};

/// The state of the Raft log is certain to be newer than a listing after this time.
const STALE_MS: u64 = 300;
/// The pause before a comparison that could not be decided is repeated.
const RETRY_MS: u64 = 500;

/// This member's knowledge of which timelines belong to its cluster.
#[derive(Debug, Default)]
pub(super) struct Identity {
    /// Timelines that were shown to hold this Raft log.
    pub(super) own: BTreeSet<Timeline>,
    /// Timelines that were shown to hold entries of another Raft log.
    pub(super) foreign: BTreeSet<Timeline>,
    pub(super) addresses: Installation,
    /// Timelines of clusters at other addresses.
    pub(super) elsewhere: BTreeSet<Timeline>,
    /// A timeline of this cluster that must not be continued.
    closed: Option<Timeline>,
    /// For timelines that are ahead of the Raft log: their last entry, and since when (in
    /// `led_ms`).
    pub(super) doubts: BTreeMap<Timeline, (RaftIndex, u64)>,
    /// The clusters that this one was recovered from.
    pub(super) ancestors: Vec<ClusterId>,
    /// The recovery point of each ancestor. Recoveries by earlier releases have no record.
    points: BTreeMap<ClusterId, RecoveryPoint>,
    /// The fingerprint of the encryption keys.
    pub(super) key: u64,
    /// The operator wants the next timeline to supersede all others.
    pub(super) accepts: bool,
    /// The timelines that compete with this cluster's for the latest state.
    pub(super) rivals: Vec<Timeline>,
}

impl Identity {
    pub(super) fn is_foreign(&self, timeline: &Timeline) -> bool {
        self.foreign.contains(timeline) || self.elsewhere.contains(timeline)
    }
}

/// A listing that is being compared with the Raft log, one entry at a time.
#[derive(Debug)]
pub(super) struct Review {
    began_ms: u64,
    is_complete: bool,
    matched: BTreeSet<(Timeline, Segment)>,
}

impl Review {
    pub(super) fn new(began_ms: u64, is_complete: bool) -> Review {
        Review { began_ms, is_complete, matched: BTreeSet::new() }
    }
}

/// How the last entry of a segment compares with the Raft log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Same,
    Foreign,
    /// The WAL no longer has the entry.
    Purged,
    /// The Raft log does not have the entry yet.
    Later,
    Reading,
}

impl Shipper {
    /// Sets how much of each ancestor's Raft log the recoveries that led to this cluster have kept.
    pub fn with_recovery_points(mut self, points: BTreeMap<ClusterId, RecoveryPoint>) -> Shipper {
        self.identity.points = points;
        self
    }

    /// Continues the review of a listing. It starts over after each entry that it had to read.
    pub(super) fn review(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        let Some(Review { began_ms, is_complete, .. }) = self.review else { return };
        if self.calls.any(|call| matches!(call, Call::Compare { .. })) {
            return;
        }
        self.find_elsewhere();
        let Some(is_clean) = self.review_other_writers(now_ms, out) else { return };
        let Some(is_decided) = self.review_timelines(now_ms, out) else { return };
        self.review = None;
        self.find_rivals();
        self.find_encrypted();
        self.safeguards.is_behind = !is_decided;
        if !(is_clean && is_decided) && self.writes() {
            self.retry_review(now_ms);
        }
        if self.active.is_none() {
            self.determine_point(true);
            if !self.state.leads {
                self.drain = None;
                self.errors.stop_writing();
            } else if !is_complete {
                self.list_at_ms = now_ms;
            } else if is_decided && self.may_begin() {
                self.begin(now_ms, out);
            }
        } else if is_clean && self.state.leads {
            self.find_missing(began_ms, now_ms, out);
            self.settle(now_ms, out);
        }
    }

    fn find_elsewhere(&mut self) {
        let catalog = &self.listing.catalog;
        let written = self.active.as_ref().map(|active| active.timeline);
        let mut tips = catalog.tips();
        tips.retain(|tip| {
            self.writes()
                && Some(*tip) != written
                && self.identity.addresses.has_marked(*tip, catalog) == Some(false)
        });
        self.identity.elsewhere = tips.into_iter().collect();
        self.identity
            .elsewhere
            .extend(self.status.timeline.into_iter().flat_map(|own| catalog.found_elsewhere(own)));
    }

    pub(super) fn retry_review(&mut self, now_ms: u64) {
        self.list_at_ms = self.list_at_ms.min(now_ms + RETRY_MS);
    }

    /// Compares the segments that others have added to this timeline, because a clone of this
    /// cluster passes the comparison at the point where it was copied. Returns whether all match;
    /// `None` while reading.
    fn review_other_writers(&mut self, now_ms: u64, out: &mut Vec<Request>) -> Option<bool> {
        let Some(active) = &self.active else { return Some(true) };
        let timeline = active.timeline;
        let contents = self.listing.catalog.timelines.get(&timeline);
        let segments = contents.into_iter().flat_map(|contents| contents.segments.keys());
        let unknown: Vec<Segment> = segments.filter(|end| !active.knows(end)).copied().collect();
        let mut is_clean = true;
        for end in unknown {
            match self.compare(timeline, end, now_ms, out) {
                Verdict::Reading => return None,
                Verdict::Later => is_clean = false,
                Verdict::Same | Verdict::Purged => self.active.as_mut()?.learn(&end),
                Verdict::Foreign => {
                    self.leave(now_ms);
                    return None;
                }
            }
        }
        Some(is_clean)
    }

    /// Joins the newest timeline that the Raft log continues. Returns whether every timeline could
    /// be judged; `None` while reading.
    fn review_timelines(&mut self, now_ms: u64, out: &mut Vec<Request>) -> Option<bool> {
        let mut is_decided = true;
        let tips = self.listing.catalog.tips().into_iter().rev();
        for tip in tips.filter(|tip| tip.cluster == self.cluster).collect::<Vec<_>>() {
            let written = self.active.as_ref().map(|active| active.timeline);
            if written == Some(tip) {
                continue;
            }
            // If entries are missing that the WAL still has, they come first.
            let contents = self.listing.catalog.timelines.get(&tip);
            let end = contents.and_then(|it| self.open_end(tip, it).or_else(|| it.ends().pop()));
            let verdict = end.map_or(Verdict::Purged, |end| self.compare(tip, end, now_ms, out));
            let is_older = written.is_some_and(|written| tip < written);
            match (verdict, end) {
                (Verdict::Reading, _) => return None,
                (Verdict::Later, _) => is_decided = false,
                (Verdict::Same, Some(end)) if !is_older => {
                    self.join(tip, &end, now_ms);
                    if self.active.is_none() {
                        self.recognize_older(tip, now_ms, out)?;
                        return Some(is_decided);
                    }
                }
                // Two leaders in a row can each start a timeline without seeing the other's.
                (Verdict::Same, _) => self.link(tip),
                (Verdict::Purged, _) if is_older && self.is_own(tip) => self.link(tip),
                (Verdict::Purged | Verdict::Foreign, _) => {}
            }
        }
        Some(is_decided)
    }

    /// Has a follower compare the timelines before `joined` that no leader has linked to it yet.
    /// Its WAL may have lost their ends by the time that it leads. Returns `None` while reading.
    fn recognize_older(
        &mut self,
        joined: Timeline,
        now_ms: u64,
        out: &mut Vec<Request>,
    ) -> Option<()> {
        let mut older = self.listing.catalog.tips();
        older.retain(|tip| *tip < joined && tip.cluster == self.cluster && !self.writes());
        older.retain(|tip| !self.identity.own.contains(tip) && !self.rejected().contains(tip));
        for tip in older {
            let contents = self.listing.catalog.timelines.get(&tip);
            let Some(end) = contents.and_then(|it| it.ends().pop()) else { continue };
            match self.compare(tip, end, now_ms, out) {
                Verdict::Reading => return None,
                Verdict::Same => self.link(tip),
                Verdict::Later | Verdict::Purged | Verdict::Foreign => {}
            }
        }
        Some(())
    }

    fn compare(
        &mut self,
        timeline: Timeline,
        end: Segment,
        now_ms: u64,
        out: &mut Vec<Request>,
    ) -> Verdict {
        let state = self.state;
        let is_matched = |review: &Review| review.matched.contains(&(timeline, end));
        if self.identity.is_foreign(&timeline) {
            return Verdict::Foreign;
        } else if self.review.as_ref().is_some_and(is_matched) {
            return Verdict::Same;
        } else if end.last < state.first {
            // A follower of an idle cluster may have received everything as a snapshot.
            let is_current = !self.writes()
                && (end.last, end.term) == (state.committed, state.term)
                && end.revision <= state.revision
                && self.listing.catalog.tips() == [timeline];
            return if is_current { Verdict::Same } else { Verdict::Purged };
        } else if end.last <= state.readable {
            // Finding an entry means scanning a WAL file. A follower writes nothing, so it relies
            // on its leader for a timeline that it has compared before.
            let is_known = self.hold > RaftIndex(0) && self.status.timeline == Some(timeline);
            if !self.writes() && is_known && end.term == state.term {
                return Verdict::Same;
            }
            let work = Work::Read { from: end.last, to: end.last, bytes_max: 1 };
            let deadline_ms = now_ms + self.settings.request_ms;
            self.calls.ask(Call::Compare { timeline, end }, work, deadline_ms, out);
            return Verdict::Reading;
        } else if end.last <= state.committed || !state.leads {
            return Verdict::Later;
        }
        // A leader has every committed entry of its own and earlier terms. Others can only come
        // from a newer leader, and then this one is about to step down.
        let is_impossible =
            end.term < state.term || end.term == state.term && end.last > state.last;
        let doubt = self.identity.doubts.entry(timeline).or_default();
        if doubt.0 <= state.committed {
            *doubt = (end.last, self.led_ms);
        }
        if self.led_ms - doubt.1 < if is_impossible { STALE_MS } else { self.settings.doubt_ms } {
            return Verdict::Later;
        }
        self.identity.foreign.insert(timeline);
        Verdict::Foreign
    }

    /// Compares the end of a segment with the Raft log's entry at that index.
    pub(super) fn compared(&mut self, timeline: Timeline, end: Segment, entry: &Entry) {
        if !Joint::of(entry).fits(&joint_of(&end)) && !is_on(Mutant::HistoryJoinedUnproven) {
            self.identity.foreign.insert(timeline);
        } else if let Some(review) = &mut self.review {
            review.matched.insert((timeline, end));
        }
    }

    pub(super) fn purged(&mut self, index: RaftIndex) {
        self.first = self.first.max(index.next());
        self.state.first = self.state.first.max(self.first);
    }

    /// Follows a timeline that matches the Raft log, and writes it if this member may.
    fn join(&mut self, timeline: Timeline, end: &Segment, now_ms: u64) {
        if self.active.is_some() {
            let review = self.review.take();
            self.leave(now_ms);
            self.review = review;
        }
        self.identity.own.insert(timeline);
        self.status.timeline = Some(timeline);
        self.identity.elsewhere.extend(self.listing.catalog.found_elsewhere(timeline));
        // After a rollback or a clone, the timeline that this member remembers has continued
        // without it.
        for other in self.rejected() {
            self.identity.own.remove(&other);
        }
        self.hold = end.last;
        self.notes.forget_before(end.last);
        // A follower that stops leaves the uploads to a leader that has been seen to make them.
        let writes =
            self.drain.map_or(self.state.leads, |it| it.has_led || end.term < self.state.term);
        // One secret key must be enough for a whole timeline, and that of an earlier release is
        // unknown.
        let key = Marker { timeline, fact: Fact::Key(self.identity.key) };
        let catalog = &self.listing.catalog;
        let is_closed = self.identity.closed == Some(timeline)
            || self.identity.key == 0 && self.precedes_encrypted(timeline);
        if writes && catalog.markers.contains(&key) && !is_closed {
            let mut active = ActiveTimeline::resume(timeline, end, catalog);
            active.presumed = self.presumed(timeline);
            self.active = Some(active);
            // A leader is about to read the listed segments back, so the entries that they make
            // restorable do not count as lag. A former leader does not read them.
            let listed = catalog.timelines.get(&timeline).filter(|_| self.state.leads);
            let reach =
                listed.and_then(|it| Some(it.reach(it.full_backups.keys().next_back()?.index)));
            self.commits.forget_through(reach.unwrap_or_default().min(end.last));
        }
    }

    /// Makes the written timeline supersede an older one of the same Raft log.
    fn link(&mut self, older: Timeline) {
        self.identity.own.insert(older);
        if let Some(active) = &mut self.active {
            let fact = Fact::Origin(Origin::of(Kind::Continued, older));
            active.markers.insert(Marker { timeline: active.timeline, fact });
        }
    }

    /// Whether a timeline holds this Raft log, or continues one that does.
    pub(super) fn is_own(&self, timeline: Timeline) -> bool {
        let catalog = &self.listing.catalog;
        let lineage = catalog.lineage(timeline);
        let current = self.status.timeline.map(|own| catalog.lineage(own)).unwrap_or_default();
        // A timeline of another Raft log can share an ancestor with this cluster's.
        !self.identity.is_foreign(&timeline)
            && !lineage.is_disjoint(&self.identity.own)
            && self.rejected().intersection(&lineage).all(|other| current.contains(other))
    }

    /// The timelines that a leader of this cluster did not recognize as its own when it started a
    /// new one.
    fn rejected(&self) -> BTreeSet<Timeline> {
        let catalog = &self.listing.catalog;
        let current = self.status.timeline.map(|own| catalog.lineage(own)).unwrap_or_default();
        let origins = current.into_iter().flat_map(|timeline| catalog.origins(timeline));
        let origins = origins
            .filter(|origin| matches!(origin.kind, Kind::Reset | Kind::Diverged | Kind::Elsewhere));
        origins.filter_map(|origin| origin.predecessor).collect()
    }

    /// Closes the timeline; a new one will continue it.
    pub(super) fn renew(&mut self, now_ms: u64) {
        self.identity.closed = self.status.timeline;
        self.leave(now_ms);
    }

    fn find_rivals(&mut self) {
        let catalog = &self.listing.catalog;
        let Some(own) = self.status.timeline else {
            return self.note_other_timelines(&catalog.heads());
        };
        let lineage = catalog.lineage(own);
        let is_successor = |head: &Timeline| {
            head.cluster == self.cluster
                && !self.identity.is_foreign(head)
                && catalog.lineage(*head).contains(&own)
        };
        let mut rivals = catalog.heads();
        rivals.retain(|head| !lineage.contains(head) && !is_successor(head));
        // Another cluster claims to supersede this one, which is still running. A new timeline
        // makes sure that a restore offers both.
        let is_claimed = rivals.iter().any(|rival| catalog.lineage(*rival).contains(&own));
        self.note_other_timelines(&rivals);
        self.identity.rivals = rivals;
        if is_claimed && self.active.is_some() && self.state.leads {
            self.renew(self.tick_ms);
        }
    }

    /// Starts a timeline with the last applied entry, so that its full backup is not before it and
    /// other members find an entry to compare.
    fn begin(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        if !self.errors.may_try(Aspect::Wal, now_ms) {
            return self.list_soon();
        }
        let catalog = &self.listing.catalog;
        let marked = catalog.markers.last().map(|marker| marker.timeline);
        let newest = catalog.timelines.keys().next_back().copied().max(marked);
        let named = catalog.tips().into_iter().filter_map(|it| catalog.successor(it, self.cluster));
        let newest = newest.max(named.max());
        let after_ms = newest.max(self.status.timeline).map_or(0, |newest| newest.start_ms + 1);
        // After a timeline that is dated in the future, two clusters must not both choose the next
        // name.
        let time_ms = self.time_ms();
        let start_ms = if time_ms < after_ms { after_ms + time_ms % 4096 } else { time_ms };
        let timeline = Timeline { start_ms, cluster: self.cluster };
        let at = self.state.applied.min(self.state.readable);
        let work = Work::Read { from: at, to: at, bytes_max: 1 };
        let call = Call::Begin { timeline, origins: self.origins() };
        self.calls.ask(call, work, now_ms + self.settings.request_ms, out);
    }

    /// How a new timeline is related to the existing ones.
    fn origins(&self) -> Vec<Origin> {
        let catalog = &self.listing.catalog;
        let mut older = catalog.tips();
        let is_alone = |cluster| older.iter().filter(|tip| tip.cluster == cluster).count() == 1;
        // If an ancestor has several timelines, only the operator can choose the one to supersede.
        let is_recovered = |cluster| {
            self.identity.ancestors.contains(&cluster)
                && is_alone(cluster)
                && older.iter().all(|tip| tip.cluster != self.cluster)
        };
        let recovered: Vec<Timeline> =
            older.iter().copied().filter(|tip| is_recovered(tip.cluster)).collect();
        let last = self.status.timeline.filter(|last| catalog.markers_of(*last).next().is_some());
        older.extend(last.filter(|last| !older.contains(last)));
        let kind = |timeline: Timeline| {
            let is_same_id = timeline.cluster == self.cluster;
            let is_elsewhere = self.identity.elsewhere.contains(&timeline);
            if is_same_id && (self.is_own(timeline) || is_on(Mutant::AnyTimelineSuperseded)) {
                Kind::Continued
            } else if recovered.contains(&timeline)
                && !self.lacks_writes_of(timeline)
                && !is_elsewhere
            {
                Kind::Recovered
            } else if self.identity.accepts {
                Kind::Accepted
            } else if !is_same_id && catalog.successor(timeline, self.cluster).is_some() {
                Kind::Restored
            } else if is_elsewhere && (is_same_id || recovered.contains(&timeline)) {
                Kind::Elsewhere
            } else if recovered.contains(&timeline) {
                Kind::Behind
            } else if !is_same_id {
                Kind::Unrelated
            } else if self.state.revision < catalog.last_revision(timeline) {
                Kind::Reset
            } else {
                Kind::Diverged
            }
        };
        let origins: Vec<Origin> = older.into_iter().map(|it| Origin::of(kind(it), it)).collect();
        if origins.is_empty() { vec![Origin::FIRST] } else { origins }
    }

    /// Whether an ancestor's timeline has writes that the recovery has dropped. It may be their
    /// only copy, so it is not superseded until an operator agrees. An ancestor without a recovery
    /// point was overruled.
    fn lacks_writes_of(&self, timeline: Timeline) -> bool {
        let points = &self.identity.points;
        points.get(&timeline.cluster).map_or(!points.is_empty(), |point| {
            self.listing.catalog.end_beyond(timeline, point).is_some()
        })
    }

    pub(super) fn begun(
        &mut self,
        timeline: Timeline,
        origins: &[Origin],
        entry: &Entry,
        now_ms: u64,
        out: &mut Vec<Request>,
    ) {
        let facts = origins.iter().copied().map(Fact::Origin).chain([Fact::Key(self.identity.key)]);
        let markers = facts.map(|fact| Marker { timeline, fact }).collect();
        // The WAL stays retained: until there is a full backup, the previous timeline may have to
        // continue.
        self.active =
            Some(ActiveTimeline::new(timeline, RaftIndex(entry.index.saturating_sub(1)), markers));
        self.identity.own.insert(timeline);
        self.identity.accepts = false;
        self.status.timeline = Some(timeline);
        self.status.timelines += 1;
        self.full_backup_at_ms = 0;
        self.put_markers(now_ms, out);
    }
}
