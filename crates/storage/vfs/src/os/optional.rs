//! System calls that etcd does not make, and that a member can do without.
//!
//! A seccomp filter that suits etcd, such as systemd's `SystemCallFilter=`, may kill the process at
//! any of them. A process cannot read its filter, so a child process tries the calls, once. Without
//! a filter, no child is started.
//!
//! The probe itself needs only calls with which threads are started and named. A program that
//! embeds a member gets no SIGCHLD, and none of its signal or fork handlers run in the child.

use std::{
    io,
    mem::MaybeUninit,
    ptr::null_mut,
    sync::{
        LazyLock,
        atomic::{AtomicU32, Ordering},
    },
};

use libc::c_long;

/// A system call, or several that are of use only together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionalCall {
    /// Reaps the children of the probe, so it is tried first.
    Wait4,
    /// Frees the old backend when a member restarts itself. It needs Linux 5.11.
    CloseRange,
    /// Checks the permissions for a repair. It needs Linux 5.8.
    Faccessat2,
    /// Prefetches reads from the disk, which could otherwise delay other clients.
    Fadvise,
    /// Without it, a member that runs as root leaves its files to root.
    Fchown,
    /// Reads and sets the user, the groups and the capabilities with which files are opened.
    FileIdentity,
    /// Finds the reads that would wait for the disk.
    Mincore,
    /// Reads and sets the nice value.
    Priority,
    /// Reads and sets the time slice, so that short requests overtake background work.
    SchedAttr,
    /// Lets the gateway move data between sockets through a pipe, instead of copying it.
    Splice,
    /// Paces backend commits and large files, which could otherwise delay the WAL.
    SyncFileRange,
}

/// An unused argument, in the full width of a register.
const ZERO: c_long = 0;

impl OptionalCall {
    const ALL: [Self; 11] = [
        Self::Wait4,
        Self::CloseRange,
        Self::Faccessat2,
        Self::Fadvise,
        Self::Fchown,
        Self::FileIdentity,
        Self::Mincore,
        Self::Priority,
        Self::SchedAttr,
        Self::Splice,
        Self::SyncFileRange,
    ];

    /// Whether the process survives the call, which may still return an error.
    pub fn is_safe(self) -> bool {
        static SAFE: LazyLock<u32> = LazyLock::new(safe_calls);
        *SAFE & self.bit() != 0
    }

    /// Returns the calls that must not be made.
    pub fn forbidden() -> Vec<Self> {
        Self::ALL.into_iter().filter(|call| !call.is_safe()).collect()
    }

    fn bit(self) -> u32 {
        1 << self as u32
    }

    /// Makes the call with a first argument of -1, with which it has no effect in a new process.
    fn attempt(self) {
        let numbers: &[c_long] = match self {
            Self::Wait4 => &[libc::SYS_wait4],
            Self::CloseRange => &[libc::SYS_close_range],
            Self::Faccessat2 => &[libc::SYS_faccessat2],
            Self::Fadvise => &[libc::SYS_fadvise64],
            Self::Fchown => &[libc::SYS_fchown],
            Self::FileIdentity => &[
                libc::SYS_capget,
                libc::SYS_capset,
                libc::SYS_setfsgid,
                libc::SYS_setfsuid,
                libc::SYS_setgroups,
            ],
            Self::Mincore => &[libc::SYS_mincore],
            Self::Priority => &[libc::SYS_getpriority, libc::SYS_setpriority],
            Self::SchedAttr => &[libc::SYS_sched_getattr, libc::SYS_sched_setattr],
            Self::Splice => &[libc::SYS_pipe2, libc::SYS_splice],
            Self::SyncFileRange => {
                // SAFETY: The call takes no pointers. `libc` lacks its number for arm64.
                unsafe { libc::sync_file_range(-1, 0, 0, 0) };
                return;
            }
        };

        for &number in numbers {
            // SAFETY: No argument is a valid address or descriptor, apart from the end of an empty
            // range.
            unsafe { libc::syscall(number, ZERO - 1, ZERO, ZERO, ZERO) };
        }
    }
}

/// Returns the bits of the safe calls. If they cannot be probed, none is safe.
fn safe_calls() -> u32 {
    // SAFETY: The call takes no pointers.
    let mode = unsafe { libc::prctl(libc::PR_GET_SECCOMP, ZERO, ZERO, ZERO, ZERO) };
    let lacks_seccomp = mode < 0 && io::Error::last_os_error().raw_os_error() == Some(libc::EINVAL);
    if mode == 0 || lacks_seccomp {
        return u32::MAX;
    }

    let bytes = size_of::<AtomicU32>();
    let protection = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_SHARED | libc::MAP_ANONYMOUS;
    // SAFETY: The new map is aligned and zeroed, and outlives the reference to it.
    unsafe {
        let shared = libc::mmap(null_mut(), bytes, protection, flags, -1, 0);
        if shared == libc::MAP_FAILED {
            return 0;
        }
        let safe = probe(AtomicU32::from_ptr(shared.cast()));
        libc::munmap(shared, bytes);
        safe
    }
}

