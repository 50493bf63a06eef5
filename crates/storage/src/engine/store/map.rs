//! The memory that a view has read: pages of the file that the process has mapped.

use std::{collections::BTreeSet, ops::Range};

use heed::{Database, types::Bytes};

use super::{DataFile, LmdbRead};

/// The addresses of one page table. A fault maps pages around the one that is read, but none beyond.
const REGION_BYTES: usize = 2 << 20;

/// The regions of the map in which the scans of a view have found rows, by their numbers.
#[derive(Default)]
pub(super) struct Scanned {
    regions: BTreeSet<usize>,
    /// The one that was added last; most rows lie in it.
    last: Option<usize>,
}

impl LmdbRead<'_> {
    /// Notes bytes of the map for [`LmdbRead::forget_pages`].
    pub(super) fn note_scanned(&self, bytes: &[u8]) {
        let (start, mut scanned) = (bytes.as_ptr().addr(), self.scanned.borrow_mut());
        for region in start / REGION_BYTES..(start + bytes.len()).div_ceil(REGION_BYTES) {
            if scanned.last.replace(region) != Some(region) {
                scanned.regions.insert(region);
            }
        }
    }

    /// Unmaps the pages around the rows that were scanned; the page cache keeps them, and locked ones
    /// stay. The rest of the map stays too: a get that must map its pages again costs twice as much.
    pub(super) fn forget_pages(&self) {
        let regions = Vec::from_iter(self.scanned.take().regions);
        let runs = regions.chunk_by(|one, next| one + 1 == *next);
        let addresses = |run: &[usize]| run[0] * REGION_BYTES..(run[0] + run.len()) * REGION_BYTES;
        self.backend.advise(runs.map(addresses), libc::MADV_DONTNEED);
    }
}

impl DataFile {
    /// Whether what lies around a page that is read and not in memory is read with it, as it is at
    /// first. The caller holds the gate.
    pub(super) fn read_around(&self, around: bool) {
        let advice = if around { libc::MADV_NORMAL } else { libc::MADV_RANDOM };
        self.advise(std::iter::once(0..usize::MAX), advice);
    }

    /// Advises the kernel on addresses, as far as the file is mapped there. The caller holds the gate.
    fn advise(&self, addresses: impl Iterator<Item = Range<usize>>, advice: libc::c_int) {
        let info = self.env.info();
        let used = (info.last_page_number + 1) * self.env.stat().page_size as usize;
        let Some(start) = self.map_start() else { return };
        let end = start + used.min(info.map_size);
        for part in addresses.map(|part| part.start.max(start)..part.end.min(end)) {
            // SAFETY: the part is empty or lies where the file is mapped, shared and only read: neither
            // dropping pages of such a mapping nor how they are read changes a byte that can be read
            // through it. A failure leaves everything as it was.
            unsafe { libc::madvise(part.start as *mut libc::c_void, part.len(), advice) };
        }
    }

    /// Where the file is mapped. The engine does not tell, and the kernel's list of mappings names other
    /// devices and files than `stat` on btrfs and overlayfs. But what is read lies in the map: here the
    /// first record of the list of databases, on a page that begins with its own number. The caller
    /// holds the gate or `writer`, so the map stays where it is.
    ///
    /// `None` for a file whose pages are larger than those of this system.
    pub(in crate::engine) fn map_start(&self) -> Option<usize> {
        let page_bytes = self.env.stat().page_size as usize;
        // SAFETY: it asks for a number.
        let own = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
        if !page_bytes.is_power_of_two() || usize::try_from(own).ok()? < page_bytes {
            return None;
        }
        let txn = self.env.read_txn().ok()?;
        let databases: Database<Bytes, Bytes> = self.env.open_database(&txn, None).ok()??;
        let (name, _) = databases.first(&txn).ok()??;
        let page = name.as_ptr() as usize & !(page_bytes - 1);
        // SAFETY: the page is part of the map, as the name on it is, and readable while `txn` lives.
        let number = unsafe { (page as *const u64).read() };
        page.checked_sub(usize::try_from(number).ok()?.checked_mul(page_bytes)?)
    }
}

#[cfg(test)]
mod tests {
    use std::{ops::ControlFlow, os::unix::fs::MetadataExt};

    use super::{super::file::LmdbOptions, *};
    use crate::{Backend, Bucket, Op};

    /// Where the kernel says that the file is mapped.
    fn listed(backend: &DataFile) -> usize {
        let inode = std::fs::metadata(&backend.data_file).unwrap().ino().to_string();
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let mut lines = maps.lines().map(|line| line.split_ascii_whitespace().collect::<Vec<_>>());
        let line = lines.find(|line| line[4] == inode && line[2] == "00000000").unwrap();
        usize::from_str_radix(line[0].split('-').next().unwrap(), 16).unwrap()
    }

    /// The MiB of the file that the process has mapped.
    fn mapped_mib(backend: &DataFile) -> usize {
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let own = maps.split_once(&format!("\n{:x}-", listed(backend))).unwrap().1;
        let kib = own.split_ascii_whitespace().skip_while(|word| *word != "Rss:").nth(1);
        kib.unwrap().parse::<usize>().unwrap() >> 10
    }

    #[test]
    fn a_scan_unmaps_its_own_pages_and_leaves_those_of_gets() {
        // Rows in their leaves, on pages of their own, and in pieces.
        for bytes in [1000, 12_000, 4 << 20] {
            let dir = tempfile::tempdir().unwrap();
            let options = LmdbOptions { compress: false, ..LmdbOptions::default() };
            let backend = DataFile::open(dir.path(), options).unwrap();
            let keys = || (0..(32_usize << 20) / bytes).map(usize::to_be_bytes);
            let (bucket, value) = (Bucket::Key, bytes::Bytes::from(vec![9; bytes]));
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
    fn the_map_is_found_wherever_the_engine_puts_it() {
        let dir = tempfile::tempdir().unwrap();
        let options = LmdbOptions { map_size: 1 << 20, compress: false, ..LmdbOptions::default() };
        let backend = DataFile::open(dir.path(), options).unwrap();
        assert_eq!(backend.map_start(), Some(listed(&backend)));
        // More than fits: the map grows, and the list of databases is on another page.
        let value = bytes::Bytes::from_static(&[9; 1000]);
        let key = |number: u64| number.to_be_bytes().to_vec().into();
        let put = |number| Op::Put { bucket: Bucket::Key, key: key(number), value: value.clone() };
        backend.commit(&(0..5000).map(put).collect::<Vec<_>>()).unwrap();
        assert_eq!(backend.map_start(), Some(listed(&backend)));
    }
}
