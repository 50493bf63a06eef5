//! A member's part in recovery, rejoining and self-healing (`docs/operate/self-healing.md`). The rules are in
//! the `repair` crate.
//!
//! Directories are replaced only before the member opens them, in [`prepare`]. A running member that needs a
//! repair executes its program again in the same process, so no supervisor is needed.

pub(crate) mod bootstrap;
mod callers;
mod fenced;
mod gate;
mod lead;
mod listed;
mod local;
mod monitor;
mod outdated;
mod peers;
pub(crate) mod record;
mod replace;
mod restart;
mod routes;
pub(crate) mod seed;
mod standby;
mod start;
mod wanted;

pub(crate) use callers::screen;
pub(crate) use gate::Gate;
pub(crate) use lead::{check_promotion, keeps_data};
pub(crate) use local::Local;
pub(crate) use monitor::Monitor;
pub(crate) use outdated::check_before_raft;
pub(crate) use restart::has_restarted;
pub(crate) use routes::{member_urls, route};
pub(crate) use start::{introduce, prepare};
