//! `oxetcd bench`: a load generator for etcd and oxetcd that is light enough to share a small
//! machine with the server it loads.
//!
//! One thread; HTTP/2 by the `h2` crate with no gRPC stub on top ([`grpc`]); one task per client
//! ([`load`]); the verbs of etcd's benchmark tool ([`verbs`]); what each load cost the server
//! ([`probe`]); and comparisons of two servers in one run ([`compare`], [`scale`]).
//!
//! **Architecture invariant:** knows the server by its protocol, its `/metrics` and its `/proc`
//! entries alone, so real etcd is measured by the very same code. Of the workspace it uses `api`,
//! `client` to read endpoints, `tls` and `front` to connect and `priority` for its threads; only the verb `mvcc`, which measures the store
//! without a server, uses the store.

mod args;
mod capacity;
mod compare;
mod grpc;
mod isolation;
mod launch;
mod load;
mod plot;
mod probe;
mod report;
mod runtime;
mod scale;
mod single;
mod verbs;

use anyhow::{Context as _, Result, bail};
use args::{Cli, Command};
use clap::Parser as _;
use std::{ffi::OsString, process::ExitCode};
use tokio::signal::unix::{SignalKind, signal};

/// Runs the generator. `args` begins with the name it was called by, as `std::env::args_os` does.
///
/// Exit codes: 0 when the load ran to its end, even if the server refused some of it; 1 when it did
/// not run, lost its connections, or had no operation go well, or a comparison had such a run; 2 for
/// a command line that makes no sense. For `kubernetes`, any refused request or missing event gives 1.
pub fn main(args: Vec<OsString>) -> ExitCode {
    let cli = match Cli::try_parse_from(args) {
        Ok(cli) => cli,
        Err(error) => {
            // Help is an "error" too, with code 0. A closed pipe is no reason to complain.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    let outcome = runtime::block_on(async {
        tokio::select! {
            outcome = run(cli.command) => outcome,
            error = interrupted() => error,
        }
    });
    match outcome.and_then(|outcome| outcome) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a subcommand, and returns whether all its measurements succeeded.
async fn run(command: Command) -> Result<bool> {
    match command {
        Command::Verb(verb) => {
            let report = verbs::run(&verb).await?;
            report.outcome.answered()?;
            report::emit(&report, &report::text::report(&report), verb.load().json.as_deref())?;
            Ok(report.failure().is_none())
        }
        Command::Mvcc(command) => verbs::mvcc::run(&command).map(|()| true),
        Command::Plot(args) => plot::run(&args).map(|()| true),
        Command::Page(args) => plot::page::run(&args).map(|()| true),
        Command::Idle(args) => single::idle::run(&args).await.map(|()| true),
        Command::Restart(args) => single::restart::run(&args).await.map(|()| true),
        Command::Capacity(args) => capacity::run(&args).await.map(|()| true),
        Command::Scale(args) => scale::run(&args).await,
        Command::Isolation(args) => isolation::run(&args).await,
        Command::Compare(args) => compare::run(&args).await,
    }
}

/// Returns when the process is told to end, so that what it started is ended in order.
async fn interrupted() -> Result<bool> {
    let mut terminate =
        signal(SignalKind::terminate()).context("failed to install the SIGTERM handler")?;
    let mut interrupt =
        signal(SignalKind::interrupt()).context("failed to install the SIGINT handler")?;
    tokio::select! {
        _ = terminate.recv() => bail!("terminated"),
        _ = interrupt.recv() => bail!("interrupted"),
    }
}
