//! Simulates a whole cluster on one thread: real members on a simulated disk, network and clock.
//! The same seed always gives exactly the same run.
//!
//! A run has two phases. First, clients send requests while faults are injected. Then the faults
//! stop. The cluster must make progress again, all members must reach the same state, and every
//! response must agree with the committed Raft log.

mod boot;
mod bucket;
mod checkpoints;
mod client;
mod clocks;
mod disk;
mod history;
mod home;
mod member;
mod older;
mod pairs;
mod restart;
mod reversible;
mod sizes;
mod snapshots;
mod storage;
mod swarm;
mod tuning;
mod watching;
mod workers;
mod world;

pub use self::{
    pairs::run as run_pairs,
    restart::kill_then_lose_power,
    swarm::Swarm,
    tuning::Tuning,
    world::{
        Report, automatic::run as run_automatic, degraded::run as run_degraded,
        procedures::run as run_procedure, run::run,
    },
};

type Checked<T> = Result<T, Box<dyn std::error::Error>>;

const CLUSTER: api::ids::ClusterId = api::ids::ClusterId(7);

#[cfg(test)]
mod tests;
