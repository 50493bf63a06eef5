//! Checkers for recorded histories, which consist of the clients' requests and responses with their
//! times, and the messages that watchers received. They work for any server with etcd's API.
//!
//! | Module | Check |
//! |---|---|
//! | [`linear`] | Some order of the operations explains every response |
//! | [`serial`] | The order of the revisions is such an order |
//! | [`watch`] | Watches are ordered, unique, atomic, resumable, reliable and bookmarkable |
//! | [`lease`] | No lease expires early or lives forever |
//!
//! [`linear`] trusts only the responses. It is exponential in the worst case, so it has limits.
//! [`serial`] relies on revisions, takes `O(n log n)`, and checks across all keys. [`check`] runs
//! all four.
//!
//! The checkers are pure: they use no clock and no randomness. Times are nanoseconds that the
//! recorder took from a single monotonic clock.

pub mod lease;
pub mod linear;
mod model;
pub mod operations;
mod partition;
pub mod report;
pub mod serial;
pub mod store;
pub mod verdict;
pub mod watch;

#[cfg(test)]
mod tests;

pub use operations::History;
pub use report::{Options, Report, check};
pub use verdict::{Verdict, Violation};
