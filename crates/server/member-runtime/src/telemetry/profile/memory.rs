//! Measures the memory that the process has allocated, and its resident anonymous memory.
//!
//! The program's allocator counts Rust allocations, and the C library counts those of LMDB. Neither
//! can report how much memory it retains, because mimalloc does not subtract what it has returned
//! to the kernel. That figure therefore comes from `/proc`.

use std::sync::OnceLock;

/// Returns the bytes in use according to the program's allocator.
static COUNT: OnceLock<fn() -> u64> = OnceLock::new();

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The size of all allocations, whether or not they are resident.
    pub in_use: u64,
    /// Resident anonymous memory: allocations, free memory that the allocators retain, and stacks.
    pub private: u64,
}

impl Memory {
    /// Registers the function that reports the program allocator's bytes in use.
    pub fn count_by(in_use: fn() -> u64) {
        // Every caller in a process has the same allocator.
        let _already = COUNT.set(in_use);
    }

    pub fn now() -> Memory {
        let counted = COUNT.get().map_or(0, |count| count());
        Memory { in_use: counted + allocated_by_libc(), private: status_bytes("RssAnon:") }
    }

    /// Returns the resident anonymous memory that no allocation uses.
    pub fn idle(self) -> u64 {
        self.private.saturating_sub(self.in_use)
    }
}

/// Returns a field of `/proc/self/status` in bytes, or 0 if it is missing.
pub(crate) fn status_bytes(name: &str) -> u64 {
    vfs::memory::bytes(&vfs::memory::read, "/proc/self/status", name).unwrap_or(0)
}

#[cfg(target_env = "gnu")]
fn allocated_by_libc() -> u64 {
    // SAFETY: `mallinfo2` has no preconditions, and returns a struct by value.
    let info = unsafe { libc::mallinfo2() };
    info.uordblks as u64 + info.hblkhd as u64
}

#[cfg(not(target_env = "gnu"))]
fn allocated_by_libc() -> u64 {
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_beyond_what_is_allocated_is_idle() {
        assert_eq!(Memory { in_use: 3, private: 10 }.idle(), 7);
        assert_eq!(Memory { in_use: 10, private: 3 }.idle(), 0);
    }

    #[test]
    fn rust_and_c_allocations_are_added_up() {
        const COUNTED: u64 = 1 << 50;
        Memory::count_by(|| COUNTED);
        assert!((COUNTED..2 * COUNTED).contains(&Memory::now().in_use));
        assert!(Memory::now().private > 0);
    }
}
