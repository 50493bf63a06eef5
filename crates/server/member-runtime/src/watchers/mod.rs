//! What the watch thread shares with others: its commands, the watchers with the changes that wait
//! for them, and the queue of each stream.

pub(crate) mod backlog;
mod command;
mod outlet;
mod queue;

pub(crate) use self::{backlog::Backlog, command::Surveyed};
pub use self::{
    command::{StreamRequest, WatchCommand},
    outlet::{Item, Outlet},
};
