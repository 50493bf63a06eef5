//! Opens an LMDB file, and implements [`Backend`] for it.

use std::{
    fs::{self, File},
    io::ErrorKind,
    os::unix::fs::{MetadataExt, fchown},
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use api::ids::Revision;
use heed::{
    CommitOrAbort, Database, DatabaseOpener, Env, EnvOpenOptions, MdbError, RwTxn, WithoutTls,
    types::Bytes,
};
use invariant::Checked;
use parking_lot::Mutex;

use super::{
    DataFile, LmdbRead, SUFFIXES, cache::Cache, format, long, names, pieces, replace, space,
    write::in_order,
};
use crate::{
    Access, Backend, Bucket, CopySize, CorruptRow, Error, Op, ReadTx, Size,
    engine::{
        defragment::undo_interrupted_swap,
        error::{engine, io},
        limits::{DATABASES_MAX, LARGE_PAGES_FROM_BYTES, MAP_BYTES, MAP_STEP_BYTES, READERS_MAX},
        lz4::Compressor,
        page_size,
        pages::Outline,
        place::Place,
        raw, readers,
        seal::{Seals, UnsealedUpTo},
    },
};

/// The prefix of the names of unfinished files and their reader tables, which a start removes.
pub(in crate::engine) const TEMPORARY_PREFIX: &str = "data.mdb.tmp";

/// The delay between attempts to open a read transaction while all reader slots are taken.
const FULL_PAUSE: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug)]
pub struct LmdbOptions {
    /// Address space to reserve, in bytes. It is raised when the file needs more.
    pub map_size: usize,
    /// The most concurrent read transactions. Further ones wait.
    pub max_readers: u32,
    /// Whether new values are compressed if that saves pages. Compressed values can always be read.
    pub compress: bool,
    /// The size of the page cache to assume, instead of asking the system. A file that fits counts
    /// as cached.
    pub cache_bytes: Option<u64>,
    /// The logical size from which a defragmentation may give the file large pages.
    pub large_pages_from: u64,
}

impl Default for LmdbOptions {
    fn default() -> LmdbOptions {
        LmdbOptions {
            map_size: MAP_BYTES,
            max_readers: READERS_MAX,
            compress: true,
            cache_bytes: None,
            large_pages_from: LARGE_PAGES_FROM_BYTES,
        }
    }
}

impl DataFile {
    #[cfg(test)]
    pub(in crate::engine) fn open(
        dir: &Path,
        options: LmdbOptions,
    ) -> Result<Arc<DataFile>, Error> {
        DataFile::open_locked(&Place::take(dir)?, options)
    }

    /// Opens or creates the file.
    pub(in crate::engine) fn open_locked(
        place: &Place,
        options: LmdbOptions,
    ) -> Result<Arc<DataFile>, Error> {
        let path = place.file();
        if path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            create_file(&path).map_err(|error| space::write_error(&path, error.into()))?;
        }

        let used = fs::metadata(&path).map_or(0, |file| file.len() as usize);
        // LMDB reports a file that cannot be opened.
        if used > 0
            && let Ok(data) = File::open(&path)
        {
            Outline::read(&data, &path)?.check()?;
        }

