//! Manages the memory map: unmaps scanned pages, controls readahead, finds the pages that are in
//! memory, and locks the file there (`--memory-mlock`).

use std::{collections::BTreeSet, io, ops::Range};

use heed::{RoTxn, WithoutTls};
use parking_lot::RecursiveRwLockReadGuard;

use super::{DataFile, LmdbRead, tree::Extent};
use crate::{
    Error,
    engine::{
        error::{engine, io as io_error},
        raw,
    },
};

/// The range that one page table covers. A fault maps neighbouring pages too, but only in this
/// range.
const REGION_BYTES: usize = 2 << 20;

/// Where the file is mapped. This exists only inside `DataFile::gate`, so the map cannot move
/// while there is a shared reference to it, and no transaction is open during an exclusive one.
#[derive(Default)]
pub(super) struct Map {
    /// The address, or `None` if it could not be determined or there is no map.
    start: Option<usize>,
    /// The size, or 0 if a failed attempt to grow the map has left the file without one.
    bytes: usize,
}

/// The numbers of the regions that a read transaction has scanned.
#[derive(Default)]
pub(super) struct Scanned {
    regions: BTreeSet<usize>,
    /// The region that was added last, which usually contains the next row too.
    last: Option<usize>,
}

impl LmdbRead {
    /// Records mapped bytes for [`LmdbRead::forget_pages`].
    #[inline]
    pub(super) fn note_scanned(&self, bytes: &[u8]) {
        let last = self.scanned.borrow().last;
        let is_in_last = |byte: *const u8| Some(byte.addr() / REGION_BYTES) == last;
        if !is_in_last(bytes.as_ptr()) || !is_in_last(bytes.as_ptr_range().end) {
            self.note_regions(bytes);
        }
    }

    #[cold]
    fn note_regions(&self, bytes: &[u8]) {
        let start = bytes.as_ptr().addr();
        let mut scanned = self.scanned.borrow_mut();
        for region in start / REGION_BYTES..(start + bytes.len()).div_ceil(REGION_BYTES) {
            if scanned.last.replace(region) != Some(region) {
                scanned.regions.insert(region);
            }
        }
    }

    /// Unmaps the scanned regions, except for locked pages. They stay in the page cache. The rest
    /// of the map is kept, because a get that has to map its pages again takes twice as long.
    pub(super) fn forget_pages(&self) {
        let regions = Vec::from_iter(self.scanned.take().regions);
        if self.file.cache.is_exceeded() {
            // The scan drops its own pages, and the others in these regions are the working set.
            return;
        }
        let runs = regions.chunk_by(|one, next| one + 1 == *next);
        let addresses = |run: &[usize]| run[0] * REGION_BYTES..(run[0] + run.len()) * REGION_BYTES;
        self.map.advise(runs.map(addresses), libc::MADV_DONTNEED);
    }

    /// Returns once the pages of an extent have been read.
    pub(super) fn wait_for(&self, extent: &Extent) {
        let Some(start) = self.map.start else { return };
        let end = extent.end.min(self.readable_bytes());
        for at in (extent.start..end).step_by(rustix::param::page_size()) {
            // SAFETY: The byte lies within the file and the map, whose guard `self` holds.
            unsafe { ((start + at) as *const u8).read_volatile() };
        }
    }

    /// Returns the contents of a page of this transaction, unless it lies outside of the file.
    pub(super) fn page(&self, extent: &Extent) -> Option<&[u8]> {
        let is_within = !extent.is_empty() && extent.end <= self.readable_bytes();
        let start = self.map.start.filter(|_| is_within)? + extent.start;
        // SAFETY: The page lies within the file and the map, whose guard `self` holds. No commit
        // changes a page of an open transaction's trees.
        Some(unsafe { std::slice::from_raw_parts(start as *const u8, extent.len()) })
    }

    /// Returns the number of the page in which some bytes of this transaction begin.
    pub(super) fn page_of(&self, bytes: &[u8]) -> Option<usize> {
        Some(bytes.as_ptr().addr().checked_sub(self.map.start?)? / self.file.page_bytes)
    }

    fn readable_bytes(&self) -> usize {
        self.file.cache.file_bytes().min(self.map.bytes)
    }
}

impl Map {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_located(&self) -> bool {
        self.start.is_some()
    }

    /// Fails if [`DataFile::remap`] has lost the map.
    pub(super) fn check_mapped(&self) -> Result<(), Error> {
        match self.bytes {
            0 => Err(Error::Engine("failed to remap the backend file".to_owned())),
            _ => Ok(()),
        }
    }

    /// Turns the kernel's readahead on, which is the default, or off.
    pub(super) fn set_readahead(&self, enabled: bool) {
        let advice = if enabled { libc::MADV_NORMAL } else { libc::MADV_RANDOM };
        self.advise(std::iter::once(0..usize::MAX), advice);
    }

    pub(super) fn unmap(&self, extent: &Extent) {
        let addresses = self.start.map(|start| start + extent.start..start + extent.end);
        self.advise(addresses.into_iter(), libc::MADV_DONTNEED);
    }

