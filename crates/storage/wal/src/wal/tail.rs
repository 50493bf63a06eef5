//! Writes and syncs the last segment of a WAL, and starts the next one when it is full.

use std::{
    io,
    path::{Path, PathBuf},
};

use api::raftpb::HardState;
use mutants::{Mutant, is_on};
use vfs::{File, OpenMode};

use super::{BUFFER_BYTES_MAX, Wal};
use crate::{
    Error,
    error::{Attempt, is_displaced, is_full},
    prepare,
    record::Kind,
    segment::{self, Name, Segment},
};

/// A refused cut is tried again this many times while the WAL grows by the size of a segment.
const CUT_RETRIES_PER_SEGMENT: u64 = 16;

impl Wal {
    pub(super) fn tail(&self) -> &Segment {
        self.segments.last().expect("a log has a segment")
    }

    pub(super) fn file(&self) -> &dyn File {
        &*self.tail().file
    }

    fn tail_path(&self) -> PathBuf {
        self.dir.join(self.tail().name.to_string())
    }

    /// Adds the last segment's path to an error. The path is built only if there is an error.
    pub(super) fn at_tail<T>(
        &self,
        outcome: io::Result<T>,
        action: &'static str,
    ) -> Result<T, Error> {
        outcome.or_else(|error| Err(error).attempt(action, &self.tail_path()))
    }

    /// Appends the buffer to the segment, without syncing it.
    pub(super) fn flush(&mut self) -> Result<(), Error> {
        debug_assert!(self.poison.is_none(), "nothing is written after a failure");
        let bytes = self.encoder.buffer.len();
        if bytes == 0 {
            return Ok(());
        }
        let mut written = self.file().write_at(&self.encoder.buffer, self.offset);
        // On a network file system, the error could also be that of an earlier, unsynced write.
        if written.as_ref().is_err_and(is_full) && self.offset > 0 && !self.has_unsynced {
            self.release_reserved();
            written = self.file().write_at(&self.encoder.buffer, self.offset);
        }
        self.has_unsynced = true;
        if written.is_err() {
            // A partial write, as on a full disk, would look like corruption. None of it was
            // acknowledged, so it is removed on a best-effort basis.
            let _ = self.file().truncate(self.offset);
        }
        self.at_tail(written, "write")?;
        self.offset += bytes as u64;
        self.stats.bytes += bytes as u64;
        self.encoder.buffer.clear();
        self.encoder.buffer.shrink_to(BUFFER_BYTES_MAX);
        self.zero_ahead(bytes as u64)
    }

    pub(super) fn sync_tail(&mut self) -> Result<(), Error> {
        debug_assert!(self.encoder.buffer.is_empty(), "a sync covers every saved record");
        if self.options.sync {
            let synced = self.file().sync_data();
            if !is_on(Mutant::FailedSyncIgnored) {
                self.at_tail(synced, "sync")?;
            }
            self.stats.syncs += 1;
        }
        self.has_unsynced = false;
        Ok(())
    }

    /// Frees the space that is reserved for later records, as far as it can. On a file system that
    /// copies on write, appending to a partly written block needs space outside of the reservation.
    pub(super) fn release_reserved(&mut self) {
        self.prepared = None;
        self.release_next_segment();
        let _ = self.file().truncate(self.offset);
    }

    /// Frees the space of the segment that has been prepared ahead, as far as it can.
    pub(super) fn release_next_segment(&self) {
        let ahead =
            segment::open_locked(&*self.fs, &self.dir.join(prepare::AHEAD), OpenMode::Write);
        if let Ok(ahead) = ahead {
            let _ = ahead.truncate(0).and_then(|()| ahead.sync_all());
        }
    }

    /// Gives the last segment, which is synced, its final path by renaming it or its directory. It
    /// stays open and locked if the file system allows that, and is otherwise opened again.
    pub(super) fn rename_tail(&mut self, from: &Path, to: &Path) -> Result<(), Error> {
        debug_assert!(!self.has_unsynced, "a segment is synced before it gets its name");
        let is_renamed = match self.fs.rename(from, to) {
            Ok(()) if self.file().len().is_ok() => return Ok(()),
            Err(error) if is_full(&error) || is_displaced(&error) => {
                return Err(error).attempt("rename to", to);
            }
            renamed => renamed.is_ok(),
        };
        let name = self.tail().name;
        let path = self.tail_path();
        self.segments.pop();
        if !is_renamed {
            self.fs.rename(from, to).attempt("rename to", to)?;
        }
        let file = match segment::open_locked(&*self.fs, &path, OpenMode::Write) {
            // The segment has its name, so the previous one must not be continued.
            Err(error) if error.is_displaced() => return Err(Error::FileNotFound),
            opened => opened?,
        };
        self.segments.push(Segment { name, file });
        Ok(())
    }

