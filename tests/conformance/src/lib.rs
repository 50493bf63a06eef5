//! Black-box tests of a single server, and differential tests against a real etcd.
//!
//! Everything here uses only the wire protocol, so the same code runs against oxetcd and against a
//! real etcd. The tests in `tests/` start the binary under test ([`member::Binary`]). The programs
//! in `src/bin/` also start a real etcd, and compare the two.
//!
//! ```text
//! cargo test -p conformance                                the tests, which first build oxetcd
//! OXETCD_BIN=/path/to/etcd cargo test -p conformance       the same against a real etcd
//! cargo run -p conformance --bin differential -- --ops 50000 --seed 7
//! cargo run -p conformance --bin rights -- --calls 100000
//! cargo xtask interop                                      all programs, with what they need
//! ```
//!
//! `OXETCD_BIN` names the executable under test, and `OXETCD_REFERENCE_ETCD` a real etcd from
//! 3.5 to 3.7.
//! [`member::Binary`] describes their defaults.

#![forbid(unsafe_code)]

pub mod authentication;
pub mod client;
pub mod differential;
pub mod durability;
pub mod interop;
pub mod kubernetes;
pub mod member;
pub mod permissions;
pub mod plain;
pub mod requests;
pub mod tool;
pub mod v2;
pub mod watching;
pub mod wire;

pub use cluster::process::PATIENCE;
