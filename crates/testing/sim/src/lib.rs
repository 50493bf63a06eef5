//! A deterministic simulator. It runs the product's deterministic core from a seed, and checks it
//! against an independent [`model`].
//!
//! [`against_model`] applies random requests to one state machine, and compares its responses,
//! history, events and leases with the model, also after crashes.
//!
//! [`cluster`] runs whole clusters on a simulated network, disk and clock. [`mutant_table`] shows
//! which known bugs these runs catch.

#![forbid(unsafe_code)]

pub mod against_model;
pub mod allowance;
pub mod cluster;
pub mod coverage;
pub mod fairness;
pub mod machine;
pub mod model;
pub mod mutant_table;
pub mod requests;
pub mod runner;
pub mod shape;
pub mod tally;
pub mod verdict;
