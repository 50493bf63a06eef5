//! The protobuf format: the encoded response and nothing else.
//!
//! Lease commands print only the header, because etcd's etcdctl wraps their responses in its own
//! types and encodes only the embedded header.

use std::io::Write;

use api::etcdserverpb as pb;
use go_flags::{
    exit::{Failure, Outcome},
    format::Format,
};
use prost::Message;

use crate::output::Output;

pub(crate) fn print(output: &Output<'_>, out: &mut dyn Write) -> Outcome {
    let bytes = match output {
        Output::Get(r) => return range(r, out),
        Output::Put(r) => r.encode_to_vec(),
        Output::Del(r) => r.encode_to_vec(),
        Output::Txn(r) => r.encode_to_vec(),
        Output::Watch(r) => pb::WatchResponse {
            header: Some(r.header),
            events: r.events.clone(),
            compact_revision: r.compact_revision,
            canceled: r.canceled,
            ..pb::WatchResponse::default()
        }
        .encode_to_vec(),
        Output::Grant(r) => header(r.header),
        Output::KeepAlive(r) => header(r.header),
        Output::TimeToLive { response, .. } => header(response.header),
        Output::Leases(r) => header(r.header),
        Output::Revoke { .. } => {
            let text = "marshal unsupported for type *clientv3.LeaseRevokeResponse";
            return Err(Failure::bad_feature(text));
        }
        Output::EndpointHealth(_) | Output::EndpointStatus(_) | Output::EndpointHashKv(_) => {
            return Err(Format::unsupported("protobuf"));
        }
        Output::MemberAdd(r) => r.encode_to_vec(),
        Output::MemberChanged { list, .. } => list.encode_to_vec(),
        Output::MemberList(r) => r.encode_to_vec(),
        Output::MoveLeader { response, .. } => response.encode_to_vec(),
        Output::Downgrade { response, .. } => response.encode_to_vec(),
        Output::Alarm(r) => r.encode_to_vec(),
        Output::AuthStatus(r) => r.encode_to_vec(),
        Output::RoleGet { response, .. } => response.encode_to_vec(),
        Output::RoleList(r) => r.encode_to_vec(),
        Output::UserGet { response, .. } => response.encode_to_vec(),
        Output::UserList(r) => r.encode_to_vec(),
        // All of these responses have only a header, with the same field number.
        Output::Done { header, .. } => pb::AuthRoleAddResponse { header: *header }.encode_to_vec(),
    };
    out.write_all(&bytes)?;
    Ok(())
}

/// Encodes one key-value at a time, so that no copy of a large response is made.
fn range(response: &pb::RangeResponse, out: &mut dyn Write) -> Outcome {
    let pb::RangeResponse { header, ref kvs, more, count } = *response;
    let mut bytes = pb::RangeResponse { header, ..Default::default() }.encode_to_vec();
    for kv in kvs {
        prost::encoding::message::encode(pb::RangeResponse::KVS, kv, &mut bytes);
        out.write_all(&bytes)?;
        bytes.clear();
    }
    bytes.extend(pb::RangeResponse { more, count, ..Default::default() }.encode_to_vec());
    Ok(out.write_all(&bytes)?)
}

fn header(header: Option<pb::ResponseHeader>) -> Vec<u8> {
    header.unwrap_or_default().encode_to_vec()
}
