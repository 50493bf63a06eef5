//! Writes a timeline: cuts segments, uploads them, and uploads them again if they go missing.

use std::collections::{BTreeSet, VecDeque};

use api::{ids::RaftIndex, raftpb::Entry};
use bytes::Bytes;

use super::{
    calls::Call,
    confirm::{self, Confirmations},
    context::Context,
    event::Work,
    health::Commits,
    listing::Listing,
    markers::Markers,
    notes::Notes,
    status::Aspect,
};
use crate::{
    catalog::{Catalog, Contents},
    names::{self, Object, Timeline},
    segment::{Joint, Mark, Writer},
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
    pub(super) puts: Vec<Put>,
    /// Uploaded segments, until a listing must show them.
    stored: VecDeque<Stored>,
    pub(super) markers: Markers,
    pub(super) confirmations: Confirmations,
    /// The last entries of segments, as far as they are known to be in the Raft log.
    known: BTreeSet<(u64, u64, u32)>,
    /// The last listing showed a full backup.
    had_full_backup: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Put {
    name: names::Segment,
    bytes: Bytes,
    /// Whether a request for it is in flight.
    is_sent: bool,
}

/// An upload that the storage has acknowledged.
#[derive(Clone, Copy, Debug)]
struct Stored {
    last: RaftIndex,
    at_ms: u64,
}

/// Why entries cannot be added to the timeline.
pub(super) enum CutError {
    /// They do not follow this entry. Committed entries have consecutive indexes, and their terms
    /// never decrease.
    NotContiguous(Joint),
    /// The clock shows times that the timeline already has.
    ClockWentBack,
}

impl ActiveTimeline {
    /// A new timeline, whose first segment starts after the entry `index`.
    pub(super) fn new(timeline: Timeline, index: RaftIndex) -> ActiveTimeline {
        let start = Joint { index, ..Joint::default() };
        ActiveTimeline {
            timeline,
            start,
            next: start,
            due: index,
            time_ms: 0,
            revision: 0,
            cut_ms: 0,
            puts: Vec::new(),
            stored: VecDeque::new(),
            markers: Markers::new(timeline),
            confirmations: Confirmations::new(timeline),
            known: BTreeSet::new(),
            had_full_backup: false,
        }
    }

    /// An existing timeline, to be continued after the segment `end`.
    pub(super) fn resume(
        timeline: Timeline,
        end: &names::Segment,
        listing: &Listing,
    ) -> ActiveTimeline {
        let mut active = ActiveTimeline::new(timeline, end.last);
        active.start = joint_of(end);
        active.next = joint_of(end);
        active.time_ms = end.time_ms;
        active.revision = end.revision;
        active.markers = Markers::resume(timeline, &listing.catalog);
        active.confirmations.presumed = confirm::presumed(listing, timeline);

        let segments = listing.contents(timeline).into_iter().flat_map(|it| it.segments.keys());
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
        self.confirmations.forget_unlisted(contents);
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

    /// The entry up to which all uploads were acknowledged.
    pub(super) fn shipped(&self) -> RaftIndex {
        self.puts.iter().map(|put| RaftIndex(put.name.first.0 - 1)).fold(self.next.index, Ord::min)
    }

    /// Makes the next segment due at once, unless an earlier one has this entry. A cut can make no
    /// progress, so it is not repeated before the next tick.
    pub(super) fn hurry(&mut self, cx: &Context, index: RaftIndex) {
        if self.next.index < index && self.cut_ms < cx.member.tick_ms {
            self.cut_ms = 0;
        }
    }

    /// Cuts the next segment if it is due, and uploads those that wait.
    pub(super) fn ship(&mut self, cx: &mut Context, commits: &Commits) {
        if !self.markers.were_listed || !cx.errors.may_try(Aspect::Segment, cx.now_ms) {
            return;
        }

        for put in self.puts.iter_mut().filter(|put| !put.is_sent) {
            put.is_sent = true;
            self.known.insert((put.name.last.0, put.name.term.0, put.name.crc));
            let name = Object::Segment(self.timeline, put.name).to_string();
            let work = Work::Put { name, bytes: put.bytes.clone() };
            cx.ask(Call::Put(put.name), work);
        }

        let is_last = cx.member.is_finishing();
        let is_due = is_last || self.cut_ms == 0 || self.cut_ms + cx.settings.cut_ms <= cx.now_ms;
        if !is_due || self.puts.len() >= cx.settings.puts {
            return;
        }

        let applied = cx.member.state.applied;
        let awaits_revision =
            !is_last && commits.after(applied).is_some_and(|at_ms| cx.now_ms < at_ms + APPLY_MS);
        let to = if awaits_revision {
            cx.member.state.readable.min(applied)
        } else {
            cx.member.state.readable
        };
        let to = cx.member.drain.map_or(to, |drain| drain.to.min(to));
        let is_reading = cx.calls.any(|call| matches!(call, Call::Read));
        if is_reading || self.next() > to || !cx.errors.may_try(Aspect::Wal, cx.now_ms) {
            return;
        }

        let to = self.skip_stored(&cx.listing.catalog).map_or(to, |gap_end| gap_end.min(to));
        let from = self.next();
        if from <= to {
            let work = Work::Read { from, to, bytes_max: cx.settings.segment_bytes };
            cx.ask(Call::Read, work);
        }
    }

    /// Makes a segment of entries that were read from the WAL.
    pub(super) fn cut(
        &mut self,
        cx: &Context,
        notes: &mut Notes,
        entries: &[Entry],
    ) -> Result<(), CutError> {
        self.cut_ms = cx.now_ms;
        if entries.first().is_none_or(|first| first.index != self.next.index.0 + 1) {
            // A listing has changed the position since these entries were requested.
            return Ok(());
        }

        let next = self.next.index.0 + 1;
        let mut term = self.next.term.0;
        let follows = entries.iter().enumerate().all(|(at, entry)| {
            let before = std::mem::replace(&mut term, entry.term);
            entry.index == next + at as u64 && entry.term >= before
        });
        if !follows {
            return Err(CutError::NotContiguous(self.next));
        }

        // Empty entries at the end get a segment of their own, so that this one is distinctive.
        let empty = entries.iter().rev().position(|it| !it.data.is_empty()).unwrap_or(0);
        let timestamps = notes.timestamps(&entries[..entries.len() - empty], self.time_ms);
        if timestamps.clock_went_back {
            // Uploads in flight still belong to this timeline.
            return if self.puts.is_empty() { Err(CutError::ClockWentBack) } else { Ok(()) };
        }

        let entries = &entries[..timestamps.entries];
        let last = RaftIndex(self.next.index.0 + entries.len() as u64);
        let writer = self.write(entries, &timestamps.marks, notes);
        self.next = writer.last();
        self.time_ms = self.time_ms.max(timestamps.exact_ms());
        self.revision = self.revision.max(notes.revision_at(last).unwrap_or(0));
        // After a full or shortened segment the next one follows at once.
        let is_full = writer.bytes() >= cx.settings.segment_bytes;
        self.cut_ms = if is_full || empty > 0 { 0 } else { cx.now_ms };

        let name = names::Segment {
            first: RaftIndex(last.0 + 1 - writer.entries()),
            last,
            term: self.next.term,
            crc: self.next.crc.unwrap_or_default(),
            revision: self.revision,
            time_ms: timestamps.exact_ms(),
        };
        self.puts.push(Put { name, bytes: writer.finish(), is_sent: false });
        Ok(())
    }

    /// Writes the next entries, with the timestamps and hashes between them.
    fn write(&self, entries: &[Entry], marks: &[(RaftIndex, Mark)], notes: &mut Notes) -> Writer {
        let mut writer = Writer::new(self.timeline.cluster, self.next);
        writer.reserve(entries);

        let mut marks = marks.iter().peekable();
        let mut at = self.next.index;
        let mut entries = entries.iter();
        loop {
            while let Some((_, mark)) = marks.next_if(|(index, _)| *index <= at) {
                writer.mark(*mark);
            }
            while let Some(hash) = notes.take_hash(at) {
                writer.hash(hash);
            }
            let Some(entry) = entries.next() else { return writer };
            writer.entry(entry);
            at = RaftIndex(entry.index);
        }
    }

    pub(super) fn put_done(&mut self, cx: &mut Context, segment: names::Segment, pack: Bytes) {
        let Some(at) = self.puts.iter().position(|put| put.name == segment) else { return };
        let put = self.puts.remove(at);
        cx.counters.segments += 1;
        cx.counters.bytes += put.bytes.len() as u64;
        self.stored.push_back(Stored { last: segment.last, at_ms: cx.now_ms });
        self.confirmations.uploaded(segment, pack, cx.settings.segment_bytes);

        cx.list_soon();
        if !self.had_full_backup
            && self.confirmations.read.is_empty()
            && cx.errors.get(Aspect::Read).is_none()
        {
            // The first full backup waits for this segment to be read back.
            cx.list_now();
        }
    }

    pub(super) fn put_failed(&mut self, segment: names::Segment) {
        self.puts.iter_mut().filter(|put| put.name == segment).for_each(|put| put.is_sent = false);
    }

    /// Compares a listing with what was uploaded, and schedules missing entries to be uploaded
    /// again. Returns whether some can be replaced only by a full backup.
    pub(super) fn find_missing(
        &mut self,
        cx: &mut Context,
        began_ms: u64,
        hold: RaftIndex,
    ) -> bool {
        let nothing = Contents::default();
        let contents = cx.listing.contents(self.timeline).unwrap_or(&nothing);
        let end = cx.open_end(self.timeline, contents);
        self.forget_deleted(contents, hold);
        let seen = end.as_ref().map_or(self.start, joint_of);
        let full_backup = contents.full_backups.keys().next_back();
        let reached =
            contents.reach(full_backup.map_or(self.start.index, |full_backup| full_backup.index));
        let is_full_backup_lost =
            std::mem::replace(&mut self.had_full_backup, full_backup.is_some())
                && full_backup.is_none();

        let is_due = |stored: &Stored| stored.at_ms + cx.settings.late_ms <= began_ms;
        let due = self.stored.iter().filter(|stored| is_due(stored)).map(|it| it.last).max();
        let due = due.unwrap_or_default().max(self.due);
        let is_missing = seen.index < due;
        self.stored.retain(|stored| !is_missing && !is_due(stored) && stored.last > seen.index);
        self.due = seen.index;

        // Once a gap is filled, the segments after it need not be uploaded again.
        if is_missing || self.next.index < seen.index {
            self.next = seen;
            self.cut_ms = 0;
            let earlier = contents.segments.keys().filter(|segment| segment.last <= seen.index);
            self.time_ms = earlier.map(|segment| segment.time_ms).max().unwrap_or(0);
            self.revision = end.map_or(0, |end| end.revision);
            self.confirmations.restart_after(seen.index);
        }

        let is_corrupt = |(_, corrupt): &(_, names::Segment)| corrupt.last > seen.index;
        if is_full_backup_lost {
            cx.counters.note_loss(
                "the full backups of the timeline are missing from the storage".to_owned(),
            );
        } else if is_missing && !cx.listing.corrupt.keys().any(is_corrupt) {
            cx.counters.note_loss(format!(
                "the segments after entry {} are missing from the storage",
                seen.index
            ));
        }
        if !self.stored.is_empty() {
            cx.list_soon();
        }

        // Uploads resume after a segment, so they cannot fill a gap that no segment precedes.
        reached < due && (reached < cx.member.state.first || reached < seen.index)
    }
}

fn joint_of(segment: &names::Segment) -> Joint {
    Joint { index: segment.last, term: segment.term, crc: Some(segment.crc) }
}
