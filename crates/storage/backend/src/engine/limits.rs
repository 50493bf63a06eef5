//! Every limit of LMDB that the content of a store can reach, and the reason for its value.
//!
//! Two more have no number here. A key has at most 511 bytes: `long` keeps longer ones elsewhere. A
//! transaction holds 131,071 changed pages in memory (512 MB) and writes some of them early when there
//! are more; only `Window` and `replace` make transactions, of some megabytes each.

use crate::Bucket;

/// Address space that is reserved for the file: far more than stores have, for a map that is full grows
/// only when no view is open. It takes no memory.
pub(super) const MAP_BYTES: usize = 256 << 30;

/// The least that a map is larger than its file, and grows by, where address space is scarce (`ulimit
/// -v`): some large commits.
pub(super) const MAP_STEP_BYTES: usize = 64 << 20;

/// Address space that is left to the process for its threads and its memory.
pub(super) const ADDRESSES_LEFT_BYTES: usize = 256 << 20;

/// Views that may be open at once; one more waits. Each has a thread of its own, and of threads that
/// open some there are hundreds at most.
pub(super) const READERS_MAX: u32 = 4096;

/// Databases with a name: of two generations each bucket, the long keys and the pieces, and one for the
/// engine's own records.
pub(super) const DATABASES_MAX: u32 = 2 * (Bucket::ALL.len() as u32 + 2) + 1;

/// A longer value is cut into pieces of a page (`pieces`). A whole one needs adjacent pages, for which
/// LMDB searches its list of free pages: up to here five, which it finds at once.
pub(super) const WHOLE_BYTES_MAX: usize = thresholds::WHOLE_BYTES_MAX;

/// A shorter value is not compressed: its key and its row of `revision` take as much as could be saved.
pub(super) const COMPRESSED_BYTES_MIN: usize = thresholds::COMPRESSED_BYTES_MIN;

/// A value is stored compressed if it then takes at most this share of its room: every read pays for it.
pub(super) const COMPRESSED_PERCENT_MAX: u64 = 75;

/// The most that a step of a defragmentation copies beyond its own share, to keep up with commits: one
/// transaction, which is held in memory and synced at once.
pub(super) const CATCH_UP_BYTES_MAX: usize = 8 << 20;

/// Changed rows that may wait for the next step of a defragmentation, some 64 bytes each. A copy that
/// falls so far behind is given up.
pub(super) const CHANGED_ROWS_MAX: usize = 2 << 20;

/// Free bytes of the disk below which a view of a replaced file is given up: it keeps all of that file.
pub(super) const REPLACED_ROOM_BYTES_MIN: u64 = 64 << 20;
