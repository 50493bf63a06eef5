//! Decides which timeline is this cluster's, by comparing the ends of the timelines with the Raft
//! log.
//!
//! The cluster ID is not enough: a member that restarts empty, a restored snapshot, a cloned
//! machine and a second cluster with the same flags all have the same one. A leader never competes
//! for a timeline. It writes the one that its own Raft log continues at its own addresses. If there
//! is none, it starts a new one, whose markers record its relation to the others
//! ([`crate::lineage`]).

use api::{ids::RaftIndex, raftpb::Entry};
use mutants::{Mutant, is_on};

use super::{
    Aspect, Shipper, Work,
    active::ActiveTimeline,
    calls::Call,
    compare::{End, Review, Verdict},
    member::Drain,
};
use crate::{
    lineage::{Fact, Kind, Marker, Origin},
    names::{Segment, Timeline},
};

/// The pause before a comparison that could not be decided is repeated.
const RETRY_MS: u64 = 500;

impl Shipper {
    /// Continues the review of a listing. It starts over after each entry that it had to read.
    pub(super) fn review(&mut self) {
        let Some(Review { began_ms, is_complete }) = self.comparisons.review else { return };
        if self.cx.calls.any(|call| matches!(call, Call::Compare { .. })) {
            return;
        }

        let written = self.active.as_ref().map(|active| active.timeline);
        self.identity.find_elsewhere(&self.cx.listing.catalog, self.cx.member.writes(), written);
        let Some(is_clean) = self.review_other_writers() else { return };
        let Some(is_decided) = self.review_timelines() else { return };
        self.comparisons.review = None;

        // If another cluster claims to supersede this one, which is still running, a new timeline
        // makes sure that a restore offers both.
        let is_claimed = self.identity.find_rivals(&self.cx.listing.catalog);
        if is_claimed && self.active.is_some() && self.cx.member.state.leads {
            self.renew();
        }
        self.safeguards.find_encrypted(
            &self.cx.listing.catalog,
            &self.identity,
            self.active.is_some(),
        );
        self.point.steadiness.is_behind = !is_decided;
        if !(is_clean && is_decided) && self.cx.member.writes() {
            self.retry_review();
        }

        if self.active.is_none() {
            self.determine_point(true);
            let yields = |it: Drain| it.is_yielding && self.cx.now_ms < it.yields_until_ms;
            if self.cx.member.drain.is_some_and(yields) {
                self.retry_review();
            } else if !self.cx.member.state.leads {
                self.cx.member.drain = None;
                self.cx.errors.stop_writing();
            } else if !is_complete {
                self.cx.list_now();
            } else if is_decided && self.safeguards.may_begin() {
                self.begin();
            }
        } else if is_clean && self.cx.member.state.leads {
            self.find_missing(began_ms);
            self.settle();
        }
    }

    pub(super) fn retry_review(&mut self) {
        self.cx.schedule.list_by(self.cx.now_ms + RETRY_MS);
    }

    /// Compares the segments that others have added to this timeline, because a clone of this
    /// cluster passes the comparison at the point where it was copied. Returns whether all match;
    /// `None` while reading.
    fn review_other_writers(&mut self) -> Option<bool> {
        let Some(active) = &self.active else { return Some(true) };
        let timeline = active.timeline;
        let contents = self.cx.listing.contents(timeline);
        let segments = contents.into_iter().flat_map(|contents| contents.segments.keys());
        let unknown: Vec<Segment> = segments.filter(|end| !active.knows(end)).copied().collect();

        let mut is_clean = true;
        for end in unknown {
            match self.compare(timeline, end.into()) {
                Verdict::Reading => return None,
                Verdict::Later => is_clean = false,
                Verdict::Same | Verdict::Purged => self.active.as_mut()?.learn(&end),
                Verdict::Foreign => {
                    self.leave();
                    return None;
                }
            }
        }
        Some(is_clean)
    }

