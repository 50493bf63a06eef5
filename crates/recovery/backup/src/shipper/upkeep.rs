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
    active::ActiveTimeline, calls::Call, clock::TOLERANCE_MS, confirm::batch, context::Context,
    event::Work, listing::Layers, settings::Settings, status::Aspect,
};
use crate::{
    lineage::Marker,
    merge,
    names::{Object, Segment, Timeline},
    plan::Target,
    retention,
    succession::Installation,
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
    merge_at_ms: u64,
    /// The objects that a running verification reads.
    pinned: BTreeSet<String>,
    /// No verification starts before this time, even if the marker of the last one is lost.
    verify_at_ms: u64,
    /// The names of all segments that this member has found corrupt. A deletion can take effect
    /// long after it was sent, so a segment that is stored again under such a name does not replace
    /// its parts.
    condemned: BTreeSet<(Timeline, Segment)>,
}

impl Upkeep {
    /// Drops the work on a timeline that is no longer written.
    pub(super) fn leave(&mut self) {
        let condemned = std::mem::take(&mut self.condemned);
        *self = Upkeep { verify_at_ms: self.verify_at_ms, condemned, ..Upkeep::default() };
    }

    /// Suspends what relies on a segment that has turned out to be corrupt.
    pub(super) fn condemn(&mut self, cx: &Context, timeline: Timeline, segment: Segment) {
        self.covered.clear();
        self.condemned.insert((timeline, segment));
        self.merge_at_ms = cx.now_ms + cx.settings.pause_ms.1;
    }

    /// Starts the work that is due. The WAL is retained from `hold` on.
    pub(super) fn start(
        &mut self,
        cx: &mut Context,
        active: &ActiveTimeline,
        layers: &Layers,
        addresses: &Installation,
        hold: Option<RaftIndex>,
    ) {
        if !cx.member.state.leads || cx.member.is_stopping {
            return;
        }

        let may_delete = self.locked_until_ms <= cx.now_ms;
        if may_delete && cx.errors.get(Aspect::Delete).is_none() {
            read_replacements(cx, active, layers);
        }
        self.merge(cx, active, layers);
        self.verify(cx, active.timeline);

        self.retain(cx, active.timeline, addresses);
        if may_delete && self.covered.is_empty() && !cx.calls.has(Aspect::Delete) {
            self.covered = self.redundant(cx, active, layers, hold);
        }
        self.delete(cx);
        forget_obsolete_errors(cx);
    }

    fn merge(&mut self, cx: &mut Context, active: &ActiveTimeline, layers: &Layers) {
        // An older listing cannot show the result of the last merge.
        if self.merged_ms > cx.schedule.listed_ms || cx.now_ms < self.merge_at_ms {
            return;
        }

        let mut segments = merge::mergeable(active.confirmations.confirmed_prefix(layers));
        let run = loop {
            let Some(run) = merge::choose(segments, &cx.settings.merge) else { return };
            let parts: Vec<Segment> = segments[run.clone()].iter().map(|(it, _)| *it).collect();
            // Objects are never overwritten, so a corrupt result must be deleted before it is made
            // again.
            match merge::name(&parts) {
                Some(name) if cx.listing.corrupt.contains_key(&(active.timeline, name)) => {
                    segments = &segments[run.end - 1..];
                }
                _ => break run,
            }
        };

        // The result of a merge may be listed late.
        let ends = (segments[run.start].0.first, segments[run.end - 1].0.last);
        let is_repeat =
            |(last, at_ms): (_, u64)| last == ends && cx.now_ms < at_ms + cx.settings.late_ms;
        if !self.last_merge.is_some_and(is_repeat) && !cx.calls.has(Aspect::MergeStored) {
            self.last_merge = Some((ends, cx.now_ms));
            active.confirmations.copy(cx, Call::MergeStored, &segments[run]);
        }
    }

    pub(super) fn merged(&mut self, cx: &mut Context, timeline: Timeline, parts: &[Segment]) {
        cx.counters.merged += parts.len() as u64;
        if let Some(part) = parts.first() {
            cx.schedule.include(part.first);
        }
        self.merged_ms = Some(cx.now_ms);
        cx.list_now();
        if is_on(Mutant::PartsDeletedUnverified) {
            let names = parts.iter().map(|part| Object::Segment(timeline, *part).to_string());
            self.covered.extend(names);
            self.delete(cx);
        }
    }

    /// Returns the segments whose entries are safe elsewhere.
    fn redundant(
        &self,
        cx: &Context,
        active: &ActiveTimeline,
        layers: &Layers,
        hold: Option<RaftIndex>,
    ) -> VecDeque<String> {
        let timeline = active.timeline;
        let covered = layers.covered.iter().filter(|(_, by)| {
            active.confirmations.read.contains(by) && !self.condemned.contains(&(timeline, *by))
        });

        // A corrupt segment may have intact parts, so it stays until others or the WAL have all its
        // entries.
        let is_replaced = |corrupt: &Segment| {
            let read = layers
                .outer
                .iter()
                .map(|(it, _)| it)
                .filter(|it| active.confirmations.read.contains(it));
            let next = read.fold(corrupt.first, |next, it| match it.first <= next {
                true => next.max(it.last.next()),
                false => next,
            });
            let is_in_wal = hold.is_some_and(|hold| hold < next) && cx.member.state.first <= next;
            // Uploading it again may need its name.
            let was_uploaded = active.next() > corrupt.last && active.puts.is_empty();
            next > corrupt.last || is_in_wal && was_uploaded
        };
        let corrupt = cx.listing.corrupt.keys();
        let corrupt = corrupt.filter(|(of, segment)| *of == timeline && is_replaced(segment));

        let segments = corrupt.map(|(_, it)| it).chain(covered.map(|(it, _)| it));
        segments.map(|segment| Object::Segment(timeline, *segment).to_string()).collect()
    }

