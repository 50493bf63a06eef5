//! The rules by which a cluster recovers from quorum loss, its other members rejoin it, and a
//! corrupt member is replaced (`docs/operate/recovery.md`, `docs/operate/self-healing.md`).
//!
//! Disks, time and random numbers are arguments, so `etcdutl`, the server and the simulator run the
//! same code. [`life`] is the state machine that applies these rules in order.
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

#![forbid(unsafe_code)]

pub mod admission;
pub mod advice;
pub mod fence;
pub mod founding;
pub mod healing;
pub mod leader;
pub mod life;
pub mod log;
pub mod loss;
pub mod member_report;
pub mod obstacle;
pub mod outdated;
pub mod plan;
pub mod record;
pub mod recreate;
pub mod rejoin;
pub mod resize;
pub mod rivals;
pub mod salvage;
pub mod tail;
pub mod unused;

#[cfg(test)]
mod tests;
