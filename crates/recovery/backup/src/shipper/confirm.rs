//! Confirms uploads by reading them back, and determines the restore point from what is confirmed.
//!
//! The segments that were uploaded since the last listing are first combined into one object, from
//! memory. One read then confirms them all, and replaces any of them that the storage has lost or
//! corrupted.

use api::ids::RaftIndex;
use mutants::{Mutant, is_on};

use super::{Aspect, Request, Settings, Shipper, Work, calls::Call, listing::Layers};
use crate::{
    catalog::Contents,
    merge,
    names::{Object, Segment, Timeline},
    pack,
};

/// The most segments that one request reads back.
const READ_COUNT_MAX: usize = 128;
/// A new leader reads this much of the newest segments again, because its predecessor may not have.
const REREAD_BYTES: u64 = 64 << 20;
/// The time allowed for each segment of a request, beyond its bytes.
const SEGMENT_MS: u64 = 200;

impl Shipper {
    /// Combines the recent segments before a listing. Returns whether the listing should wait for
    /// that.
    pub(super) fn combine(&mut self, now_ms: u64, out: &mut Vec<Request>) -> bool {
        let Some(active) = self.active.as_mut().filter(|_| self.state.leads) else { return false };
        if let Some(began_ms) = active.combined_ms.filter(|at_ms| Some(*at_ms) > self.listed_ms) {
            // A slow upload delays the listing only briefly.
            return self.calls.has(Aspect::MergeNewest)
                && now_ms < began_ms + self.settings.list_ms / 5;
        }
        let mut recent = std::mem::take(&mut active.recent);
        recent.sort_by_key(|(segment, _)| *segment);
        let parts: Vec<Segment> = recent.iter().map(|(segment, _)| *segment).collect();
        let is_chain = parts.windows(2).all(|pair| pair[0].last.next() == pair[1].first);
        let Some(into) = merge::name(&parts).filter(|_| is_chain && parts.len() > 1) else {
            return false;
        };
        if self.is_stopping || self.calls.has(Aspect::MergeNewest) {
            return false;
        }
        let mut packs = recent.iter().map(|(_, pack)| &pack[..]);
        let mut bytes = Vec::new();
        if pack::merge(&parts, |_| Ok(packs.next().unwrap_or_default()), &mut bytes).is_err() {
            return false;
        }
        let name = Object::Segment(active.timeline, into).to_string();
        let work = Work::Store { name, bytes: bytes.into() };
        self.calls.ask(Call::MergeNewest(parts), work, now_ms + self.settings.request_ms, out);
        active.combined_ms = Some(now_ms);
        true
    }

    /// Returns the entry up to which a new leader assumes that its predecessors have read the
    /// segments back.
    pub(super) fn presumed(&self, timeline: Timeline) -> RaftIndex {
        let outer = self.listing.layers(timeline).outer;
        let contents = self.listing.catalog.timelines.get(&timeline);
        let full_backup = contents
            .and_then(|it| it.full_backups.keys().next_back())
            .map(|full_backup| full_backup.index);
        let mut newer_bytes = 0;
        let mut older = outer.iter().rev().skip_while(|(segment, bytes)| {
            newer_bytes += bytes;
            newer_bytes - bytes < REREAD_BYTES && full_backup < Some(segment.last)
        });
        older.next().map_or(RaftIndex(0), |(segment, _)| segment.last)
    }

