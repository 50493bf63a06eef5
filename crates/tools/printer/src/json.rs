//! The JSON format: one line, with the field names of etcd's protobuf definitions.

use std::io::Write;

use api::{
    etcdserverpb::{self as pb, Member, response_op::Response},
    kv::RawKeyValue,
    mvccpb::Event,
};
use client::watch::WatchResponse;
use go_flags::exit::Outcome;
use go_text::json::{self, Object};

use crate::output::{Output, decoded};

pub(crate) struct Json {
    /// Whether member and cluster IDs are hexadecimal strings in the output of `member`.
    pub(crate) hex: bool,
}

type Header = Option<pb::ResponseHeader>;
/// Prints the text so far and empties it, so that a long list is not held in memory.
type Drain<'a> = &'a mut dyn FnMut(&mut String);

impl Json {
    pub(crate) fn print(&self, output: &Output<'_>, out: &mut dyn Write) -> Outcome {
        let mut text = String::new();
        match output {
            Output::EndpointHealth(list) => json::array(&mut text, *list, |out, health| {
                json::object(out, |o| {
                    o.text_always("endpoint", &health.endpoint);
                    o.flag_always("health", health.error.is_empty());
                    o.text_always("took", &health.took);
                    o.text("error", &health.error);
                });
            }),
            // Go encodes the empty list as null.
            Output::EndpointStatus([]) | Output::EndpointHashKv([]) => text.push_str("null"),
            Output::EndpointStatus(list) => json::array(&mut text, *list, |out, one| {
                json::object(out, |o| {
                    o.text_always("Endpoint", &one.endpoint);
                    o.object("Status", |o| status(o, &one.response));
                });
            }),
            Output::EndpointHashKv(list) => json::array(&mut text, *list, |out, one| {
                json::object(out, |o| {
                    o.text_always("Endpoint", &one.endpoint);
                    o.object("HashKV", |o| {
                        header(o, one.response.header);
                        o.number("hash", one.response.hash);
                        o.number("compact_revision", one.response.compact_revision);
                        o.number("hash_revision", one.response.hash_revision);
                    });
                });
            }),
            output => {
                let mut written = Ok(());
                let mut drain = |text: &mut String| {
                    if written.is_ok() {
                        written = out.write_all(text.as_bytes());
                    }
                    text.clear();
                };
                json::object(&mut text, |o| self.object(o, output, &mut drain));
                written?;
            }
        }
        text.push('\n');
        out.write_all(text.as_bytes())?;
        Ok(())
    }