    /// Finds the expired objects after an audit, unless the clock or the lineage is in doubt.
    fn retain(&mut self, cx: &Context, timeline: Timeline, addresses: &Installation) {
        if !self.is_audited || !self.is_marked || cx.member.has_wrong_clock() {
            return;
        }
        self.is_audited = false;
        let catalog = cx.listing.unfiltered();
        let objects =
            retention::expired(&catalog, timeline, cx.member.state.time_ms, &cx.settings.keep);
        let mut markers = retention::expired_markers(&catalog, timeline);
        markers.extend(addresses.former_markers(timeline, &catalog));
        let names = objects.iter().map(Object::to_string);
        self.expired = names.chain(markers.iter().map(Marker::to_string)).collect();
    }

    fn delete(&mut self, cx: &mut Context) {
        if !cx.may_start(Aspect::Delete) {
            return;
        }
        let count = cx.errors.get(Aspect::Delete).map_or(DELETE_MAX, |_| DELETE_PROBE);
        let Upkeep { covered, expired, pinned, .. } = self;
        let waiting = std::iter::from_fn(|| expired.pop_front().or_else(|| covered.pop_front()));
        let names: Vec<String> =
            waiting.filter(|name| !pinned.contains(name)).take(count).collect();
        if !names.is_empty() {
            let deadline_ms = cx.now_ms + cx.settings.request_ms + DELETE_MS * names.len() as u64;
            cx.calls.ask(Call::Delete(names.clone()), Work::Delete { names }, deadline_ms);
        }
    }

    pub(super) fn deleted(&mut self, cx: &mut Context, names: &[String], refused: usize) {
        cx.counters.deleted += names.len().saturating_sub(refused) as u64;
        cx.counters.refused += refused as u64;
        if refused > 0 {
            self.locked_until_ms = cx.now_ms + cx.settings.audit_ms;
        } else {
            names.iter().for_each(|name| cx.listing.deleted(name));
        }
        self.delete(cx);
    }

    /// Verifies the latest state if that is due. Each verification leaves a marker, so the schedule
    /// survives restarts and leader changes.
    fn verify(&mut self, cx: &mut Context, timeline: Timeline) {
        let catalog = &cx.listing.catalog;
        let every_ms = cx.settings.verify_every_ms;
        if every_ms == 0 || cx.now_ms < self.verify_at_ms || !cx.may_start(Aspect::Verify) {
            return;
        }

        let own = BTreeSet::from([timeline]);
        let time_ms = cx.member.state.time_ms + TOLERANCE_MS;
        let (since_ms, wait_ms) =
            match retention::newest_verification(catalog, &own, false, time_ms) {
                Some(verification) => (verification.time_ms, every_ms),
                None => (timeline.start_ms, cx.settings.verify_first_ms.min(every_ms)),
            };
        if cx.member.state.time_ms.abs_diff(since_ms) < wait_ms {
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
        self.pinned = segments.chain(full_backup).map(|object| object.to_string()).collect();
        let deadline_ms =
            cx.now_ms + cx.settings.full_backup_limit_ms + Settings::transfer_ms(plan.bytes());
        cx.calls.ask(Call::Verify, Work::Verify(Box::new(plan)), deadline_ms);
    }

    pub(super) fn verified(&mut self, cx: &mut Context, has_passed: bool) {
        self.pinned.clear();
        cx.list_now();
        if has_passed {
            self.verify_at_ms = cx.now_ms.saturating_add(cx.settings.verify_every_ms);
        }
    }
}

/// Nothing is deleted before this member has read what replaces it, even if an earlier leader has.
fn read_replacements(cx: &mut Context, active: &ActiveTimeline, layers: &Layers) {
    let timeline = active.timeline;
    let replaces = |it: &Segment| {
        layers.covering.contains(it)
            || cx.listing.corrupt.keys().any(|(of, corrupt)| {
                *of == timeline && it.first <= corrupt.last && corrupt.first <= it.last
            })
    };
    let is_unread = |it: &Segment| {
        it.last <= active.confirmations.presumed
            && !active.confirmations.read.contains(it)
            && replaces(it)
    };
    let unread = batch(&cx.settings, layers.outer.iter().filter(|(it, _)| is_unread(it)));
    active.confirmations.copy(cx, Call::ReadMerged, &unread);
}

/// Clears the error of an operation that has long had nothing to retry, and so cannot succeed
/// either.
fn forget_obsolete_errors(cx: &mut Context) {
    use Aspect::{Delete, MergeNewest, MergeStored, ReadMerged, Segment, Wal};
    for aspect in [Wal, Segment, MergeNewest, MergeStored, ReadMerged, Delete] {
        let Settings { audit_ms, follow_ms, cut_ms, .. } = cx.settings;
        let interval_ms = if aspect == Delete { audit_ms } else { follow_ms + cut_ms };
        if !cx.calls.has(aspect) {
            cx.errors.expire(aspect, cx.now_ms.saturating_sub(2 * interval_ms));
        }
    }
}