        let file = Arc::new(DataFile::of(&path, place, options, used)?);
        // A killed process may have left a commit that is only in the page cache.
        file.env.force_sync().map_err(|error| space::write_error(&path, error))?;
        sync_directories(&place.dir())?;
        file.clear_unfinished()?;
        format::check(&file)?;
        file.recount_if_stale()?;
        Ok(file)
    }

    /// Creates an empty file at `path` that will replace this one.
    pub(in crate::engine) fn open_successor(
        self: &Arc<Self>,
        path: &Path,
        options: LmdbOptions,
    ) -> Result<DataFile, Error> {
        let created = page_size::create(path, self.estimate_copy()?.page_bytes).map(drop);
        created.map_err(|error| space::write_error(path, error.into()))?;
        let mut file = DataFile::of(path, &self.place, options, 0)?;
        let own = self.data.metadata().map_err(io("stat", &self.place.file()))?;
        // This fails on file systems that have one mode for all files.
        let _best_effort = file.data.set_permissions(own.permissions());
        // The member must still be able to open the file after `sudo etcdutl defrag`.
        if vfs::os::OptionalCall::Fchown.is_safe() {
            let _needs_root = fchown(&file.data, Some(own.uid()), Some(own.gid()));
        }
        file.corruption = self.corruption.clone();
        if self.locked_bytes.lock().is_some() {
            file.lock_memory()?;
        }
        Ok(file)
    }

    fn wanted_page_bytes(&self, size: Size) -> usize {
        page_size::wanted(size, self.cache.memory_bytes(), self.large_pages_from)
    }

    /// Returns a function that opens whatever file is in this one's place, once this one is closed.
    pub(in crate::engine) fn reopener(
        &self,
        options: LmdbOptions,
    ) -> impl FnOnce() -> Result<Arc<DataFile>, Error> + use<> {
        let place = self.place.clone();
        let corruption = self.corruption.clone();
        let is_locked = self.locked_bytes.lock().is_some();
        move || {
            let path = place.file();
            undo_interrupted_swap(&path)?;
            let used = fs::metadata(&path).map_err(io("stat", &path))?.len() as usize;
            let mut file = DataFile::of(&path, &place, options, used)?;
            file.corruption = corruption;
            if is_locked {
                file.lock_memory()?;
            }
            Ok(Arc::new(file))
        }
    }

    /// Maps a file of `used` bytes, and creates the databases that it lacks.
    fn of(
        path: &Path,
        place: &Place,
        options: LmdbOptions,
        used: usize,
    ) -> Result<DataFile, Error> {
        let env = open_env(path, place, options, used)?;
        let txn = env.write_txn().map_err(engine)?;
        let created = env.create_databases_and_commit(txn, |opener, txn| {
            let main = opener.create_database(txn, None)?;
            if let Err(error) = names::check_databases(main, txn) {
                return Ok(CommitOrAbort::Abort(error));
            }

            let state = opener.create_database(txn, Some(names::STATE))?;
            let mut buckets = [[main; 2]; Bucket::ALL.len()];
            for (databases, bucket) in buckets.iter_mut().zip(Bucket::ALL) {
                let names = SUFFIXES.map(|suffix| format!("{}{suffix}", bucket.name()));
                *databases = create(opener, txn, names.each_ref().map(String::as_str))?;
            }
            let long = create(opener, txn, long::NAMES)?;
            let pieces = create(opener, txn, pieces::NAMES)?;
            Ok(CommitOrAbort::Commit((main, state, buckets, long, pieces)))
        });
        let (main, state, buckets, long, pieces) =
            match created.map_err(|error| space::write_error(path, error))? {
                CommitOrAbort::Commit(databases) => databases,
                CommitOrAbort::Abort(error) => return Err(error),
            };
        let generations = [0, 1].map(|generation| buckets.map(|it| it[generation]).to_vec());

        let data = File::options().read(true).write(true).open(path).map_err(io("open", path))?;
        let page_bytes = env.unnamed_database_stat().page_size as usize;
        let file = DataFile {
            generations,
            long,
            pieces,
            main,
            page_bytes,
            large_pages_from: options.large_pages_from,
            cache: Cache::new(options.cache_bytes),
            last_commit: AtomicUsize::new(env.info().last_txn_id),
            env,
            state,
            gate: Arc::default(),
            growing: AtomicBool::new(false),
            writer: Mutex::new(()),
            is_unwritable: AtomicBool::new(false),
            has_corrupt_spare: AtomicBool::new(false),
            freed: AtomicU64::new(0),
            freed_until: AtomicU64::new(0),
            locked_bytes: Mutex::new(None),
            seals: Seals::new(),
            compressor: options.compress.then(|| Box::new(Mutex::new(Compressor::new()))),
            corruption: Arc::default(),
            data,
            successor: OnceLock::new(),
            place: place.clone(),
        };

        file.locate_map(&mut file.gate.write());
        file.note_length(&*file.map()?);
        Ok(file)
    }

    /// Fails if the file's last commit is not `expected`, as after a `cp` over it. Otherwise LMDB
    /// would continue from the copy, and the member would lack the writes in between. The caller
    /// holds the map.
    pub(super) fn check_own(&self, expected: fn(usize, usize) -> bool) -> Result<(), Error> {
        let own = self.last_commit.load(Ordering::Acquire);
        // LMDB also believes a corrupt meta page, which is no sign of a copy.
        let of_intact = || raw::last_commit(&self.data, self.page_bytes);
        match expected(self.env.info().last_txn_id, own)
            || of_intact().is_some_and(|found| expected(found as usize, own))
        {
            true => Ok(()),
            false => Err(Error::Overwritten(self.place.file())),
        }
    }

    /// Opens a read transaction on the last commit.
    pub(in crate::engine) fn view(self: &Arc<Self>) -> Result<LmdbRead, Error> {
        // The lock is recursive, because a thread may open a second transaction while `grow` waits
        // for its first.
        let map = self.gate.read_arc();
        map.check_mapped()?;
        self.check_own(|found, own| found >= own)?;

        // This is read first, so that a concurrent commit counts as pinned.
        let freed_before = self.freed.load(Ordering::Acquire);
        let txn = loop {
            match self.env.clone().static_read_txn() {
                Err(heed::Error::Mdb(MdbError::ReadersFull)) => std::thread::sleep(FULL_PAUSE),
                txn => break txn.map_err(engine)?,
            }
        };
        let generation = self.active(&txn).map_err(engine)?;
        Ok(LmdbRead {
            generation,
            plain: UnsealedUpTo::read(self.state, &txn, generation).map_err(engine)?,
            freed_before,
            scanned: Default::default(),
            txn,
            map,
            file: self.clone(),
        })
    }

    /// Returns the size of the memory map, which is less than requested if address space is
    /// limited.
    pub(in crate::engine) fn map_bytes(&self) -> u64 {
        self.map().map_or(0, |map| map.bytes() as u64)
    }
}

