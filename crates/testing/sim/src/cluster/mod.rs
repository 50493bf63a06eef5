//! A whole cluster in one thread: real members on a simulated disk, network and clock, all from one
//! seed. The same seed gives the same run, to the byte.
//!
//! A run has two parts. First clients work while faults are injected; then faults stop, and the
//! cluster must make progress again (liveness), all members must reach the same state, and
//! everything that clients were told must agree with the committed log.

mod boot;
mod bucket;
mod checkpoints;
mod client;
mod disk;
mod history;
mod member;
mod older;
mod pilots;
mod readers;
mod restart;
mod reversible;
mod sizes;
mod snapshots;
mod storage;
mod swarm;
mod tuning;
mod watcher;
mod watching;
mod workers;
mod world;

pub use self::{
    restart::kill_then_lose_power,
    swarm::Swarm,
    tuning::Tuning,
    world::{Report, run::run},
};

type Checked<T> = Result<T, Box<dyn std::error::Error>>;

const CLUSTER: api::ids::ClusterId = api::ids::ClusterId(7);

#[cfg(test)]
mod tests;
