//! Continuous backup: everything that raft commits, kept in a bucket, so that a store can be had again
//! as it was at any second or revision.
//!
//! A backup is a **base**, an image of the store at a known entry, and **segments**, which have all
//! entries after it. The same pure state machine that applied them on the members applies them in a
//! restore: keys with their history, leases, users and alarms come out as they were.
//!
//! - [`names`]: what objects of a bucket are called, and what their names say.
//! - [`appends`]: when entries were appended, which timestamps derive from.
//! - [`segment`]: entries in a file, written and read.
//! - [`pack`]: segments as they are stored, checked and merged without a key.
//! - [`info`]: what is known of a base.
//! - [`catalog`]: what a listing of a bucket says.
//! - [`lineage`]: which timeline continues which.
//! - [`plan`]: from that and a moment or a revision to the objects that a restore needs.
//! - [`replay`]: from those to the store as it was.
//! - [`revisions`]: where the revisions of a restored cluster start.
//! - [`shipper`]: who brings what into the bucket when, on every member.
//! - [`merge`], [`retention`]: fewer and larger segments, and what nobody needs any more.
//!
//! `docs/internals/backup-format.md` has the format of both, for readers that are not ours.
//!
//! **Invariants**
//! - Nothing here knows a thread, a clock, a socket or a file: time and bytes are arguments.
//! - Whatever comes out of a bucket may be wrong: it is checked, and what is wrong is an error that says
//!   so, never a panic.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may use threads and files"))]

pub mod appends;
pub mod catalog;
pub mod info;
pub mod lineage;
pub mod merge;
pub mod names;
pub mod pack;
pub mod plan;
pub mod replay;
pub mod retention;
pub mod revisions;
pub mod segment;
pub mod shipper;
