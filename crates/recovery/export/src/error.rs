//! Export errors, with advice for the operator.

use std::{
    io,
    path::{Path, PathBuf},
};

use api::{ids::RaftIndex, release::Capability};
use membership::Version;
use repair::readers::tail;

const RESTART_ADVICE: &str =
    "start the member with oxetcd, stop it gracefully once it is healthy, and export again";

/// A refused or failed export. oxetcd still starts from the data dir.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "cannot export for etcd {}: the supported versions are {}",
        .0.short(),
        Capability::Rollback.list("and")
    )]
    UnknownRelease(Version),
    /// Other members rely on this cluster version, which is above the target.
    #[error(
        "the cluster is at version {}, which an older etcd rejects: downgrade it first (etcdctl downgrade \
         enable), or stop all members and export each with --all-stopped",
        .0.short()
    )]
    ClusterIsNewer(Version),
    #[error(
        "the v2 store has data (such as {0:?}), which etcd 3.6 and later do not support: delete it, or \
         export for 3.5"
    )]
    V2Keys(String),
    #[error(
        "unapplied WAL entry {0} is {1}, which the target etcd version cannot apply: {RESTART_ADVICE}"
    )]
    Entry(u64, &'static str),
    /// The backend is empty, or a snapshot from the leader has not been installed yet.
    #[error(
        "the backend has only applied entry {0} and is behind the start of the WAL: {RESTART_ADVICE}"
    )]
    BackendBehind(RaftIndex),
    /// Somebody has put an older database in place of that of a reversible member.
    #[error(
        "database file ({} index {index}) does not match with snapshot (index {recorded}): it has \
         replaced this member's own. To serve its data, restore it into a new data dir. To serve \
         the member's data, move it away",
        .path.display()
    )]
    OlderDatabase { path: PathBuf, index: RaftIndex, recorded: RaftIndex },
    #[error(transparent)]
    Tail(tail::Error),
    #[error("failed to access the WAL: {0}")]
    Log(#[from] wal::Error),
    #[error("the WAL segment {0} is corrupt, and still in use")]
    Segment(wal::CorruptSegment),
    #[error(transparent)]
    Store(#[from] backend::Error),
    #[error(transparent)]
    Members(#[from] membership::LoadError),
    #[error(transparent)]
    V2(#[from] v2store::LoadError),
    #[error("{} {}: {}", .0, .1.display(), .2)]
    File(&'static str, PathBuf, io::Error),
}

impl From<tail::Error> for Error {
    fn from(error: tail::Error) -> Error {
        match error {
            tail::Error::BackendBehind(applied) => Error::BackendBehind(applied),
            tail::Error::Wal(error) => Error::Log(error),
            error => Error::Tail(error),
        }
    }
}

pub(crate) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| Error::File(action, path.to_owned(), error)
}
