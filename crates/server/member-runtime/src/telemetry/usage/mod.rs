//! Accounts for a member's recent load by client and prefix, the sizes of prefixes, and the writers
//! of recent revisions (docs/operate/top.md).
//!
//! [`Usage`] is fed on the request path, [`run`] does the background work, and [`Reports`] builds
//! the responses of the `Usage` service. All of it uses bounded memory.

mod meter;
mod monitor;
mod reports;
mod sketch;
mod tally;
mod watchers;

pub use self::{monitor::run, reports::Reports, tally::Usage, watchers::WatchStream};
