//! `etcdutl hashkv`: computes the hash that `HashKV` would return on a member with this data.

use std::{path::Path, sync::Arc};

use backend::{Backend, engine::Share, snapshot::FileStore};
use datadir::DataDir;
use go_flags::exit::Failure;
use mvcc::{HashKv, ReadError, Store};
use repair::readers::{log::Log, tail};
use restore::{
    place::{Place, in_use},
    snapshot::open_backend,
};
use restore_cli::REPORTER;
use vfs::os::OsFs;

use crate::{
    open::{self, Timeout},
    print::Column,
    snapshot::from_backend,
};

/// Hashes up to a revision, 0 for the newest. `path` is a bbolt file, or an oxetcd backend. Neither
/// is changed. A stopped member's backend is hashed together with the committed tail of its WAL.
pub(crate) fn hash(path: &Path, revision: i64, timeout: Timeout) -> Result<HashKv, Failure> {
    open::exists(path)?;
    let Some(file) = from_backend::file_of(path) else {
        let db = open::open_db(path, Share::Nobody, timeout)?;
        return hash_of(&Store::open(Arc::new(FileStore::new(db)?))?.store, revision);
    };

    match Place::of(&file)? {
        Place::Running => Err(in_use(&file).into()),
        Place::Stopped { dir, .. } => {
            hash_with_tail(&dir, Arc::new(open_backend(&file, REPORTER)?), revision)
        }
        Place::Copied => {
            hash_of(&Store::open(Arc::new(open_backend(&file, REPORTER)?))?.store, revision)
        }
    }
}

/// Without a usable WAL, only a revision that the backend has is hashed.
fn hash_with_tail(
    dir: &DataDir,
    backend: Arc<dyn Backend>,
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
