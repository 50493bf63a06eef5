//! Writing a history: finding the place to go on, cutting segments, and making sure that they arrive.

use api::{ids::RaftIndex, raftpb::Entry};
use bytes::Bytes;
use mutants::{Mutant, is_on};

use super::{Request, Shipper, Work, calls::Call};
use crate::{
    catalog::{Catalog, Contents},
    names::{self, Base, History, Object},
    segment::{Joint, Writer},
};

/// The history that a leader writes.
#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) history: History,
    /// The entry after which this member began to write it.
    start: Joint,
    /// The last entry that was put into a segment.
    next: Joint,
    /// Everything up to this entry has to be there.
    due: RaftIndex,
    /// The last mark and revision that were written.
    time_ms: u64,
    revision: i64,
    /// When a segment was cut last.
    cut_ms: u64,
}

/// A segment on its way.
#[derive(Clone, Debug)]
pub(super) struct Put {
    pub(super) name: names::Segment,
    bytes: Bytes,
    /// Whether the bucket is being asked.
    pub(super) is_sent: bool,
}

/// What the bucket says to have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    last: RaftIndex,
    at_ms: u64,
}

impl Line {
    /// The first entry that no segment has.
    pub(super) fn next(&self) -> RaftIndex {
        self.next.index.next()
    }

    /// Moves past the entries that the bucket has, and returns the last one of the gap that follows, if
    /// segments lie behind it. Copies made now would lack marks of time, and might displace those.
    fn skip_stored(&mut self, catalog: &Catalog) -> Option<RaftIndex> {
        for segment in catalog.histories.get(&self.history)?.segments.keys() {
            if segment.first > self.next() {
                return Some(RaftIndex(segment.first.0 - 1));
            }
            if segment.last > self.next.index {
                self.next = joint_of(segment);
                self.time_ms = self.time_ms.max(segment.time_ms);
                self.revision = self.revision.max(segment.revision);
            }
        }
        None
    }
}

impl Shipper {
    /// Everything up to this entry is in the bucket or said to be; `None` if this member does not write.
    pub(super) fn shipped(&self) -> Option<RaftIndex> {
        let first = self.puts.iter().map(|put| RaftIndex(put.name.first.0 - 1)).min();
        self.line.as_ref().map(|line| first.unwrap_or(line.next.index).min(line.next.index))
    }

    /// Whether the history that is written can be restored from.
    pub(super) fn has_base(&self, line: &Line) -> bool {
        let contents = self.catalog.histories.get(&line.history);
        contents.is_some_and(|contents| !contents.bases.is_empty())
    }

    /// Takes a listing in: of everything, or of the history that is written and newer ones.
    pub(super) fn listed(
        &mut self,
        listing: Vec<(String, u64)>,
        is_whole: bool,
        began_ms: u64,
        now_ms: u64,
        out: &mut Vec<Request>,
    ) {
        let mut catalog = Catalog::read(listing);
        if !is_whole && let Some(known) = self.newest() {
            let mut older = std::mem::take(&mut self.catalog.histories);
            let _listed_anew = older.split_off(&known);
            catalog.histories.append(&mut older);
        }
        self.catalog = catalog;
        self.note_proofs();
        self.listed_at = self.state.committed;
        let pause = if self.state.leads { self.settings.list_ms } else { self.settings.follow_ms };
        self.list_at_ms = now_ms + pause;
        if is_whole {
            self.audit_at_ms = now_ms + self.settings.audit_ms;
        }
        match (self.newest(), &self.line) {
            (newest, Some(line)) if newest.is_none_or(|newest| newest <= line.history) => {
                let line = line.clone();
                if is_whole {
                    self.retain();
                }
                self.look_after(line, began_ms, now_ms, out);
            }
            (newest, _) => {
                // Somebody has begun a newer one: whoever leads goes on there, so that there is one line.
                self.leave();
                self.join(newest, now_ms, out);
            }
        }
    }

    /// The newest history of this cluster that has something in it.
    pub(super) fn newest(&self) -> Option<History> {
        let ours = |(history, contents): &(&History, &Contents)| {
            history.cluster == self.cluster
                && !(contents.bases.is_empty() && contents.segments.is_empty())
        };
        self.catalog.histories.iter().rev().find(ours).map(|(history, _)| *history)
    }

