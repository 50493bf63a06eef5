//! Restores the state of a continuous backup at a point in time ([`State`]), and determines where
//! the revisions of a restored cluster start ([`Start`]). `etcdutl`, the `etcdctl backup` commands
//! and a member's test restore all use it, and so does the [`Founder`] of a new cluster. [`Keys`]
//! reads such a state, a snapshot or a data directory without a member.
//!
//! Nothing here prints. The caller receives progress and warnings through a [`Reporter`].

#![forbid(unsafe_code)]

pub mod copy;
pub mod create;
mod digested;
mod digests;
pub mod direct;
mod error;
mod fetch;
mod keys;
mod layered;
pub mod place;
mod record;
mod route;
mod seed;
pub mod snapshot;
mod source;
mod start;
mod state;
mod summary;
mod time;

pub use error::Error;
pub use fetch::Fetch;
pub use keys::{Accounts, Keys};
pub use seed::Founder;
pub use source::Source;
pub use start::{NewMember, Start};
pub use state::State;
pub use summary::Summary;
pub use time::{lacks_zone, now_ms, parse as parse_time};

/// Receives each further amount of work that a step has done. The step ends when this is dropped.
pub type Advance = Box<dyn FnMut(u64) + Send>;

#[derive(Clone, Copy, Debug)]
pub struct Reporter {
    /// Begins a step, given its description and its total amount of work.
    pub begin: fn(&'static str, u64) -> Advance,
    pub warn: fn(&str),
}

impl Reporter {
    pub const SILENT: Reporter = Reporter { begin: |_, _| Box::new(|_| {}), warn: |_| {} };
}
