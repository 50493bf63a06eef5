//! Writes a timeline: cuts segments, uploads them, and uploads them again if they go missing.

use std::collections::BTreeSet;

use api::{ids::RaftIndex, raftpb::Entry};
use bytes::Bytes;
use mutants::{Mutant, is_on};

use super::{Aspect, Request, Shipper, Work, calls::Call};
use crate::{
    catalog::{Catalog, Contents},
    lineage::{Fact, Marker},
    names::{self, Object, Timeline},
    retention,
    segment::{Joint, Writer},
};

/// How long a committed entry waits to be applied before it is uploaded. Only then is its revision
/// known, which the name of its segment shows.
const APPLY_MS: u64 = 1000;

/// The timeline that a member writes.
#[derive(Debug)]
pub(super) struct ActiveTimeline {
    pub(super) timeline: Timeline,
    /// The entry after which this member began to write it.
    start: Joint,
    /// The last entry that was put into a segment.
    next: Joint,
    /// The backup must have everything up to this entry.
    pub(super) due: RaftIndex,
    /// The last timestamp and revision that were written.
    time_ms: u64,
    revision: i64,
    cut_ms: u64,
    /// The markers that must exist, and when missing ones may be uploaded again.
    pub(super) markers: BTreeSet<Marker>,
    markers_at_ms: u64,
    /// A listing has shown the markers. No data is uploaded before that.
    is_open: bool,
    /// The last entries of segments, as far as they are known to be in the Raft log.
    known: BTreeSet<(u64, u64, u32)>,
    /// Earlier leaders have read the segments up to this entry back.
    pub(super) presumed: RaftIndex,
    /// The segments that this member has read back.
    pub(super) read: BTreeSet<names::Segment>,
    /// The segments that were uploaded since the last listing, as they are stored.
    pub(super) recent: Vec<(names::Segment, Bytes)>,
    pub(super) combined_ms: Option<u64>,
    /// The last listing showed a full backup.
    had_full_backup: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Put {
    pub(super) name: names::Segment,
    bytes: Bytes,
    /// Whether a request for it is in flight.
    pub(super) is_sent: bool,
}

/// An upload that the storage has acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    last: RaftIndex,
    at_ms: u64,
}

impl ActiveTimeline {
    /// A new timeline, whose first segment starts after the entry `index`.
    pub(super) fn new(
        timeline: Timeline,
        index: RaftIndex,
        markers: BTreeSet<Marker>,
    ) -> ActiveTimeline {
        let start = Joint { index, ..Joint::default() };
        ActiveTimeline {
            timeline,
            start,
            next: start,
            due: index,
            time_ms: 0,
            revision: 0,
            cut_ms: 0,
            markers,
            markers_at_ms: 0,
            is_open: false,
            known: BTreeSet::new(),
            presumed: RaftIndex(0),
            read: BTreeSet::new(),
            recent: Vec::new(),
            combined_ms: None,
            had_full_backup: false,
        }
    }

    /// An existing timeline, to be continued after the segment `end`.
    pub(super) fn resume(
        timeline: Timeline,
        end: &names::Segment,
        catalog: &Catalog,
    ) -> ActiveTimeline {
        // Retention deletes the markers of failed verifications and of former addresses.
        let markers = catalog.markers_of(timeline);
        let markers =
            markers.filter(|marker| !matches!(marker.fact, Fact::VerifyFailed(_) | Fact::Peer(_)));
        let mut active = ActiveTimeline::new(timeline, end.last, markers.collect());
        active.start = joint_of(end);
        active.next = joint_of(end);
        active.time_ms = end.time_ms;
        active.revision = end.revision;
        active.is_open = true;
        let segments =
            catalog.timelines.get(&timeline).into_iter().flat_map(|it| it.segments.keys());
        for segment in segments.filter(|segment| segment.last <= end.last) {
            active.learn(segment);
            // The last segment may have no timestamps.
            active.time_ms = active.time_ms.max(segment.time_ms);
        }
        active
    }

    /// The first entry that no segment has.
    pub(super) fn next(&self) -> RaftIndex {
        self.next.index.next()
    }

    /// Whether the last entry of a segment is known to be in the Raft log.
    pub(super) fn knows(&self, end: &names::Segment) -> bool {
        self.known.contains(&(end.last.0, end.term.0, end.crc))
    }

    pub(super) fn learn(&mut self, end: &names::Segment) {
        self.known.insert((end.last.0, end.term.0, end.crc));
    }

