//! Decides whether a repeated restore may remove the WAL that it finds where an interrupted one
//! wrote. etcd ignores the markers of a restore, and an operator may have put an old WAL back.

use std::path::Path;

use api::{ids::Term, walpb};
use mutants::{Mutant, is_on};
use vfs::Fs;
use wal::{Keep, Wal};

/// The term of the first entries of a cluster. Every write follows an election, and has a later
/// one.
pub const FIRST_TERM: Term = Term(1);

/// Returns whether there is certainly no write in a WAL directory: it has no WAL, or one that can
/// be read from its beginning and has seen no election.
pub fn has_no_writes(fs: &dyn Fs, wal_dir: &Path) -> bool {
    if matches!(Wal::exists(fs, wal_dir), Ok(false)) {
        return true;
    }
    match Wal::read_keeping(fs, wal_dir, &walpb::Snapshot::default(), Keep::NONE) {
        Ok(log) => Term(log.hard_state.term).max(log.outline.last().1) <= FIRST_TERM,
        // This includes the WAL of a member that began with a snapshot, or has released segments.
        Err(_) => is_on(Mutant::UnreadableWalUnused),
    }
}
