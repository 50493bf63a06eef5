//! Drives a member's life cycle: how it starts, founds, joins, heals, rejoins and waits.
//!
//! The state machine in `repair::life` decides, and [`driver`] carries out its actions. Directories
//! are replaced only before the member opens them, in [`prepare`]. [`bootstrap`] then opens them. A
//! running member that needs a repair executes its program again in the same process, so no
//! supervisor is needed.

mod advice;
pub(crate) mod bootstrap;
mod callers;
mod driver;
mod lead;
mod local;
mod notes;
mod peers;
pub(crate) mod record;
mod restart;
mod routes;
pub(crate) mod seed;
mod standby;
mod wanted;

pub(crate) use callers::screen;
pub(crate) use driver::{Life, before_raft, prepare};
pub(crate) use lead::give_way;
pub(crate) use local::Local;
pub(crate) use restart::has_restarted;
pub(crate) use routes::{member_urls, route};
pub(crate) use standby::Sockets;
