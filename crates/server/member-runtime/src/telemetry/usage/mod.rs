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

use api::oxetcdpb::QuotaUse;

pub use self::{monitor::run, tally::Usage, watchers::WatchStream};

/// The use of a quota at which it is reported.
const WARNING_PERCENT: u128 = 80;

/// Returns the percentage of its quota that a prefix uses; 0 if it has no limit.
pub(crate) fn percent(used: &QuotaUse) -> u128 {
    let limit = used.quota.as_ref().map_or(0, |quota| quota.limit);
    (u128::from(used.bytes) * 100).checked_div(limit.into()).unwrap_or(0)
}

/// Returns whether an operator should know about a prefix.
fn is_nearly_full(used: &QuotaUse) -> bool {
    used.rejecting || percent(used) >= WARNING_PERCENT
}
