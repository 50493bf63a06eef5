//! Keeps transparent huge pages out of a server.
//!
//! Debian's kernel, among others, gives them to every process. The first byte that a thread touches
//! then makes 2 MiB resident, and the kernel fills in again what the allocator has returned. All of
//! that counts against a memory limit. mimalloc's feature `no_thp` only keeps it from asking for
//! them.

/// Commands that the process starts inherit this setting.
pub(crate) fn disable() {
    let on: libc::c_ulong = 1;
    let unused: libc::c_ulong = 0;
    // SAFETY: this sets a flag of the process, and takes no pointer.
    let _refused = unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, unused, unused, unused) };
}
