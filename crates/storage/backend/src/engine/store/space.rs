//! Grows the memory map, and determines how much address space and disk space is left.

use std::{
    ffi::c_int,
    fs::File,
    os::fd::{AsRawFd as _, RawFd},
    path::Path,
    ptr,
    sync::atomic::Ordering,
};

use super::{DataFile, map::Map};
use crate::{
    Error,
    engine::{
        error::engine,
        free_disk_space,
        limits::{ADDRESSES_LEFT_BYTES, MAP_STEP_BYTES},
        raw,
    },
};

/// A disk with less free space than this counts as full.
pub(in crate::engine) const DISK_FULL_BYTES: u64 = 1 << 20;

/// Halves `wanted` until it is at most a quarter of the available address space, but never returns
/// less than `least`. The rest is for the heap and for the copy of a defragmentation.
pub(super) fn affordable(wanted: usize, least: usize) -> usize {
    let mut bytes = wanted;
    while bytes > least && !are_addresses_free(bytes.saturating_mul(4)) {
        bytes = (bytes / 2).max(least);
    }
    bytes
}

/// Returns how much a map of `size` can grow. It doubles if the system allows.
fn step(file: &File, size: usize) -> Option<usize> {
    let steps = std::iter::successors(Some(size), |step| Some(step / 2));
    let steps = steps.take_while(|step| *step >= MAP_STEP_BYTES.min(size));
    steps.map(|step| step.next_multiple_of(1 << 16)).find(|step| can_grow(file, size, *step))
}

/// Whether a map of `size` can be replaced by one that is larger by `growth`. This must be known
/// beforehand, because LMDB releases the old map first.
fn can_grow(file: &File, size: usize, growth: usize) -> bool {
    let total = size.saturating_add(growth);
    if !are_addresses_free(total) {
        // The new map cannot be tried beside the old one, whose addresses it will reuse.
        return are_addresses_free(growth);
    }
    // Free addresses may not be enough: QEMU counts the map of a file as memory.
    try_map(total, libc::PROT_READ, libc::MAP_SHARED, file.as_raw_fd())
}

/// Whether `bytes` can be mapped and still leave [`ADDRESSES_LEFT_BYTES`] for the process.
fn are_addresses_free(bytes: usize) -> bool {
    let Some(bytes) = bytes.checked_add(ADDRESSES_LEFT_BYTES) else { return false };
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    try_map(bytes, libc::PROT_NONE, flags, -1)
}

fn try_map(bytes: usize, protection: c_int, flags: c_int, file: RawFd) -> bool {
    // SAFETY: The kernel chooses an unused range, which is never accessed and is unmapped at once.
    unsafe {
        let start = libc::mmap(ptr::null_mut(), bytes, protection, flags, file, 0);
        start != libc::MAP_FAILED && libc::munmap(start, bytes) == 0
    }
}

impl DataFile {
    /// Whether the map has `bytes`, or can grow to them.
    pub(in crate::engine) fn can_map(&self, bytes: usize) -> bool {
        let size = self.map_bytes() as usize;
        bytes <= size || can_grow(&self.data, size, bytes - size)
    }

    /// Grows the map once no transaction is open. Meanwhile `pinned_bytes` returns the maximum, so
    /// that long read transactions end.
    pub(super) fn grow(&self) -> Result<(), Error> {
        self.growing.store(true, Ordering::Relaxed);
        let mut map = self.gate.write();
        self.growing.store(false, Ordering::Relaxed);

        let size = map.bytes();
        let step = step(&self.data, size).ok_or(Error::AddressSpace { bytes: size })?;
        self.remap(&mut map, size + step)
    }

    /// Adds the pages that the last commit freed to `freed`. The caller must block commits.
    pub(super) fn count_freed(&self, map: &Map) {
        let page_bytes = self.page_bytes;
        let Some(last) = raw::freed_by_last_commit(&self.data, page_bytes) else { return };
        if last.commit > self.freed_until.fetch_max(last.commit, Ordering::Relaxed) {
            // The number has no checksum.
            let bytes = last.pages.saturating_mul(page_bytes as u64).min(map.bytes() as u64);
            self.freed.fetch_add(bytes, Ordering::Release);
        }
    }

    /// Returns the bytes by which the file can still grow.
    pub(super) fn free_space(&self, map: &Map, file_bytes: u64) -> u64 {
        let mut free = (map.bytes() as u64).saturating_sub(file_bytes);
        if free < MAP_STEP_BYTES as u64 {
            free += step(&self.data, map.bytes()).unwrap_or(0) as u64;
        }
        free_disk_space(&self.place.file()).map_or(free, |disk| free.min(disk))
    }
}

/// Converts the error of a write. LMDB reports a short write to a full disk as `EIO`.
pub(super) fn write_error(path: &Path, error: heed::Error) -> Error {
    let heed::Error::Io(source) = &error else { return engine(error) };
    let is_full = match source.raw_os_error() {
        Some(libc::ENOSPC | libc::EDQUOT) => true,
        Some(libc::EIO) => free_disk_space(path).is_some_and(|free| free < DISK_FULL_BYTES),
        _ => false,
    };
    if is_full { Error::Full(path.to_owned()) } else { engine(error) }
}

#[cfg(test)]
mod tests;
