//! The `etcdutl` command line, which works on the files of a stopped member.
//!
//! It reads and writes etcd's file formats (`member/snap/db`, the WAL and `.snap`), so both etcd
//! and oxetcd can start on its output. Commands that take a data directory also support oxetcd's
//! backend. Nothing is written until all of the input has been read and checked.
//!
//! Source: etcdutl 3.7.1 (`docs/internals/spec/ctl.md`, section 4;
//! `docs/internals/spec/storage.md`, section 9).

#![forbid(unsafe_code)]

pub mod backup;
mod bbolt_files;
mod certificates;
mod check;
mod cli;
mod defrag;
mod exit;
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
mod resize;
mod rollback;
mod snapshot;

pub use cli::main;
