//! `oxetcd bench`: a load generator for etcd and oxetcd that is light enough to share a small
//! machine with the server.
//!
//! It runs on one thread, and speaks gRPC directly on the `h2` crate ([`grpc`]). [`load`] runs one
//! task for each client, [`verbs`] has the commands of etcd's benchmark tool, and [`probe`]
//! measures what a load costs the server. [`compare`], [`capacity`], [`scale`], [`isolation`] and
//! [`single`] start their own servers with [`launch`].
//!
//! A server is known only by its protocol, its `/metrics` and its `/proc` entries, so the same code
//! measures etcd. Only the `mvcc` command, which needs no server, uses oxetcd's storage crates.

mod args;
mod capacity;
mod compare;
mod grpc;
mod isolation;
mod launch;
mod load;
mod page;
mod probe;
mod report;
mod scale;
mod single;
mod verbs;

use anyhow::{Context as _, Result, bail};
use args::{Cli, Command};
use clap::Parser as _;
use std::{ffi::OsString, future::Future, process::ExitCode};
use tokio::{
    signal::unix::{SignalKind, signal},
    task::LocalSet,
};

/// Runs the command. `args` starts with the program name, like `std::env::args_os`.
///
/// The exit code is 0 if the load completed, even if the server refused some requests. It is 1 if a
/// load did not start, lost its connections, or had no successful operation, and 2 for an invalid
/// command line. For `kubernetes`, any refused request or missing event also gives 1.
pub fn main(args: Vec<OsString>) -> ExitCode {
    let cli = match Cli::try_parse_from(args) {
        Ok(cli) => cli,
        Err(error) => {
            // clap returns the help text as an error with exit code 0. A closed pipe is ignored.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    let outcome = block_on(async {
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
            report.outcome.require_success()?;
            report::emit(&report, &report::text::report(&report), verb.load().json.as_deref())?;
            Ok(report.failure().is_none())
        }
        Command::Mvcc(command) => verbs::mvcc::run(&command).map(|()| true),
        Command::Page(args) => page::run(&args).map(|()| true),
        Command::Idle(args) => single::run_idle(&args).await.map(|()| true),
        Command::Restart(args) => single::run_restart(&args).await.map(|()| true),
        Command::Capacity(args) => capacity::run(&args).await.map(|()| true),
        Command::Scale(args) => scale::run(&args).await,
        Command::Isolation(args) => isolation::run(&args).await,
        Command::Compare(args) => compare::run(&args).await,
    }
}

/// Returns an error on SIGTERM or SIGINT, so that the command is dropped and its servers are
/// killed.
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

/// Runs `future` on a new runtime, with local tasks allowed. The runtime has one thread, so that
/// the generator never uses more than one core.
fn block_on<F: Future>(future: F) -> Result<F::Output> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the async runtime")?;
    Ok(LocalSet::new().block_on(&runtime, future))
}
