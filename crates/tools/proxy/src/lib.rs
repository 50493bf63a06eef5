//! The proxies between clients and a cluster. `etcd gateway` forwards TCP connections, and `etcd
//! grpc-proxy` serves etcd's API with a cache and shared watches.
//!
//! Both are ordinary clients of etcd's API, and use nothing of a member's implementation.

#![forbid(unsafe_code)]

mod discover;
mod flags;
mod gateway;
mod grpc;
mod hosts;
mod program;
mod report;

use std::{ffi::OsString, process::ExitCode};

/// Runs `etcd gateway` or `etcd grpc-proxy`, as the first argument selects. Returns only if it
/// fails or prints help.
pub fn main(args: Vec<OsString>) -> ExitCode {
    program::run(&args)
}

/// Returns whether `word` is a subcommand that [`main`] runs.
pub fn is_command(word: &str) -> bool {
    program::PROGRAMS.iter().any(|program| program.name == word)
}
