//! The events that a shipper receives, and the work that it requests.

use api::{
    ids::{RaftIndex, Term},
    raftpb::Entry,
};
use bytes::Bytes;
use mvcc::HashKv;

use super::schedule::Scope;
use crate::{
    info::Info,
    names::{FullBackup, Segment, Timeline},
    pack::PackError,
    plan::Plan,
    succession::Addresses,
};

#[derive(Clone, Debug)]
pub enum Event {
    /// The current state of the Raft log. It is sent ten times per second, and is also the
    /// shipper's tick.
    Log(LogState),
    /// The times at which entries were appended. They must be taken after the state of the next
    /// [`Event::Log`] was read, and sent before it.
    Appended(Vec<crate::appends::Append>),
    /// The result of [`Addresses::of_member`]. Like [`Event::Appended`], it must be determined
    /// after the state of the next [`Event::Log`] was read, and sent before it.
    Addresses(Addresses),
    /// A snapshot of the Raft log up to `index` has arrived from another member.
    SnapshotReceived {
        index: RaftIndex,
        /// The sender's [`super::Status::vouched`]. etcd sends none.
        timeline: Option<Timeline>,
    },
    /// The snapshot with this index has replaced the backend.
    SnapshotInstalled(RaftIndex),
    /// A quorum has confirmed that the Raft log still ended at this entry at this time.
    Idle(crate::names::Idle),
    /// The [`Request`] with this number has finished.
    Done { number: u64, response: Response },
    /// A hash of the key space, at a revision that the entries up to `index` reach. It is sent
    /// rarely, because each one reads the whole key space, both here and in a restore.
    Hash { index: RaftIndex, hash: HashKv },
    /// The current time by the clock of the object storage, in Unix milliseconds.
    StorageTime(u64),
    /// The fingerprint of the keys that later requests are encrypted for (0 for none), or why the
    /// key file cannot be read.
    Key(Result<u64, String>),
    /// The reason why the backup would not outlast the member's container or machine, or `None` if
    /// it would.
    Location(Option<String>),
    /// An operator allows this leader to continue an encrypted backup without encryption.
    AllowUnencrypted,
    /// An operator requests a full backup. That also acknowledges that an earlier backup has
    /// vanished.
    TakeFullBackup {
        /// Whether it starts a timeline that supersedes all others under the prefix.
        accept: bool,
    },
    /// The member commits nothing after the last [`Event::Log`], and all committed entries are to
    /// be uploaded at once. [`super::Shipper::is_drained`] reports when they are.
    Stop,
}

/// The state of a member's Raft log and WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// The wall clock, in Unix milliseconds. It must be read first, so that `committed` includes
    /// everything that was committed by this time.
    pub time_ms: u64,
    pub term: Term,
    /// Whether this member leads and has applied an entry of its term, so that it knows every
    /// committed entry. Its lessor is the primary from then on. The server also waits for
    /// [`super::Readiness`].
    pub leads: bool,
    /// The last entry of the Raft log, committed or not.
    pub last: RaftIndex,
    pub committed: RaftIndex,
    /// The last committed entry that can be read from the WAL.
    pub readable: RaftIndex,
    /// The first entry in the WAL, or an earlier one. [`Response::Gone`] corrects it.
    pub first: RaftIndex,
    pub applied: RaftIndex,
    /// The revision after some entry from `applied` to `committed`.
    pub revision: i64,
    /// The size of the WAL.
    pub log_bytes: u64,
    pub backend_bytes: u64,
}

#[derive(Clone, Debug)]
pub struct Request {
    /// Identifies the request in [`Event::Done`].
    pub number: u64,
    /// The time, on the clock of [`super::Shipper::handle`], after which the shipper ignores the
    /// result. The work should then be cancelled.
    pub deadline_ms: u64,
    pub work: Work,
}

/// An operation for the caller to execute. Each variant names its result. Object names are relative
/// to the backup URL, and the caller compresses and encrypts the contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// Read the committed entries `from..=to` from the WAL: [`Response::Entries`].
    Read {
        from: RaftIndex,
        to: RaftIndex,
        /// Reading stops once the data has this size, but not before the first entry.
        bytes_max: usize,
    },
    /// List the names in a scope: [`Response::Listing`].
    List { scope: Scope },
    /// Read stored segments, several at a time, and check them ([`crate::pack::merge`]):
    /// [`Response::Done`] or [`Response::Corrupt`].
    Copy {
        timeline: Timeline,
        chain: Vec<Segment>,
        /// If set, the segments are stored as one under this name.
        into: Option<Segment>,
    },
    /// Verify that the plan can be restored, and store a [`crate::names::Verification`]:
    /// [`Response::Done`].
    Verify(Box<Plan>),
    /// Store an object as it is, unless one with this name exists: [`Response::Done`].
    Store { name: String, bytes: Bytes },
    /// Seal and store a segment ([`crate::pack::stored`]), unless one with this name exists:
    /// [`Response::Stored`].
    Put { name: String, bytes: Bytes },
    /// Delete objects: [`Response::Deleted`].
    Delete { names: Vec<String> },
    /// Take a full backup: commit the window, open a read transaction, and store the snapshot
    /// ([`crate::names::Object::Snapshot`]): [`Response::Snapshot`].
    FullBackup {
        timeline: Timeline,
        /// What to subtract from the wall clock for the time of the full backup.
        clock_ahead_ms: i64,
    },
    /// Complete a full backup by storing its [`Info`]: [`Response::FullBackup`].
    Publish(Box<Snapshot>),
    /// Propose a request that changes nothing, with a unique ID. It needs no result, because
    /// [`Event::Log`] shows its entry.
    Propose,
}

/// The stored snapshot of a full backup. No restore uses it until it is published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub timeline: Timeline,
    pub full_backup: FullBackup,
    pub info: Info,
}

/// The result of a [`Request`].
#[derive(Clone, Debug)]
pub enum Response {
    /// Consecutive entries, starting with the first requested one. They may be fewer than
    /// requested, and are empty if the first one is not in the WAL yet.
    Entries(Vec<Entry>),
    /// The WAL no longer has the first requested entry.
    Gone,
    /// Names and sizes, in any order.
    Listing(Vec<(String, u64)>),
    /// This segment is corrupt. The text is the error message.
    Corrupt(Segment, String),
    Done,
    /// The storage has accepted a segment, in this form.
    Stored(Bytes),
    /// The deletion has finished. An object that did not exist counts as deleted.
    Deleted {
        /// The number of locked objects that remain. They do not count as a failure.
        refused: usize,
    },
    Snapshot(Box<Snapshot>),
    FullBackup(FullBackup),
    Failed(String),
}

impl From<PackError> for Response {
    fn from(error: PackError) -> Response {
        match error {
            PackError::Corrupt(segment, _) => Response::Corrupt(segment, error.to_string()),
            PackError::Io(error) => Response::Failed(error.to_string()),
        }
    }
}
