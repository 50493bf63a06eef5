//! A model-based test of a binary: seeded schedules of the faults of [`crate::chaos`], combined with
//! repairs, recoveries, restores, exports and swaps (`docs/internals/torture.md`).
//!
//! | module | what |
//! |---|---|
//! | [`schedule`] | the configuration and the steps that a seed gives |
//! | `scenario`, `run` | the execution of one schedule |
//! | `model` | the expected key space, across recoveries and restores |
//! | `doctor`, `backups` | checks of what the product claims about itself |
//! | `repairs`, `recoveries` | the procedures of an operator |
//! | `members`, `concurrency`, `durability` | membership changes, also concurrent ones, and crashes right after acknowledgements |
//! | `swaps` | changes between etcd and oxetcd on the same data directory |
//! | [`shortcuts`] | the switches that force shortcuts on and off |
//! | [`shrink`] | the search for a shorter schedule that fails in the same way |
//! | [`tally`] | the counts of steps and claims |

mod backups;
mod concurrency;
mod doctor;
mod durability;
mod members;
mod model;
mod recoveries;
mod repairs;
mod run;
mod scenario;
pub mod schedule;
pub mod shortcuts;
pub mod shrink;
mod swaps;
pub mod tally;

pub use self::scenario::{Failure, Scenario};
