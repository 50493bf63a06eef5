//! Lets threads start in sandboxes that predate the `clone3` system call.
//!
//! Docker before 20.10.10 rejects system calls that it does not know with EPERM, but glibc falls
//! back from `clone3` to `clone` only after ENOSYS. Go uses `clone`, so etcd runs there.

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, c_ulong};

/// If starting a thread is not permitted, adds a seccomp filter that rejects `clone3` with ENOSYS.
/// The kernel returns the error of the newest filter, and permits nothing that an older one
/// forbids. If that does not help, the program reports the first thread that it cannot start.
pub(crate) fn fall_back_to_clone() {
    let probe = std::thread::Builder::new().spawn(|| ()).map(|thread| thread.join());
    if probe.err().and_then(|error| error.raw_os_error()) != Some(libc::EPERM) {
        return;
    }
    let step = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut steps = [
        step(BPF_LD | BPF_W | BPF_ABS, 0, 0), // Loads the number of the system call.
        step(BPF_JMP | BPF_JEQ, 1, libc::SYS_clone3 as u32),
        step(BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32),
        step(BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let filter = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    let [on, unused, mode] = [1, 0, libc::SECCOMP_MODE_FILTER].map(c_ulong::from);
    // SAFETY: the only pointer refers to `filter`, which the kernel copies with its steps.
    unsafe {
        // An unprivileged process may add a filter only after it has given up setuid programs.
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, unused, unused, unused);
        libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const filter);
    }
}
