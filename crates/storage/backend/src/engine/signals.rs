//! Prints an explanation before the process dies from an invalid memory access.
//!
//! LMDB reads through a memory map and trusts the contents of pages (see `pages`). A corrupt page
//! or a disk read error therefore raises SIGSEGV or SIGBUS. The handler here names the likely cause
//! and exits with code 1.

use std::{
    ffi::CString,
    mem::{MaybeUninit, transmute},
    os::unix::ffi::OsStrExt,
    path::Path,
    ptr,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use super::{free_space::free_bytes, readers::IS_ON_DISK, store::space::DISK_FULL_BYTES};

/// The message to print. It is built in advance, because the handler must not allocate.
static TEXT: OnceLock<String> = OnceLock::new();
/// The message instead if the reader table is on a full disk.
const FULL_TEXT: &str = "oxetcd: no space left on device; free up space for the data directory and \
                         start again. With a writable /dev/shm, reads need no disk space\n";
static DATA_DIR: OnceLock<CString> = OnceLock::new();
/// The previous SIGSEGV handler, with which Rust's runtime reports stack overflows.
static PREVIOUS_HANDLER: OnceLock<libc::sigaction> = OnceLock::new();
/// Whether the process is only reading the backend, so that a SIGSEGV can have no other cause.
static ONLY_READS_BACKEND: AtomicBool = AtomicBool::new(false);

/// While this guard exists, any invalid memory access exits with code 1. Afterwards a SIGSEGV may
/// have other causes, so it prints the same message and then kills the process as usual.
#[derive(Debug)]
pub struct Explained(());

impl Drop for Explained {
    fn drop(&mut self) {
        ONLY_READS_BACKEND.store(false, Ordering::Relaxed);
    }
}

/// Makes the process report that the backend in `data_dir` is corrupt, and print `remedy`, if
/// reading it raises a signal. It applies to the whole process, and only the first call sets the
/// message.
pub fn explain_signals(data_dir: &Path, remedy: &str) -> Explained {
    let dir = data_dir.display();
    let text = format!(
        "oxetcd: invalid memory access; most likely the backend in {dir} is corrupt or its disk is \
         failing; {remedy}\n"
    );
    ONLY_READS_BACKEND.store(true, Ordering::Relaxed);
    if TEXT.set(text).is_ok() {
        DATA_DIR.get_or_init(|| CString::new(data_dir.as_os_str().as_bytes()).unwrap_or_default());
        let before = handle(libc::SIGSEGV);
        PREVIOUS_HANDLER.get_or_init(|| before);
        handle(libc::SIGBUS);
    }
    Explained(())
}

/// Installs the handler, and returns the previous one.
fn handle(signal: libc::c_int) -> libc::sigaction {
    let mut before = MaybeUninit::zeroed();
    // SAFETY: All zeros is a valid `sigaction`, both pointers are valid during the call, and the
    // handler is async-signal-safe. `SA_ONSTACK` lets it run after a stack overflow.
    unsafe {
        let mut action: libc::sigaction = MaybeUninit::zeroed().assume_init();
        action.sa_sigaction = on_signal as *const () as libc::sighandler_t;
        action.sa_flags = libc::SA_ONSTACK | libc::SA_SIGINFO;
        libc::sigaction(signal, &action, before.as_mut_ptr());
        before.assume_init()
    }
}

/// This is async-signal-safe: it makes one system call, and does not allocate.
fn is_table_on_full_disk() -> bool {
    let dir = DATA_DIR.get().filter(|_| IS_ON_DISK.load(Ordering::Relaxed));
    let stat = dir.and_then(|dir| rustix::fs::statvfs(dir.as_c_str()).ok());
    stat.and_then(|it| free_bytes(&it, || false)).is_some_and(|free| free < DISK_FULL_BYTES)
}

type Handler = extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void);

