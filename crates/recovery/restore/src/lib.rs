//! Restores the state of a continuous backup at a point in time ([`State`]), and determines where the revisions
//! of a restored cluster start ([`Start`]). `etcdutl`, the `etcdctl backup` commands and a member's test restore
//! all use it.
//!
//! Nothing here prints. The caller receives progress and warnings through a [`Reporter`].

mod fetch;
mod files;
pub mod flags;
mod layered;
mod record;
mod reporter;
mod route;
mod start;
mod state;
mod time;

pub use fetch::Fetch;
pub use reporter::{Advance, Reporter};
pub use start::{NewMember, Start};
pub use state::{Keys, State};
pub use time::{now_ms, parse as parse_time};
