//! Online defragmentation, which reclaims free pages by replacing the file with a compact copy.
//!
//! Invariants:
//! - The backend's file always contains every commit. The copy is renamed to it once it is complete
//!   and synced, and commits wait until the rename is synced too. Leftover copies are removed at
//!   startup.
//! - A file that somebody has put in the backend's place is never replaced.
//! - There are at most two files: the next copy starts only after the previous file is closed.
//! - Freeing the old file's space can be slow and delay syncs, so steps of the defragmentation do
//!   that in parts, after the last read transaction has ended. If another program may be copying
//!   the file, it is only closed.
//! - Where open files cannot be renamed, both are closed for the swap, and the old one is moved
//!   aside first: SMB would delete it if another program had it open. If a crash then leaves no
//!   backend, the next process that locks the directory moves the old file back.

use std::{
    fs::File,
    mem,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockWriteGuard};
use vfs::{Fs, os::OsFs};

use super::{
    copy::{Copy, ROW_BYTES, Row},
    error::io,
    limits::{CATCH_UP_BYTES_MAX, CHANGED_ROWS_MAX, GENERATED_ROWS_MAX},
    place::{Locked, Place, home_of},
    store::{
        DataFile,
        file::{LmdbOptions, TEMPORARY_PREFIX},
    },
};
use crate::{Backend, Defragmented, Error, Op, Provenance, home};

/// For how many milliseconds new read transactions are held back, so that the open ones can end.
const DRAIN_MS: usize = 50;
/// How often a move waits for that, before it fails.
const DRAINS_MAX: usize = 20;
const CLOSED: &str = "the backend is closed";

pub(super) fn closed() -> Error {
    Error::Engine(CLOSED.to_owned())
}

/// The open file, or the reason why there is none.
type Slot = Result<Arc<DataFile>, String>;

/// The current file, and the rows that have changed since the last step of a copy.
pub(super) struct Current {
    file: RwLock<Slot>,
    /// Held by writers and during the swap. If the swap's rename could not be synced, it holds the
    /// error, and all further writes fail because a crash could bring back either file.
    write_lock: Mutex<Option<String>>,
    changes: Mutex<Changes>,
}

enum Changes {
    /// No copy is in progress.
    Ignored,
    Tracked {
        rows: Vec<Row>,
        bytes: usize,
    },
    /// The backend's contents were replaced, or one commit has added very many rows.
    Replaced,
    /// More than [`CHANGED_ROWS_MAX`] rows have changed.
    TooMany,
}

impl Current {
    pub(super) fn new(file: Arc<DataFile>) -> Current {
        let file = RwLock::new(Ok(file));
        Current { file, write_lock: Mutex::new(None), changes: Mutex::new(Changes::Ignored) }
    }

    pub(super) fn file(&self) -> Result<Arc<DataFile>, Error> {
        self.file.read().clone().map_err(Error::Engine)
    }

    /// Blocks all access to the file. Returns `None` if it stays in use. The wait must be bounded,
    /// because a thread may need a second read transaction in order to end its first.
    fn drain(&self) -> Option<RwLockWriteGuard<'_, Slot>> {
        let slot = self.file.write();
        for _ in 0..DRAIN_MS {
            if slot.as_ref().map_or(1, Arc::strong_count) == 1 {
                return Some(slot);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        None
    }

    pub(super) fn commit(&self, ops: &[Op], provenance: Option<Provenance>) -> Result<(), Error> {
        let _write_lock = self.write_lock()?;
        let committed = self.file()?.store(ops, provenance);
        // The rows are recorded after the commit, so that the step that takes them reads their new
        // values.
        let mut changes = self.changes.lock();
        if let Changes::Tracked { rows, bytes } = &mut *changes {
            for (at, op) in ops.iter().flat_map(Op::rows).enumerate() {
                if at > ops.len() + GENERATED_ROWS_MAX {
                    *changes = Changes::Replaced;
                    return committed.map(drop);
                }
                rows.push((op.bucket(), op.key().to_vec()));
                // The extra eighth covers checksums and the keys of pieces.
                *bytes += op.value().map_or(0, |_| op.bytes() * 9 / 8 + ROW_BYTES);
            }
            *bytes -= committed.as_ref().unwrap_or(&0);
            if rows.len() > CHANGED_ROWS_MAX {
                *changes = Changes::TooMany;
            }
        }
        committed.map(drop)
    }

    pub(super) fn replace(
        &self,
        ops: &mut dyn Iterator<Item = Result<Op, Error>>,
    ) -> Result<(), Error> {
        let _write_lock = self.write_lock()?;
        *self.changes.lock() = Changes::Replaced;
        self.file()?.replace(ops)
    }

    fn write_lock(&self) -> Result<MutexGuard<'_, Option<String>>, Error> {
        let write_lock = self.write_lock.lock();
        match &*write_lock {
            None => Ok(write_lock),
            Some(why) => Err(Error::Engine(why.clone())),
        }
    }