    /// Looks whether the log joins to the end of a history. A leader then goes on with it, and the others
    /// know how much of the log must stay.
    fn join(&mut self, newest: Option<History>, now_ms: u64, out: &mut Vec<Request>) {
        let contents = newest.and_then(|newest| self.catalog.histories.get(&newest));
        let state = &self.state;
        // Where entries are missing that the log has, they come first.
        let ends = contents.map_or_else(Vec::new, Contents::ends);
        let end = ends.into_iter().find(|end| state.first <= end.last);
        let deadline_ms = now_ms + self.settings.request_ms;
        if let (Some(history), Some(end)) = (newest, end) {
            self.status.history = newest;
            let base = contents.and_then(|contents| contents.bases.keys().next_back());
            self.status.base_time_ms = base.map_or(0, |base| base.time_ms);
            if end.last <= state.readable {
                // Finding an entry takes a walk through a file of the log. A follower writes nothing, and
                // takes the word of its leader for a history that it has compared before.
                if !state.leads && self.joined == newest && end.term == state.term {
                    return self.hold_from(&end);
                }
                let work = Work::Read { from: end.last, to: end.last, bytes_max: 1 };
                return self.calls.ask(Call::Prove { history, end }, work, deadline_ms, out);
            }
            // A leader knows all that was ever committed: what is behind that is of another life of the
            // cluster. Its own disk may be late, though.
            if end.last <= state.committed || !state.leads {
                self.list_at_ms = now_ms + self.settings.list_ms;
                return;
            }
        }
        if state.leads {
            self.begin(newest, now_ms, out);
        }
    }

    /// Begins a history: with the last applied entry, so that the base to come is not before it, and others
    /// find an entry that their log joins to.
    fn begin(&mut self, newest: Option<History>, now_ms: u64, out: &mut Vec<Request>) {
        let after = newest.map_or(0, |newest| newest.start_ms + 1);
        let start_ms = self.state.time_ms.max(after);
        let history = History { start_ms, cluster: self.cluster };
        let at = self.state.applied.min(self.state.readable);
        let work = Work::Read { from: at, to: at, bytes_max: 1 };
        let deadline_ms = now_ms + self.settings.request_ms;
        self.calls.ask(Call::Begin { history }, work, deadline_ms, out);
    }

    pub(super) fn begun(&mut self, history: History, entry: &Entry) {
        let index = RaftIndex(entry.index.saturating_sub(1));
        self.status.histories += 1;
        // The log stays as it is held: until there is a base, the history before may have to go on.
        self.write(history, Joint { index, ..Joint::default() }, (0, 0));
    }

    /// The entry with which a history ends, as the own log has it.
    pub(super) fn proven(
        &mut self,
        history: History,
        end: names::Segment,
        entry: &Entry,
        now_ms: u64,
        out: &mut Vec<Request>,
    ) {
        let expected = joint_of(&end);
        if Joint::of(entry).fits(&expected) || is_on(Mutant::HistoryJoinedUnproven) {
            self.joined = Some(history);
            self.hold_from(&end);
            if self.state.leads {
                self.write(history, expected, (end.time_ms, end.revision));
            }
        } else if self.state.leads {
            self.begin(Some(history), now_ms, out);
        }
    }

    /// Lets go of what the bucket has, up to the end of a segment.
    fn hold_from(&mut self, end: &names::Segment) {
        self.hold = end.last;
        self.notes.forget_before(end.last);
        (self.status.time_ms, self.status.revision) = (end.time_ms, end.revision);
    }

    /// Writes a history from now on, after the entry `start`.
    pub(super) fn write(
        &mut self,
        history: History,
        start: Joint,
        (time_ms, revision): (u64, i64),
    ) {
        self.status.history = Some(history);
        let (next, due) = (start, start.index);
        self.line = Some(Line { history, start, next, due, time_ms, revision, cut_ms: 0 });
        // What has not arrived is noticed, and a base made if there is none.
        self.list_at_ms = 0;
    }

