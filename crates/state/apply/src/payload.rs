//! The typed content of a Raft entry.
//!
//! A committed entry is decoded once, by [`Payload::decode`]. The state machine, the lookup of a
//! waiting client and the metrics all work from that value.

use api::{
    etcdserverpb::InternalRaftRequest,
    raftpb::{ConfChange, Entry, EntryType},
};
use bytes::Bytes;
use prost::Message;

use crate::V2Request;

#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// An entry without data. Every new leader appends one.
    Empty,
    /// A request of the v3 API, or an internal request of a member.
    Request(Box<InternalRaftRequest>),
    V2(V2Request),
    ConfChange(ConfChange),
}

/// The reason why an entry cannot be decoded. No member writes such an entry.
#[derive(Debug, thiserror::Error)]
pub enum PayloadError {
    #[error("no request can be decoded from it: {0}")]
    Request(prost::DecodeError),
    #[error("no conf change can be decoded from it: {0}")]
    ConfChange(prost::DecodeError),
    #[error("it has type {0}, which no member writes")]
    EntryType(i32),
}

impl Payload {
    /// Decodes an entry. Keys and values share the entry's buffer and are not copied.
    pub fn decode(entry: &Entry) -> Result<Payload, PayloadError> {
        match EntryType::try_from(entry.r#type) {
            Ok(EntryType::EntryNormal) if entry.data.is_empty() => Ok(Payload::Empty),
            Ok(EntryType::EntryNormal) => {
                decode_request(&entry.data).map_err(PayloadError::Request)
            }
            Ok(EntryType::EntryConfChange) => ConfChange::decode(&entry.data[..])
                .map(Payload::ConfChange)
                .map_err(PayloadError::ConfChange),
            Ok(EntryType::EntryConfChangeV2) | Err(_) => Err(PayloadError::EntryType(entry.r#type)),
        }
    }

    /// Returns the ID under which the proposer waits for the result, or 0 if there is none.
    pub fn request_id(&self) -> u64 {
        match self {
            Payload::Empty => 0,
            // Old etcd releases put the ID in the request itself instead of its header.
            Payload::Request(request) if request.id != 0 => request.id,
            Payload::Request(request) => request.header.as_ref().map_or(0, |header| header.id),
            Payload::V2(request) => request.id,
            Payload::ConfChange(change) => change.id,
        }
    }

    /// Returns whether the entry contains reads that are skipped when no client waits for the
    /// response. [`Context::has_waiter`](crate::Context::has_waiter) has no effect on any other
    /// entry.
    pub fn has_optional_reads(&self) -> bool {
        matches!(self, Payload::Request(request) if request.range.is_some() || request.txn.is_some())
    }

    /// Returns the kind of the request, or `None` for an empty entry or a membership change.
    pub fn request_kind(&self) -> Option<RequestKind> {
        match self {
            Payload::Request(request) => Some(RequestKind::of(request)),
            Payload::V2(_) => Some(RequestKind::V2),
            Payload::Empty | Payload::ConfChange(_) => None,
        }
    }
}

/// An `InternalRaftRequest` of etcd 3.5 or earlier, reduced to the field that holds a v2 request.
#[derive(Clone, PartialEq, Message)]
struct WrappedV2 {
    #[prost(message, optional, tag = "2")]
    v2: Option<V2Request>,
}

/// Decodes a normal entry as etcd 3.5 does: data that is not an `InternalRaftRequest` is a v2
/// request. The two cannot be confused, because the path of a v2 request is never a valid `range`
/// field.
fn decode_request(data: &Bytes) -> Result<Payload, prost::DecodeError> {
    // The message has a field for every kind of request and is large, so it is decoded in place.
    let mut request = Box::<InternalRaftRequest>::default();
    match request.merge(data.clone()) {
        // Every v3 request has a header, so this is the usual case.
        Ok(()) if request.header.is_some() => Ok(Payload::Request(request)),
        Ok(()) => match WrappedV2::decode(data.clone()) {
            Ok(WrappedV2 { v2: Some(v2) }) => Ok(Payload::V2(v2)),
            _ => Ok(Payload::Request(request)),
        },
        Err(error) => match V2Request::decode(data.clone()) {
            Ok(v2) if !v2.method.is_empty() => Ok(Payload::V2(v2)),
            _ => Err(error),
        },
    }
}

macro_rules! request_kinds {
    ($($field:ident => $kind:ident $name:literal,)+) => {
        /// The kind of a request in an entry.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RequestKind {
            $($kind,)+
            V2,
            /// The request has no field that this release knows.
            Unknown,
        }

        impl RequestKind {
            /// Returns the kind of a request. If several fields are set, the first row decides.
            pub fn of(request: &InternalRaftRequest) -> RequestKind {
                // The pattern is complete, so a new field does not compile without a row.
                let InternalRaftRequest { header: _, id: _, $($field),+ } = request;
                $(if $field.is_some() {
                    return RequestKind::$kind;
                })+
                RequestKind::Unknown
            }

            /// Returns etcd's name for this kind, which is used as a metric label.
            pub const fn name(self) -> &'static str {
                match self {
                    $(RequestKind::$kind => $name,)+
                    RequestKind::V2 => "V2",
                    RequestKind::Unknown => "unknown",
                }
            }
        }
    };
}

