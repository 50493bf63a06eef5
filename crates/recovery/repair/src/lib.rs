//! The rules by which a cluster recovers from quorum loss, its other members rejoin it, and a
//! corrupt member is replaced (`docs/operate/recovery.md`, `docs/operate/automation.md`).
//!
//! Disks, time and random numbers are arguments, so `etcdutl`, the server and the simulator run the
//! same code. It has four layers, each of which uses only those before it:
//!
//! 1. [`reports`] are what members say about themselves.
//! 2. [`readers`] get such facts from a WAL and a backend.
//! 3. [`rules`] decide from the facts.
//! 4. [`life`] is the state machine that applies the rules in order.
//!
//! **Invariants**
//! - A recovered cluster has a new ID, and a record of the recovery that every later member
//!   receives.
//! - A recovery loses no acknowledged write that its plan has not reported as lost or at risk.
//! - A decision depends only on the facts, not on who collected them or in which order.
//! - Of two clusters with a common origin whose quorums reach each other, exactly one continues.
//! - A cluster that has served stops only for a recovery, or for a serving one that is no smaller.
//! - A member that holds writes that the recovered cluster lacks never rejoins automatically.
//! - A corrupt member is removed only while intact voters form a quorum without it, and one at a
//!   time.
//!
//! Each is asserted where it is decided, as far as one decision shows it. An assertion that a
//! report, an order or a disk could fail runs only in debug builds and in the simulator.

#![forbid(unsafe_code)]

pub mod life;
pub mod readers;
pub mod reports;
pub mod rules;

#[cfg(test)]
mod tests;
