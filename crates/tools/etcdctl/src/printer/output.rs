//! Answers, whatever the format that shows them.

use api::{
    etcdserverpb as pb,
    kv::{KeyValue, RawKeyValue},
};
use client::watch::WatchResponse;

/// The health of one endpoint.
pub(crate) struct Health {
    /// The endpoint.
    pub(crate) endpoint: String,
    /// Whether it answered and no alarm is raised.
    pub(crate) healthy: bool,
    /// How long the answer took.
    pub(crate) took: String,
    /// Why it is not healthy; empty when it is.
    pub(crate) error: String,
}

/// The state of one endpoint's member.
pub(crate) struct Status {
    /// The endpoint.
    pub(crate) endpoint: String,
    /// Its answer.
    pub(crate) response: pb::StatusResponse,
}

/// The hash of one endpoint's keys.
pub(crate) struct Hash {
    /// The endpoint.
    pub(crate) endpoint: String,
    /// Its answer.
    pub(crate) response: pb::HashKvResponse,
}

/// Everything that commands print through a format.
pub(crate) enum Answer<'a> {
    Get(&'a pb::RangeResponse),
    Put(&'a pb::PutResponse),
    Del(&'a pb::DeleteRangeResponse),
    Txn(&'a pb::TxnResponse),
    Watch(&'a WatchResponse),
    Grant(&'a pb::LeaseGrantResponse),
    Revoke {
        id: i64,
        response: &'a pb::LeaseRevokeResponse,
    },
    KeepAlive(&'a pb::LeaseKeepAliveResponse),
    TimeToLive {
        response: &'a pb::LeaseTimeToLiveResponse,
        keys: bool,
    },
    Leases(&'a pb::LeaseLeasesResponse),
    MemberAdd(&'a pb::MemberAddResponse),
    /// A change of a member, and who is left.
    MemberChanged {
        id: u64,
        /// `removed from`, say.
        what: &'a str,
        list: pb::MemberListResponse,
    },
    MemberList(&'a pb::MemberListResponse),
    EndpointHealth(&'a [Health]),
    EndpointStatus(&'a [Status]),
    EndpointHashKv(&'a [Hash]),
    MoveLeader {
        leader: u64,
        target: u64,
        response: &'a pb::MoveLeaderResponse,
    },
    Downgrade {
        action: &'a str,
        response: &'a pb::DowngradeResponse,
    },
    Alarm(&'a pb::AlarmResponse),
    AuthStatus(&'a pb::AuthStatusResponse),
    RoleGet {
        role: &'a str,
        response: &'a pb::AuthRoleGetResponse,
    },
    RoleList(&'a pb::AuthRoleListResponse),
    UserGet {
        user: &'a str,
        response: &'a pb::AuthUserGetResponse,
    },
    UserList(&'a pb::AuthUserListResponse),
    /// Something was done; the answer has nothing but a header.
    Done {
        /// What is said to people.
        text: Vec<u8>,
        header: Option<pb::ResponseHeader>,
    },
}

/// A key-value of a response. Servers send well-formed ones; anything else prints as empty.
pub(super) fn decoded(kv: &RawKeyValue) -> KeyValue {
    kv.decode().unwrap_or_default()
}
