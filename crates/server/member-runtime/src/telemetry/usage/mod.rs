//! Accounts for a member's recent load by client and prefix, the sizes of prefixes, and the writers
//! of recent revisions (docs/operate/top.md).
//!
//! [`Usage`] is fed on the request path, [`run`] does the background work, and [`reports`] builds
//! the responses of the `Usage` service. All of it uses bounded memory.

mod meter;
mod monitor;
pub mod reports;
mod sketch;
mod tally;
mod watchers;

pub use self::{monitor::run, tally::Usage, watchers::WatchStream};
