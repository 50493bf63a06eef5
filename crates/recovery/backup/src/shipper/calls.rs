//! The requests that are in flight.

use std::collections::BTreeMap;

use super::{
    compare::End,
    event::{Request, Work},
    schedule::Scope,
    status::Aspect,
};
use crate::{
    lineage::Origin,
    names::{Object, Segment, Timeline},
};

/// The purpose of a request.
#[derive(Debug)]
pub(super) enum Call {
    List {
        began_ms: u64,
        scope: Scope,
    },
    /// Reads the entry that a segment or a full backup ends with from the WAL.
    Compare {
        timeline: Timeline,
        end: End,
    },
    /// Reads the first entry of a new timeline from the WAL.
    Begin {
        timeline: Timeline,
        origins: Vec<Origin>,
    },
    /// Reads the entries of the next segment from the WAL.
    Read,
    Put(Segment),
    Mark,
    /// Uploads an idle marker, or deletes older ones.
    Idle(Option<Object>),
    /// Uploads the snapshot of a full backup, or publishes it.
    FullBackup,
    /// Uploads these segments as one, from memory.
    MergeNewest(Vec<Segment>),
    /// Reads new segments back.
    Confirm(Vec<Segment>),
    /// Reads merged segments back, so that their parts can be deleted.
    ReadMerged(Vec<Segment>),
    /// Downloads these segments and uploads them as one.
    MergeStored(Vec<Segment>),
    Verify,
    Delete(Vec<String>),
}

impl Call {
    /// The error state that the result of this request sets or clears.
    pub(super) fn aspect(&self) -> Aspect {
        match self {
            Call::List { .. } => Aspect::List,
            Call::Compare { .. } | Call::Begin { .. } | Call::Read => Aspect::Wal,
            Call::Put(_) | Call::Idle(_) => Aspect::Segment,
            Call::Mark => Aspect::Marker,
            Call::FullBackup => Aspect::FullBackup,
            Call::MergeNewest(_) => Aspect::MergeNewest,
            Call::Confirm(_) => Aspect::Read,
            Call::ReadMerged(_) => Aspect::ReadMerged,
            Call::MergeStored(_) => Aspect::MergeStored,
            Call::Verify => Aspect::Verify,
            Call::Delete(_) => Aspect::Delete,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Calls {
    last: u64,
    open: BTreeMap<u64, (Call, u64)>,
    /// The requests that the caller has not received yet.
    pub(super) new: Vec<Request>,
}

impl Calls {
    pub(super) fn ask(&mut self, call: Call, work: Work, deadline_ms: u64) {
        self.send(work, deadline_ms);
        self.open.insert(self.last, (call, deadline_ms));
    }

    /// Makes a request without waiting for its result.
    pub(super) fn send(&mut self, work: Work, deadline_ms: u64) {
        self.last += 1;
        self.new.push(Request { number: self.last, deadline_ms, work });
    }

    /// Removes and returns the purpose of a request. Returns `None` if its response is too late.
    pub(super) fn end(&mut self, number: u64) -> Option<Call> {
        self.open.remove(&number).map(|(call, _)| call)
    }

    /// Removes and returns the requests whose deadline has passed.
    pub(super) fn expired(&mut self, now_ms: u64) -> Vec<Call> {
        let late = self.open.extract_if(.., |_, (_, deadline_ms)| *deadline_ms <= now_ms);
        late.map(|(_, (call, _))| call).collect()
    }

    /// Forgets the requests for a timeline that is no longer written.
    pub(super) fn forget_active(&mut self) {
        self.open.retain(|_, (call, _)| matches!(call, Call::List { .. }));
    }

    pub(super) fn any(&self, is: impl Fn(&Call) -> bool) -> bool {
        self.open.values().any(|(call, _)| is(call))
    }

    pub(super) fn listing_since(&self) -> Option<u64> {
        self.open.values().find_map(|(call, _)| match call {
            Call::List { began_ms, .. } => Some(*began_ms),
            _ => None,
        })
    }

    pub(super) fn has(&self, aspect: Aspect) -> bool {
        self.any(|call| call.aspect() == aspect)
    }
}
