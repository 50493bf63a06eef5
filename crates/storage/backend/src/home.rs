//! Where a member's backend is in `member/snap`, and how it moves.
//!
//! Operators and their tools copy, replace and delete `db` as they would etcd's, so that file is
//! the backend. Only while `db` is a database for etcd does the backend wait in the directory
//! `oxetcd`. A new backend is built there too. The directory that has the file is the backend's
//! *home*, and holds its lock and its temporary files.
//!
//! **Invariant:** a move is one rename, and the next start looks in both places. The directory that
//! it leaves is cleared only once the rename is durable.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use mutants::{Mutant, is_on};
use vfs::{Fs, OpenMode};

use crate::{
    Backend,
    bbolt::{self, Db},
    engine,
};

/// The name of etcd's database or of the backend in `member/snap`.
pub const DB_NAME: &str = "db";
/// The name of data that stood at `db`, and that the member no longer uses.
pub const OUTDATED_NAME: &str = "db.outdated";
/// The name of the backend's other home in `member/snap`.
pub const STORE_NAME: &str = "oxetcd";
/// The name of the backend's file in any home but `member/snap`.
pub const DATA_NAME: &str = "data.mdb";
/// The file in the home that the process with the open backend has locked.
pub const LOCK_NAME: &str = "LOCK";

/// Both formats have a meta page at the start and after the first page, with their magic number at
/// this offset.
const MAGIC_AT: usize = 16;
const PAGE_BYTES_MAX: usize = 64 << 10;

/// What stands at `db`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Missing,
    Backend,
    /// A database in etcd's format. It may be corrupt or unreadable.
    Database,
    /// A file without data, which stands there in directories whose backend has never moved.
    Placeholder,
}

/// Tells the formats apart by the first meta page that is intact.
pub fn content(fs: &dyn Fs, snap_dir: &Path) -> Content {
    let db = snap_dir.join(DB_NAME);
    if matches!(fs.exists(&db), Ok(false)) {
        let is_swapping = matches!(fs.exists(&replaced(&db)), Ok(true));
        return if is_swapping { Content::Backend } else { Content::Missing };
    }

    let mut start = vec![0; 2 * PAGE_BYTES_MAX];
    let read = fs.open(&db, OpenMode::Read).and_then(|file| file.read_full_at(&mut start, 0));
    start.truncate(read.unwrap_or(0));
    let pages = [0].into_iter().chain((9..=PAGE_BYTES_MAX.ilog2()).map(|bits| 1 << bits));
    let mut magics = pages.filter_map(|page| start.get(page + MAGIC_AT..)?.first_chunk().copied());
    let known = [engine::MAGIC, bbolt::MAGIC];

    match magics.find(|magic| known.contains(&u32::from_le_bytes(*magic))).map(u32::from_le_bytes) {
        Some(engine::MAGIC) => Content::Backend,
        Some(_) if matches!(Db::open(&start[..]), Err(bbolt::Error::Placeholder)) => {
            Content::Placeholder
        }
        // A backend that has lost both meta pages is known by its lock.
        None if has(fs, &snap_dir.join(LOCK_NAME)) && !has_stored(fs, snap_dir) => Content::Backend,
        _ => Content::Database,
    }
}

/// Returns whether `db` is a database in etcd's format.
pub fn has_database(fs: &dyn Fs, snap_dir: &Path) -> bool {
    content(fs, snap_dir) == Content::Database
}

/// Returns whether there is a backend in either home.
pub fn has_backend(fs: &dyn Fs, snap_dir: &Path) -> bool {
    content(fs, snap_dir) == Content::Backend || has_stored(fs, snap_dir)
}

/// Returns whether there is a backend in `oxetcd`, even if a crash has interrupted its swap.
pub fn has_stored(fs: &dyn Fs, snap_dir: &Path) -> bool {
    let file = stored(snap_dir);
    has(fs, &file) || has(fs, &replaced(&file))
}

/// Returns the home of the backend, or that of a new one. A backend at `db` takes precedence,
/// because only an operator puts one there while another exists.
pub fn dir(fs: &dyn Fs, snap_dir: &Path) -> PathBuf {
    match content(fs, snap_dir) {
        Content::Backend => snap_dir.to_owned(),
        _ => snap_dir.join(STORE_NAME),
    }
}

/// Returns the backend's file in a home.
pub fn file(fs: &dyn Fs, home: &Path) -> PathBuf {
    home.join(if content(fs, home) == Content::Backend { DB_NAME } else { DATA_NAME })
}

/// Returns the name of the old file while a defragmentation swaps closed files.
pub(crate) fn replaced(file: &Path) -> PathBuf {
    file.with_added_extension("replaced")
}

/// Durably makes the backend `db`, in place of whatever is there. `open` is the backend if this
/// process has it open. No other process may.
pub fn move_to_db(fs: &dyn Fs, snap_dir: &Path, open: Option<&dyn Backend>) -> io::Result<()> {
    let store = snap_dir.join(STORE_NAME);
    if content(fs, snap_dir) != Content::Backend {
        rename(fs, &stored(snap_dir), &snap_dir.join(DB_NAME), open)?;
        // Otherwise a tool that root runs would create it, and the member could not open it.
        let _created_when_opened = fs.open(&snap_dir.join(LOCK_NAME), OpenMode::CreateNew);
    }
    if !has(fs, &store) || has_stored(fs, snap_dir) {
        return Ok(());
    }

    if !is_on(Mutant::BackendMoveUnsynced) {
        fs.sync_dir(snap_dir)?;
    }
    let _repeated_at_the_next_start = fs.remove_dir_all(&store);
    Ok(())
}

/// Durably moves the backend to `oxetcd`, if it is at `db`. The caller puts another file there.
pub fn move_to_store(fs: &dyn Fs, snap_dir: &Path, open: Option<&dyn Backend>) -> io::Result<()> {
    if content(fs, snap_dir) != Content::Backend {
        return Ok(());
    }
    if has_stored(fs, snap_dir) {
        let store = snap_dir.join(STORE_NAME);
        return Err(io::Error::new(
            ErrorKind::AlreadyExists,
            format!("{} has another backend: move that directory away", store.display()),
        ));
    }

    fs.create_dir_all(&snap_dir.join(STORE_NAME))?;
    fs.sync_dir(snap_dir)?;
    rename(fs, &snap_dir.join(DB_NAME), &stored(snap_dir), open)?;
    fs.sync_dir(&snap_dir.join(STORE_NAME))?;
    fs.sync_dir(snap_dir)?;

    for name in [LOCK_NAME, engine::DB_TABLE_NAME] {
        let _empty_and_harmless = fs.remove(&snap_dir.join(name));
    }
    Ok(())
}

fn rename(fs: &dyn Fs, from: &Path, to: &Path, open: Option<&dyn Backend>) -> io::Result<()> {
    let rename = || fs.rename(from, to);
    open.map_or_else(rename, |backend| backend.relocate(to, &rename))
}

fn stored(snap_dir: &Path) -> PathBuf {
    snap_dir.join(STORE_NAME).join(DATA_NAME)
}

/// An error is left to whatever opens the file next.
fn has(fs: &dyn Fs, path: &Path) -> bool {
    fs.exists(path).unwrap_or(true)
}

/// Returns the smallest file that counts as a backend, for a file system without a real one.
pub fn stand_in() -> Vec<u8> {
    [&[0; MAGIC_AT][..], &engine::MAGIC.to_le_bytes()].concat()
}

#[cfg(test)]
mod tests;
