//! The steps of a differential run, and their outcomes.

use api::{
    etcdserverpb::{self as pb},
    kv::KeyValue,
};
use tonic::Code;

/// One step of the sequence.
#[derive(Clone, Debug, PartialEq)]
pub enum Op {
    Range(pb::RangeRequest),
    /// Its chunks are joined. A server that predates the call gets `KV.Range` instead.
    RangeStream(pb::RangeRequest),
    Put(pb::PutRequest),
    DeleteRange(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Compact(pb::CompactionRequest),
    /// A grant with a given ID.
    LeaseGrant(pb::LeaseGrantRequest),
    /// A grant that is revoked immediately, for a lease that is short or whose ID the server
    /// chooses.
    LeaseGrantAndRevoke(pb::LeaseGrantRequest),
    LeaseRevoke(pb::LeaseRevokeRequest),
    /// A single renewal.
    LeaseKeepAlive(pb::LeaseKeepAliveRequest),
    LeaseTimeToLive(pb::LeaseTimeToLiveRequest),
    LeaseLeases,
    MemberList(pb::MemberListRequest),
    /// A `Maintenance.Alarm` call that lists the alarms.
    AlarmGet(pb::AlarmRequest),
    HashKv(pb::HashKvRequest),
    /// Creates a watcher on its own stream, collects its events up to the current revision, and
    /// closes it.
    Replay(pb::WatchCreateRequest),
    /// Creates a long-lived watcher in a slot, replacing the previous one.
    Follow {
        slot: usize,
        request: pb::WatchCreateRequest,
    },
    /// Cancels a long-lived watcher.
    Unfollow {
        slot: usize,
    },
    /// Collects the events that the long-lived watchers have received since the last time.
    Gather,
}

impl Op {
    /// Returns the name under which the step is counted.
    pub fn kind(&self) -> &'static str {
        match self {
            Op::Range(_) => "Range",
            Op::RangeStream(_) => "RangeStream",
            Op::Put(_) => "Put",
            Op::DeleteRange(_) => "DeleteRange",
            Op::Txn(_) => "Txn",
            Op::Compact(_) => "Compact",
            Op::LeaseGrant(_) | Op::LeaseGrantAndRevoke(_) => "LeaseGrant",
            Op::LeaseRevoke(_) => "LeaseRevoke",
            Op::LeaseKeepAlive(_) => "LeaseKeepAlive",
            Op::LeaseTimeToLive(_) => "LeaseTimeToLive",
            Op::LeaseLeases => "LeaseLeases",
            Op::MemberList(_) => "MemberList",
            Op::AlarmGet(_) => "Alarm",
            Op::HashKv(_) => "HashKV",
            Op::Replay(_) => "Watch (replay)",
            Op::Follow { .. } => "Watch (create)",
            Op::Unfollow { .. } => "Watch (cancel)",
            Op::Gather => "Watch (gather)",
        }
    }
}

/// The outcome of a step on one server.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Range(pb::RangeResponse),
    Put(pb::PutResponse),
    DeleteRange(pb::DeleteRangeResponse),
    Txn(pb::TxnResponse),
    Compact(pb::CompactionResponse),
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseRevoke(pb::LeaseRevokeResponse),
    LeaseKeepAlive(pb::LeaseKeepAliveResponse),
    LeaseTimeToLive(pb::LeaseTimeToLiveResponse),
    LeaseLeases(pb::LeaseLeasesResponse),
    MemberList(pb::MemberListResponse),
    Alarm(pb::AlarmResponse),
    HashKv(pb::HashKvResponse),
    Watched(Watched),
    Gathered(Vec<(usize, Watched)>),
    /// There was nothing to do.
    Nothing,
    Error(Failure),
}

impl Outcome {
    /// Returns the revision in the header of a successful response.
    pub fn revision(&self) -> Option<i64> {
        let header = match self {
            Outcome::Range(response) => &response.header,
            Outcome::Put(response) => &response.header,
            Outcome::DeleteRange(response) => &response.header,
            Outcome::Txn(response) => &response.header,
            Outcome::Compact(response) => &response.header,
            Outcome::LeaseRevoke(response) => &response.header,
            _ => return None,
        };
        header.as_ref().map(|header| header.revision)
    }
}

/// The status of a failed call.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
    pub code: Code,
    pub message: String,
}

/// Everything that a watcher has received, regardless of how it was split into messages.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Watched {
    /// `None` if the created message was compared in an earlier step.
    pub created: Option<pb::WatchResponse>,
    /// Events in the order of arrival.
    pub events: Vec<WatchedEvent>,
    /// The message with which the server canceled the watcher.
    pub cancelled: Option<pb::WatchResponse>,
}

/// A decoded event.
#[derive(Clone, Debug, PartialEq)]
pub struct WatchedEvent {
    /// The `mvccpb` event type.
    pub kind: i32,
    pub kv: Option<KeyValue>,
    pub prev_kv: Option<KeyValue>,
}
