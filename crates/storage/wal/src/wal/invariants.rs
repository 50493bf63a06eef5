//! The structural check of an open WAL. Its segments must lead to the state that it has in memory.

use std::slice;

use api::{
    raftpb::{Entry, HardState},
    walpb::Snapshot,
};
use invariant::{Checked, ensure};
use prost::Message;

use super::Wal;
use crate::{
    reader::{Position, Reader},
    record::Kind,
    segment::{self, Segment},
    torn_tail::nonzero_end,
};

/// The state after the records that have been read.
#[derive(Debug, Default)]
struct Written {
    crc: u32,
    /// The end of the last record in its segment.
    offset: u64,
    last_index: u64,
    hard_state: HardState,
}

impl Wal {
    /// Reads the locked segments, and compares them with this WAL, which must not have failed.
    pub fn check_invariants(&self) -> Checked {
        self.check()?;
        let names = segment::list(&*self.fs, &self.dir)?;
        let locked = Vec::from_iter(self.segments.iter().map(|segment| segment.name));
        let is_gapless = names.is_sorted_by(|a, b| a.sequence + 1 == b.sequence);
        ensure!(is_gapless, "segments are consecutive", names);
        ensure!(
            !locked.is_empty() && names.ends_with(&locked),
            "the last segments are locked",
            locked
        );

        let last_index = locked[0].first_index.saturating_sub(1);
        let mut written = Written { last_index, ..Written::default() };
        for (at, segment) in self.segments.iter().enumerate() {
            self.check_segment(segment, &mut written)?;

            if let Some(next) = locked.get(at + 1) {
                ensure!(
                    segment.file.len()? == written.offset,
                    "a full segment is cut",
                    segment.name
                );
                ensure!(
                    next.first_index == written.last_index + 1,
                    "a name has the next index",
                    next
                );
            }
        }
        self.check_tail(&written)
    }

    fn check_segment(&self, segment: &Segment, written: &mut Written) -> Checked {
        let start = Position::start_of(segment.name, written.crc);
        let mut reader = Reader::resume(slice::from_ref(segment), &start);
        let has_header = matches!(reader.next()?, Some((Kind::Crc, _)))
            && matches!(reader.next()?, Some((Kind::Metadata, it)) if it.data == self.metadata);
        ensure!(has_header, "a segment begins with the checksum and the metadata", segment.name);

        while let Some((kind, record)) = reader.next()? {
            match kind {
                Kind::Entry => {
                    let index = Entry::decode(record.data)?.index;
                    ensure!(index <= written.last_index + 1, "entries have no gap", index, written);
                    written.last_index = index;
                }
                Kind::State => {
                    let state = HardState::decode(record.data)?;
                    ensure!(state.term >= written.hard_state.term, "the term never falls", state);
                    written.hard_state = state;
                }
                Kind::Snapshot => {
                    let index = Snapshot::decode(record.data)?.index;
                    written.last_index = written.last_index.max(index);
                }
                Kind::Crc | Kind::Metadata => {}
            }
        }

        written.crc = reader.crc;
        written.offset = reader.offset;
        Ok(())
    }

    fn check_tail(&self, written: &Written) -> Checked {
        ensure!(
            self.offset == written.offset,
            "a write follows the last record",
            self.offset,
            written
        );
        ensure!(
            nonzero_end(self.file(), self.offset)? == self.offset,
            "only zeros follow the last record"
        );
        ensure!(
            self.last_index == written.last_index,
            "every entry is written",
            self.last_index,
            written
        );

        // Only a commit index may wait in the buffer.
        let is_buffering = !self.encoder.buffer.is_empty();
        let commit = if is_buffering { self.hard_state.commit } else { written.hard_state.commit };
        let state = HardState { commit, ..written.hard_state };
        ensure!(self.hard_state == state, "the hard state is written", self.hard_state, written);
        ensure!(is_buffering || self.encoder.crc == written.crc, "the checksum continues");
        Ok(())
    }
}