    /// Cuts the next segment if it is time, and sends what waits.
    pub(super) fn ship(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        let Some(line) = &mut self.line else { return };
        if !self.put_pause.is_over(now_ms) {
            return;
        }
        let deadline_ms = now_ms + self.settings.request_ms;
        for put in self.puts.iter_mut().filter(|put| !put.is_sent) {
            put.is_sent = true;
            let name = Object::Segment(line.history, put.name).to_string();
            let work = Work::Put { name, bytes: put.bytes.clone() };
            self.calls.ask(Call::Put(put.name), work, deadline_ms, out);
        }
        let is_due = self.is_stopping || line.cut_ms + self.settings.cut_ms <= now_ms;
        let has_room = self.puts.len() < self.settings.puts;
        let to = self.state.readable;
        let is_reading = self.calls.any(|call| matches!(call, Call::Read));
        if !is_due || !has_room || is_reading || line.next() > to {
            return;
        }
        let to = line.skip_stored(&self.catalog).map_or(to, |gap_end| gap_end.min(to));
        let from = line.next();
        if from <= to {
            let work = Work::Read { from, to, bytes_max: self.settings.segment_bytes };
            self.calls.ask(Call::Read, work, deadline_ms, out);
        }
    }

    /// Makes a segment of entries that were read.
    pub(super) fn cut(&mut self, entries: &[Entry], now_ms: u64, out: &mut Vec<Request>) {
        let Some(line) = &mut self.line else { return };
        line.cut_ms = now_ms;
        if entries.first().is_none_or(|first| first.index != line.next.index.0 + 1) {
            // They were asked for before a listing showed where to go on.
            return;
        }
        let (next, mut term) = (line.next.index.0 + 1, line.next.term.0);
        let follows = entries.iter().enumerate().all(|(at, entry)| {
            let before = std::mem::replace(&mut term, entry.term);
            entry.index == next + at as u64 && entry.term >= before
        });
        if !follows {
            // Nothing that was agreed on looks so.
            self.status.failures += 1;
            self.status.last_error =
                format!("the Raft log is not contiguous at index {}", line.next);
            self.leave();
            self.list_at_ms = now_ms;
            return;
        }
        let timestamps = self.notes.timestamps(entries, line.time_ms);
        if timestamps.clock_went_back {
            return self.clock_went_back(now_ms, out);
        }
        let entries = &entries[..timestamps.entries];
        let last = RaftIndex(line.next.index.0 + entries.len() as u64);
        let mut writer = Writer::new(self.cluster, line.next);
        writer.reserve(entries);
        let mut marks = timestamps.marks.iter().peekable();
        let mut at = line.next.index;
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
        line.next = writer.last();
        line.time_ms = line.time_ms.max(timestamps.exact_ms());
        line.revision = line.revision.max(self.notes.revision_at(last).unwrap_or(0));
        // After a full segment the next one follows at once.
        let is_full = writer.bytes() >= self.settings.segment_bytes;
        line.cut_ms = if is_full { 0 } else { now_ms };
        let name = names::Segment {
            first: RaftIndex(last.0 + 1 - writer.entries()),
            last,
            term: line.next.term,
            crc: line.next.crc.unwrap_or_default(),
            revision: line.revision,
            time_ms: timestamps.exact_ms(),
        };
        self.puts.push(Put { name, bytes: writer.finish(), is_sent: false });
    }

    /// Continues in a new timeline, because the clock shows times that the current one already has. The
    /// segments that are being uploaded still belong to the current one.
    fn clock_went_back(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        if self.puts.is_empty() {
            let history = self.line.as_ref().map(|line| line.history);
            self.leave();
            self.begin(history, now_ms, out);
        }
    }

    /// The log does not have an entry any more. Unless the bucket has it from somebody else, a new history
    /// begins.
    pub(super) fn gone(&mut self, index: RaftIndex, now_ms: u64) {
        self.first = self.first.max(index.next());
        self.state.first = self.state.first.max(self.first);
        self.status.last_error = format!("entry {index} is no longer in the WAL");
        self.leave();
        self.list_at_ms = now_ms;
    }

    pub(super) fn put_done(&mut self, segment: names::Segment, now_ms: u64) {
        self.put_pause.over();
        self.status.failures_in_a_row = 0;
        let Some(at) = self.puts.iter().position(|put| put.name == segment) else { return };
        let put = self.puts.remove(at);
        self.status.segments += 1;
        self.status.bytes += put.bytes.len() as u64;
        self.status.time_ms = self.status.time_ms.max(segment.time_ms);
        self.status.revision = self.status.revision.max(segment.revision);
        self.stored.push_back(Stored { last: segment.last, at_ms: now_ms });
        if self.line.as_ref().is_some_and(|line| !self.has_base(line)) {
            // It can have one now.
            self.list_at_ms = now_ms;
        }
        if is_on(Mutant::LogReleasedUnseen) {
            self.hold = self.hold.max(segment.last);
        }
    }

