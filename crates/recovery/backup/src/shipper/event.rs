//! What a shipper hears and what it asks for.

use api::{
    ids::{RaftIndex, Term},
    raftpb::Entry,
};
use bytes::Bytes;
use mvcc::HashKv;

use crate::{
    names::{Base, History, Segment},
    pack::PackError,
    plan::Plan,
};

/// What a shipper is told.
#[derive(Clone, Debug)]
pub enum Event {
    /// How the log is now. Ten times a second: it is the shipper's tick, too.
    Log(LogState),
    /// When entries were appended. Taken after the next [`Event::Log`]'s state was read, and sent before it.
    Appended(Vec<crate::appends::Append>),
    /// A quorum has confirmed that the Raft log still ended at this entry at this time.
    Idle(crate::names::Idle),
    /// What became of a request.
    Done {
        /// Its number.
        number: u64,
        /// What became of it.
        answer: Answer,
    },
    /// The store had this hash at a revision that the entries up to `index` reach. Now and then: each
    /// costs a look at the whole store, here and in a restore.
    Hash {
        /// The last entry.
        index: RaftIndex,
        /// The hash.
        hash: HashKv,
    },
    /// The current time by the clock of the object storage, in Unix milliseconds.
    StorageTime(u64),
    /// The fingerprint of the keys that later requests are encrypted for (0 for none), or why the key file
    /// cannot be read.
    Key(Result<u64, String>),
    /// Why the backup would not outlast the member's container or machine; `None` if it would.
    Location(Option<String>),
    /// An operator allows this leader to continue an encrypted backup without encryption.
    AllowUnencrypted,
    /// An operator requests a full backup. That also acknowledges that an earlier backup has vanished.
    MakeBase {
        /// Whether it starts a timeline that supersedes all others under the prefix.
        accept: bool,
    },
    /// The member is shutting down, so all committed entries are to be uploaded at once.
    /// [`super::Shipper::is_drained`] reports when they are.
    Stop,
}

/// How the log of a member is at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// The wall clock, in unix milliseconds. To be read before all else: what is committed by then must
    /// be in `committed`.
    pub time_ms: u64,
    /// The term.
    pub term: Term,
    /// Whether this member leads, and has applied an entry of its term: then it knows of everything that
    /// was ever committed. (Its lessor is the primary one from then on.)
    pub leads: bool,
    /// The last entry of the log, committed or not.
    pub last: RaftIndex,
    /// The last entry that is known to be committed.
    pub committed: RaftIndex,
    /// The last entry that is committed and can be read from the log on the disk.
    pub readable: RaftIndex,
    /// The first one that can still be read there, or an earlier one: [`Answer::Gone`] corrects it.
    pub first: RaftIndex,
    /// The last entry that is applied.
    pub applied: RaftIndex,
    /// The revision of the store after it, or an older one.
    pub revision: i64,
    /// Bytes of the log on the disk.
    pub log_bytes: u64,
    /// The size of the backend.
    pub backend_bytes: u64,
}

/// Something that a shipper wants done.
#[derive(Clone, Debug)]
pub struct Request {
    /// Goes with the answer.
    pub number: u64,
    /// After this moment (of the clock that [`super::Shipper::handle`] is given) the shipper has given it up,
    /// and whoever does it should, too. A late answer is ignored.
    pub deadline_ms: u64,
    /// What to do.
    pub work: Work,
}

/// What there is to do. Names are below the prefix of the bucket's URL; the envelope (compression,
/// encryption) belongs to whoever does it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// Read committed entries from the log on the disk: [`Answer::Entries`].
    Read {
        /// The first one.
        from: RaftIndex,
        /// The last one.
        to: RaftIndex,
        /// Enough when their data has so many bytes, but at least one entry.
        bytes_max: usize,
    },
    /// List all names that sort after this one: [`Answer::Listing`].
    List {
        /// The name; empty for all.
        after: String,
    },
    /// Read stored segments, several at a time, and check them ([`crate::pack::merge`]): [`Answer::Done`] or
    /// [`Answer::Damaged`].
    Copy {
        /// Their history.
        history: History,
        /// The segments, in order.
        chain: Vec<Segment>,
        /// The name to store them under, as one; `None` stores nothing.
        into: Option<Segment>,
    },
    /// Prove that the newest state can be restored, and store a [`crate::names::Proof`]: [`Answer::Done`].
    Verify(Box<Plan>),
    /// Store an object as it is, unless one with this name exists: [`Answer::Done`].
    Store {
        /// Its name.
        name: String,
        /// Its content.
        bytes: Bytes,
    },
    /// Seal and store a segment ([`crate::pack::stored`]), unless one with this name exists: [`Answer::Stored`].
    Put {
        /// Its name.
        name: String,
        /// Its content.
        bytes: Bytes,
    },
    /// Delete objects: [`Answer::Deleted`].
    Delete {
        /// Their names.
        names: Vec<String>,
    },
    /// Make a base of this history: commit what waits for the store, take a view, store its image
    /// ([`crate::names::Object::Image`]) and then its [`crate::info::Info`]: [`Answer::Base`].
    Base {
        /// The timeline.
        history: History,
        /// What to subtract from the wall clock for the time of the full backup.
        clock_ahead_ms: i64,
    },
}

/// What became of a request.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Entries that follow each other, from the first one that was asked for on; fewer than were asked for
    /// if they are many, and none if that one is not there yet.
    Entries(Vec<Entry>),
    /// The log does not have the first of these entries any more.
    Gone,
    /// Names and sizes, in any order.
    Listing(Vec<(String, u64)>),
    /// This segment is not what was stored, and a sentence that says so.
    Damaged(Segment, String),
    /// The bucket says that it has the object.
    Done,
    /// The storage has accepted a segment, in this form.
    Stored(Bytes),
    /// So many objects are still there because the bucket refuses to delete them: they are locked.
    /// That is no failure. An object that was not there any more counts as deleted.
    Deleted {
        /// How many.
        refused: usize,
    },
    /// The base is stored.
    Base(Base),
    /// It failed, for this reason.
    Failed(String),
}

impl From<PackError> for Answer {
    fn from(error: PackError) -> Answer {
        match error {
            PackError::Damaged(segment, _) => Answer::Damaged(segment, error.to_string()),
            PackError::Io(error) => Answer::Failed(error.to_string()),
        }
    }
}