    /// Returns the parts of an extent that are not in the page cache, or none if the kernel does
    /// not tell.
    pub(super) fn missing(&self, extent: &Extent) -> Vec<Extent> {
        let page_bytes = rustix::param::page_size();
        let mut missing = Vec::new();
        if !vfs::os::OptionalCall::Mincore.is_safe() {
            return missing;
        }
        let Some(map) = self.start else { return missing };

        let mut at = extent.start / page_bytes * page_bytes;
        let mut pages = vec![1; (extent.end - at).div_ceil(page_bytes)];
        // SAFETY: The call does not access the range, and writes one byte for each of its pages.
        unsafe {
            libc::mincore((map + at) as *mut libc::c_void, extent.end - at, pages.as_mut_ptr())
        };

        for run in pages.chunk_by(|one, next| one & 1 == next & 1) {
            let end = at + run.len() * page_bytes;
            missing.extend((run[0] & 1 == 0).then_some(at..end));
            at = end;
        }
        missing
    }

    /// Calls `madvise` on the parts of the address ranges that lie in the map.
    fn advise(&self, addresses: impl Iterator<Item = Range<usize>>, advice: libc::c_int) {
        let Some(start) = self.start else { return };
        let end = start + self.bytes;
        for part in addresses.map(|part| part.start.max(start)..part.end.min(end)) {
            // SAFETY: The range is empty or lies within the map, which cannot move while it is
            // borrowed. The map is shared and read-only, so neither dropping its pages nor changing
            // readahead alters its contents. A failure changes nothing.
            unsafe { libc::madvise(part.start as *mut libc::c_void, part.len(), advice) };
        }
    }
}

