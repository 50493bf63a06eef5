//! The state of a simulated client between requests, including its progress with the lock.

use crate::model::Caller;
use bytes::Bytes;

/// Lockers use lease IDs above this.
pub(super) const LOCK_LEASES: i64 = 1_000;

#[derive(Default)]
pub(super) struct Client {
    /// The operation that the client is waiting for.
    pub(super) pending: Option<usize>,
    /// The request that it last sent for that operation, if that is a write.
    pub(super) attempt: Option<Attempt>,
    pub(super) caller: Caller,
    /// Set if the client increments a counter under a lock.
    pub(super) locker: Option<Locker>,
    /// Whether it acts only at the moments when a member changes its view of the cluster.
    pub(super) is_probe: bool,
}

/// A write that a member has received in one of its lives.
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    pub(super) id: u64,
    pub(super) member: u64,
    pub(super) life: u64,
    /// Whether the member has known a leader at any time since.
    pub(super) has_met_leader: bool,
}

impl Client {
    pub(super) fn locker() -> Client {
        Client { locker: Some(Locker::default()), ..Client::default() }
    }
}

/// The prefix of the lock's keys.
pub(super) const LOCK: &[u8] = b"~lock/";
/// The key of the counter.
pub(super) const COUNT: &[u8] = b"~count";

/// The next step of a locker. The first number is the create revision of its key.
#[derive(Clone, Debug, Default)]
pub(super) enum Step {
    #[default]
    Grant,
    Queue,
    /// Waits until no older key is in the lock's queue.
    Wait(i64),
    /// Checks that its key still exists.
    Check(i64),
    /// Reads the counter.
    Read(i64),
    /// Pauses, and then writes the second number plus one to the counter.
    Write(i64, i64),
    Revoke,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Locker {
    pub(super) lease: i64,
    pub(super) step: Step,
}

impl Locker {
    /// Returns its key in the lock's queue.
    pub(super) fn key(&self) -> Bytes {
        [LOCK, format!("{:08}", self.lease).as_bytes()].concat().into()
    }
}

/// A condition on the state in which an operation takes effect.
#[derive(Clone, Debug)]
pub(super) enum Claim {
    /// The key has this create revision, so its owner holds the lock.
    Holds { key: Bytes, created: i64 },
    /// The counter has this value before the write, unless it has been deleted.
    Counted { before: i64 },
}
