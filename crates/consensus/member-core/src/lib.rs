//! The rules of one member, without a thread, clock, socket or metric: the server's threads run them, and
//! so does the simulator.
//!
//! Time, randomness and disks are arguments. Each part does its next piece of work when it is called,
//! and says what it has done; its caller hands that to the other parts.

pub mod apply;
pub mod autopilot;
pub mod consensus;
pub mod defrag;
mod disk;
pub mod history;
pub mod log;
pub mod lookout;
pub mod order;
pub mod reads;
pub mod renewals;
pub mod snapshots;
pub mod stall;
pub mod store;
