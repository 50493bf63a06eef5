//! Kills a real process at a chosen step, without any cooperation from it.
//!
//! Every step of a repair ends by syncing a file or directory, so the process is traced and killed
//! when its main thread is about to sync for the n-th time.

use std::{
    io,
    os::unix::process::CommandExt,
    process::{Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};

const PTRACE_GET_SYSCALL_INFO: libc::c_long = 0x420e;
const SYSCALL_ENTRY: u8 = 1;

/// The beginning of the kernel's `ptrace_syscall_info`.
#[derive(Default)]
#[repr(C)]
struct SyscallInfo {
    op: u8,
    pointers: [u64; 2],
    number: u64,
}

/// Runs a command, and kills it before its sync number `step`. Returns `false` if it succeeded
/// before that.
pub(super) fn kill_at(step: usize, mut command: Command) -> bool {
    let ptrace = |request: libc::c_long, pid: i32, address: usize, data: usize| {
        // SAFETY: the only pointer that is passed is to a buffer of the size given with it.
        match unsafe { libc::syscall(libc::SYS_ptrace, request, pid, address, data) } {
            -1 => Err(io::Error::last_os_error()),
            _ => Ok(()),
        }
    };
    // SAFETY: the closure makes one system call and does not allocate.
    unsafe { command.pre_exec(move || ptrace(libc::PTRACE_TRACEME.into(), 0, 0, 0)) };
    let pid = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().unwrap().id() as i32;
    let wait = || {
        let mut status = 0;
        // SAFETY: `status` outlives the call, and the child has not been reaped.
        assert_eq!(unsafe { libc::waitpid(pid, &mut status, 0) }, pid);
        status
    };
    wait();
    let options = libc::PTRACE_O_TRACESYSGOOD | libc::PTRACE_O_EXITKILL;
    ptrace(libc::PTRACE_SETOPTIONS.into(), pid, 0, options as usize).unwrap();
    let mut syncs = 0;
    let mut signal = 0;
    loop {
        ptrace(libc::PTRACE_SYSCALL.into(), pid, 0, signal).unwrap();
        let status = wait();
        if !libc::WIFSTOPPED(status) {
            assert_eq!(status, 0, "{command:?} failed");
            return false;
        }
        signal = libc::WSTOPSIG(status) as usize;
        if signal != (libc::SIGTRAP | 0x80) as usize {
            continue;
        }
        signal = 0;
        let mut info = SyscallInfo::default();
        ptrace(PTRACE_GET_SYSCALL_INFO, pid, size_of_val(&info), &raw mut info as usize).unwrap();
        let is_sync = [libc::SYS_fsync, libc::SYS_fdatasync].contains(&(info.number as _));
        syncs += usize::from(info.op == SYSCALL_ENTRY && is_sync);
        if syncs > step {
            kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
            while libc::WIFSTOPPED(wait()) {}
            return true;
        }
    }
}
