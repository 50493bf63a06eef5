//! Opens a WAL in two steps. [`Wal::lock`] only reads, so that a caller which then rejects the data
//! leaves the files as they were. [`LockedWal::open`] repairs them.

use std::{path::Path, slice, sync::Arc};

use api::walpb;
use vfs::Fs;

use super::{Options, Wal};
use crate::{
    Error, Keep, Recovered, Repaired, TornTail,
    reader::{FlippedBit, Position, Reader},
    record::Encoder,
    recover::Collector,
    repair, segment,
};

/// A WAL that has been locked and read, but not changed. Its last entries may not be durable yet,
/// so nothing that depends on them may be stored or sent.
pub struct LockedWal {
    /// The part that [`LockedWal::open`] will cut off.
    pub torn: Option<TornTail>,
    wal: Wal,
    flipped: Vec<FlippedBit>,
    /// The position up to which the last segment is known to be durable.
    synced: Position,
    /// The end of the last record.
    end: Position,
    /// A snapshot record that must be repeated, so that the older segments can be purged.
    repeated: Option<walpb::Snapshot>,
}

impl Wal {
    /// Calls [`Wal::open_keeping`] with [`Keep::ALL`]. This is only for a WAL that is known to be
    /// small.
    pub fn open(
        fs: Arc<dyn Fs>,
        dir: &Path,
        at: &walpb::Snapshot,
        options: Options,
    ) -> Result<(Wal, Recovered), Error> {
        Wal::open_keeping(fs, dir, at, options, Keep::ALL)
    }

    /// Takes both steps at once, for a caller that has nothing to validate between them.
    pub fn open_keeping(
        fs: Arc<dyn Fs>,
        dir: &Path,
        at: &walpb::Snapshot,
        options: Options,
        keep: Keep,
    ) -> Result<(Wal, Recovered), Error> {
        let (locked, recovered) = Wal::lock(fs, dir, at, options, keep)?;
        let (wal, repaired) = locked.open()?;
        Ok((wal, Recovered { repaired, ..recovered }))
    }

    /// Locks a WAL from one of its snapshots on, and reads the records after that.
    pub fn lock(
        fs: Arc<dyn Fs>,
        dir: &Path,
        at: &walpb::Snapshot,
        options: Options,
        keep: Keep,
    ) -> Result<(LockedWal, Recovered), Error> {
        let names = segment::select(&*fs, dir, at.index)?;
        let segments = segment::open_for_write(&*fs, dir, &names)?;
        let mut collector = Collector::new(at, keep);
        let mut reader = Reader::new(&segments);
        collector.read(&mut reader)?;
        let repeated = collector.look_back(&*fs, dir)?.then(|| at.clone());

        let end = reader.record_end();
        let synced = collector.synced.take().filter(|at| at.segment == end.segment);
        let synced = synced.unwrap_or(Position::start_of(end.segment, 0));
        // An entry that the snapshot covers can follow its record.
        let last_index = collector.last_index.max(at.index);
        let flipped = collector.flipped.clone();
        let (recovered, metadata) = collector.finish()?;

        let mut wal = Wal::new(fs, dir, options, metadata, segments);
        wal.last_index = last_index;
        wal.hard_state = recovered.hard_state;
        let torn = TornTail::find(dir, wal.tail(), &end)?;
        Ok((LockedWal { torn, wal, flipped, synced, end, repeated }, recovered))
    }
}

impl LockedWal {
    /// Repairs the WAL, makes its records durable, and prepares it for appending.
    pub fn open(mut self) -> Result<(Wal, Option<Repaired>), Error> {
        let wal = &self.wal;
        let make_space = || wal.release_next_segment();
        let cut_off =
            |torn| repair::cut_off(&*wal.fs, &wal.dir, wal.tail(), torn, &wal.options, make_space);
        let repaired = self.torn.take().map(cut_off).transpose()?;

        match self.resume() {
            Err(error) if error.is_disk_full() => {
                self.wal.offset = self.end.offset;
                self.wal.release_reserved();
                self.resume()?;
            }
            resumed => resumed?,
        }
        Ok((self.wal, repaired))
    }

    fn resume(&mut self) -> Result<(), Error> {
        self.wal.offset = self.end.offset;
        self.wal.encoder = Encoder::new(self.end.crc);
        self.wal.has_unsynced = false;
        repair::correct_length_words(&self.wal.segments, &self.wal.dir, &self.flipped)?;
        self.wal.make_durable(self.synced.offset)?;
        self.verify_end()?;

        let wal = &mut self.wal;
        wal.reserve_tail()?;
        wal.begin_zeroing_ahead();
        if wal.offset == 0 {
            wal.write_header();
        }
        if let Some(snapshot) = &self.repeated {
            wal.encoder.snapshot(snapshot);
        }
        if !wal.encoder.buffer.is_empty() {
            wal.flush()?;
            wal.sync_tail()?;
        }
        Ok(())
    }

    /// Records whose sync has failed exist only in the page cache, which may have dropped them
    /// since they were read.
    fn verify_end(&self) -> Result<(), Error> {
        let mut reader = Reader::resume(slice::from_ref(self.wal.tail()), &self.synced);
        while reader.next_until_torn()?.is_some() {}
        if reader.offset == self.end.offset { Ok(()) } else { Err(Error::Changed) }
    }
}
