//! The `etcdutl` command line: work on the files of a member that does not run.
//!
//! It reads and writes etcd's own files (`member/snap/db`, the log, `.snap`), so what it makes can be
//! started by etcd and by oxetcd; what works on a data dir in use by oxetcd also knows its store.
//! Nothing is written before the input has been read and checked as a whole.
//!
//! Source: etcdutl 3.7.1 (`docs/internals/spec/ctl.md`, section 4; `docs/internals/spec/storage.md`, section 9).

#![forbid(unsafe_code)]

pub mod backup;
mod bbolt_files;
mod certificates;
mod check;
mod cli;
mod console;
mod copy;
mod defrag;
mod exit;
mod file_store;
mod from_backup;
mod hashkv;
mod lost_writes;
mod member_dir;
mod migrate;
mod open;
mod peer_query;
mod print;
mod rebuild;
mod recover;
mod rollback;
mod snapshot;

pub use cli::main;