/// Tries all calls. When one kills the child, another child continues after it.
fn probe(survived: &AtomicU32) -> u32 {
    let is_safe = |call: OptionalCall| survived.load(Ordering::SeqCst) & call.bit() != 0;
    let mut untried = &OptionalCall::ALL[..];
    while !untried.is_empty() {
        let Some(child) = attempt_in_child(untried, survived) else { break };

        if is_safe(OptionalCall::Wait4) {
            // SAFETY: Both pointers may be null.
            while unsafe { libc::wait4(child, null_mut(), libc::__WALL, null_mut()) } < 0
                && io::Error::last_os_error().kind() == io::ErrorKind::Interrupted
            {}
        }

        let fatal = untried.iter().position(|call| !is_safe(*call));
        untried = fatal.map_or(&[], |at| &untried[at + 1..]);
    }
    survived.load(Ordering::SeqCst)
}

/// Makes the calls in a child, which records each that it survives in shared memory. Returns the
/// child's ID once it has ended.
fn attempt_in_child(calls: &[OptionalCall], survived: &AtomicU32) -> Option<libc::pid_t> {
    // Shared descriptors keep the child from holding locks and sockets open. The memory is copied,
    // because the setting for core dumps belongs to it. The flags name no signal for the parent.
    let flags = c_long::from(libc::CLONE_VFORK | libc::CLONE_FILES);
    let mut all = MaybeUninit::zeroed();
    let mut before = MaybeUninit::zeroed();

    // SAFETY: The signal sets are initialized. The child runs on its own copy of the stack, neither
    // allocates nor locks, and never returns.
    unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_SETMASK, all.as_ptr(), before.as_mut_ptr());

        let child = libc::syscall(libc::SYS_clone, flags, ZERO, ZERO, ZERO, ZERO);
        if child == 0 {
            // Unlike a limit on their size, this also stops dumps that are piped to a program.
            if libc::prctl(libc::PR_SET_DUMPABLE, ZERO, ZERO, ZERO, ZERO) == 0 {
                for call in calls {
                    call.attempt();
                    survived.fetch_or(call.bit(), Ordering::SeqCst);
                }
            }
            libc::_exit(0);
        }

        libc::pthread_sigmask(libc::SIG_SETMASK, before.as_ptr(), null_mut());
        (child > 0).then_some(child as libc::pid_t)
    }
}

#[cfg(test)]
mod tests {
    use libc::{
        BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, SECCOMP_RET_ERRNO,
        SECCOMP_RET_KILL_PROCESS, SECCOMP_RET_KILL_THREAD, SECCOMP_RET_TRAP,
    };

    use super::{OptionalCall::*, *};

    /// Runs `work` on a thread whose filter answers some calls with `action`.
    fn filtered<T: Send>(numbers: &[c_long], action: u32, work: fn() -> T) -> T {
        let step = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
        let mut steps = vec![step(BPF_LD | BPF_W | BPF_ABS, 0, 0)];
        for &number in numbers {
            steps.extend([step(BPF_JMP | BPF_JEQ, 1, number as u32), step(BPF_RET, 0, action)]);
        }
        steps.push(step(BPF_RET, 0, libc::SECCOMP_RET_ALLOW));

        let run = move || {
            let filter = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
            let mode = c_long::from(libc::SECCOMP_MODE_FILTER);
            // SAFETY: The only pointer refers to `filter`, which the kernel copies with its steps.
            unsafe {
                libc::prctl(libc::PR_SET_NO_NEW_PRIVS, ZERO + 1, ZERO, ZERO, ZERO);
                assert_eq!(libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const filter), 0);
            }
            work()
        };
        std::thread::scope(|scope| scope.spawn(run).join().unwrap())
    }

    fn forbidden() -> Vec<OptionalCall> {
        let safe = safe_calls();
        OptionalCall::ALL.into_iter().filter(|call| safe & call.bit() == 0).collect()
    }

    #[test]
    fn only_the_calls_that_kill_are_forbidden() {
        let numbers = [libc::SYS_mincore, libc::SYS_setpriority];
        for action in [SECCOMP_RET_KILL_PROCESS, SECCOMP_RET_KILL_THREAD, SECCOMP_RET_TRAP] {
            assert_eq!(filtered(&numbers, action, forbidden), [Mincore, Priority]);
        }
        assert_eq!(filtered(&numbers, SECCOMP_RET_ERRNO | libc::EPERM as u32, forbidden), []);
    }

    #[test]
    fn the_probe_survives_where_it_may_not_start_or_reap_a_child() {
        assert_eq!(filtered(&[libc::SYS_wait4], SECCOMP_RET_KILL_PROCESS, forbidden), [Wait4]);

        let refuse = SECCOMP_RET_ERRNO | libc::EAGAIN as u32;
        assert_eq!(filtered(&[libc::SYS_clone], refuse, forbidden), OptionalCall::ALL);
    }

    #[test]
    fn the_probe_leaves_no_child_and_the_parent_can_still_dump_core() {
        filtered(&[libc::SYS_mincore], SECCOMP_RET_KILL_PROCESS, || {
            safe_calls();

            // SAFETY: The only pointer may be null.
            unsafe {
                assert_eq!(libc::waitpid(-1, null_mut(), libc::__WALL | libc::__WNOTHREAD), -1);
                assert_eq!(libc::prctl(libc::PR_GET_DUMPABLE), 1);
            }
        });
    }
}
