//! A word before the end by a signal.
//!
//! The engine reads the store through memory, and follows what stands on a damaged page (`pages`). A place
//! that is not there, and one that the disk cannot read, then end the process by SIGSEGV or SIGBUS. This
//! says what has happened, and ends it with an exit code.

use std::{
    mem::MaybeUninit,
    path::Path,
    ptr,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

/// The message before the end. The handler allocates nothing.
static TEXT: OnceLock<String> = OnceLock::new();
/// The earlier handler of SIGSEGV: the runtime tells of stacks that have overflowed.
static BEFORE: OnceLock<libc::sigaction> = OnceLock::new();
/// Whether the store is all that is read.
static READS_ALONE: AtomicBool = AtomicBool::new(false);

/// While it lives, the process ends with exit code 1 by any place in memory that cannot be read. Afterwards
/// SIGSEGV, which may have other causes then, ends it as usual, after the same words.
#[derive(Debug)]
pub struct Explained(());

impl Drop for Explained {
    fn drop(&mut self) {
        READS_ALONE.store(false, Ordering::Relaxed);
    }
}

/// Makes the process report that the backend in `data_dir` is corrupt, and print `remedy`, if reading it
/// raises a signal. It applies to the whole process, and only the first call sets the message.
pub fn explain_signals(data_dir: &Path, remedy: &str) -> Explained {
    let dir = data_dir.display();
    let text = format!(
        "oxetcd: invalid memory access; most likely the backend in {dir} is corrupt or its disk is \
         failing; {remedy}\n"
    );
    READS_ALONE.store(true, Ordering::Relaxed);
    if TEXT.set(text).is_ok() {
        let before = handle(libc::SIGSEGV);
        BEFORE.get_or_init(|| before);
        handle(libc::SIGBUS);
    }
    Explained(())
}

/// Installs the handler; returns what was there.
fn handle(signal: libc::c_int) -> libc::sigaction {
    let mut before = MaybeUninit::zeroed();
    // SAFETY: both are live structures of plain numbers, and the handler does only what is allowed in
    // one. On the stack for signals, if the thread has one: its own may be what has run out.
    unsafe {
        let mut action: libc::sigaction = MaybeUninit::zeroed().assume_init();
        action.sa_sigaction = on_signal as *const () as libc::sighandler_t;
        action.sa_flags = libc::SA_ONSTACK;
        libc::sigaction(signal, &action, before.as_mut_ptr());
        before.assume_init()
    }
}

extern "C" fn on_signal(signal: libc::c_int) {
    // SAFETY: these functions are allowed in a handler; the text lives as long as the process.
    unsafe {
        if let Some(text) = TEXT.get() {
            libc::write(libc::STDERR_FILENO, text.as_ptr().cast(), text.len());
        }
        // Only files are mapped whose end may lie before that of the memory.
        if signal == libc::SIGBUS || READS_ALONE.load(Ordering::Relaxed) {
            libc::_exit(1);
        }
        // On return the read is repeated, and raises the signal again.
        match BEFORE.get() {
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

    /// Reads memory behind the end of a file, or none at all.
    fn read_nothing(how: &str) {
        let explained = explain_signals(Path::new("/data"), "rebuild it");
        if how == "later" {
            drop(explained);
        }
        let file = tempfile::tempfile().unwrap();
        // SAFETY: none: this is the fault that the test is about.
        unsafe {
            let (length, descriptor) = (4096, file.as_raw_fd());
            let shared = libc::MAP_SHARED;
            let map = libc::mmap(ptr::null_mut(), length, libc::PROT_READ, shared, descriptor, 0);
            if how != "behind the end" {
                libc::munmap(map, length);
            }
            map.cast::<u8>().read_volatile();
        }
    }

    #[test]
    fn a_fault_in_the_map_is_reported_before_the_end() {
        if let Ok(how) = std::env::var(CHILD) {
            return read_nothing(&how);
        }
        let name = "engine::signals::tests::a_fault_in_the_map_is_reported_before_the_end";
        for (how, code) in [("behind the end", Some(1)), ("nowhere", Some(1)), ("later", None)] {
            let mut child = Command::new(std::env::current_exe().unwrap());
            let ended = child.args(["--exact", name, "--nocapture"]).env(CHILD, how).output();
            let ended = ended.unwrap();
            let said = String::from_utf8_lossy(&ended.stderr);
            assert!(said.contains("the backend in /data is corrupt"), "{how}: {said}");
            assert!(said.contains("; rebuild it\n"), "{how}: {said}");
            assert_eq!(ended.status.code(), code, "{how}: {said}");
        }
    }
}
