//! A member's data dir as a whole: inspection, the checks before a repair, and replacement in a way
//! that can be completed after any crash. The server uses it before it starts, and `etcdutl` for a
//! stopped member.
//!
//! **Invariants**
//! - A member's data is never deleted or overwritten here. It is renamed. Only an outdated copy of
//!   it is removed.
//! - Every check runs, and every new file is complete, before the first step that cannot be undone.
//! - A new file belongs to the member's user from the moment that it exists.

mod advice;
mod aside;
mod db;
mod examine;
mod notes;
mod own_copy;
mod owner;
mod place;
mod preflight;
mod record;
mod recover;
mod restored_over;
mod restoring;
mod reversible;
mod swap;

pub use aside::set_aside;
pub use examine::open_checked;
pub use go_text::quote::shell_word;
pub use notes::{Note, RecoveryFailure, Roster};
pub use own_copy::OwnCopy;
pub use owner::{Acting, create_files_as_owner, create_files_like};
pub use place::{DataDir, Held};
pub use preflight::Repair;
pub use record::{BackupLocation, Record, TlsFiles};
pub use recover::{DroppedRows, Recovered};
pub use repair::readers::record::load as load_recoveries;
pub use repair::rules::fence::Fence;
pub use restoring::{RESTORE_DIR, RESTORE_MARKER};
pub use reversible::{Reversible, describe_mark};
pub use swap::Staged;