    /// Compares a listing with what should be there: what is missing is written again or, if the log has no
    /// more of it, covered by a new base.
    fn look_after(&mut self, line: Line, began_ms: u64, now_ms: u64, out: &mut Vec<Request>) {
        let nothing = Contents::default();
        let contents = self.catalog.histories.get(&line.history).unwrap_or(&nothing);
        let first = self.state.first;
        let ends = contents.ends();
        let end = ends.iter().find(|end| first <= end.last);
        let seen = end.map_or(line.start, joint_of);
        let newest = contents.bases.last_key_value().map(|(base, bytes)| (*base, *bytes));
        let base_index = newest.map_or(line.start.index, |(base, _)| base.index);
        let (chain, _) = contents.chain(base_index, |_| false);
        let reached = chain.last().map_or(base_index, |(segment, _)| segment.last);

        let late_ms = self.settings.late_ms;
        let is_due = |stored: &&Stored| stored.at_ms + late_ms <= began_ms;
        let due = self.stored.iter().filter(is_due).map(|stored| stored.last).max();
        self.stored.retain(|stored| !is_due(&stored));
        let due = due.unwrap_or_default().max(line.due);
        let is_missing = seen.index < due;
        if is_missing {
            self.status.lost += 1;
            self.stored.clear();
        }
        if let Some(line) = &mut self.line {
            line.due = due.min(seen.index);
            // Once a gap is filled, what is stored behind it need not be written again; the log may let it go.
            if is_missing || line.next.index < seen.index {
                (line.next, line.cut_ms) = (seen, 0);
                (line.time_ms, line.revision) =
                    end.map_or((0, 0), |end| (end.time_ms, end.revision));
            }
        }
        // Nothing leads there from the newest base, and the log cannot help.
        self.wants_base |= reached < due && reached < first && self.base_at_ms <= now_ms;
        // Whoever leads next must find the entry that the history ends with in its log.
        if newest.is_some() {
            self.hold = match is_on(Mutant::LogReleasedUnseen) {
                true => self.hold.max(seen.index),
                false => seen.index,
            };
            self.notes.forget_before(seen.index);
        }
        self.status.base_time_ms = newest.map_or(0, |(base, _)| base.time_ms);
        let after_base = chain.iter().filter(|(segment, _)| base_index < segment.first);
        let grown = after_base.map(|(_, bytes)| bytes).sum();
        // Only a history that others can join to is worth a base.
        if !ends.is_empty() {
            self.make_base(&line, newest, grown, now_ms, out);
        }
        self.tidy(line.history, now_ms);
    }

    /// Makes a base if there is none, or the last one is old or far behind.
    fn make_base(
        &mut self,
        line: &Line,
        newest: Option<(Base, u64)>,
        grown: u64,
        now_ms: u64,
        out: &mut Vec<Request>,
    ) {
        let settings = &self.settings;
        let is_needed = match newest {
            None => true,
            Some((base, bytes)) => {
                base.time_ms + settings.base_every_ms <= self.state.time_ms
                    || grown > settings.base_after_bytes.max(bytes)
            }
        };
        let is_listed = self.base_at_ms <= now_ms;
        if !(self.wants_base || is_needed && is_listed)
            || !self.base_pause.is_over(now_ms)
            || self.calls.any(|call| matches!(call, Call::Base))
        {
            return;
        }
        self.wants_base = false;
        let deadline_ms = now_ms + settings.base_ms;
        self.calls.ask(Call::Base, Work::Base { history: line.history }, deadline_ms, out);
    }

    pub(super) fn base_done(&mut self, base: Base, now_ms: u64) {
        self.base_pause.over();
        self.wants_base = false;
        self.status.failures_in_a_row = 0;
        self.status.bases += 1;
        self.status.base_time_ms = base.time_ms;
        self.base_at_ms = now_ms + self.settings.late_ms;
        self.list_at_ms = now_ms;
    }
}

/// The entry that a segment ends with.
fn joint_of(segment: &names::Segment) -> Joint {
    Joint { index: segment.last, term: segment.term, crc: Some(segment.crc) }
}
