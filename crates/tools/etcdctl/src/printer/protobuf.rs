//! The protobuf format: the encoded response and nothing else.
//!
//! Answers about leases are the header alone: etcdctl wraps those responses in types of its own,
//! and encodes what they embed.

use std::io::Write;

use api::etcdserverpb as pb;
use go_flags::{
    exit::{Failure, Outcome},
    format::Format,
};
use prost::Message;

use super::answer::Answer;

/// Writes an answer.
pub(super) fn print(answer: &Answer<'_>, out: &mut dyn Write) -> Outcome {
    let bytes = match answer {
        Answer::Get(r) => r.encode_to_vec(),
        Answer::Put(r) => r.encode_to_vec(),
        Answer::Del(r) => r.encode_to_vec(),
        Answer::Txn(r) => r.encode_to_vec(),
        Answer::Watch(r) => pb::WatchResponse {
            header: Some(r.header),
            events: r.events.clone(),
            compact_revision: r.compact_revision,
            canceled: r.canceled,
            ..pb::WatchResponse::default()
        }
        .encode_to_vec(),
        Answer::Grant(r) => header(r.header),
        Answer::KeepAlive(r) => header(r.header),
        Answer::TimeToLive { response, .. } => header(response.header),
        Answer::Leases(r) => header(r.header),
        Answer::Revoke { .. } => {
            let text = "marshal unsupported for type *clientv3.LeaseRevokeResponse";
            return Err(Failure::bad_feature(text));
        }
        Answer::EndpointHealth(_) | Answer::EndpointStatus(_) | Answer::EndpointHashKv(_) => {
            return Err(Format::unsupported("protobuf"));
        }
        Answer::MemberAdd(r) => r.encode_to_vec(),
        Answer::MemberChanged { list, .. } => list.encode_to_vec(),
        Answer::MemberList(r) => r.encode_to_vec(),
        Answer::MoveLeader { response, .. } => response.encode_to_vec(),
        Answer::Downgrade { response, .. } => response.encode_to_vec(),
        Answer::Alarm(r) => r.encode_to_vec(),
        Answer::AuthStatus(r) => r.encode_to_vec(),
        Answer::RoleGet { response, .. } => response.encode_to_vec(),
        Answer::RoleList(r) => r.encode_to_vec(),
        Answer::UserGet { response, .. } => response.encode_to_vec(),
        Answer::UserList(r) => r.encode_to_vec(),
        // All of them have their header in the same place.
        Answer::Done { header, .. } => pb::AuthRoleAddResponse { header: *header }.encode_to_vec(),
    };
    out.write_all(&bytes)?;
    Ok(())
}

fn header(header: Option<pb::ResponseHeader>) -> Vec<u8> {
    header.unwrap_or_default().encode_to_vec()
}