    /// Forgets segments that no longer exist, once they are the majority.
    fn forget_deleted(&mut self, contents: &Contents, hold: RaftIndex) {
        if self.known.len() > 2 * contents.segments.len() {
            let listed: BTreeSet<u64> = contents.segments.keys().map(|it| it.last.0).collect();
            self.known.retain(|(index, ..)| *index > hold.0 || listed.contains(index));
        }
        // A segment that was lost may be uploaded again under the same name.
        let mut listed = contents.segments.keys().peekable();
        self.read.retain(|read| {
            while listed.next_if(|listed| *listed < read).is_some() {}
            listed.peek() == Some(&read)
        });
    }

    /// Moves past the entries that the backup has. If a gap and more segments follow, returns the
    /// last entry of the gap: copies of those segments would lack timestamps, and might displace
    /// the originals.
    fn skip_stored(&mut self, catalog: &Catalog) -> Option<RaftIndex> {
        let segments = &catalog.timelines.get(&self.timeline)?.segments;
        for segment in segments.keys() {
            if segment.last.0 <= self.next.index.0 {
                continue;
            } else if segment.first > self.next() {
                return Some(RaftIndex(segment.first.0 - 1));
            }
            self.next = joint_of(segment);
            self.time_ms = self.time_ms.max(segment.time_ms);
            self.revision = self.revision.max(segment.revision);
        }
        None
    }
}

impl Shipper {
    /// The entry up to which all uploads were acknowledged; `None` if this member does not write.
    pub(super) fn shipped(&self) -> Option<RaftIndex> {
        let first = self.puts.iter().map(|put| RaftIndex(put.name.first.0 - 1)).min();
        self.active.as_ref().map(|active| first.unwrap_or(active.next.index).min(active.next.index))
    }

    pub(super) fn has_full_backup(&self, active: &ActiveTimeline) -> bool {
        let contents = self.listing.catalog.timelines.get(&active.timeline);
        contents.is_some_and(|contents| !contents.full_backups.is_empty())
    }

    /// The first segment after which entries are missing that the WAL has and that a restore needs,
    /// or else the last segment if the WAL has its end.
    ///
    /// Retention leaves gaps of its own: a deletion can be refused, and a merge can finish after
    /// its parts have expired. No restore uses the entries before the first full backup, so the
    /// WAL is released without waiting for a listing to show them.
    pub(super) fn open_end(
        &self,
        timeline: Timeline,
        contents: &Contents,
    ) -> Option<names::Segment> {
        let has_expired = |end: &names::Segment| {
            let next = contents.segments.keys().find(|next| next.first > end.last);
            next.is_some_and(|next| {
                let catalog = &self.listing.catalog;
                let keep = &self.settings.keep;
                let expired = retention::expired_through(catalog, timeline, self.time_ms(), keep);
                let oldest = contents.full_backups.keys().next().map_or(expired, |it| it.index);
                next.first <= expired.max(oldest).next()
            })
        };
        contents.ends().into_iter().find(|end| self.state.first <= end.last && !has_expired(end))
    }

    /// Uploads the markers that the listing lacks, and returns whether it had all.
    pub(super) fn put_markers(&mut self, now_ms: u64, out: &mut Vec<Request>) -> bool {
        let Some(active) = &mut self.active else { return false };
        active.markers.extend(self.safeguards.markers(active.timeline));
        let catalog = &self.listing.catalog;
        let mut missing: BTreeSet<Marker> =
            active.markers.difference(&catalog.markers).copied().collect();
        missing.extend(
            self.identity
                .addresses
                .markers(active.timeline)
                .filter(|it| !catalog.markers.contains(it)),
        );
        if missing.is_empty() {
            // Retention deletes the objects that the origin of an unmarked timeline is inferred
            // from.
            for timeline in catalog.lineage(active.timeline) {
                let origins = catalog.origins(timeline).into_iter();
                let markers = origins.map(|origin| Marker { timeline, fact: Fact::Origin(origin) });
                missing.extend(markers.filter(|marker| !catalog.markers.contains(marker)));
            }
            active.is_open = true;
        }
        if missing.is_empty() {
            self.errors.clear(Aspect::Marker);
            return true;
        }
        if active.markers_at_ms <= now_ms && !self.calls.has(Aspect::Marker) {
            active.markers_at_ms = now_ms + self.settings.list_ms;
            for marker in missing {
                let work = Work::Store { name: marker.to_string(), bytes: Bytes::new() };
                self.calls.ask(Call::Mark, work, now_ms + self.settings.request_ms, out);
            }
        }
        self.list_soon();
        false
    }