impl Backend for Arc<DataFile> {
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error> {
        Ok(Box::new(self.view()?))
    }

    fn first_uncached(&self, revisions: &mut dyn Iterator<Item = Revision>) -> Option<Revision> {
        self.find_uncached(revisions)
    }

    fn load(&self, revisions: &[Revision], access: Access) -> usize {
        self.load_values(revisions, access).unwrap_or(revisions.len())
    }

    fn commit(&self, ops: &[Op]) -> Result<(), Error> {
        self.store(ops, None).map(drop)
    }

    fn check_commit(&self, ops: &[Op]) -> Result<(), Error> {
        self.check_changes(self.loading(&in_order(ops)), true)
    }

    fn replace(&self, ops: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error> {
        replace::replace(self, ops)
    }

    fn take_corrupt_rows(&self) -> Vec<CorruptRow> {
        self.corruption.take()
    }

    fn check_structure(&self) -> Result<(), Error> {
        self.check_outline()
    }

    fn lost_file(&self) -> Option<PathBuf> {
        Some(self.place.file()).filter(|path| !vfs::os::is_at(&self.data, path))
    }

    fn check_invariants(&self) -> Checked {
        let _one_writer = self.writer.lock();
        self.view()?.check_invariants()
    }

    fn estimate_copy(&self) -> Result<CopySize, Error> {
        let size = self.size()?;
        let view = self.view()?;
        let estimate = |page_bytes| view.estimate_copy(page_bytes);
        page_size::plan_copy(size, self.wanted_page_bytes(size), estimate)
    }

    fn size(&self) -> Result<Size, Error> {
        let map = self.map()?;
        let txn = self.read_txn(&map)?;

        let main = self.env.unnamed_database_stat();
        let page_bytes = u64::from(main.page_size);
        // Counts the two meta pages and the main database, and then the named databases.
        let of_main = [main.branch_pages, main.leaf_pages, main.overflow_pages];
        let mut pages = of_main.into_iter().fold(2, usize::saturating_add);
        let active = self.active(&txn).map_err(engine)?;
        for bucket in self.databases(active) {
            let stat = bucket.stat(&txn).map_err(engine)?;
            // These counts have no checksum, so the sum must not overflow.
            let all = stat
                .branch_pages
                .saturating_add(stat.leaf_pages)
                .saturating_add(stat.overflow_pages);
            // A bucket of one page is not counted, because bbolt would store it inline.
            pages = pages.saturating_add(if all > 1 { all } else { 0 });
        }

        let file = self.data.metadata().map_err(io("stat", &self.place.file()))?;
        let allocated = file.len();
        let in_use = allocated.min((pages as u64).saturating_mul(page_bytes));
        // Without a valid logical size, the quota counts the pages in use.
        let logical = self.logical_size(&txn, active).ok().flatten().unwrap_or(in_use);

        let size = Size {
            allocated,
            in_use,
            logical,
            free: self.free_space(&map, allocated),
            page_bytes: self.page_bytes,
            needs_other_pages: false,
            has_corrupt_spare: self.has_corrupt_spare(),
        };
        Ok(Size { needs_other_pages: self.wanted_page_bytes(size) != size.page_bytes, ..size })
    }
}

/// Creates an empty backend file under another name. LMDB would write it in place, where a crash or
/// a full disk leaves a file that looks corrupt.
fn create_file(path: &Path) -> std::io::Result<()> {
    let temporary = path.with_file_name(TEMPORARY_PREFIX);
    page_size::create(&temporary, page_size::small())?.sync_all()?;
    fs::rename(&temporary, path)
}

/// Opens the file with a map of the requested size, or a smaller one if the system refuses that.
fn open_env(
    path: &Path,
    place: &Place,
    options: LmdbOptions,
    used: usize,
) -> Result<Env<WithoutTls>, Error> {
    let least = used.saturating_add(options.map_size.min(MAP_STEP_BYTES));
    let mut map_size = space::affordable(options.map_size.max(least), least);
    loop {
        match open_with_map(path, place, options.max_readers, map_size) {
            Err(heed::Error::Io(source)) if source.raw_os_error() == Some(libc::ENOMEM) => {
                if map_size == least {
                    return Err(Error::AddressSpace { bytes: used });
                }
                // Free addresses may not be enough: QEMU counts the map of a file as memory.
                map_size = (map_size / 2).max(least);
            }
            opened => return opened.map_err(|error| space::write_error(path, error)),
        }
    }
}

fn open_with_map(
    path: &Path,
    _place: &Place,
    max_readers: u32,
    map_size: usize,
) -> heed::Result<Env<WithoutTls>> {
    readers::with_table(path, max_readers, |path, flags| {
        let mut open = EnvOpenOptions::new().read_txn_without_tls();
        open.map_size(round_up(map_size)).max_readers(max_readers).max_dbs(DATABASES_MAX);
        // SAFETY: Nothing else may modify the file while it is mapped. The `DataFile` keeps the
        // lock for that long and writes only through LMDB, and no unsafe flag is set.
        unsafe { open.flags(flags).open(path) }
    })
}

/// Opens or creates one database per generation.
fn create<'e>(
    opener: &DatabaseOpener<'e, WithoutTls>,
    txn: &mut RwTxn<'e>,
    names: [&str; 2],
) -> Result<[Database<'e, Bytes, Bytes>; 2], heed::Error> {
    let [first, second] = names.map(|name| opener.create_database(txn, Some(name)));
    Ok([first?, second?])
}

/// Rounds up to 64 KiB, the largest page size of the supported systems.
fn round_up(bytes: usize) -> usize {
    bytes.next_multiple_of(1 << 16)
}

/// Makes the names of a new file and of its directory durable.
fn sync_directories(dir: &Path) -> Result<(), Error> {
    for dir in [Some(dir), dir.parent()].into_iter().flatten() {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        File::open(dir).and_then(|opened| opened.sync_all()).map_err(io("sync", dir))?;
    }
    Ok(())
}
