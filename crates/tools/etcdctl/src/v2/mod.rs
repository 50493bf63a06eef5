//! `ETCDCTL_API=2`: the command line of etcdctl 3.4 for the v2 store, which people's scripts still
//! call. It has flags, commands, output, errors and exit codes of its own, and speaks HTTP.
//!
//! What a script reads (standard output, standard error, exit codes) is that of etcdctl 3.4 to the
//! byte; descriptions in help pages are our own. `cargo xtask interop ctl-v2` compares them.
//!
//! Source: behaviour of etcdctl 3.4 (`docs/internals/spec/ctl.md`, section 5).

mod app;
mod auth;
mod cluster;
mod command;
mod commands;
mod error;
mod help;
mod keys;
mod members;
mod output;
mod settings;
mod tables;
mod transport;
mod url;

use std::{ffi::OsString, os::unix::ffi::OsStringExt, process::ExitCode, sync::OnceLock};

use error::Ended;

/// Runs `backup` with its flags. That command works on files, so the binary supplies it.
pub type Backup = fn(&go_flags::flag::Flags) -> go_flags::exit::Outcome;

static BACKUP: OnceLock<Backup> = OnceLock::new();

/// Runs the command line; the first of `args` is the program's name.
pub fn main(args: Vec<OsString>, backup: Backup) -> ExitCode {
    BACKUP.get_or_init(|| backup);
    let words: Vec<_> = args.into_iter().skip(1).map(OsString::into_vec).collect();
    app::run(&words).map_or_else(Ended::exit, |()| ExitCode::SUCCESS)
}
