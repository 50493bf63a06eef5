//! The rules by which a cluster gets its quorum back and a damaged member heals (`docs/operate/recovery.md`).
//!
//! Disks and random numbers are arguments: `etcdutl recover`, the server and the simulator run the same code.
//!
//! **Invariants**
//! - A recovered cluster has a new id, and records the old one where every later member has it.
//! - A recovery loses no acknowledged write that its plan has not named as lost or at risk.
//! - A damaged member is removed only while sound voters make a quorum without it, and one at a time.

pub mod healing;
pub mod plan;
pub mod refound;
pub mod standing;

#[cfg(test)]
mod tests;