extern "C" fn on_signal(
    signal: libc::c_int,
    info: *mut libc::siginfo_t,
    context: *mut libc::c_void,
) {
    // Rust's handler reports a stack overflow and aborts. After any other fault it returns.
    if signal == libc::SIGSEGV
        && let Some(before) = PREVIOUS_HANDLER.get()
        && before.sa_flags & libc::SA_SIGINFO != 0
        && before.sa_sigaction > libc::SIG_IGN
    {
        // SAFETY: A handler with `SA_SIGINFO` has this signature.
        let handler = unsafe { transmute::<libc::sighandler_t, Handler>(before.sa_sigaction) };
        handler(signal, info, context);
    }
    let is_full = signal == libc::SIGBUS && is_table_on_full_disk();
    let text = if is_full { Some(FULL_TEXT) } else { TEXT.get().map(String::as_str) };
    // SAFETY: `write`, `_exit` and `sigaction` are async-signal-safe, and their arguments are
    // static.
    unsafe {
        if let Some(text) = text {
            libc::write(libc::STDERR_FILENO, text.as_ptr().cast(), text.len());
        }
        // SIGBUS comes only from a mapped file that is truncated, unreadable or out of space.
        if signal == libc::SIGBUS || ONLY_READS_BACKEND.load(Ordering::Relaxed) {
            libc::_exit(1);
        }
        // After the return, the access is repeated and raises the signal for the previous handler.
        match PREVIOUS_HANDLER.get() {
            Some(before) => libc::sigaction(signal, before, ptr::null_mut()),
            None => libc::_exit(1),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::{os::fd::AsRawFd, process::Command};

    use super::*;

    const CHILD: &str = "OXETCD_TEST_OF_SIGNALS";

    /// Reads a mapping beyond the end of its file, or reads unmapped memory.
    fn cause_fault(how: &str) {
        let explained = explain_signals(Path::new("/data"), "rebuild it");
        if how == "later" {
            drop(explained);
        }
        let file = tempfile::tempfile().unwrap();
        // SAFETY: This is deliberately unsound. It causes the fault under test, in a child process.
        unsafe {
            let length = 4096;
            let descriptor = file.as_raw_fd();
            let shared = libc::MAP_SHARED;
            let map = libc::mmap(ptr::null_mut(), length, libc::PROT_READ, shared, descriptor, 0);
            if how != "behind the end" {
                libc::munmap(map, length);
            }
            map.cast::<u8>().read_volatile();
        }
    }

    fn descend(depth: u64) -> u64 {
        if depth == 0 { 0 } else { std::hint::black_box(descend(depth - 1)) }
    }

    #[test]
    fn a_stack_overflow_is_not_blamed_on_the_backend() {
        if std::env::var(CHILD).is_ok() {
            let _explained = explain_signals(Path::new("/data"), "rebuild it");
            descend(u64::MAX);
        }
        let name = "engine::signals::tests::a_stack_overflow_is_not_blamed_on_the_backend";
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.args(["--exact", name]).env(CHILD, "1").output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("stack overflow") && !stderr.contains("corrupt"), "{stderr}");
    }

    #[test]
    fn a_fault_in_the_map_is_reported_before_the_end() {
        if let Ok(how) = std::env::var(CHILD) {
            return cause_fault(&how);
        }
        let name = "engine::signals::tests::a_fault_in_the_map_is_reported_before_the_end";
        for (how, code) in [("behind the end", Some(1)), ("nowhere", Some(1)), ("later", None)] {
            let mut child = Command::new(std::env::current_exe().unwrap());
            let output = child.args(["--exact", name, "--nocapture"]).env(CHILD, how).output();
            let output = output.unwrap();
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(stderr.contains("the backend in /data is corrupt"), "{how}: {stderr}");
            assert!(stderr.contains("; rebuild it\n"), "{how}: {stderr}");
            assert_eq!(output.status.code(), code, "{how}: {stderr}");
        }
    }
}