    /// Cuts the next segment if it is due, and uploads those that wait.
    pub(super) fn ship(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        let Some(active) = self.active.as_mut().filter(|active| active.is_open) else { return };
        if !self.errors.may_try(Aspect::Segment, now_ms) {
            return;
        }
        let deadline_ms = now_ms + self.settings.request_ms;
        for put in self.puts.iter_mut().filter(|put| !put.is_sent) {
            put.is_sent = true;
            active.learn(&put.name);
            let name = Object::Segment(active.timeline, put.name).to_string();
            let work = Work::Put { name, bytes: put.bytes.clone() };
            self.calls.ask(Call::Put(put.name), work, deadline_ms, out);
        }
        let is_last = self.is_stopping || self.drain.is_some();
        let is_due =
            is_last || active.cut_ms == 0 || active.cut_ms + self.settings.cut_ms <= now_ms;
        if !is_due || self.puts.len() >= self.settings.puts {
            return;
        }
        let applied = self.state.applied;
        let awaits_revision =
            !is_last && self.commits.after(applied).is_some_and(|at_ms| now_ms < at_ms + APPLY_MS);
        let to =
            if awaits_revision { self.state.readable.min(applied) } else { self.state.readable };
        let to = self.drain.map_or(to, |drain| drain.to.min(to));
        let is_reading = self.calls.any(|call| matches!(call, Call::Read));
        if is_reading || active.next() > to || !self.errors.may_try(Aspect::Wal, now_ms) {
            return;
        }
        let to = active.skip_stored(&self.listing.catalog).map_or(to, |gap_end| gap_end.min(to));
        let from = active.next();
        if from <= to {
            let work = Work::Read { from, to, bytes_max: self.settings.segment_bytes };
            self.calls.ask(Call::Read, work, deadline_ms, out);
        }
    }

    /// Makes a segment of entries that were read from the WAL.
    pub(super) fn cut(&mut self, entries: &[Entry], now_ms: u64) {
        let Some(active) = &mut self.active else { return };
        active.cut_ms = now_ms;
        if entries.first().is_none_or(|first| first.index != active.next.index.0 + 1) {
            // A listing has changed the position since these entries were requested.
            return;
        }
        let next = active.next.index.0 + 1;
        let mut term = active.next.term.0;
        let follows = entries.iter().enumerate().all(|(at, entry)| {
            let before = std::mem::replace(&mut term, entry.term);
            entry.index == next + at as u64 && entry.term >= before
        });
        if !follows {
            // Committed entries have consecutive indexes, and their terms never decrease.
            let error = format!("the Raft log is not contiguous at index {}", active.next);
            self.leave(now_ms);
            return self.failed(Call::Read, error, now_ms);
        }
        let timestamps = self.notes.timestamps(entries, active.time_ms);
        if timestamps.clock_went_back {
            // The clock shows times that this timeline already has. Uploads in flight still belong
            // to it.
            if self.puts.is_empty() {
                self.renew(now_ms);
            }
            return;
        }
        let entries = &entries[..timestamps.entries];
        let last = RaftIndex(active.next.index.0 + entries.len() as u64);
        let mut writer = Writer::new(self.cluster, active.next);
        writer.reserve(entries);
        let mut marks = timestamps.marks.iter().peekable();
        let mut at = active.next.index;
        let mut entries = entries.iter();
        loop {
            while let Some((_, mark)) = marks.next_if(|(index, _)| *index <= at) {
                writer.mark(*mark);
            }
            while let Some((_, hash)) = self.hashes.front().filter(|(index, _)| *index <= at) {
                writer.hash(*hash);
                self.hashes.pop_front();
            }
            let Some(entry) = entries.next() else { break };
            writer.entry(entry);
            at = RaftIndex(entry.index);
        }
        active.next = writer.last();
        active.time_ms = active.time_ms.max(timestamps.exact_ms());
        active.revision = active.revision.max(self.notes.revision_at(last).unwrap_or(0));
        // After a full segment the next one follows at once.
        let is_full = writer.bytes() >= self.settings.segment_bytes;
        active.cut_ms = if is_full { 0 } else { now_ms };
        let name = names::Segment {
            first: RaftIndex(last.0 + 1 - writer.entries()),
            last,
            term: active.next.term,
            crc: active.next.crc.unwrap_or_default(),
            revision: active.revision,
            time_ms: timestamps.exact_ms(),
        };
        self.puts.push(Put { name, bytes: writer.finish(), is_sent: false });
    }