    fn object(&self, o: &mut Object<'_>, output: &Output<'_>, drain: Drain<'_>) {
        match output {
            Output::Get(r) => range(o, r, drain),
            Output::Put(r) => put(o, r),
            Output::Del(r) => del(o, r, drain),
            Output::Txn(r) => txn(o, r, drain),
            Output::Watch(r) => watch(o, r),
            Output::Grant(r) => {
                header_members(o, r.header);
                o.number_always("ID", r.id);
                o.number_always("TTL", r.ttl);
                o.text_always("Error", &r.error);
            }
            Output::Revoke { response, .. } => header(o, response.header),
            Output::KeepAlive(r) => {
                header_members(o, r.header);
                o.number_always("ID", r.id);
                o.number_always("TTL", r.ttl);
            }
            Output::TimeToLive { response: r, .. } => {
                header_members(o, r.header);
                o.number_always("id", r.id);
                o.number_always("ttl", r.ttl);
                o.number_always("granted-ttl", r.granted_ttl);
                match r.keys.is_empty() {
                    true => o.null("keys"),
                    false => o.list("keys", &r.keys, |out, key| json::bytes(out, key)),
                }
            }
            Output::Leases(r) => {
                header_members(o, r.header);
                o.list_always("leases", &r.leases, |out, lease| {
                    json::object(out, |o| o.number_always("id", lease.id));
                });
            }
            Output::Alarm(r) => {
                header(o, r.header);
                o.list("alarms", &r.alarms, |out, alarm| {
                    json::object(out, |o| {
                        o.number("memberID", alarm.member_id);
                        o.number("alarm", alarm.alarm);
                    });
                });
            }
            Output::MemberAdd(r) => self.members(o, r.header, r.member.as_ref(), &r.members),
            Output::MemberChanged { list, .. } => self.members(o, list.header, None, &list.members),
            Output::MemberList(r) => self.members(o, r.header, None, &r.members),
            Output::MoveLeader { response, .. } => header(o, response.header),
            Output::Downgrade { response, .. } => {
                header(o, response.header);
                o.text("version", &response.version);
            }
            Output::AuthStatus(r) => {
                header(o, r.header);
                o.flag("enabled", r.enabled);
                o.number("authRevision", r.auth_revision);
            }
            Output::RoleGet { response, .. } => {
                header(o, response.header);
                o.list("perm", &response.perm, |out, perm| {
                    json::object(out, |o| {
                        o.number("permType", perm.perm_type);
                        o.bytes("key", &perm.key);
                        o.bytes("range_end", &perm.range_end);
                    });
                });
            }
            Output::RoleList(r) => {
                header(o, r.header);
                o.list("roles", &r.roles, |out, name| json::text(out, name));
            }
            Output::UserGet { response, .. } => {
                header(o, response.header);
                o.list("roles", &response.roles, |out, name| json::text(out, name));
            }
            Output::UserList(r) => {
                header(o, r.header);
                o.list("users", &r.users, |out, name| json::text(out, name));
            }
            Output::Done { header: all, .. } => header(o, *all),
            Output::EndpointHealth(_) | Output::EndpointStatus(_) | Output::EndpointHashKv(_) => {
                unreachable!("endpoints are printed as an array")
            }
        }
    }

    fn members(&self, o: &mut Object<'_>, all: Header, added: Option<&Member>, members: &[Member]) {
        match self.hex {
            true => o.object("header", |o| hex_header_members(o, all)),
            false => header(o, all),
        }
        if let Some(added) = added {
            o.object("member", |o| self.member(o, added));
        }
        if self.hex || !members.is_empty() {
            o.list_always("members", members, |out, one| {
                json::object(out, |o| self.member(o, one))
            });
        }
    }

    fn member(&self, o: &mut Object<'_>, member: &Member) {
        match self.hex {
            true => o.text_always("ID", &format!("{:x}", member.id)),
            false => o.number("ID", member.id),
        }
        o.text("name", &member.name);
        o.list("peerURLs", &member.peer_urls, |out, url| json::text(out, url));
        o.list("clientURLs", &member.client_urls, |out, url| json::text(out, url));
        o.flag("isLearner", member.is_learner);
    }
}

/// Writes the header as a nested object. Lease responses have its fields inline instead.
fn header(o: &mut Object<'_>, header: Header) {
    if header.is_some() {
        o.object("header", |o| header_members(o, header));
    }
}

fn header_members(o: &mut Object<'_>, header: Header) {
    let header = header.unwrap_or_default();
    o.number("cluster_id", header.cluster_id);
    o.number("member_id", header.member_id);
    o.number("revision", header.revision);
    o.number("raft_term", header.raft_term);
    o.number("leader_id", header.leader_id);
}

fn hex_header_members(o: &mut Object<'_>, header: Header) {
    let header = header.unwrap_or_default();
    o.text_always("cluster_id", &format!("{:x}", header.cluster_id));
    o.text_always("member_id", &format!("{:x}", header.member_id));
    o.number("revision", header.revision);
    o.number("raft_term", header.raft_term);
    if header.leader_id != 0 {
        o.text_always("leader_id", &format!("{:x}", header.leader_id));
    }
}

