//! Keeps a running member from changing files that have taken the place of its own.
//!
//! Operators move, replace and empty a data directory before they stop its member. While a
//! [`Claim`] exists, every change by path below its directories first checks that `snap` and the
//! WAL directory are still those of the start. If either is not, the change fails with
//! [`Displaced`]. Reads, and writes to files that are already open, are never checked.
//!
//! Invariants:
//! - The member's own changes never displace it, even if they are concurrent.
//! - Nothing is remembered about a failed check, so a directory that is moved back is accepted.

mod pin;
#[cfg(test)]
mod tests;
mod watched;

use std::{
    fmt,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;

pub use pin::is_at;
use watched::{Kind, Watched};

/// The claims of this process, which has several if it embeds several members.
static CLAIMS: Mutex<Vec<Arc<Claimed>>> = Mutex::new(Vec::new());

/// The error of a change that was not made, because the member has lost these directories.
#[derive(Debug)]
pub struct Displaced(pub Vec<PathBuf>);

impl Displaced {
    pub fn of(error: &io::Error) -> Option<&Displaced> {
        error.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for Displaced {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dirs: Vec<_> = self.0.iter().map(|dir| dir.to_string_lossy()).collect();
        write!(
            formatter,
            "the running member changes no files, because another program has moved, replaced or \
             emptied {}",
            dirs.join(" and ")
        )
    }
}

impl std::error::Error for Displaced {}

/// Protects the paths of one member until it is dropped.
pub struct Claim(Arc<Claimed>);

struct Claimed {
    roots: Vec<PathBuf>,
    dirs: Vec<Mutex<Watched>>,
}

impl Claim {
    /// Claims the directories in which a member has just opened its backend and its WAL.
    pub fn new(data_dir: &Path, wal_dir: &Path) -> Claim {
        // A relative path has no absolute form once the working directory is deleted.
        let roots = [data_dir, wal_dir].into_iter().flat_map(|dir| [dir.to_owned(), absolute(dir)]);
        let snap = Watched::new(&absolute(&data_dir.join("member/snap")), Kind::Snap);
        let wal = Watched::new(&absolute(wal_dir), Kind::Wal);
        let dirs = snap.into_iter().chain(wal).map(Mutex::new).collect();

        let claimed = Arc::new(Claimed { roots: roots.collect(), dirs });
        CLAIMS.lock().push(claimed.clone());
        Claim(claimed)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        CLAIMS.lock().retain(|claimed| !Arc::ptr_eq(claimed, &self.0));
    }
}

impl Claimed {
    /// Returns the claim with the longest directory that contains `path`.
    fn covering(path: &Path) -> Option<Arc<Claimed>> {
        let full = absolute(path);
        let depth = |claimed: &Claimed| {
            let covers = |root: &&PathBuf| path.starts_with(root) || full.starts_with(root);
            claimed.roots.iter().filter(covers).map(|root| root.components().count()).max()
        };
        let claims = CLAIMS.lock();
        let covering = claims.iter().filter_map(|claimed| Some((depth(claimed)?, claimed)));
        covering.max_by_key(|(depth, _)| *depth).map(|(_, claimed)| claimed.clone())
    }

    fn check(&self) -> io::Result<()> {
        let lost: Vec<_> = self.dirs.iter().filter_map(|dir| dir.lock().check().err()).collect();
        if lost.is_empty() { Ok(()) } else { Err(io::Error::other(Displaced(lost))) }
    }
}

/// Fails with [`Displaced`] if changes at `path` would be refused now.
pub fn check_claim(path: &Path) -> io::Result<()> {
    Claimed::covering(path).map_or(Ok(()), |claimed| claimed.check())
}

/// Runs `change`, which creates, opens for writing, renames or removes `paths`, unless their member
/// is displaced.
pub fn under_claim<T>(paths: &[&Path], change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let Some(claimed) = paths.iter().find_map(|path| Claimed::covering(path)) else {
        return change();
    };
    claimed.check()?;

    let paths: Vec<_> = paths.iter().map(|path| absolute(path)).collect();
    claimed.dirs.iter().for_each(|dir| dir.lock().begin_change(&paths));
    let changed = change();
    claimed.dirs.iter().for_each(|dir| dir.lock().end_change(&paths));

    // This check finds the new witnesses, and explains a change that a move has overtaken.
    let checked = claimed.check();
    changed.map_err(|error| checked.err().filter(|_| is_gone(&error)).unwrap_or(error))
}

/// Returns whether an error shows that a path leads nowhere. Any other error proves nothing.
fn is_gone(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::StaleNetworkFileHandle
    )
}

/// Turns the error of a path that has vanished into [`Displaced`], if that is the cause.
pub(super) fn explain(path: &Path, error: io::Error) -> io::Error {
    if is_gone(&error) { check_claim(path).err().unwrap_or(error) } else { error }
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
