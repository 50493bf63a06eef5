//! The results that commands print, independent of the output format.

use api::{
    etcdserverpb as pb,
    kv::{KeyValue, RawKeyValue},
};
use client::watch::WatchResponse;

pub struct Health {
    pub endpoint: String,
    /// The duration of the health check's read.
    pub took: String,
    /// Why it is unhealthy. Empty if it is healthy.
    pub error: String,
}

/// The response of one endpoint.
pub struct Reply<T> {
    pub endpoint: String,
    pub response: T,
}

pub type Status = Reply<pb::StatusResponse>;
pub(crate) type Hash = Reply<pb::HashKvResponse>;

/// Everything that a command can print with `--write-out`.
pub enum Output<'a> {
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
    /// The result of removing, updating or promoting a member.
    MemberChanged {
        id: u64,
        /// The verb of the message, such as `removed from`.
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
    /// A response that has only a header.
    Done {
        /// The message in the simple format.
        text: Vec<u8>,
        header: Option<pb::ResponseHeader>,
    },
}

/// Decodes a key-value pair of a response. A malformed one, which no server sends, prints as empty.
pub(crate) fn decoded(kv: &RawKeyValue) -> KeyValue {
    kv.decode().unwrap_or_default()
}
