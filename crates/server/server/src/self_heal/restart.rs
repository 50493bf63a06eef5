//! Restarts a running member without ending its process.

use std::{os::unix::process::CommandExt, process::Command};

use member_runtime::common::fatal;

/// The environment variable by which [`restart`] tells the new program that no operator started it.
const RESTARTED: &str = "OXETCD_RESTARTED";

/// Whether this program was started by [`restart`].
pub(crate) fn has_restarted() -> bool {
    match executor::FaultDomain::current() {
        Some(domain) => domain.is_restart(),
        None => std::env::var_os(RESTARTED).is_some(),
    }
}

/// Executes the program again in this process. For the data that is a crash, which loses nothing; a
/// graceful stop would tell systemd that the service is exiting.
pub(super) fn restart(why: &str) -> ! {
    tracing::warn!("restarting {why}");
    member_runtime::common::restart_if_embedded();
    logging::written();
    member_runtime::telemetry::profile::stop_before_exec();
    crate::systemd::feed_watchdog();
    // LMDB leaves its file open across `exec`, which would keep its space after it is deleted. Kernels
    // before 5.11 refuse the call, and do keep it.
    // SAFETY: the call takes plain numbers, and closes nothing before the program is replaced.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_CLOEXEC) };
    // The link also leads to a program that an upgrade has deleted, but would name the process "exe".
    let program = std::env::current_exe().ok().filter(|program| program.exists());
    let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    let mut args = std::env::args_os();
    let error = command.arg0(args.next().unwrap_or_default()).args(args).env(RESTARTED, "1").exec();
    fatal("failed to restart; start the member again to continue", &error)
}
