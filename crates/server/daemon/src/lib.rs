//! Starts a member, runs its life cycle and periodic tasks, and stops it. It also opens all
//! listeners, and serves the requests of peers other than Raft's.
//!
//! The member's threads are in `member-runtime`, and its services in `client-api`. [`main`] runs a
//! member that owns its process, and [`embedded`] one that does not.

#![deny(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one runtime"))]

mod discovery;
pub mod embedded;
mod greeting;
mod life_cycle;
mod listen;
mod member;
mod peer_http;
mod peer_listener;
mod peer_trust;
mod periodic;
mod publish;
mod root_password;
mod settings;
mod solution;
mod startup_log;
mod stray_files;
mod systemd;
mod tls_setup;

#[cfg(test)]
mod cluster_tests;

use std::{ffi::OsString, process::ExitCode, time::Duration};

use anyhow::{Context, Result};
use config::Config;
use member_runtime::limits::Limits;
use tokio::signal::unix::{Signal, SignalKind, signal};

use life_cycle::bootstrap;
use member::{Listeners, Member};
use settings::Settings;

/// The interval at which free memory is returned to the kernel. The allocator does that itself only
/// while it is in use, so a member that falls idle after startup, a large response, a compaction or
/// a defragmentation would keep it.
const GIVE_BACK_INTERVAL: Duration = Duration::from_secs(2);

/// The time for which the allocator retains free memory. A busy member reuses most of it sooner,
/// without page faults. With the allocator's default of a second, half of such a member's memory
/// would be free.
const RETAIN_MS: u16 = 25;

/// With at most this much memory, the allocator retains none that is free.
const SMALL_MEMORY_BYTES: usize = 256 << 20;

/// The hooks into the program's allocator.
#[derive(Clone, Copy, Debug)]
pub struct Allocator {
    /// Returns free memory to the kernel. It is called periodically.
    pub give_back: fn(),
    /// Makes the allocator retain free memory for this many milliseconds from now on.
    pub retain_for: fn(u16),
    /// How many bytes are allocated.
    pub in_use: fn() -> u64,
}

/// Runs `etcd` with these arguments, starting with the program's name, until a signal stops it.
pub fn main(args: Vec<OsString>, allocator: Allocator) -> ExitCode {
    member_runtime::telemetry::profile::Memory::count_by(allocator.in_use);
    let greets = greeting::is_wanted(&args);
    let config::Parsed { config, notices } = match config::start(args) {
        Ok((parsed, _logger)) => parsed,
        Err(status) => return ExitCode::from(u8::try_from(status).unwrap_or(1)),
    };
    startup_log::record(&notices);
    probe_system_calls();
    datadir::create_files_as_owner(config.data_dir().as_ref());
    (allocator.retain_for)(retain_ms(&Limits::new(&config)));
    let result = start_runtime(&config)
        .and_then(|runtime| runtime.block_on(run(&config, allocator, greets)));
    logging::written();
    match result {
        Ok(0) => ExitCode::SUCCESS,
        Ok(signal) => exit_by_signal(signal),
        Err(error) => {
            let solution = solution::of(&error);
            // etcd blames discovery for every failed start, and people search for that.
            let error = format!("{error:#}");
            logging::fatal!(error, solution, "the member cannot run (in etcd: discovery failed)")
        }
    }
}

/// Runs the probe while the process is still small, and reports what it has found.
fn probe_system_calls() {
    let calls = vfs::os::OptionalCall::forbidden();
    if !calls.is_empty() {
        tracing::info!(?calls, "running without optional system calls because of a seccomp filter");
    }
}

fn retain_ms(limits: &Limits) -> u16 {
    if limits.memory_bytes() <= SMALL_MEMORY_BYTES { 0 } else { RETAIN_MS }
}

fn start_runtime(config: &Config) -> Result<tokio::runtime::Runtime> {
    // Tokio would panic instead of returning the error.
    let probe = std::thread::Builder::new().spawn(|| ()).context(
        "failed to start a thread (check the limit on processes and the seccomp profile)",
    )?;
    let _cannot_panic = probe.join();
    runtime_builder(config).build().context("failed to start the runtime")
}

