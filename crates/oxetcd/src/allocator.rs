//! The global allocator: mimalloc, without huge pages, which a small server would hold but not use.
//!
//! Most of a request's memory is freed by a different thread than the one that allocated it.
//! mimalloc is designed for that, and saves an eighth of the server's CPU time.
//!
//! Every block is counted by its requested size ([`in_use`]) when it is allocated and when it is
//! freed. A failed allocation is counted too, because it aborts the process. Ordinary alignments
//! avoid mimalloc's aligned functions, which over-allocate and miss the free lists of all sizes
//! that are not powers of two.

mod in_use;

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys as mi;

pub(crate) use in_use::bytes as in_use;

/// mimalloc aligns every block of at least this size to this many bytes.
const ALIGN_MAX: usize = 16;

/// `mi_option_purge_delay`: the milliseconds for which free pages are retained.
const PURGE_DELAY: std::ffi::c_int = 15;
/// `mi_option_arena_reserve`: the KiB of address space that are reserved at a time.
const ARENA_RESERVE: std::ffi::c_int = 23;
/// `mi_option_page_max_reclaim`: the most pages of one size with which a thread still takes back a
/// full page when it frees a block in it.
const MAX_RECLAIM: std::ffi::c_int = 41;

unsafe extern "C" {
    fn mi_option_set_default(option: std::ffi::c_int, value: std::ffi::c_long);
    fn mi_collect(force: bool);
    #[cfg(target_env = "gnu")]
    fn malloc_trim(pad: usize) -> std::ffi::c_int;
}

pub(crate) struct Allocator;

/// Rust's runtime already allocates before `main`, so the C library must make this call.
#[used]
// SAFETY: the function does not depend on Rust's runtime.
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = fit_address_space;

/// Under `ulimit -v`, keeps the allocators from reserving the address space that the backend needs:
/// 1 GiB for mimalloc, and 64 MiB for each thread in glibc.
extern "C" fn fit_address_space() {
    if rustix::process::getrlimit(rustix::process::Resource::As).current.is_none() {
        return;
    }
    // SAFETY: this stores one number, and there is no other thread yet.
    unsafe { mi_option_set_default(ARENA_RESERVE, 128 << 10) };
    #[cfg(target_env = "gnu")]
    // SAFETY: this also stores one number.
    let _accepted = unsafe { libc::mallopt(libc::M_ARENA_MAX, 1) };
}

/// Returns free memory to the kernel, except for memory that other threads own.
pub(crate) fn give_back() {
    // SAFETY: this touches only free memory that belongs to this thread or to no thread.
    unsafe { mi_collect(true) };
    // LMDB allocates the pages of its commits from the C library, which retains them after they are
    // freed.
    #[cfg(target_env = "gnu")]
    // SAFETY: it releases free memory only, under the C library's own locks.
    let _released = unsafe { malloc_trim(0) };
}

/// Sets how long free pages are retained before they return to the kernel, unless
/// `MIMALLOC_PURGE_DELAY` does. Only one thread may call this.
pub(crate) fn retain_for(millis: u16) {
    // SAFETY: this stores one aligned word, which mimalloc reads whenever it frees a page. Either
    // value is valid for a thread that reads it meanwhile.
    unsafe { mi_option_set_default(PURGE_DELAY, millis.into()) };
    // Reclaimed pages stay with an idle thread after others have emptied them, as a compaction
    // does. mimalloc's default is -1, for no limit.
    // SAFETY: this also stores one such word.
    unsafe { mi_option_set_default(MAX_RECLAIM, if millis == 0 { 0 } else { -1 }) };
}

/// Returns whether mimalloc gives a block of this size the alignment by default. Blocks below
/// [`ALIGN_MAX`] are aligned to 8 bytes, or to the largest power of two that divides their size.
fn is_aligned_by_default(size: usize, align: usize) -> bool {
    align <= ALIGN_MAX && align <= size
}

// SAFETY: blocks must be unique, and aligned as the layout requires. mimalloc never returns a live
// block twice, and frees every block by its pointer, however it was allocated. It aligns blocks of
// 16 bytes or more to 16, and smaller ones for any object that fits. All other layouts use its
// aligned functions.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let size = layout.size();
        let align = layout.align();
        in_use::count(size as isize);
        // SAFETY: mimalloc accepts any size and any alignment that is a power of two, which
        // `Layout` guarantees. It returns null if it is out of memory.
        unsafe {
            match is_aligned_by_default(size, align) {
                true => mi::mi_malloc(size).cast(),
                false => mi::mi_malloc_aligned(size, align).cast(),
            }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let size = layout.size();
        let align = layout.align();
        in_use::count(size as isize);
        // SAFETY: as in `alloc`, `Layout` guarantees that the alignment is a power of two.
        unsafe {
            match is_aligned_by_default(size, align) {
                true => mi::mi_zalloc(size).cast(),
                false => mi::mi_zalloc_aligned(size, align).cast(),
            }
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        in_use::count(-(layout.size() as isize));
        // SAFETY: the caller guarantees that the block came from this allocator and is no longer
        // used.
        unsafe { mi::mi_free(block.cast()) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let align = layout.align();
        in_use::count(size as isize - layout.size() as isize);
        // SAFETY: the caller guarantees that the block came from this allocator, with this
        // alignment.
        unsafe {
            match is_aligned_by_default(size, align) {
                true => mi::mi_realloc(block.cast(), size).cast(),
                false => mi::mi_realloc_aligned(block.cast(), size, align).cast(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_aligned(block: *mut u8, align: usize) -> bool {
        block.addr().is_multiple_of(align)
    }

    #[test]
    fn blocks_are_aligned_for_every_kind_of_allocation() {
        for align in (0..=12).map(|power| 1 << power) {
            for size in [1, 7, 8, 9, 15, 16, 17, 24, 40, 48, 100, 1000, 1025, 1272, 5000, 70_000] {
                let layout = Layout::from_size_align(size, align).unwrap();
                let longer = Layout::from_size_align(3 * size, align).unwrap();
                // SAFETY: no size is 0, and each block is freed once, with the layout that it has.
                unsafe {
                    let zeroed = Allocator.alloc_zeroed(layout);
                    let blocks = [(); 20].map(|()| Allocator.alloc(layout));
                    for block in blocks.into_iter().chain([zeroed]) {
                        assert!(is_aligned(block, align), "{size} bytes, {align}");
                    }
                    assert!((0..size).all(|at| *zeroed.add(at) == 0), "{size} bytes");
                    zeroed.write_bytes(7, size);
                    let moved = Allocator.realloc(zeroed, layout, longer.size());
                    assert!(is_aligned(moved, align), "{size} bytes, {align}, moved");
                    assert!((0..size).all(|at| *moved.add(at) == 7), "{size} bytes, moved");
                    Allocator.dealloc(moved, longer);
                    blocks.into_iter().for_each(|block| Allocator.dealloc(block, layout));
                }
            }
        }
    }
}
