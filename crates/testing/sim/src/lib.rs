//! The simulator: the deterministic layers driven from one seed, checked against the model.
//!
//! [`against_model`] runs one member's state machine on random requests and compares everything that
//! can be seen of it with [`crate::model::Model`]: answers, history, events, leases, what a crash leaves.
//!
//! [`cluster`] runs whole clusters on a simulated network, disk and clock. What it can see is shown
//! by the mutants that it catches: `mutant_table`, in builds with the feature `switch`.

#![forbid(unsafe_code)]

pub mod against_model;
pub mod cluster;
pub mod fairness;
pub mod machine;
pub mod model;
#[cfg(feature = "switch")]
pub mod mutant_table;
pub mod requests;
pub mod runner;
pub mod shape;
pub mod verdict;
