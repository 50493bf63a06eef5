//! A running member: its threads, and what may be asked of it.
//!
//! The rules of a member are pure and lie below (`member`, `replica`, `apply`). Here they meet clocks,
//! disks and other threads. The services above ask through ports, which a [`handle::Handle`] hands out.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one runtime"))]

pub mod auth;
pub mod backup;
pub mod clock;
pub mod consensus;
pub mod damaged;
pub mod describe;
pub mod failure;
pub mod fatal;
pub mod handle;
pub mod inbox;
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
pub mod reconfig;
pub mod request_id;
pub mod room;
pub mod running;
pub mod slow;
pub mod store_handle;
pub mod threads;
pub mod v2;
pub mod v2_stats;
pub mod versions;
pub mod waiters;

#[cfg(test)]
mod port_tests;
