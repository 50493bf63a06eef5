//! What stands between clients and a cluster: `etcd gateway` passes TCP connections on, `etcd
//! grpc-proxy` understands what it passes on and answers some of it itself.
//!
//! **Architecture invariant:** a client of etcd's API like any other; knows nothing of the
//! server's crates.

mod discover;
mod flags;
mod gateway;
mod grpc;
mod hosts;
mod program;
mod report;

use std::{ffi::OsString, process::ExitCode};

/// Runs `etcd gateway` or `etcd grpc-proxy` with these arguments, that word first. Returns only
/// when it could not start, or cannot go on.
pub fn main(args: Vec<OsString>) -> ExitCode {
    program::run(&args)
}

/// Whether a first argument of `etcd` is one of the words that [`main`] takes.
pub fn is_command(word: &str) -> bool {
    program::PROGRAMS.iter().any(|program| program.name == word)
}
