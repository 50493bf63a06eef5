//! A member's part in recovery and healing (`docs/operate/recovery.md`); the rules are those of `recovery`.
//!
//! Folders are exchanged only before the member has opened them ([`prepare`]). A running member that has to
//! be repaired starts its program anew in the same process, so no supervisor is needed or notices.

mod ask;
mod routes;
mod start;
mod watch;

pub(crate) use routes::{Routes, route};
pub(crate) use start::{introduce, prepare};
pub(crate) use watch::{Warden, has_restarted};
