//! The leader's background work: merging, deleting and verifying. Each has at most one request in
//! flight, and none waits for another.
//!
//! A merge has three steps: the parts are stored as one segment, that segment is read back, and the
//! parts that it covers are deleted. Each step is derived from a listing, so that a new leader can
//! continue at any of them.

use std::collections::{BTreeSet, VecDeque};

use api::ids::RaftIndex;
use mutants::{Mutant, is_on};

use super::{
    Aspect, Request, Settings, Shipper, Work, calls::Call, clock::TOLERANCE_MS, listing::Layers,
};
use crate::{
    lineage::Marker,
    merge,
    names::{Object, Segment, Timeline},
    plan::Target,
    retention,
};

/// The most objects that one request deletes, and the most while deletions are failing.
const DELETE_MAX: usize = 1000;
const DELETE_PROBE: usize = 8;
/// The time allowed for each deletion.
const DELETE_MS: u64 = 20;

#[derive(Debug, Default)]
pub(super) struct Upkeep {
    /// The whole prefix was listed since retention last ran.
    pub(super) is_audited: bool,
    /// The last listing showed all markers that the lineage needs.
    pub(super) is_marked: bool,
    /// The next listing must include the segments from this entry on; 0 includes the full backups.
    pub(super) changed: Option<RaftIndex>,
    /// Objects that wait to be deleted because others cover them, and because of their age.
    pub(super) covered: VecDeque<String>,
    expired: VecDeque<String>,
    /// Locked objects are not tried again before this time.
    locked_until_ms: u64,
    /// When the last merge of downloaded segments finished.
    merged_ms: Option<u64>,
    /// The first and last entry of the last merge, and when it started.
    last_merge: Option<((RaftIndex, RaftIndex), u64)>,
    /// No merge starts before this time, so that storage that corrupts every result is not flooded.
    pub(super) merge_at_ms: u64,
    /// The objects that a running verification reads.
    pinned: BTreeSet<String>,
    /// No verification starts before this time, even if the marker of the last one is lost.
    verify_at_ms: u64,
    /// The names of all segments that this member has found corrupt. A deletion can take effect
    /// long after it was sent, so a segment that is stored again under such a name does not replace
    /// its parts.
    pub(super) condemned: BTreeSet<(Timeline, Segment)>,
}

impl Upkeep {
    /// Drops the work on a timeline that is no longer written.
    pub(super) fn leave(&mut self) {
        let condemned = std::mem::take(&mut self.condemned);
        *self = Upkeep { verify_at_ms: self.verify_at_ms, condemned, ..Upkeep::default() };
    }
}

impl Shipper {
    pub(super) fn start_upkeep(&mut self, layers: &Layers, now_ms: u64, out: &mut Vec<Request>) {
        let Some(active) = self.active.as_ref().filter(|_| self.state.leads && !self.is_stopping)
        else {
            return;
        };
        let timeline = active.timeline;
        let may_delete = self.upkeep.locked_until_ms <= now_ms;
        // Nothing is deleted before this member has read what replaces it.
        let replaces = |it: &Segment| {
            layers.covering.contains(it)
                || self.listing.corrupt.keys().any(|(of, corrupt)| {
                    *of == timeline && it.first <= corrupt.last && corrupt.first <= it.last
                })
        };
        let is_unread =
            |it: &Segment| it.last <= active.presumed && !active.read.contains(it) && replaces(it);
        let unread = self.batch(layers.outer.iter().filter(|(it, _)| is_unread(it)));
        if may_delete && self.errors.get(Aspect::Delete).is_none() {
            self.copy(Call::ReadMerged, &unread, now_ms, out);
        }
        self.merge(timeline, layers, now_ms, out);
        self.verify(timeline, now_ms, out);
        self.retain(timeline);
        if may_delete && self.upkeep.covered.is_empty() && !self.calls.has(Aspect::Delete) {
            self.upkeep.covered = self.redundant(timeline, layers);
        }
        self.delete(now_ms, out);
        self.forget_obsolete_errors(now_ms);
    }

    /// Clears the error of an operation that has long had nothing to retry, and so cannot succeed
    /// either.
    fn forget_obsolete_errors(&mut self, now_ms: u64) {
        use Aspect::{Delete, MergeNewest, MergeStored, ReadMerged, Segment, Wal};
        for aspect in [Wal, Segment, MergeNewest, MergeStored, ReadMerged, Delete] {
            let Settings { audit_ms, follow_ms, cut_ms, .. } = self.settings;
            let interval_ms = if aspect == Delete { audit_ms } else { follow_ms + cut_ms };
            if !self.calls.has(aspect) {
                self.errors.expire(aspect, now_ms.saturating_sub(2 * interval_ms));
            }
        }
    }

