//! Continuous backup: copies every committed Raft entry to object storage, so that the cluster's
//! state at any time or revision can be restored.
//!
//! A backup consists of **full backups**, which are snapshots of the backend at known entries, and
//! **segments**, which hold the entries after them. A restore applies the entries with the members'
//! own state machine, so it reproduces keys with their history, leases, users and alarms.
//!
//! - [`names`]: the names of the objects, and the facts that they encode.
//! - [`appends`]: the times at which entries were appended, from which timestamps derive.
//! - [`segment`]: the format of a segment.
//! - [`pack`]: stored segments, which can be checked and merged without a key.
//! - [`info`]: the metadata of a full backup.
//! - [`catalog`]: the contents of a backup, parsed from a listing.
//! - [`lineage`]: which timeline continues which.
//! - [`plan`]: selects the objects that a restore needs.
//! - [`succession`]: which installation a timeline belongs to, and who may continue it.
//! - [`replay`]: rebuilds the state from those objects.
//! - [`buffers`]: how much memory writing and restoring may take.
//! - [`revisions`]: the start revision of a restored cluster.
//! - [`shipper`]: the state machine on each member that decides what to upload.
//! - [`merge`], [`retention`]: which segments to merge, and which objects to delete.
//!
//! `docs/internals/backup-format.md` specifies the format for other programs.
//!
//! **Invariants**
//! - This crate uses no thread, clock, socket or file. Time and data are arguments.
//! - Data from object storage is untrusted. Invalid data causes an error, never a panic.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may use threads and files"))]

pub mod appends;
pub mod buffers;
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
pub mod succession;
