//! The memory that a view has read: pages of the file that the process has mapped.

use std::{collections::BTreeSet, ops::Range};

use heed::{Database, types::Bytes};

use super::{DataFile, LmdbRead};
use crate::engine::layout::{ENTRY, HEADER, KIND, LEAF, u16_at, u64_at};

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

    /// Returns the address at which the file is mapped. LMDB does not expose it, and on btrfs and overlayfs
    /// the kernel's list of mappings names other devices and inodes than `stat` does. But every key that is
    /// read lies in the map, on a page that begins with its own number. The caller holds the gate or
    /// `writer`, so the map does not move.
    pub(in crate::engine) fn map_start(&self) -> Option<usize> {
        let page_bytes = self.env.stat().page_size as usize;
        // SAFETY: the call only returns a number.
        let system = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).ok()?;
        // The file may have been created on a system with larger pages. The map is aligned only to ours.
        let alignment = page_bytes.min(system);
        if !page_bytes.is_power_of_two() {
            return None;
        }
        let txn = self.env.read_txn().ok()?;
        let databases: Database<Bytes, Bytes> = self.env.open_database(&txn, None).ok()??;
        let name = databases.first(&txn).ok()??.0.as_ptr() as usize;
        let nearest = name & !(alignment - 1);
        (0..page_bytes).step_by(alignment).find_map(|back| {
            let page = nearest.checked_sub(back)?;
            // SAFETY: the address is less than a page before the name, and at least two meta pages come
            // before the name's page. So it is in the map, which is readable while `txn` lives.
            let header = unsafe { (page as *const [u8; HEADER + 2]).read() };
            // The page is a leaf whose first entry is the name.
            let first = page + usize::from(u16_at(&header, HEADER)) + ENTRY;
            if u16_at(&header, KIND) != LEAF || first != name {
                return None;
            }
            page.checked_sub(usize::try_from(u64_at(&header, 0)).ok()?.checked_mul(page_bytes)?)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::{ops::ControlFlow, os::unix::fs::MetadataExt};

    use super::{super::file::LmdbOptions, *};
    use crate::{
        Backend, Bucket, Defragmented, Op,
        engine::{DATA_NAME, LmdbBackend, layout},
    };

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

    /// Creates the empty file that LMDB would create on a system with pages of this size.
    fn create_with_pages_of(dir: &std::path::Path, page_bytes: usize) {
        let mut file = vec![0; 2 * page_bytes];
        for (number, page) in (0_u64..).zip(file.chunks_mut(page_bytes)) {
            let mut set =
                |at: usize, bytes: &[u8]| page[at..][..bytes.len()].copy_from_slice(bytes);
            set(0, &number.to_le_bytes());
            set(KIND, &layout::META.to_le_bytes());
            set(HEADER, &layout::MAGIC.to_le_bytes());
            set(HEADER + 4, &layout::VERSION.to_le_bytes());
            set(HEADER + layout::PAGE_BYTES, &(page_bytes as u32).to_le_bytes());
            // The free list has integer keys.
            set(HEADER + layout::FREE_LIST + 4, &[8]);
            for tree in [layout::FREE_LIST, layout::DATABASES] {
                set(HEADER + tree + layout::ROOT, &layout::NOWHERE.to_le_bytes());
            }
            set(HEADER + layout::LAST_PAGE, &[1]);
        }
        std::fs::write(dir.join(DATA_NAME), file).unwrap();
    }

    #[test]
    fn a_file_from_a_system_with_another_page_size_is_found_in_memory_and_keeps_its_size() {
        for page_bytes in [4 << 10, 16 << 10, 32 << 10] {
            let dir = tempfile::tempdir().unwrap();
            create_with_pages_of(dir.path(), page_bytes);
            let options = LmdbOptions { map_size: 16 << 20, ..LmdbOptions::default() };
            let backend = LmdbBackend::open(dir.path(), options).unwrap();
            assert_eq!(backend.file().env.stat().page_size as usize, page_bytes);
            let (bucket, key) = (Bucket::Key, |bytes: usize| bytes.to_be_bytes().to_vec().into());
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
