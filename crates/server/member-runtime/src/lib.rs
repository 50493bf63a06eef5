//! A running member: its threads, and the ports through which services use it.
//!
//! A member's logic is deterministic and lives in `member-core`, `raft-node` and `apply`. This
//! crate connects it to clocks, disks and threads. [`handle`] describes the ports, [`admission`] is
//! where a request enters, and [`threads`] shows how a write continues.
//!
//! A module imports only from those listed before it: [`common`], [`limits`], [`status`],
//! [`calls`], [`telemetry`], [`proposals`], [`reads`], [`auth`], [`disk`], [`admission`],
//! [`peers`], [`operations`], [`threads`], [`backup`], [`running`]. The exception is the
//! [`handle::Handle`], which holds the ports of all folders. Background tasks and reports take it,
//! whichever folder they are in.

#![deny(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one runtime"))]

pub mod admission;
pub mod auth;
pub mod backup;
pub mod calls;
pub mod common;
pub mod disk;
pub mod handle;
pub mod limits;
pub mod operations;
pub mod peers;
pub mod proposals;
pub mod reads;
pub mod running;
pub mod status;
pub mod telemetry;
pub mod threads;

#[cfg(test)]
mod port_tests;
