//! The memory that a view has read: pages of the file that the process has mapped.

use heed::{Database, types::Bytes};

use super::DataFile;

impl DataFile {
    /// Lets go of the pages of the file that were read, as far as only this mapping holds them. What is
    /// touched again comes from the page cache. The caller holds the gate, so the map stays where it is.
    /// Pages that are locked in memory stay.
    pub(super) fn forget_pages(&self) {
        self.advise(libc::MADV_DONTNEED);
    }

    /// Whether what lies around a page that is read and not in memory is read with it, as it is at
    /// first. The caller holds the gate.
    pub(super) fn read_around(&self, around: bool) {
        self.advise(if around { libc::MADV_NORMAL } else { libc::MADV_RANDOM });
    }

    fn advise(&self, advice: libc::c_int) {
        let info = self.env.info();
        let used = (info.last_page_number + 1) * self.env.stat().page_size as usize;
        let Some(start) = self.map_start() else { return };
        // SAFETY: `start` is where the file is mapped, shared and only read, with `map_size` bytes:
        // neither dropping pages of such a mapping nor how they are read changes a byte that can be
        // read through it. A failure leaves everything as it was.
        unsafe {
            let start = start as *mut libc::c_void;
            libc::madvise(start, used.min(info.map_size), advice);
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
    use std::os::unix::fs::MetadataExt;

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
