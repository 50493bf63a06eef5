//! The reasons for which a data dir is not exported, each with the way on.

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::tail;
use membership::Version;

const SETTLE: &str =
    "start the member with oxetcd, stop it gracefully once it is healthy, and export again";

/// A refused or failed export. oxetcd still starts from the data dir.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The target, or the cluster version, is none of the known releases.
    #[error("cannot export for etcd {}.{}: the supported versions are 3.5, 3.6 and 3.7", .0.major, .0.minor)]
    UnknownRelease(Version),
    /// Other members go by this cluster version, which is above the target.
    #[error(
        "the cluster is at version {}.{}, which an older etcd rejects: downgrade it first (etcdctl downgrade \
         enable), or stop all members and export each with --all-stopped",
        .0.major,
        .0.minor
    )]
    ClusterIsNewer(Version),
    /// The v2 store has this key, and the target has no v2 store.
    #[error(
        "the v2 store has data (such as {0:?}), which etcd 3.6 and later do not support: delete it, or \
         export for 3.5"
    )]
    V2Keys(String),
    /// The entry of this index is not applied yet, and is of a kind that the target must not get.
    #[error("unapplied WAL entry {0} is {1}, which the target etcd version cannot apply: {SETTLE}")]
    Entry(u64, &'static str),
    /// The store has applied nothing, or a snapshot of the leader is not in it yet.
    #[error("the backend has only applied entry {0} and is behind the start of the WAL: {SETTLE}")]
    StoreBehind(u64),
    /// The committed entries that the store lacks cannot be applied.
    #[error(transparent)]
    Tail(tail::Error),
    /// The log cannot be read or written.
    #[error("failed to access the WAL: {0}")]
    Log(#[from] wal::Error),
    /// The store cannot be read, or the database not written.
    #[error(transparent)]
    Store(#[from] backend::Error),
    /// The members cannot be read.
    #[error(transparent)]
    Members(#[from] membership::LoadError),
    /// The v2 store cannot be read.
    #[error(transparent)]
    V2(#[from] v2store::LoadError),
    /// An action on a file failed.
    #[error("{} {}: {}", .0, .1.display(), .2)]
    File(&'static str, PathBuf, io::Error),
}

impl From<tail::Error> for Error {
    fn from(error: tail::Error) -> Error {
        match error {
            tail::Error::BackendBehind(applied) => Error::StoreBehind(applied),
            tail::Error::Wal(error) => Error::Log(error),
            error => Error::Tail(error),
        }
    }
}

/// Names the action and the file of an error.
pub(crate) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| Error::File(action, path.to_owned(), error)
}