    /// Handles a WAL that no longer has the next entry. Unless another member has uploaded it, a
    /// new timeline starts.
    pub(super) fn gone(&mut self, now_ms: u64) {
        let index = self.active.as_ref().map(ActiveTimeline::next).unwrap_or_default();
        self.purged(index);
        self.status.last_error = format!("entry {index} is no longer in the WAL");
        self.leave(now_ms);
    }

    pub(super) fn put_done(&mut self, segment: names::Segment, pack: Bytes, now_ms: u64) {
        let Some(at) = self.puts.iter().position(|put| put.name == segment) else { return };
        let put = self.puts.remove(at);
        self.status.segments += 1;
        self.status.bytes += put.bytes.len() as u64;
        self.stored.push_back(Stored { last: segment.last, at_ms: now_ms });
        self.list_soon();
        let Some(active) = &mut self.active else { return };
        active.recent.push((segment, pack));
        let bytes: usize = active.recent.iter().map(|(_, pack)| pack.len()).sum();
        if bytes > self.settings.segment_bytes {
            active.recent.clear();
        }
        if !active.had_full_backup
            && active.read.is_empty()
            && self.errors.get(Aspect::Read).is_none()
        {
            // The first full backup waits for this segment to be read back.
            self.list_at_ms = now_ms;
        }
        if is_on(Mutant::LogReleasedUnseen) {
            self.hold = self.hold.max(segment.last);
        }
        if is_on(Mutant::RestorePointUnconfirmed) {
            self.status.index = self.status.index.max(segment.last);
        }
    }

    /// Compares a listing with what was uploaded. Missing entries are uploaded again or, if the WAL
    /// no longer has them, replaced by a full backup.
    pub(super) fn find_missing(&mut self, began_ms: u64, now_ms: u64, out: &mut Vec<Request>) {
        self.upkeep.is_marked = self.put_markers(now_ms, out);
        let Some(timeline) = self.active.as_ref().map(|active| active.timeline) else { return };
        let nothing = Contents::default();
        let contents = self.listing.catalog.timelines.get(&timeline).unwrap_or(&nothing);
        let end = self.open_end(timeline, contents);
        let Some(active) = &mut self.active else { return };
        active.forget_deleted(contents, self.hold);
        let first = self.state.first;
        let seen = end.as_ref().map_or(active.start, joint_of);
        let full_backup = contents.full_backups.keys().next_back();
        let reached =
            contents.reach(full_backup.map_or(active.start.index, |full_backup| full_backup.index));
        let is_full_backup_lost =
            std::mem::replace(&mut active.had_full_backup, full_backup.is_some())
                && full_backup.is_none();

        let is_due = |stored: &Stored| stored.at_ms + self.settings.late_ms <= began_ms;
        let due = self.stored.iter().filter(|stored| is_due(stored)).map(|it| it.last).max();
        let due = due.unwrap_or_default().max(active.due);
        let is_missing = seen.index < due;
        self.stored.retain(|stored| !is_missing && !is_due(stored) && stored.last > seen.index);
        active.due = seen.index;
        // Once a gap is filled, the segments after it need not be uploaded again.
        if is_missing || active.next.index < seen.index {
            active.next = seen;
            active.cut_ms = 0;
            let earlier = contents.segments.keys().filter(|segment| segment.last <= seen.index);
            active.time_ms = earlier.map(|segment| segment.time_ms).max().unwrap_or(0);
            active.revision = end.map_or(0, |end| end.revision);
            active.presumed = active.presumed.min(seen.index);
            active.recent.clear();
        }
        // Uploads resume after a segment, so they cannot fill a gap that no segment precedes.
        let is_beyond_repair = reached < first || reached < seen.index;
        self.wants_full_backup |=
            reached < due && is_beyond_repair && self.full_backup_at_ms <= now_ms;
        let is_corrupt = |(_, corrupt): &(_, names::Segment)| corrupt.last > seen.index;
        if is_full_backup_lost {
            self.lost("the full backups of the timeline are missing from the storage".to_owned());
        } else if is_missing && !self.listing.corrupt.keys().any(is_corrupt) {
            self.lost(format!(
                "the segments after entry {} are missing from the storage",
                seen.index
            ));
        }
        if !self.stored.is_empty() {
            self.list_soon();
        }
    }
}

pub(super) fn joint_of(segment: &names::Segment) -> Joint {
    Joint { index: segment.last, term: segment.term, crc: Some(segment.crc) }
}