    /// Joins the newest timeline that the Raft log continues. Returns whether every timeline could
    /// be judged; `None` while reading.
    fn review_timelines(&mut self) -> Option<bool> {
        let mut is_decided = true;
        let tips = self.cx.listing.catalog.tips().into_iter().rev();
        for tip in tips.filter(|tip| tip.cluster == self.identity.cluster).collect::<Vec<_>>() {
            let written = self.active.as_ref().map(|active| active.timeline);
            if written == Some(tip) {
                continue;
            }

            // If entries are missing that the WAL still has, they come first.
            let contents = self.cx.listing.contents(tip);
            let end = contents.and_then(|it| self.cx.open_end(tip, it).or_else(|| it.ends().pop()));
            let verdict = self.compare_timeline(tip, end);

            let is_older = written.is_some_and(|written| tip < written);
            match (verdict, end) {
                (Verdict::Reading, _) => return None,
                (Verdict::Later, _) => is_decided = false,
                (Verdict::Same, Some(end)) if !is_older => {
                    self.join(tip, &end);
                    if self.active.is_none() {
                        self.recognize_older(tip)?;
                        return Some(is_decided);
                    }
                }
                // Two leaders in a row can each start a timeline without seeing the other's.
                (Verdict::Same, _) => self.link(tip),
                (Verdict::Purged, _)
                    if is_older && self.identity.is_own(&self.cx.listing.catalog, tip) =>
                {
                    self.link(tip)
                }
                (Verdict::Purged | Verdict::Foreign, _) => {}
            }
        }
        Some(is_decided)
    }

    /// Has a follower compare the timelines before `joined` that no leader has linked to it yet.
    /// Its WAL may have lost their ends by the time that it leads. Returns `None` while reading.
    fn recognize_older(&mut self, joined: Timeline) -> Option<()> {
        let rejected = self.identity.rejected(&self.cx.listing.catalog);
        let mut older = self.cx.listing.catalog.tips();
        older.retain(|tip| {
            *tip < joined && tip.cluster == self.identity.cluster && !self.cx.member.writes()
        });
        older.retain(|tip| !self.identity.own.contains(tip) && !rejected.contains(tip));

        for tip in older {
            let contents = self.cx.listing.contents(tip);
            let end = contents.and_then(|it| it.ends().pop());
            match self.compare_timeline(tip, end) {
                Verdict::Reading => return None,
                Verdict::Same => self.link(tip),
                Verdict::Later | Verdict::Purged | Verdict::Foreign => {}
            }
        }
        Some(())
    }

    /// Compares the segment after which a timeline would be continued. A leader that has failed may
    /// have left later segments or a later full backup, and the Raft log must not contradict those,
    /// or the newest distinctive segment.
    fn compare_timeline(&mut self, timeline: Timeline, end: Option<Segment>) -> Verdict {
        let verdict = end.map_or(Verdict::Purged, |end| self.compare(timeline, end.into()));
        if !matches!(verdict, Verdict::Same | Verdict::Purged) || is_on(Mutant::LaterObjectsIgnored)
        {
            return verdict;
        }

        let contents = self.cx.listing.contents(timeline);
        let segment = contents.and_then(|it| it.ends().pop());
        let full_backup = self.cx.listing.newest_full_backup(timeline);
        let newest = [segment.map(End::from), full_backup.map(End::from)].into_iter().flatten();
        let later = newest.filter(|it| end.is_none_or(|end| end.last < it.last));

        // A follower that has joined would otherwise scan its WAL at each listing.
        let needs_proof = self.cx.member.writes() || self.hold == RaftIndex(0);
        let segments = contents.into_iter().flat_map(|it| it.segments.keys().copied());
        let proof =
            segments.filter(|it| needs_proof && it.is_distinctive()).max_by_key(|it| it.last);
        for entry in later.chain(proof.map(End::from)) {
            match self.compare(timeline, entry) {
                Verdict::Same | Verdict::Purged => {}
                other => return other,
            }
        }
        verdict
    }

    fn compare(&mut self, timeline: Timeline, end: End) -> Verdict {
        let has_joined = self.hold > RaftIndex(0);
        self.comparisons.compare(&mut self.cx, &mut self.identity, timeline, end, has_joined)
    }

