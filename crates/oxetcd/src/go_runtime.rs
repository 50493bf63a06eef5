//! The settings of a process that Go's runtime changes, and on which users of etcd therefore rely.

use std::ptr::null;

use libc::{
    SIGALRM, SIGINT, SIGIO, SIGPROF, SIGPWR, SIGTERM, SIGUSR1, SIGUSR2, SIGVTALRM, SIGXCPU,
    SIGXFSZ, c_int, sighandler_t,
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Replaces the kernel's default actions by Go's. Child processes do not inherit handlers.
pub(crate) fn set_signal_defaults() {
    // Without SIGXFSZ, a write beyond the limit on file sizes fails like one to a full disk.
    let ignored = [SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGIO, SIGPWR, SIGXCPU, SIGXFSZ];
    for signal in ignored.into_iter().chain(libc::SIGRTMIN()..=libc::SIGRTMAX()) {
        replace_default(signal, ignore);
    }
    // The first process of a container receives only the signals that it handles.
    if std::process::id() == 1 {
        replace_default(SIGINT, exit_unless_handled);
        replace_default(SIGTERM, exit_unless_handled);
    }
}

/// Raises the limit of open files to its maximum.
pub(crate) fn raise_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _best_effort = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

fn replace_default(signal: c_int, handler: extern "C" fn(c_int)) {
    if handler_of(signal) == libc::SIG_DFL {
        // SAFETY: the handlers of this module call only async-signal-safe functions.
        unsafe { libc::signal(signal, handler as sighandler_t) };
    }
}

fn handler_of(signal: c_int) -> sighandler_t {
    // SAFETY: an all-zero `sigaction` is valid, and a null action changes nothing.
    unsafe {
        let mut current: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, null(), &raw mut current);
        current.sa_sigaction
    }
}

extern "C" fn ignore(_signal: c_int) {}

/// Tokio's handler also calls the one that it has replaced, which must then do nothing.
#[inline(never)]
extern "C" fn exit_unless_handled(signal: c_int) {
    if handler_of(signal) == exit_unless_handled as *const () as sighandler_t {
        // SAFETY: `_exit` is async-signal-safe.
        unsafe { libc::_exit(128 + signal) }
    }
}