    /// Releases the space that lies beyond both the last record and the segment size.
    pub(super) fn trim_tail(&mut self) -> Result<(), Error> {
        let needed = self.offset.max(self.options.segment_bytes);
        if self.at_tail(self.file().len(), "measure")? > needed {
            self.at_tail(self.file().truncate(needed), "truncate")?;
        }
        Ok(())
    }

    /// Encodes the records with which every segment begins.
    pub(super) fn write_header(&mut self) {
        self.encoder.crc();
        self.encoder.encoded(Kind::Metadata, &self.metadata);
        if self.hard_state != HardState::default() {
            self.encoder.state(&self.hard_state);
        }
    }

    /// Truncates the last segment after its last record and starts a new one. This is crash-safe,
    /// because the new segment gets its final name only when its header is durable. If the member
    /// is displaced, the last segment stays in use.
    pub(super) fn cut(&mut self) -> Result<(), Error> {
        self.blocks.zeroed_to = None;
        self.flush()?;
        let next = self.tail().name.sequence.checked_add(1).zip(self.last_index.checked_add(1));
        let (sequence, first_index) = next.ok_or(Error::NumbersExhausted)?;
        let name = Name { sequence, first_index };
        self.at_tail(self.file().truncate(self.offset), "truncate")?;
        self.sync_tail()?;

        let count = self.segments.len();
        let end = self.offset;
        let crc = self.encoder.crc;
        match self.begin_segment(name) {
            Err(error) if error.is_displaced() => {
                self.segments.truncate(count);
                self.offset = end;
                self.encoder.crc = crc;
                self.retry_cut_at = end + self.options.segment_bytes / CUT_RETRIES_PER_SEGMENT;
                return Ok(());
            }
            begun => begun?,
        }
        match self.fs.sync_dir(&self.dir) {
            // The directory has just been moved with the new segment, and has no path to sync.
            Err(error) if is_displaced(&error) => {}
            synced => synced.attempt("sync", &self.dir)?,
        }

        self.stats.segments_cut += 1;
        self.retry_cut_at = 0;
        self.has_tried_preparation = false;
        self.begin_zeroing_ahead();
        Ok(())
    }

    /// Makes a new segment the last one, and names it once its header is durable.
    fn begin_segment(&mut self, name: Name) -> Result<(), Error> {
        let (temporary, file) = match self.prepared.take() {
            Some(prepared) => (prepared.path, prepared.file),
            None => prepare::on_demand(&*self.fs, &self.dir, &self.options)?,
        };
        debug_assert!(!self.has_unsynced, "only the last segment can be torn");
        self.segments.push(Segment { name, file });
        self.offset = 0;
        // The segment may have been prepared before the size was reduced.
        self.trim_tail()?;
        self.write_header();
        self.flush()?;
        self.sync_tail()?;

        let path = self.tail_path();
        self.rename_tail(&temporary, &path)
    }

    /// Makes the recovered records durable before anything relies on them. The previous process may
    /// have been killed before a sync, or may have exited because a sync failed. The page cache can
    /// then show records that are not on the disk and that no later sync would write, so they are
    /// written again. Those before `synced` are left alone, because an overwrite may need space.
    pub(super) fn make_durable(&mut self, synced: u64) -> Result<(), Error> {
        if !self.options.sync || is_on(Mutant::FoundNotDurable) {
            return Ok(());
        }

        let path = self.tail_path();
        // This writes one page at a time, for the same reason as `File::zero`.
        let mut page = vec![0; 4 << 10];
        let mut at = synced - synced % page.len() as u64;
        while at < self.offset {
            let some = (self.offset - at).min(page.len() as u64) as usize;
            let read = self.file().read_full_at(&mut page[..some], at).attempt("read", &path)?;
            if read == 0 {
                break;
            }
            self.file().write_at(&page[..read], at).attempt("write", &path)?;
            at += read as u64;
        }
        self.file().sync_data().attempt("sync", &path)?;

        // These syncs cover the segment's name, deleted segments, and the name of the WAL
        // directory.
        self.fs.sync_dir(&self.dir).attempt("sync", &self.dir)?;
        let parent = self.dir.parent().unwrap_or(Path::new(""));
        if is_on(Mutant::LogDirNotSynced) {
            return Ok(());
        }
        self.fs.sync_dir(parent).attempt("sync", parent)
    }

    /// Reserves the space of a whole segment.
    pub(super) fn reserve_tail(&mut self) -> Result<(), Error> {
        let path = self.tail_path();
        let length = self.file().len().attempt("measure", &path)?;
        if length < self.options.segment_bytes {
            match self.file().preallocate(self.options.segment_bytes) {
                // On a full disk the segment grows as it is written. Any part that was reserved is
                // freed.
                Err(error) if is_full(&error) => {
                    self.file().truncate(length).attempt("truncate", &path)?;
                }
                reserved => reserved.attempt("preallocate", &path)?,
            }
        }
        Ok(())
    }
}