    fn merge(&mut self, timeline: Timeline, layers: &Layers, now_ms: u64, out: &mut Vec<Request>) {
        // An older listing cannot show the result of the last merge.
        if self.upkeep.merged_ms > self.listed_ms || now_ms < self.upkeep.merge_at_ms {
            return;
        }
        let mut segments = self.confirmed_prefix(layers);
        let run = loop {
            let Some(run) = merge::choose(segments, &self.settings.merge) else { return };
            let parts: Vec<Segment> = segments[run.clone()].iter().map(|(it, _)| *it).collect();
            // Objects are never overwritten, so a corrupt result must be deleted before it is made
            // again.
            match merge::name(&parts) {
                Some(name) if self.listing.corrupt.contains_key(&(timeline, name)) => {
                    segments = &segments[run.end - 1..];
                }
                _ => break run,
            }
        };
        // The result of a merge may be listed late.
        let ends = (segments[run.start].0.first, segments[run.end - 1].0.last);
        let is_repeat =
            |(last, at_ms): (_, u64)| last == ends && now_ms < at_ms + self.settings.late_ms;
        if !self.upkeep.last_merge.is_some_and(is_repeat) && !self.calls.has(Aspect::MergeStored) {
            self.upkeep.last_merge = Some((ends, now_ms));
            self.copy(Call::MergeStored, &segments[run], now_ms, out);
        }
    }

    pub(super) fn merged(&mut self, parts: &[Segment], now_ms: u64, out: &mut Vec<Request>) {
        self.status.merged += parts.len() as u64;
        let first = parts.first().map(|part| part.first);
        self.upkeep.changed = self.upkeep.changed.into_iter().chain(first).min();
        self.upkeep.merged_ms = Some(now_ms);
        self.list_at_ms = now_ms;
        if let Some(active) = self.active.as_ref().filter(|_| is_on(Mutant::PartsDeletedUnverified))
        {
            let names =
                parts.iter().map(|part| Object::Segment(active.timeline, *part).to_string());
            self.upkeep.covered.extend(names);
            self.delete(now_ms, out);
        }
    }

    /// Returns the segments whose entries are safe elsewhere.
    fn redundant(&self, timeline: Timeline, layers: &Layers) -> VecDeque<String> {
        let Some(active) = &self.active else { return VecDeque::new() };
        let covered = layers.covered.iter().filter(|(_, by)| {
            active.read.contains(by) && !self.upkeep.condemned.contains(&(timeline, *by))
        });
        // A corrupt segment may have intact parts, so it stays until others or the WAL have all its
        // entries.
        let is_replaced = |corrupt: &Segment| {
            let read = layers.outer.iter().map(|(it, _)| it).filter(|it| active.read.contains(it));
            let next = read.fold(corrupt.first, |next, it| match it.first <= next {
                true => next.max(it.last.next()),
                false => next,
            });
            next > corrupt.last
                || self.hold().is_some_and(|hold| hold < next) && self.state.first <= next && {
                    // Uploading it again may need its name.
                    active.next() > corrupt.last && self.puts.is_empty()
                }
        };
        let corrupt = self.listing.corrupt.keys();
        let corrupt = corrupt.filter(|(of, segment)| *of == timeline && is_replaced(segment));
        let segments = corrupt.map(|(_, it)| it).chain(covered.map(|(it, _)| it));
        segments.map(|segment| Object::Segment(timeline, *segment).to_string()).collect()
    }

    /// Finds the expired objects after an audit, unless the clock or the lineage is in doubt.
    fn retain(&mut self, timeline: Timeline) {
        if !self.upkeep.is_audited || !self.upkeep.is_marked || self.clocks.ahead_ms() != 0 {
            return;
        }
        self.upkeep.is_audited = false;
        let catalog = self.listing.unfiltered();
        let objects =
            retention::expired(&catalog, timeline, self.state.time_ms, &self.settings.keep);
        let mut markers = retention::expired_markers(&catalog, timeline);
        markers.extend(self.identity.addresses.former_markers(timeline, &catalog));
        let names = objects.iter().map(Object::to_string);
        self.upkeep.expired = names.chain(markers.iter().map(Marker::to_string)).collect();
    }

