//! Gives the free pages of the store's file back while it is in use: a copy takes the file's place.
//!
//! Invariants:
//! - `data.mdb` has every commit at every moment. The copy gets that name when it is equal and synced,
//!   and no commit is made until the name is synced too. A copy under another name is removed at the start.
//! - There are two files at most: the next copy begins when the file before is gone.
//! - The old file is only closed, never truncated, because another program may be copying it. Closing it
//!   frees its space, which can take long, so the defragmentation does that after the last view has ended.

use std::{
    fs::{self, File},
    mem,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard, RwLock};

use super::{
    copy::{Copy, ROW_BYTES, Row},
    error::io,
    limits::{CATCH_UP_BYTES_MAX, CHANGED_ROWS_MAX},
    store::{
        DataFile,
        file::{DATA_NAME, LmdbOptions},
    },
};
use crate::{Backend, Defragmented, Error, Op};

/// The beginning of the names of a copy and of its table of readers.
const COPY_PREFIX: &str = "data.mdb.tmp";
/// LMDB's table of readers.
const READERS_NAME: &str = "lock.mdb";

/// The file that is the store, and its changes since the last step of a copy.
pub(super) struct Current {
    file: RwLock<Arc<DataFile>>,
    /// Held by writers and by the swap. After a swap whose name could not be synced it has the reason:
    /// a crash may then bring back either file, so neither may change.
    turn: Mutex<Option<String>>,
    changes: Mutex<Changes>,
}

enum Changes {
    /// No copy is under way.
    Ignored,
    Noted {
        rows: Vec<Row>,
        bytes: usize,
    },
    /// Everything has changed.
    Replaced,
    /// More than [`CHANGED_ROWS_MAX`].
    TooMany,
}

impl Current {
    pub(super) fn new(file: DataFile) -> Current {
        let file = RwLock::new(Arc::new(file));
        Current { file, turn: Mutex::new(None), changes: Mutex::new(Changes::Ignored) }
    }

    pub(super) fn file(&self) -> Arc<DataFile> {
        self.file.read().clone()
    }

    /// See [`Backend::commit`].
    pub(super) fn commit(&self, ops: &[Op]) -> Result<(), Error> {
        let _turn = self.turn()?;
        let committed = self.file().store(ops);
        // After the commit: the step that takes these rows must see them changed.
        let mut changes = self.changes.lock();
        if let Changes::Noted { rows, bytes } = &mut *changes {
            rows.extend(ops.iter().map(|op| (op.bucket(), op.key().to_vec())));
            let puts = ops.iter().filter(|op| matches!(op, Op::Put { .. }));
            // An eighth more covers checksums and the keys of pieces.
            *bytes += puts.map(|op| op.bytes() * 9 / 8 + ROW_BYTES).sum::<usize>();
            *bytes -= committed.as_ref().unwrap_or(&0);
            if rows.len() > CHANGED_ROWS_MAX {
                *changes = Changes::TooMany;
            }
        }
        committed.map(drop)
    }

    /// See [`Backend::replace`].
    pub(super) fn replace(
        &self,
        ops: &mut dyn Iterator<Item = Result<Op, Error>>,
    ) -> Result<(), Error> {
        let _turn = self.turn()?;
        *self.changes.lock() = Changes::Replaced;
        self.file().replace(ops)
    }

    fn turn(&self) -> Result<MutexGuard<'_, Option<String>>, Error> {
        let turn = self.turn.lock();
        match &*turn {
            None => Ok(turn),
            Some(why) => Err(Error::Engine(why.clone())),
        }
    }

    /// Takes the changed rows, and the bytes that the next step owes for them; `None` when the store
    /// was replaced.
    fn take_changes(&self) -> Result<Option<(Vec<Row>, usize)>, Error> {
        match &mut *self.changes.lock() {
            Changes::Noted { rows, bytes } => {
                let owed = CATCH_UP_BYTES_MAX.min(*bytes);
                *bytes -= owed;
                Ok(Some((mem::take(rows), owed)))
            }
            Changes::Ignored | Changes::Replaced => Ok(None),
            Changes::TooMany => Err(Error::Engine(
                "the backend is changing faster than defragmentation can copy it; retry \
                     under a lower write load"
                    .to_owned(),
            )),
        }
    }
}

/// The defragmentations of one directory.
pub(super) struct Defragmenter {
    dir: PathBuf,
    options: LmdbOptions,
    /// Counts copies. Each has a name of its own: heed knows an open file by its first name.
    number: u64,
    /// A file without a name that is to be closed before anything else is done.
    leaving: Option<Arc<DataFile>>,
    phase: Phase,
}

enum Phase {
    Beginning,
    Copying(Copy),
    /// The last step found no more rows.
    Even(Copy),
    Ending,
}

