//! A running member: its threads, and the ports through which services use it.
//!
//! A member's logic is deterministic and lives in `member-core`, `raft-node` and `apply`. This crate
//! connects it to clocks, disks and threads. [`handle`] describes the ports, [`proposal::admission`] is
//! where a write enters, and [`threads`] shows how it continues.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one runtime"))]

mod accounting;
pub mod audit;
pub mod auth;
mod available;
pub mod backup;
pub mod calls;
pub mod clock;
pub mod damaged;
pub mod describe;
#[allow(clippy::disallowed_methods, reason = "traces are exported on the runtime of the member")]
pub mod diagnostics;
pub mod failure;
pub mod fatal;
pub mod handle;
pub mod inbox;
pub mod jwt;
pub mod leadership;
pub mod leases;
pub mod limits;
pub mod lists;
pub mod member_events;
pub mod member_status;
pub mod members;
pub mod metrics;
pub mod observers;
pub mod oversight;
pub mod peer_client;
pub mod peers;
pub mod progress;
pub mod proposal;
pub mod reader;
pub mod request_id;
pub mod reversible;
pub mod room;
pub mod running;
pub mod setup;
pub mod slow;
pub mod store_handle;
pub mod threads;
pub mod usage;
pub mod v2;
pub mod v2_stats;
pub mod versions;
mod volumes;
pub mod waiters;

#[cfg(test)]
mod port_tests;