    /// Takes as many segments as one request should read.
    pub(super) fn batch<'a>(
        &self,
        segments: impl Iterator<Item = &'a (Segment, u64)>,
    ) -> Vec<(Segment, u64)> {
        let mut bytes = 0;
        let fits = |(_, size): &&(Segment, u64)| {
            bytes += size;
            bytes - size < self.settings.merge.full_bytes
        };
        segments.take(READ_COUNT_MAX).take_while(fits).copied().collect()
    }

    /// Reads segments back, or merges them if `call` makes a merge.
    pub(super) fn copy(
        &mut self,
        call: fn(Vec<Segment>) -> Call,
        segments: &[(Segment, u64)],
        now_ms: u64,
        out: &mut Vec<Request>,
    ) {
        let Some(active) = self.active.as_ref().filter(|_| !segments.is_empty()) else { return };
        let chain: Vec<Segment> = segments.iter().map(|(segment, _)| *segment).collect();
        let call = call(chain.clone());
        if self.calls.has(call.aspect()) || !self.errors.may_try(call.aspect(), now_ms) {
            return;
        }
        let into = merge::name(&chain).filter(|_| matches!(call, Call::MergeStored(_)));
        let time_ms = segments.iter().map(|(_, bytes)| SEGMENT_MS + Settings::transfer_ms(*bytes));
        let deadline_ms = now_ms + self.settings.request_ms + time_ms.sum::<u64>();
        self.calls.ask(
            call,
            Work::Copy { timeline: active.timeline, chain, into },
            deadline_ms,
            out,
        );
    }

    pub(super) fn read_back(
        &mut self,
        segments: Vec<Segment>,
        now_ms: u64,
        out: &mut Vec<Request>,
    ) {
        if let Some(active) = &mut self.active {
            active.read.extend(segments);
        }
        self.settle(now_ms, out);
    }

    /// Records a corrupt segment, and schedules its entries to be uploaded again.
    pub(super) fn found_corrupt(&mut self, segment: Segment, why: String, now_ms: u64) {
        let Some(active) = &mut self.active else { return };
        if !self.listing.found_corrupt(active.timeline, segment, &why) {
            return;
        }
        active.due = active.due.max(segment.last);
        self.upkeep.covered.clear();
        self.upkeep.condemned.insert((active.timeline, segment));
        self.upkeep.merge_at_ms = now_ms + self.settings.pause_ms.1;
        self.list_at_ms = now_ms;
        self.status.failures += 1;
        self.lost(why);
        self.determine_point(false);
    }

    /// Returns the reason if the segment that directly follows the restore point is corrupt.
    pub(super) fn blocking_corruption(&self) -> Option<&str> {
        let next = self.status.index.next();
        let mut corrupt = self.listing.corrupt.iter();
        let blocks = corrupt.find(|((timeline, segment), _)| {
            Some(*timeline) == self.status.timeline
                && (segment.first..=segment.last).contains(&next)
        });
        blocks.map(|(_, why)| &why[..])
    }

    /// Starts the work that follows from a listing, or from segments that were read back since.
    pub(super) fn settle(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        let Some(active) = &self.active else { return };
        let layers = self.listing.layers(active.timeline);
        let contents = self.listing.catalog.timelines.get(&active.timeline);
        // The next listing will combine the recent ones.
        let is_recent = |segment: &Segment| active.recent.iter().any(|(it, _)| it == segment);
        let unread = layers.outer.iter().filter(|(it, _)| !self.is_confirmed(it) && !is_recent(it));
        let read_to = active.read.last().map_or(RaftIndex(0), |it| it.last);
        let (new, old): (Vec<_>, Vec<_>) = unread.partition(|(it, _)| it.last > read_to);
        // Older ones have their own requests, so that a large merge does not delay the restore
        // point.
        let new = self.batch(new.into_iter());
        let old = self.batch(old.into_iter());
        let has_full_backup = contents.is_some_and(|contents| !contents.full_backups.is_empty());
        let has_recent = !active.recent.is_empty();

        self.copy(Call::Confirm, &new, now_ms, out);
        self.copy(Call::ReadMerged, &old, now_ms, out);
        if has_recent {
            self.list_soon();
        }
        // Without a confirmed segment, other members could not join the timeline, and a full backup
        // would probably fail when it is read back.
        if let Some(end) = self.determine_point(new.is_empty()) {
            // The next leader must find the entry that the timeline ends with in its WAL.
            if has_full_backup {
                let is_eager = is_on(Mutant::LogReleasedUnseen);
                self.hold = if is_eager { self.hold.max(end) } else { end };
                self.notes.forget_before(end);
            }
            self.take_full_backup(now_ms, out);
        }
        if new.is_empty() && !self.calls.has(Aspect::Read) {
            self.errors.clear(Aspect::Read);
        }
        self.start_upkeep(&layers, now_ms, out);
    }

    pub(super) fn is_confirmed(&self, segment: &Segment) -> bool {
        self.active
            .as_ref()
            .is_none_or(|active| segment.last <= active.presumed || active.read.contains(segment))
    }

    pub(super) fn confirmed_prefix<'a>(&self, layers: &'a Layers) -> &'a [(Segment, u64)] {
        let count = layers.outer.iter().take_while(|(it, _)| self.is_confirmed(it)).count();
        &layers.outer[..count]
    }

    /// Determines the restore point; `is_current` if nothing in the last listing remains to be
    /// read. Returns the first entry in the WAL at which the confirmed segments of the written
    /// timeline end.
    pub(super) fn determine_point(&mut self, is_current: bool) -> Option<RaftIndex> {
        let catalog = &self.listing.catalog;
        let written = self.active.as_ref().and_then(|active| {
            let listed = catalog.timelines.get(&active.timeline)?;
            let segments = listed.segments.iter().filter(|(it, _)| self.is_confirmed(it));
            let segments = segments.map(|(segment, bytes)| (*segment, *bytes)).collect();
            Some(Contents {
                full_backups: listed.full_backups.clone(),
                segments,
                ..Contents::default()
            })
        });
        // Until a new timeline has a full backup, a restore uses the previous one.
        let lineage = self.status.timeline.map(|own| catalog.lineage(own)).unwrap_or_default();
        let is_own = |timeline: &&Timeline| {
            self.identity.own.contains(timeline) && !self.identity.is_foreign(timeline)
        };
        let listed = lineage
            .iter()
            .rev()
            .filter(is_own)
            .filter_map(|it| Some((*it, catalog.timelines.get(it)?)));
        // Only a leader reads segments back. Other members, including a former leader, rely on the
        // listing.
        let active = self.active.as_ref().filter(|_| self.state.leads);
        let current = active.map(|active| active.timeline).zip(written.as_ref());
        let newest = current.into_iter().chain(listed).find(|(_, it)| !it.full_backups.is_empty());
        let timeline = newest.map(|(timeline, _)| timeline);
        let point = newest.and_then(|(_, contents)| {
            let full_backup = contents.full_backups.keys().next_back()?;
            let (chain, _) = contents.chain(full_backup.index, |_| false);
            let start =
                (full_backup.index, full_backup.revision, full_backup.time_ms, full_backup.time_ms);
            Some(chain.iter().fold(start, |(_, revision, time_ms, taken_ms), (next, _)| {
                (next.last, revision.max(next.revision), time_ms.max(next.time_ms), taken_ms)
            }))
        });
        let own: Vec<Timeline> = lineage.iter().filter(is_own).copied().collect();
        let spans = catalog.spans_of(&own);
        let status = &mut self.status;
        (status.index, status.revision, status.time_ms, status.full_backup_time_ms) =
            point.unwrap_or_default();
        // Segments beyond the restore point have not been read back yet.
        let end_ms = status.time_ms;
        let periods =
            spans.iter().map(|it| (it.plan.full_backup.time_ms, it.plan.end_ms().min(end_ms)));
        status.periods = periods.filter(|(from_ms, to_ms)| from_ms <= to_ms).collect();
        self.commits.forget_through(status.index.min(self.hold));
        if is_current {
            self.point_listed_ms = self.listed_ms.unwrap_or(0);
        }
        self.note_verifications(timeline);
        self.note_restore_point(timeline);
        self.open_end(self.active.as_ref()?.timeline, &written?).map(|end| end.last)
    }
}