impl Defragmenter {
    /// Removes what an earlier process left of a copy.
    pub(super) fn new(dir: &Path, options: LmdbOptions) -> Result<Defragmenter, Error> {
        remove_copies(dir)?;
        let dir = dir.to_owned();
        Ok(Defragmenter { dir, options, number: 0, leaving: None, phase: Phase::Beginning })
    }

    /// See [`Backend::defragment`].
    pub(super) fn step(&mut self, current: &Current, bytes: usize) -> Result<Defragmented, Error> {
        self.try_step(current, bytes.max(1)).inspect_err(|_| self.discard(current, Phase::Ending))
    }

    /// See [`Backend::abandon_defragmentation`].
    pub(super) fn abandon(&mut self, current: &Current) {
        self.discard(current, Phase::Ending);
    }

    fn try_step(&mut self, current: &Current, bytes: usize) -> Result<Defragmented, Error> {
        if let Some(file) = &self.leaving {
            if Arc::strong_count(file) > 1 {
                return Ok(Defragmented::Held);
            }
            self.leaving = None;
            return Ok(Defragmented::Released);
        }
        match &mut self.phase {
            Phase::Beginning => self.begin(current),
            Phase::Copying(copy) => {
                let Some((rows, owed)) = current.take_changes()? else {
                    return self.restart(current);
                };
                let budget = bytes.saturating_add(owed);
                let copied = copy.advance(&current.file(), &rows, budget)?;
                self.phase = match mem::replace(&mut self.phase, Phase::Ending) {
                    Phase::Copying(copy) if copied < budget => Phase::Even(copy),
                    phase => phase,
                };
                Ok(Defragmented::Copied(copied))
            }
            Phase::Even(copy) => {
                let mut turn = current.turn()?;
                let Some((rows, _)) = current.take_changes()? else { return self.restart(current) };
                copy.finish(&current.file(), &rows)?;
                let new = copy.target();
                self.swap(current, new, &mut turn)
            }
            Phase::Ending => {
                self.phase = Phase::Beginning;
                Ok(Defragmented::Done)
            }
        }
    }

    fn begin(&mut self, current: &Current) -> Result<Defragmented, Error> {
        self.number += 1;
        let source = current.file();
        let target = source.open_successor(&self.copy_path(""), self.options)?;
        let _turn = current.turn()?;
        self.phase = Phase::Copying(Copy::new(&source, target)?);
        *current.changes.lock() = Changes::Noted { rows: Vec::new(), bytes: 0 };
        Ok(Defragmented::Copied(0))
    }

    /// Drops the copy of a store that was replaced; the new content is copied after it.
    fn restart(&mut self, current: &Current) -> Result<Defragmented, Error> {
        self.discard(current, Phase::Beginning);
        Ok(Defragmented::Copied(0))
    }

    /// Makes a finished copy the store. The caller has the turn, whose content is `broken`.
    fn swap(
        &mut self,
        current: &Current,
        new: Arc<DataFile>,
        broken: &mut Option<String>,
    ) -> Result<Defragmented, Error> {
        let dir = File::open(&self.dir).map_err(io("open", &self.dir))?;
        for (suffix, name) in [("-lock", READERS_NAME), ("", DATA_NAME)] {
            let path = self.copy_path(suffix);
            fs::rename(&path, self.dir.join(name)).map_err(io("rename", &path))?;
        }
        self.phase = Phase::Ending;
        let synced = dir.sync_all().map_err(io("sync", &self.dir));
        synced.inspect_err(|error| *broken = Some(error.to_string()))?;
        *current.changes.lock() = Changes::Ignored;
        let old = mem::replace(&mut *current.file.write(), new.clone());
        old.replaced_by(new);
        self.leaving = Some(old);
        Ok(Defragmented::Swapped)
    }

    fn discard(&mut self, current: &Current, next: Phase) {
        *current.changes.lock() = Changes::Ignored;
        let _or_at_the_next_start = remove_copies(&self.dir);
        if let Phase::Copying(copy) | Phase::Even(copy) = mem::replace(&mut self.phase, next) {
            self.leaving = Some(copy.target());
        }
    }

    fn copy_path(&self, suffix: &str) -> PathBuf {
        self.dir.join(format!("{COPY_PREFIX}{}{suffix}", self.number))
    }
}

fn remove_copies(dir: &Path) -> Result<(), Error> {
    for entry in fs::read_dir(dir).map_err(io("list", dir))? {
        let entry = entry.map_err(io("list", dir))?;
        if entry.file_name().to_string_lossy().starts_with(COPY_PREFIX) {
            fs::remove_file(entry.path()).map_err(io("remove", &entry.path()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
