//! What a client knows between two requests, and how far it is with its lock.

use crate::model::Who;
use bytes::Bytes;

/// Lockers use leases above this.
pub(super) const LOCK_LEASES: i64 = 1_000;

/// One client.
#[derive(Default)]
pub(super) struct Client {
    /// What it waits for.
    pub(super) waits: Option<usize>,
    /// Who it is.
    pub(super) who: Who,
    /// What it does, if that is to count under a lock.
    pub(super) locker: Option<Locker>,
    /// Whether it acts only at the moments when a member changes its view of the cluster.
    pub(super) is_probe: bool,
}

impl Client {
    pub(super) fn locker() -> Client {
        Client { locker: Some(Locker::default()), ..Client::default() }
    }
}

/// Below this key are the keys of the lock.
pub(super) const LOCK: &[u8] = b"~lock/";
/// The key that is counted in.
pub(super) const COUNT: &[u8] = b"~count";

/// What a locker does next, with what it has so far.
#[derive(Clone, Debug, Default)]
pub(super) enum Step {
    #[default]
    Grant,
    Queue,
    /// Waits until nobody is before it. The create revision of its key.
    Wait(i64),
    /// Looks whether its key is still there.
    Check(i64),
    /// Reads the count.
    Read(i64),
    /// Works; then writes the count after this one.
    Write(i64, i64),
    Revoke,
}

/// The state of a locker.
#[derive(Clone, Debug, Default)]
pub(super) struct Locker {
    pub(super) lease: i64,
    pub(super) step: Step,
}

impl Locker {
    /// Its key in the queue of the lock.
    pub(super) fn key(&self) -> Bytes {
        [LOCK, format!("{:08}", self.lease).as_bytes()].concat().into()
    }
}

/// What must hold in the state that an answer came from.
#[derive(Clone, Debug)]
pub(super) enum Claim {
    /// This key has this create revision: its owner holds the lock.
    Holds { key: Bytes, created: i64 },
    /// The count was this before it was written, unless it was deleted meanwhile.
    Counted { before: i64 },
}