    /// Follows a timeline that matches the Raft log, and writes it if this member may.
    fn join(&mut self, timeline: Timeline, end: &Segment) {
        if self.active.is_some() {
            let review = self.comparisons.review.take();
            self.leave();
            self.comparisons.review = review;
        }
        self.identity.follow(&self.cx.listing.catalog, timeline);
        self.hold = end.last;
        self.notes.forget_before(end.last);

        // A follower that stops leaves the uploads to a leader that has been seen to make them.
        let mut writes = self.cx.member.state.leads;
        if let Some(drain) = &mut self.cx.member.drain {
            let is_due =
                drain.has_led || end.term < self.cx.member.state.term && end.last < drain.to;
            drain.is_yielding = is_due && self.cx.now_ms < drain.yields_until_ms;
            writes = is_due && !drain.is_yielding;
        }

        // One secret key must be enough for a whole timeline, and without a key marker, its key
        // is unknown.
        let key = Marker { timeline, fact: Fact::Key(self.identity.key) };
        let catalog = &self.cx.listing.catalog;
        let is_closed = self.identity.closed == Some(timeline)
            || self.ends_with_full_backup(timeline) && !is_on(Mutant::FullBackupTrusted)
            || self.identity.key == 0 && self.safeguards.precedes_encrypted(catalog, timeline);
        if !writes || !catalog.markers.contains(&key) || is_closed {
            return;
        }

        self.active = Some(ActiveTimeline::resume(timeline, end, &self.cx.listing));
        // A leader is about to read the listed segments back, so the entries that they make
        // restorable do not count as lag. A former leader does not read them.
        let listed = catalog.timelines.get(&timeline).filter(|_| self.cx.member.state.leads);
        let reach = listed.and_then(|it| Some(it.reach(it.full_backups.keys().next_back()?.index)));
        self.point.commits.forget_through(reach.unwrap_or_default().min(end.last));
    }

    /// Whether no segment reaches the newest full backup. The storage may have lost that segment,
    /// or the full backup may have been published before it. Nothing then shows that the
    /// full backup holds this Raft log, so no entries may be added to it.
    fn ends_with_full_backup(&self, timeline: Timeline) -> bool {
        let listing = &self.cx.listing;
        let end = listing.contents(timeline).and_then(|it| it.ends().pop());
        end.map(|it| it.last) < listing.newest_full_backup(timeline).map(|it| it.index)
    }

    /// Makes the written timeline supersede an older one of the same Raft log.
    fn link(&mut self, older: Timeline) {
        self.identity.own.insert(older);
        if let Some(active) = &mut self.active {
            active.markers.add([Fact::Origin(Origin::of(Kind::Continued, older))]);
        }
    }

    /// Closes the timeline; a new one will continue it.
    pub(super) fn renew(&mut self) {
        self.identity.closed = self.identity.timeline;
        self.leave();
    }

    /// Starts a timeline with the last applied entry, so that its full backup is not before it and
    /// other members find an entry to compare.
    fn begin(&mut self) {
        if !self.cx.errors.may_try(Aspect::Wal, self.cx.now_ms) {
            return self.cx.list_soon();
        }

        let catalog = &self.cx.listing.catalog;
        let timeline = self.identity.next_timeline(catalog, self.cx.member.time_ms());
        let origins = self.identity.origins(catalog, self.cx.member.state.revision);
        let at = self.cx.member.state.applied.min(self.cx.member.state.readable);

        let is_fork = |origin: &Origin| {
            origin.kind != Kind::Continued
                && origin.predecessor.is_some_and(|it| it.cluster == self.identity.cluster)
        };
        if origins.iter().any(is_fork) && !is_on(Mutant::ForkSharesEntry) && !self.make_distinct(at)
        {
            return self.retry_review();
        }

        let work = Work::Read { from: at, to: at, bytes_max: 1 };
        self.cx.ask(Call::Begin { timeline, origins }, work);
    }

    /// Makes the Raft log differ from that of every other cluster, and returns whether it does so
    /// at the entry `at`. A copy has all entries of an idle original, and would continue any
    /// timeline that begins with one of them.
    fn make_distinct(&mut self, at: RaftIndex) -> bool {
        let last = self.cx.member.state.last;
        let shared = *self.shared.get_or_insert(last);
        if last <= shared {
            self.cx.calls.send(Work::Propose, self.cx.now_ms + self.cx.settings.request_ms);
        }
        shared < at
    }

    pub(super) fn begun(&mut self, timeline: Timeline, origins: &[Origin], entry: &Entry) {
        let mut active = ActiveTimeline::new(timeline, RaftIndex(entry.index.saturating_sub(1)));
        active.markers.add(origins.iter().copied().map(Fact::Origin));
        active.markers.add([Fact::Key(self.identity.key)]);

        // The WAL stays retained: until there is a full backup, the previous timeline may have to
        // continue.
        self.active = Some(active);
        self.identity.own.insert(timeline);
        self.identity.accepts = false;
        self.identity.timeline = Some(timeline);
        self.cx.counters.timelines += 1;
        self.full_backups.note_new_timeline();
        self.put_markers();
    }
}
