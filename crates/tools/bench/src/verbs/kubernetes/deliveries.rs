//! Matches watch events with the writes that caused them, by revision.
//!
//! An event may arrive before the response to its write. Every member has one watcher for each
//! directory, so a write is complete when it has one event from each member.

use crate::grpc::CallError;
use api::etcdserverpb::WatchResponse;
use bytes::Bytes;
use prost::Message as _;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

#[derive(Debug, Default)]
struct Write {
    /// When the write was due, once its response has arrived.
    start: Option<Instant>,
    arrivals: Vec<Instant>,
}

/// The writes whose response or events are outstanding.
#[derive(Debug)]
pub(super) struct Deliveries {
    members: usize,
    pending: BTreeMap<i64, Write>,
}

impl Deliveries {
    /// Expects `members` events for each write.
    pub(super) fn new(members: usize) -> Self {
        Self { members, pending: BTreeMap::new() }
    }

    /// Notes a write that was due at `start`. Returns the latencies of its events if it is
    /// complete.
    pub(super) fn written(&mut self, revision: i64, start: Instant) -> Vec<Duration> {
        self.pending.entry(revision).or_default().start = Some(start);
        self.settle(revision)
    }

    /// Notes an event. Returns the latencies of its write's events if that write is complete.
    pub(super) fn arrived(&mut self, revision: i64, now: Instant) -> Vec<Duration> {
        self.pending.entry(revision).or_default().arrivals.push(now);
        self.settle(revision)
    }

    fn settle(&mut self, revision: i64) -> Vec<Duration> {
        let write = &self.pending[&revision];
        let Some(start) = write.start.filter(|_| write.arrivals.len() >= self.members) else {
            return Vec::new();
        };
        let latencies = write.arrivals.iter().map(|at| at.duration_since(start)).collect();
        self.pending.remove(&revision);
        latencies
    }

    /// Returns the revision of the oldest incomplete write.
    pub(super) fn oldest(&self) -> Option<i64> {
        self.pending.keys().next().copied()
    }

    /// Returns the number of events that acknowledged writes still lack.
    pub(super) fn missing(&self) -> usize {
        let acknowledged = self.pending.values().filter(|write| write.start.is_some());
        acknowledged.map(|write| self.members - write.arrivals.len()).sum()
    }
}

/// Checks a message to a watcher whose `last` event had that revision, and returns the revisions of
/// its events.
pub(super) fn revisions(message: Bytes, last: &mut i64) -> Result<Vec<i64>, CallError> {
    let response = WatchResponse::decode(message).map_err(CallError::watch)?;
    if response.canceled {
        return Err(CallError::watch(match response.compact_revision {
            0 => format!("canceled: {}", response.cancel_reason),
            revision => format!("canceled by the compaction of revision {revision}"),
        }));
    }
    let mut revisions = Vec::with_capacity(response.events.len());
    for event in response.events {
        let kv = event.kv.ok_or_else(|| CallError::watch("an event has no key"))?;
        let kv = kv.decode().map_err(CallError::watch)?;
        if kv.mod_revision <= *last {
            return Err(CallError::watch(format!(
                "revision {} arrived after {last}",
                kv.mod_revision
            )));
        }
        if kv.version != 1 && event.prev_kv.is_none() {
            return Err(CallError::watch(format!("revision {} has no prev_kv", kv.mod_revision)));
        }
        *last = kv.mod_revision;
        revisions.push(kv.mod_revision);
    }
    Ok(revisions)
}