/// Configures the runtime for peer connections and periodic tasks.
fn runtime_builder(config: &Config) -> tokio::runtime::Builder {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(Limits::new(config).task_threads()).enable_all();
    builder
}

/// Serves until a signal arrives, and returns that signal. Returns 0 if the member was removed from
/// the cluster.
async fn run(config: &Config, allocator: Allocator, greets: bool) -> Result<i32> {
    let starting = systemd::starting();
    check_data_dir(config);
    datadir::DataDir::new(config.data_dir().as_ref(), None).check_restore_finished()?;
    let mut settings = Settings::new(config)?;
    stray_files::warn(&settings);

    let mut terminate =
        signal(SignalKind::terminate()).context("failed to install the SIGTERM handler")?;
    let mut interrupt =
        signal(SignalKind::interrupt()).context("failed to install the SIGINT handler")?;

    let listeners = Listeners::bind(&settings).await?;
    tokio::select! {
        discovered = bootstrap::discover(&mut settings) => discovered?,
        signal = signalled(&mut terminate, &mut interrupt) => leave(signal),
    }
    startup_log::warn(config);

    // Joining waits for other members, so a signal must interrupt it. Every step of a start is safe
    // to interrupt.
    let dir = settings.dir();
    let explained = backend::engine::explain_signals(dir.root(), &dir.rebuild_advice());
    let member = tokio::select! {
        started = Member::start(&settings, &listeners.peer, &listeners.clients) => started?,
        signal = signalled(&mut terminate, &mut interrupt) => leave(signal),
    };
    drop((explained, starting));

    if greets {
        let endpoint = settings.client_urls.join(",");
        let print = greeting::print(member.handle.clone(), endpoint, config.data_dir().to_owned());
        member.handle.tasks().spawn(print);
    }

    let mut received = 0;
    // This runs on the main thread, where it delays no heartbeat or request.
    let stop = async {
        received = loop {
            tokio::select! {
                signal = signalled(&mut terminate, &mut interrupt) => break signal,
                () = executor::next_tick(GIVE_BACK_INTERVAL) => {
                    (allocator.give_back)();
                    (allocator.retain_for)(retain_ms(&settings.limits));
                }
            }
        };
    };
    member.serve(&settings, listeners, stop).await;

    tracing::info!(
        name = %settings.config.name(),
        "data-dir" = config.data_dir(),
        "advertise-peer-urls" = %logging::strings(&settings.peer_urls),
        "advertise-client-urls" = %logging::strings(&settings.client_urls),
        "closed etcd server"
    );
    Ok(received)
}

/// Exits if the data directory exists but cannot be listed.
fn check_data_dir(config: &Config) {
    let dir = config.data_dir();
    if let Err(error) = std::fs::read_dir(dir)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        let error = format!("open {dir}: {}", go_text::error::system(&error));
        let solution = inspect::solutions::DATA_DIR;
        logging::fatal!(dir = %dir, error, solution, "failed to list data directory")
    }
}

/// Waits for SIGTERM or SIGINT, and returns the signal.
async fn signalled(terminate: &mut Signal, interrupt: &mut Signal) -> i32 {
    let (signal, name) = tokio::select! {
        _ = terminate.recv() => (libc::SIGTERM, "terminated"),
        _ = interrupt.recv() => (libc::SIGINT, "interrupt"),
    };
    tracing::info!(signal = name, "received signal; shutting down");
    signal
}

/// Exits without waiting for other threads, because a DNS lookup can take half a minute.
fn leave(signal: i32) -> ! {
    logging::written();
    let _success = exit_by_signal(signal);
    std::process::exit(0)
}

/// Raises the signal again with its default action, as etcd does. The first process of a container
/// cannot be killed that way, so it exits with status 0.
#[allow(unsafe_code, reason = "std cannot reset a signal's action")]
fn exit_by_signal(signal: i32) -> ExitCode {
    if std::process::id() != 1 {
        // SAFETY: `SIG_DFL` installs no handler, so no code runs in signal context. It replaces
        // only tokio's handler, and the process is about to exit.
        unsafe {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
    ExitCode::SUCCESS
}
