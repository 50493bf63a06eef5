//! `etcdutl hashkv`: computes the hash that `HashKV` would return on a member with this data.

use std::{path::Path, sync::Arc};

use backend::engine::{DATA_NAME, LmdbBackend, LmdbOptions, Share};
use datadir::DataDir;
use go_flags::exit::Failure;
use mvcc::{HashKv, ReadError, Store};
use repair::readers::{log::Log, tail};
use vfs::os::OsFs;

use crate::{
    file_store::FileStore,
    open::{self, Timeout},
    print::Column,
};

/// Hashes up to a revision, 0 for the newest. `path` is a bbolt file, or the directory of an oxetcd
/// backend. Neither is changed. A backend in a data dir is hashed together with the committed tail
/// of its WAL.
pub(crate) fn hash(path: &Path, revision: i64, timeout: Timeout) -> Result<HashKv, Failure> {
    open::exists(path)?;
    let newer = open::newer_backend(path);
    let path = newer.as_deref().unwrap_or(path);

    // Opening a directory without a data file as a backend would create one there.
    if !path.join(DATA_NAME).is_file() {
        let db = open::open_db(path, Share::Nobody, timeout)?;
        return hash_of(&Store::open(Arc::new(FileStore::new(db)?))?.store, revision);
    }

    let backend = Arc::new(LmdbBackend::open(path, LmdbOptions::default())?);
    let Some(root) = open::data_dir_of(path) else {
        eprintln!("Warning: this backend is not in a data directory, so no WAL entries are added.");
        return hash_of(&Store::open(backend)?.store, revision);
    };
    let dir = DataDir::locate(&root, None).unwrap_or_else(|_| DataDir::new(&root, None));
    hash_with_tail(&dir, backend, revision)
}

/// Without a usable WAL, only a revision that the backend has is hashed.
fn hash_with_tail(
    dir: &DataDir,
    backend: Arc<LmdbBackend>,
    revision: i64,
) -> Result<HashKv, Failure> {
    open::warn_of_torn_tail(dir.wal());
    let log = Log::read(&OsFs, dir.wal()).map_err(tail::Error::from);
    match log.and_then(|log| tail::load(backend.clone(), &log)) {
        Ok((state, tail)) => {
            if let Some(warning) = tail.warning().filter(|_| revision == 0) {
                eprintln!("Warning: {warning}");
            }
            hash_of(&state.store, revision)
        }
        Err(error @ (tail::Error::Open(_) | tail::Error::Backend(_))) => Err(error.into()),
        Err(error) => {
            let store = Store::open(backend)?.store;
            let newest = store.revision();

            if (1..=newest).contains(&revision) {
                return hash_of(&store, revision);
            }
            Err(Failure::error(dir.without_wal(format_args!(
                "{error}; the backend may lack the newest writes: to hash what it has, add \
                 --rev {newest}{}",
                open::missing_wal_advice(dir, &error)
            ))))
        }
    }
}

fn hash_of(store: &Store, revision: i64) -> Result<HashKv, Failure> {
    store.hash_kv(revision).map_err(|error| match error {
        ReadError::Compacted => Failure::error("mvcc: required revision has been compacted"),
        ReadError::Future => Failure::error("mvcc: required revision is a future revision"),
        ReadError::Storage(error) => Failure::error(error),
    })
}

pub(crate) fn columns(hash: &HashKv) -> [Column; 3] {
    [
        Column::new(["hash", "Hash", "hash"], hash.hash),
        Column::new(["hash revision", "Hash revision", "hashRevision"], hash.revision),
        Column::new(
            ["compact revision", "Compact revision", "compactRevision"],
            hash.compact_revision,
        ),
    ]
}
