//! A running member: its threads, and the ports through which services use it.
//!
//! A member's logic is deterministic and lives in `member-core`, `raft-node` and `apply`. This crate
//! connects it to clocks, disks and threads. [`handle`] describes the ports, [`admission`] is where a
//! request enters, and [`threads`] shows how a write continues.
//!
//! A module imports only from those listed before it: [`common`], [`status`], [`telemetry`],
//! [`admission`], [`auth`], [`disk`], [`peers`], [`operations`], [`threads`], [`backup`], [`running`].
//! There are three exceptions:
//!
//! - The [`handle::Handle`] holds the ports of all folders. Background tasks and reports take it, whichever
//!   folder they are in.
//! - Any module may use the data types of a request: `admission::limits`, the record in `admission::calls`,
//!   and `admission::Proposal`.
//! - `admission::checks` uses `auth` and `disk` to decide about a write.

#![deny(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one runtime"))]

pub mod admission;
pub mod auth;
pub mod backup;
pub mod common;
pub mod disk;
pub mod handle;
pub mod operations;
pub mod peers;
pub mod running;
pub mod status;
pub mod telemetry;
pub mod threads;

#[cfg(test)]
mod port_tests;