impl DataFile {
    /// Keeps the map in place. A thread may hold several guards, even while the map waits to grow.
    pub(super) fn map(&self) -> Result<RecursiveRwLockReadGuard<'_, Map>, Error> {
        let map = self.gate.read();
        map.check_mapped()?;
        Ok(map)
    }

    /// Opens a transaction that cannot outlive the guard of the map.
    pub(super) fn read_txn<'m>(&'m self, _map: &'m Map) -> Result<RoTxn<'m, WithoutTls>, Error> {
        self.check_own(|found, own| found >= own)?;
        self.env.read_txn().map_err(engine)
    }

    #[cfg(test)]
    pub(in crate::engine) fn map_start(&self) -> Option<usize> {
        self.gate.read().start
    }

    /// Replaces the map with one of `bytes`.
    pub(super) fn remap(&self, map: &mut Map, bytes: usize) -> Result<(), Error> {
        // LMDB releases the old map first, so after a failure the file must not be accessed again.
        *map = Map::default();
        // SAFETY: No transaction may be open. Each shares the map, which is exclusive here.
        if let Err(error) = unsafe { self.env.resize(bytes) } {
            return Err(Error::Engine(format!("failed to remap the backend file: {error}")));
        }

        self.locate_map(map);
        Ok(())
    }

    /// Computes the address of the map, which is exclusive so that no commit runs meanwhile.
    ///
    /// LMDB reports the address only with `MDB_FIXEDMAP`. But it returns keys as pointers into the
    /// map, so the address is that of a key minus the key's offset in the file.
    fn compute_map_start(&self, map: &mut Map) -> Option<usize> {
        let txn = self.read_txn(map).ok()?;
        let (name, _) = self.main.first(&txn).ok()??;
        let offset = raw::first_name_offset(&self.data, self.page_bytes, txn.id())?;
        name.as_ptr().addr().checked_sub(offset)
    }

    /// Records the address of a new map, of which nothing is locked yet.
    pub(super) fn locate_map(&self, map: &mut Map) {
        *map = Map { start: self.compute_map_start(map), bytes: self.env.info().map_size };
        self.review_cache(map);
        if let Some(locked_bytes) = &mut *self.locked_bytes.lock() {
            *locked_bytes = 0;
        }
    }

    /// Locks the file in memory. Each commit then extends the lock to the file's new length.
    pub(in crate::engine) fn lock_memory(&self) -> Result<(), Error> {
        let _one_writer = self.writer.lock();
        let map = self.map()?;
        self.locked_bytes.lock().get_or_insert(0);
        self.cache.is_locked.store(true, std::sync::atomic::Ordering::Relaxed);
        self.review_cache(&map);
        self.extend_lock(&map)
    }

    /// Locks the part of the file that is not locked yet.
    pub(super) fn extend_lock(&self, map: &Map) -> Result<(), Error> {
        let mut locked = self.locked_bytes.lock();
        let Some(locked) = &mut *locked else { return Ok(()) };
        let file = self.data.metadata().map_err(io_error("stat", &self.place.file()))?;
        let bytes = usize::try_from(file.len()).unwrap_or(usize::MAX);
        let bytes = bytes.min(map.bytes);
        let refused = |source| Error::MemoryLock { bytes, source };
        if bytes <= *locked {
            return Ok(());
        }

        let start = map.start.ok_or_else(|| refused(io::ErrorKind::NotFound.into()))?;
        // SAFETY: The range lies within the map, which cannot move while it is borrowed, and
        // within the file, which never shrinks while it is open. Locking does not change memory.
        if unsafe { libc::mlock((start + *locked) as *const libc::c_void, bytes - *locked) } != 0 {
            return Err(refused(io::Error::last_os_error()));
        }
        *locked = bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{ops::ControlFlow, os::unix::fs::MetadataExt};

    use super::{super::file::LmdbOptions, *};
    use crate::{
        Backend, Bucket, Defragmented, Op,
        engine::{DATA_NAME, LmdbBackend, page_size},
    };

    /// Returns the address of the map according to `/proc/self/maps`.
    fn listed(backend: &DataFile) -> usize {
        let inode = std::fs::metadata(backend.place.file()).unwrap().ino().to_string();
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let mut lines = maps.lines().map(|line| line.split_ascii_whitespace().collect::<Vec<_>>());
        let line = lines.find(|line| line[4] == inode && line[2] == "00000000").unwrap();
        usize::from_str_radix(line[0].split('-').next().unwrap(), 16).unwrap()
    }

    fn mapped_mib(backend: &DataFile) -> usize {
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let own = maps.split_once(&format!("\n{:x}-", listed(backend))).unwrap().1;
        let kib = own.split_ascii_whitespace().skip_while(|word| *word != "Rss:").nth(1);
        kib.unwrap().parse::<usize>().unwrap() >> 10
    }

    #[test]
    fn a_scan_unmaps_its_own_pages_and_leaves_those_of_gets() {
        // These sizes are stored in leaves, on overflow pages, and in pieces.
        for bytes in [1000, 12_000, 4 << 20] {
            let dir = tempfile::tempdir().unwrap();
            let options = LmdbOptions { compress: false, ..LmdbOptions::default() };
            let backend = DataFile::open(dir.path(), options).unwrap();
            let keys = || (0..(32_usize << 20) / bytes).map(usize::to_be_bytes);
            let bucket = Bucket::Key;
            let value = bytes::Bytes::from(vec![9; bytes]);
            let put =
                |key: [u8; 8]| Op::Put { bucket, key: key.to_vec().into(), value: value.clone() };
            backend.commit(&keys().map(put).collect::<Vec<_>>()).unwrap();
            for key in keys() {
                assert!(backend.read().unwrap().get(bucket, &key).unwrap().is_some());
            }
            let view = backend.read().unwrap();
            view.scan(bucket, b"", &mut |_, _| ControlFlow::Break(())).unwrap();
            view.forget();
            assert!(mapped_mib(&backend) > 16, "{bytes}");
            view.scan(bucket, b"", &mut |_, _| ControlFlow::Continue(())).unwrap();
            view.forget();
            assert!(mapped_mib(&backend) < 4, "{bytes}");
        }
    }

    #[test]
    fn the_map_address_and_logical_size_are_right_for_any_page_size() {
        for page_bytes in [2 << 10, 4 << 10, 16 << 10, 32 << 10] {
            let dir = tempfile::tempdir().unwrap();
            page_size::create(&dir.path().join(DATA_NAME), page_bytes).unwrap();
            let options = LmdbOptions { map_size: 16 << 20, ..LmdbOptions::default() };
            let backend = LmdbBackend::open(dir.path(), options).unwrap();
            assert_eq!(backend.file().env.unnamed_database_stat().page_size as usize, page_bytes);
            let bucket = Bucket::Key;
            let key = |bytes: usize| bytes.to_be_bytes().to_vec().into();
            let lengths = [500, 3000, 9000, 100_000];
            let put = |bytes| Op::Put { bucket, key: key(bytes), value: vec![9; bytes].into() };
            backend.commit(&lengths.map(put)).unwrap();
            assert_eq!(backend.file().map_start(), Some(listed(&backend.file())));
            let logical = backend.size().unwrap().logical;
            while backend.defragment(1 << 20).unwrap() != Defragmented::Done {}
            assert_eq!(backend.size().unwrap().logical, logical);
            backend.commit(&lengths.map(|bytes| Op::Delete { bucket, key: key(bytes) })).unwrap();
            assert_eq!(backend.size().unwrap().logical, 0);
        }
    }

    #[test]
    fn the_map_address_is_right_after_the_map_grows() {
        let dir = tempfile::tempdir().unwrap();
        let options = LmdbOptions { map_size: 1 << 20, compress: false, ..LmdbOptions::default() };
        let backend = DataFile::open(dir.path(), options).unwrap();
        assert_eq!(backend.map_start(), Some(listed(&backend)));
        // This exceeds the map, which grows. The main database also moves to another page.
        let value = bytes::Bytes::from_static(&[9; 1000]);
        let key = |number: u64| number.to_be_bytes().to_vec().into();
        let put = |number| Op::Put { bucket: Bucket::Key, key: key(number), value: value.clone() };
        backend.commit(&(0..5000).map(put).collect::<Vec<_>>()).unwrap();
        assert_eq!(backend.map_start(), Some(listed(&backend)));
    }
}