fn kv(o: &mut Object<'_>, raw: &RawKeyValue) {
    let kv = decoded(raw);
    o.bytes("key", &kv.key);
    o.number("create_revision", kv.create_revision);
    o.number("mod_revision", kv.mod_revision);
    o.number("version", kv.version);
    o.bytes("value", &kv.value);
    o.number("lease", kv.lease);
}

fn kvs(o: &mut Object<'_>, name: &str, list: &[RawKeyValue], drain: Drain<'_>) {
    o.list(name, list, |out, one| {
        json::object(out, |o| kv(o, one));
        drain(out);
    });
}

fn range(o: &mut Object<'_>, r: &pb::RangeResponse, drain: Drain<'_>) {
    header(o, r.header);
    kvs(o, "kvs", &r.kvs, drain);
    o.flag("more", r.more);
    o.number("count", r.count);
}

fn put(o: &mut Object<'_>, r: &pb::PutResponse) {
    header(o, r.header);
    if let Some(previous) = &r.prev_kv {
        o.object("prev_kv", |o| kv(o, previous));
    }
}

fn del(o: &mut Object<'_>, r: &pb::DeleteRangeResponse, drain: Drain<'_>) {
    header(o, r.header);
    o.number("deleted", r.deleted);
    kvs(o, "prev_kvs", &r.prev_kvs, drain);
}

fn txn(o: &mut Object<'_>, r: &pb::TxnResponse, drain: Drain<'_>) {
    header(o, r.header);
    o.flag("succeeded", r.succeeded);
    o.list("responses", &r.responses, |out, op| {
        json::object(out, |o| o.object("Response", |o| op_response(o, op, drain)));
    });
}

fn op_response(o: &mut Object<'_>, op: &pb::ResponseOp, drain: Drain<'_>) {
    match &op.response {
        Some(Response::ResponseRange(r)) => o.object("response_range", |o| range(o, r, drain)),
        Some(Response::ResponsePut(r)) => o.object("response_put", |o| put(o, r)),
        Some(Response::ResponseDeleteRange(r)) => {
            o.object("response_delete_range", |o| del(o, r, drain));
        }
        Some(Response::ResponseTxn(r)) => o.object("response_txn", |o| txn(o, r, drain)),
        None => {}
    }
}

fn watch(o: &mut Object<'_>, r: &WatchResponse) {
    o.object("Header", |o| header_members(o, Some(r.header)));
    match r.events.is_empty() {
        true => o.null("Events"),
        false => o.list("Events", &r.events, |out, one| json::object(out, |o| event(o, one))),
    }
    o.number_always("CompactRevision", r.compact_revision);
    o.flag_always("Canceled", r.canceled);
    o.flag_always("Created", false);
    o.text_always("CancelReason", "");
}

fn event(o: &mut Object<'_>, event: &Event) {
    o.number("type", event.r#type);
    if let Some(current) = &event.kv {
        o.object("kv", |o| kv(o, current));
    }
    if let Some(previous) = &event.prev_kv {
        o.object("prev_kv", |o| kv(o, previous));
    }
}

fn status(o: &mut Object<'_>, r: &pb::StatusResponse) {
    header(o, r.header);
    o.text("version", &r.version);
    o.number("dbSize", r.db_size);
    o.number("leader", r.leader);
    o.number("raftIndex", r.raft_index);
    o.number("raftTerm", r.raft_term);
    o.number("raftAppliedIndex", r.raft_applied_index);
    o.list("errors", &r.errors, |out, error| json::text(out, error));
    o.number("dbSizeInUse", r.db_size_in_use);
    o.flag("isLearner", r.is_learner);
    o.text("storageVersion", &r.storage_version);
    o.number("dbSizeQuota", r.db_size_quota);
    if let Some(downgrade) = &r.downgrade_info {
        o.object("downgradeInfo", |o| {
            o.flag("enabled", downgrade.enabled);
            o.text("targetVersion", &downgrade.target_version);
        });
    }
}
