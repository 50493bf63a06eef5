//! How far the file can grow: address space for its map, and room on its disk.

use std::{ptr, sync::atomic::Ordering};

use super::DataFile;
use crate::{
    Error,
    engine::{
        disk_room,
        error::engine,
        freed,
        limits::{ADDRESSES_LEFT_BYTES, MAP_STEP_BYTES},
    },
};

/// A disk with less than this is full: what is left may be the last part of a page.
const DISK_FULL_BYTES: u64 = 1 << 20;

/// As much of `wanted` as there are addresses for, and not less than `least`.
pub(super) fn affordable(wanted: usize, least: usize) -> usize {
    let mut bytes = wanted;
    while bytes > least && !are_addresses_free(bytes) {
        bytes = (bytes / 2).max(least);
    }
    bytes
}

/// By how much a map of this size can grow: to the double if that can be, else by less.
fn step(size: usize) -> Option<usize> {
    let steps = std::iter::successors(Some(size), |step| Some(step / 2));
    let mut steps = steps.take_while(|step| *step >= MAP_STEP_BYTES.min(size));
    steps.find(|step| are_addresses_free(*step)).map(|step| step.next_multiple_of(1 << 16))
}

/// Whether so much could be mapped, and the process still have addresses for itself.
fn are_addresses_free(bytes: usize) -> bool {
    let Some(bytes) = bytes.checked_add(ADDRESSES_LEFT_BYTES) else { return false };
    // SAFETY: the kernel chooses where; nothing is read or written there, and all of it goes at once.
    unsafe {
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
        let start = libc::mmap(ptr::null_mut(), bytes, libc::PROT_NONE, flags, -1, 0);
        start != libc::MAP_FAILED && libc::munmap(start, bytes) == 0
    }
}

impl DataFile {
    /// Makes the map larger, once no transaction is open. Views that are asked meanwhile what they pin
    /// say everything, so that long ones make way.
    pub(super) fn grow(&self) -> Result<(), Error> {
        self.growing.store(true, Ordering::Relaxed);
        let _alone = self.gate.write();
        self.growing.store(false, Ordering::Relaxed);
        let size = self.env.info().map_size;
        let step = step(size).ok_or(Error::AddressSpace { bytes: size })?;
        // SAFETY: no transaction is open: each holds the gate shared while it lives.
        if let Err(error) = unsafe { self.env.resize(size + step) } {
            // LMDB has already released the old map, so the file must not be accessed again.
            self.unmapped.store(true, Ordering::Release);
            return Err(Error::Engine(format!("failed to remap the backend file: {error}")));
        }
        self.forget_lock();
        Ok(())
    }

    /// Fails if [`DataFile::grow`] has lost the map. Callers hold `gate` or `writer`.
    pub(super) fn check_mapped(&self) -> Result<(), Error> {
        match self.unmapped.load(Ordering::Acquire) {
            true => Err(Error::Engine("failed to remap the backend file".to_owned())),
            false => Ok(()),
        }
    }

    /// Counts what the last commit gave back. Nobody else commits meanwhile.
    pub(super) fn count_freed(&self) {
        let page_bytes = self.env.stat().page_size as usize;
        let Some(last) = freed::by_last_commit(&self.data, page_bytes) else { return };
        if last.commit > self.freed_until.fetch_max(last.commit, Ordering::Relaxed) {
            self.freed.fetch_add(last.pages * page_bytes as u64, Ordering::Release);
        }
    }

    /// By how many bytes the file can still grow.
    pub(super) fn room(&self, file_bytes: u64) -> u64 {
        let map = self.env.info().map_size;
        let mut room = (map as u64).saturating_sub(file_bytes);
        if room < MAP_STEP_BYTES as u64 {
            room += step(map).unwrap_or(0) as u64;
        }
        disk_room(&self.data_file).map_or(room, |disk| room.min(disk))
    }

    /// The error of a write. LMDB calls a disk that took only a part of one faulty (`EIO`).
    pub(super) fn write_error(&self, error: heed::Error) -> Error {
        let heed::Error::Io(source) = &error else { return engine(error) };
        let is_full = match source.raw_os_error() {
            Some(libc::ENOSPC | libc::EDQUOT) => true,
            Some(libc::EIO) => {
                disk_room(&self.data_file).is_some_and(|room| room < DISK_FULL_BYTES)
            }
            _ => false,
        };
        if is_full { Error::Full(self.data_file.clone()) } else { engine(error) }
    }
}

#[cfg(test)]
mod tests;