    fn delete(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        if self.calls.has(Aspect::Delete) || !self.errors.may_try(Aspect::Delete, now_ms) {
            return;
        }
        let count = self.errors.get(Aspect::Delete).map_or(DELETE_MAX, |_| DELETE_PROBE);
        let Upkeep { covered, expired, pinned, .. } = &mut self.upkeep;
        let waiting = std::iter::from_fn(|| expired.pop_front().or_else(|| covered.pop_front()));
        let names: Vec<String> =
            waiting.filter(|name| !pinned.contains(name)).take(count).collect();
        if !names.is_empty() {
            let deadline_ms = now_ms + self.settings.request_ms + DELETE_MS * names.len() as u64;
            self.calls.ask(Call::Delete(names.clone()), Work::Delete { names }, deadline_ms, out);
        }
    }

    pub(super) fn deleted(
        &mut self,
        names: &[String],
        refused: usize,
        now_ms: u64,
        out: &mut Vec<Request>,
    ) {
        self.status.deleted += names.len().saturating_sub(refused) as u64;
        self.status.refused += refused as u64;
        if refused > 0 {
            self.upkeep.locked_until_ms = now_ms + self.settings.audit_ms;
        } else {
            names.iter().for_each(|name| self.listing.deleted(name));
        }
        self.delete(now_ms, out);
    }

    /// Verifies the latest state if that is due. Each verification leaves a marker, so the schedule
    /// survives restarts and leader changes.
    fn verify(&mut self, timeline: Timeline, now_ms: u64, out: &mut Vec<Request>) {
        let catalog = &self.listing.catalog;
        let every_ms = self.settings.verify_every_ms;
        if every_ms == 0
            || now_ms < self.upkeep.verify_at_ms
            || self.calls.has(Aspect::Verify)
            || !self.errors.may_try(Aspect::Verify, now_ms)
        {
            return;
        }
        let own = BTreeSet::from([timeline]);
        let time_ms = self.state.time_ms + TOLERANCE_MS;
        let (since_ms, wait_ms) =
            match retention::newest_verification(catalog, &own, false, time_ms) {
                Some(verification) => (verification.time_ms, every_ms),
                None => (timeline.start_ms, self.settings.verify_first_ms.min(every_ms)),
            };
        if self.state.time_ms.abs_diff(since_ms) < wait_ms {
            return;
        }
        // If the end cannot be reached, a gap is being filled or replaced by a full backup.
        let plan = catalog.plan(Target::Latest, Some(timeline));
        let Some(plan) = plan.ok().filter(|plan| plan.is_reached) else { return };
        let segments = plan.segments.iter().map(|(it, _)| Object::Segment(timeline, *it));
        let full_backup = [
            Object::Info(timeline, plan.full_backup),
            Object::Snapshot(timeline, plan.full_backup),
        ];
        self.upkeep.pinned = segments.chain(full_backup).map(|object| object.to_string()).collect();
        let deadline_ms =
            now_ms + self.settings.full_backup_limit_ms + Settings::transfer_ms(plan.bytes());
        self.calls.ask(Call::Verify, Work::Verify(Box::new(plan)), deadline_ms, out);
    }

    pub(super) fn verified(&mut self, has_passed: bool, now_ms: u64) {
        self.upkeep.pinned.clear();
        self.upkeep.changed = Some(RaftIndex(0));
        self.list_at_ms = now_ms;
        if has_passed {
            self.upkeep.verify_at_ms = now_ms.saturating_add(self.settings.verify_every_ms);
        } else {
            // A new full backup depends on nothing that is stored.
            self.wants_full_backup = true;
        }
    }

    /// Takes the times of the last verifications from the listing. Only those of the timeline that
    /// has the restore point count, because the others read different objects.
    pub(super) fn note_verifications(&mut self, timeline: Option<Timeline>) {
        let own: BTreeSet<Timeline> = timeline.into_iter().collect();
        let time_ms = self.state.time_ms.max(self.time_ms()) + TOLERANCE_MS;
        let [checked_ms, restored_ms] = [false, true].map(|only_restores| {
            let verification =
                retention::newest_verification(&self.listing.catalog, &own, only_restores, time_ms);
            verification.map_or(0, |verification| verification.time_ms)
        });
        if checked_ms > self.status.checked_ms {
            self.errors.clear(Aspect::Verify);
        }
        self.status.checked_ms = checked_ms;
        self.status.restored_ms = restored_ms;
    }
}