    /// Takes the changed rows, and the extra bytes that the next step must copy to keep up with
    /// them. Returns `None` if the backend's contents were replaced.
    fn take_changes(&self) -> Result<Option<(Vec<Row>, usize)>, Error> {
        match &mut *self.changes.lock() {
            Changes::Tracked { rows, bytes } => {
                let catch_up = CATCH_UP_BYTES_MAX.min(*bytes);
                *bytes -= catch_up;
                Ok(Some((mem::take(rows), catch_up)))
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

pub(super) struct Defragmenter {
    place: Place,
    options: LmdbOptions,
    /// Numbers the copies. Each needs a unique name, because heed identifies an open file by the
    /// path that it was opened with.
    number: u64,
    /// An unlinked file that must be closed before the next step does anything else.
    retired: Option<Arc<DataFile>>,
    /// The last handle of that file, while its space is being freed.
    freeing: Option<File>,
    phase: Phase,
    renames_open_files: bool,
}

enum Phase {
    Beginning,
    Copying(Copy),
    /// The last step found no more rows.
    CaughtUp(Copy),
    Ending,
}

impl Defragmenter {
    /// Removes the copies that an earlier process left.
    pub(super) fn new(place: Place, options: LmdbOptions) -> Result<Defragmenter, Error> {
        remove_copies(&place.dir())?;
        Ok(Defragmenter {
            place,
            options,
            number: 0,
            retired: None,
            freeing: None,
            phase: Phase::Beginning,
            renames_open_files: false,
        })
    }

    pub(super) fn step(&mut self, current: &Current, bytes: usize) -> Result<Defragmented, Error> {
        self.try_step(current, bytes.max(1)).inspect_err(|_| self.discard(current, Phase::Ending))
    }

    pub(super) fn abandon(&mut self, current: &Current) {
        self.discard(current, Phase::Ending);
    }

    /// Closes all files, unless the current one is in use. Returns whether it did.
    pub(super) fn close(&mut self, current: &Current) -> bool {
        self.abandon(current);
        self.retired = None;
        self.freeing = None;
        current.drain().map(|mut slot| *slot = Err(CLOSED.to_owned())).is_some()
    }

    /// Implements [`Backend::relocate`]. A copy that is in progress starts over in the new home.
    pub(super) fn relocate(
        &mut self,
        current: &Current,
        to: &Path,
        rename: &dyn Fn() -> std::io::Result<()>,
    ) -> Result<(), Error> {
        self.check_in_place(&current.file()?)?;
        if matches!(self.phase, Phase::Copying(_) | Phase::CaughtUp(_)) {
            self.discard(current, Phase::Beginning);
        }
        let renames_open_files = vfs::os::renames_open_files(home_of(to));
        let locked = Locked::take(to)?;
        let rename = || rename().map(|()| self.place.set(locked)).map_err(io("rename to", to));
        if renames_open_files {
            return rename();
        }

        let _write_lock = current.write_lock()?;
        let slot = (0..DRAINS_MAX).find_map(|_| current.drain());
        let mut slot = slot.ok_or_else(|| Error::Engine("the backend is being read".to_owned()))?;
        while_closed(&mut slot, self.options, rename)
    }

    fn try_step(&mut self, current: &Current, bytes: usize) -> Result<Defragmented, Error> {
        if let Some(file) = &self.retired {
            if Arc::strong_count(file) > 1 {
                return Ok(Defragmented::Held);
            }
            self.freeing = file.duplicate_handle().ok();
            self.retired = None;
        }
        if let Some(file) = self.freeing.take() {
            self.freeing = vfs::os::free_part(&file).then_some(file);
            return Ok(Defragmented::Released);
        }

        match &mut self.phase {
            Phase::Beginning => self.begin(current),
            Phase::Copying(copy) => {
                let Some((rows, catch_up)) = current.take_changes()? else {
                    return self.restart(current);
                };
                let budget = bytes.saturating_add(catch_up);
                let copied = copy.advance(&current.file()?, &rows, budget)?;
                self.phase = match mem::replace(&mut self.phase, Phase::Ending) {
                    Phase::Copying(copy) if copied < budget => Phase::CaughtUp(copy),
                    phase => phase,
                };
                Ok(Defragmented::Copied(copied))
            }

            Phase::CaughtUp(_) if !self.renames_open_files => self.swap_closed(current),
            Phase::CaughtUp(copy) => {
                // Commits wait from here on, so these changes are the last.
                let mut write_lock = current.write_lock()?;
                let Some((rows, _)) = current.take_changes()? else { return self.restart(current) };
                copy.finish(&current.file()?, &rows)?;
                let new = copy.target();
                self.swap(current, new, &mut write_lock)
            }

            Phase::Ending => {
                self.phase = Phase::Beginning;
                Ok(Defragmented::Done)
            }
        }
    }

    fn begin(&mut self, current: &Current) -> Result<Defragmented, Error> {
        debug_assert!(self.retired.is_none(), "there are at most two files");
        self.number += 1;
        let source = current.file()?;
        self.check_in_place(&source)?;
        self.renames_open_files = vfs::os::renames_open_files(&self.place.dir());
        // In the copy, the rows of an outdated page could no longer be told from current ones.
        source.check_structure()?;
        let target = source.open_successor(&self.copy_path(), self.options)?;
        let _write_lock = current.write_lock()?;
        self.phase = Phase::Copying(Copy::new(&source, target)?);
        *current.changes.lock() = Changes::Tracked { rows: Vec::new(), bytes: 0 };
        Ok(Defragmented::Copied(0))
    }

    /// Discards the copy and starts over, because the backend's contents were replaced.
    fn restart(&mut self, current: &Current) -> Result<Defragmented, Error> {
        self.discard(current, Phase::Beginning);
        Ok(Defragmented::Copied(0))
    }

    /// Replaces the current file with a finished copy. `broken` is the content of `write_lock`,
    /// which the caller holds.
    fn swap(
        &mut self,
        current: &Current,
        new: Arc<DataFile>,
        broken: &mut Option<String>,
    ) -> Result<Defragmented, Error> {
        let home = self.place.dir();
        let dir = File::open(&home).map_err(io("open", &home))?;
        let old = current.file()?;
        self.check_in_place(&old)?;
        rename(&self.copy_path(), &self.place.file())?;
        self.phase = Phase::Ending;
        let synced = dir.sync_all().map_err(io("sync", &home));
        synced.inspect_err(|error| *broken = Some(error.to_string()))?;
        *current.changes.lock() = Changes::Ignored;
        *current.file.write() = Ok(new.clone());
        old.replaced_by(new);
        self.retired = Some(old);
        Ok(Defragmented::Swapped)
    }

    /// Finishes the copy and swaps the files while both are closed. Reads wait meanwhile.
    fn swap_closed(&mut self, current: &Current) -> Result<Defragmented, Error> {
        let mut broken = current.write_lock()?;
        let Phase::CaughtUp(mut copy) = mem::replace(&mut self.phase, Phase::Ending) else {
            unreachable!("only a copy that has caught up is swapped")
        };
        let Some(mut slot) = current.drain() else {
            self.phase = Phase::Copying(copy);
            return Ok(Defragmented::Held);
        };
        let Some((rows, _)) = current.take_changes()? else { return self.restart(current) };
        let old = slot.clone().map_err(Error::Engine)?;
        copy.finish(&old, &rows)?;
        *current.changes.lock() = Changes::Ignored;
        let home = self.place.dir();
        let dir = File::open(&home).map_err(io("open", &home))?;
        self.check_in_place(&old)?;
        drop((old, copy));

        let data = self.place.file();
        let mut sync = || {
            let synced = dir.sync_all().map_err(io("sync", &home));
            synced.inspect_err(|error| *broken = Some(error.to_string()))
        };
        while_closed(&mut slot, self.options, || {
            rename(&data, &home::replaced(&data))
                .and_then(|()| sync())
                .and_then(|()| rename(&self.copy_path(), &data))
                .and_then(|()| sync())
        })?;
        drop((slot, broken));
        remove_replaced(&data);
        Ok(Defragmented::Swapped)
    }

    fn discard(&mut self, current: &Current, next: Phase) {
        *current.changes.lock() = Changes::Ignored;
        let _retried_at_startup = remove_copies(&self.place.dir());
        if let Phase::Copying(copy) | Phase::CaughtUp(copy) = mem::replace(&mut self.phase, next) {
            self.retired = Some(copy.target());
        }
    }

    /// Fails if the backend's path now belongs to somebody else.
    fn check_in_place(&self, file: &Arc<DataFile>) -> Result<(), Error> {
        let dir = self.place.dir();
        OsFs.check_claim(&dir).map_err(io("write to", &dir))?;
        file.lost_file().map_or(Ok(()), |path| {
            let path = path.display();
            Err(Error::Engine(format!("another program has moved, replaced or deleted {path}")))
        })
    }

    fn copy_path(&self) -> PathBuf {
        self.place.dir().join(format!("{TEMPORARY_PREFIX}{}", self.number))
    }
}

/// Closes the drained file in `slot`, runs `work`, and opens the backend again even if that fails.
fn while_closed(
    slot: &mut Slot,
    options: LmdbOptions,
    work: impl FnOnce() -> Result<(), Error>,
) -> Result<(), Error> {
    let old = mem::replace(slot, Err(CLOSED.to_owned())).map_err(Error::Engine)?;
    let reopen = old.reopener(options);
    drop(old);

    let done = work();
    let reopened = reopen();
    *slot = reopened.as_ref().cloned().map_err(Error::to_string);
    done.and(reopened.map(drop))
}

/// Moves the old file back to `data` if no other has taken its place. That needs no sync, because
/// it would be repeated after a crash.
pub(super) fn undo_interrupted_swap(data: &Path) -> Result<(), Error> {
    let replaced = home::replaced(data);
    let exists = |path: &Path| path.try_exists().map_err(io("stat", path));
    if !exists(data)? && exists(&replaced)? { rename(&replaced, data) } else { Ok(()) }
}

/// Removes the old file of a swap. The name of the new one, `data`, must be durable.
pub(super) fn remove_replaced(data: &Path) {
    let _retried_at_startup = OsFs.remove(&home::replaced(data));
}

fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    OsFs.rename(from, to).map_err(io("rename", from))
}

fn remove_copies(dir: &Path) -> Result<(), Error> {
    let names = OsFs.list(dir).map_err(io("list", dir))?;
    let copies = names.iter().filter(|name| name.starts_with(TEMPORARY_PREFIX));
    copies.map(|name| dir.join(name)).try_for_each(|it| OsFs.remove(&it).map_err(io("remove", &it)))
}

#[cfg(test)]
mod tests;
