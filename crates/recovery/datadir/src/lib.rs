//! A member's data dir as a whole: examined, and exchanged for another in a way that any crash leaves
//! finishable. The server does that before it starts, and `etcdutl` for a stopped member.
//!
//! **Invariant:** nothing that a member has had is deleted or overwritten here; it gets another name.

mod examine;
mod notes;
mod place;
mod recover;
mod swap;

pub use notes::{Failure, Note, Roster, Superseded};
pub use place::{DataDir, Held};
pub use swap::Staged;