// Each row has a field of `InternalRaftRequest`, its kind and its name.
request_kinds! {
    range => Range "Range",
    put => Put "Put",
    delete_range => DeleteRange "DeleteRange",
    txn => Txn "Txn",
    compaction => Compaction "Compaction",
    lease_grant => LeaseGrant "LeaseGrant",
    lease_revoke => LeaseRevoke "LeaseRevoke",
    alarm => Alarm "Alarm",
    lease_checkpoint => LeaseCheckpoint "LeaseCheckpoint",
    auth_enable => AuthEnable "AuthEnable",
    auth_disable => AuthDisable "AuthDisable",
    authenticate => Authenticate "Authenticate",
    auth_status => AuthStatus "AuthStatus",
    auth_user_add => AuthUserAdd "AuthUserAdd",
    auth_user_delete => AuthUserDelete "AuthUserDelete",
    auth_user_get => AuthUserGet "AuthUserGet",
    auth_user_change_password => AuthUserChangePassword "AuthUserChangePassword",
    auth_user_grant_role => AuthUserGrantRole "AuthUserGrantRole",
    auth_user_revoke_role => AuthUserRevokeRole "AuthUserRevokeRole",
    auth_user_list => AuthUserList "AuthUserList",
    auth_role_list => AuthRoleList "AuthRoleList",
    auth_role_add => AuthRoleAdd "AuthRoleAdd",
    auth_role_delete => AuthRoleDelete "AuthRoleDelete",
    auth_role_get => AuthRoleGet "AuthRoleGet",
    auth_role_grant_permission => AuthRoleGrantPermission "AuthRoleGrantPermission",
    auth_role_revoke_permission => AuthRoleRevokePermission "AuthRoleRevokePermission",
    cluster_version_set => ClusterVersionSet "ClusterVersionSet",
    cluster_member_attr_set => ClusterMemberAttrSet "ClusterMemberAttrSet",
    downgrade_info_set => DowngradeInfoSet "DowngradeInfoSet",
    downgrade_version_test => DowngradeVersionTest "unknown",
    set_autopilot => SetAutopilot "unknown",
    set_quota => SetQuota "unknown",
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::RequestHeader;
    use prost::encoding;

    use super::*;

    fn decode(data: Vec<u8>) -> Result<Payload, PayloadError> {
        Payload::decode(&Entry { data: data.into(), ..Entry::default() })
    }

    /// Decodes request 7, in which only the field `number` is set.
    fn with_field(number: u32) -> Payload {
        let header = Some(RequestHeader { id: 7, ..Default::default() });
        let mut data = InternalRaftRequest { header, ..Default::default() }.encode_to_vec();
        encoding::bytes::encode(number, &Bytes::new(), &mut data);
        decode(data).unwrap()
    }

    #[test]
    fn v2_requests_are_distinguished_from_v3_requests() {
        for (method, path) in [("PUT", "/0/version"), ("SYNC", ""), ("QGET", "/1")] {
            let method = method.into();
            let path = path.into();
            let sent = V2Request { id: 7, method, path, val: "3.5.0".into(), ..Default::default() };
            let wrapped = WrappedV2 { v2: Some(sent.clone()) }.encode_to_vec();
            for data in [sent.to_entry(), wrapped] {
                let payload = decode(data).unwrap();
                assert_eq!(payload, Payload::V2(sent.clone()));
                assert_eq!(payload.request_id(), 7);
                assert_eq!(payload.request_kind().unwrap().name(), "V2");
            }
        }
        let headless = InternalRaftRequest { put: Some(Default::default()), ..Default::default() };
        assert!(matches!(decode(headless.encode_to_vec()), Ok(Payload::Request(_))));
        assert!(matches!(decode(vec![0xff; 3]), Err(PayloadError::Request(_))));
        assert_eq!(decode(Vec::new()).unwrap().request_kind(), None);
    }

    #[test]
    fn requests_have_the_names_of_their_fields_in_etcd() {
        let names = [
            (
                3,
                "Range Put DeleteRange Txn Compaction LeaseGrant LeaseRevoke Alarm LeaseCheckpoint",
            ),
            (1000, "AuthEnable"),
            (1011, "AuthDisable Authenticate AuthStatus"),
            (1100, "AuthUserAdd AuthUserDelete AuthUserGet AuthUserChangePassword"),
            (1104, "AuthUserGrantRole AuthUserRevokeRole AuthUserList AuthRoleList"),
            (1200, "AuthRoleAdd AuthRoleDelete AuthRoleGet AuthRoleGrantPermission"),
            (1204, "AuthRoleRevokePermission"),
            (1300, "ClusterVersionSet ClusterMemberAttrSet DowngradeInfoSet"),
            (77, "unknown"),
        ];
        for (first, names) in names {
            for (number, name) in (first..).zip(names.split(' ')) {
                let payload = with_field(number);
                assert_eq!(payload.request_kind().unwrap().name(), name);
                assert_eq!(payload.request_id(), 7);
            }
        }
    }

    #[test]
    fn only_ranges_and_transactions_have_optional_reads() {
        let reading: Vec<u32> = (3..12).filter(|n| with_field(*n).has_optional_reads()).collect();
        assert_eq!(reading, [3, 6]);
    }
}
