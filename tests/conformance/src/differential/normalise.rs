//! Removes the parts of a response that may differ between two correct servers: IDs, terms,
//! addresses, and any order that etcd leaves unspecified.

use api::{
    etcdserverpb::{
        self as pb, range_request::SortTarget, request_op::Request, response_op::Response,
    },
    kv::{KeyValue, RawKeyValue},
};

use super::op::{Op, Outcome, Watched};
use crate::client::decode_one;

/// The values that a server puts into its response headers.
#[derive(Clone, Copy, Debug)]
pub struct Identity {
    pub cluster_id: u64,
    pub member_id: u64,
    /// The term does not change during a run.
    pub raft_term: u64,
}

/// The placeholder for a server's own IDs and term.
const OWN: u64 = 1;

impl Identity {
    /// Makes the response to `op` comparable.
    pub fn normalise(&self, op: &Op, response: &mut Outcome) {
        match response {
            Outcome::Range(response) => {
                self.header(&mut response.header);
                if let Op::Range(request) | Op::RangeStream(request) = op {
                    settle_ties(request, response);
                }
            }
            Outcome::Put(response) => self.header(&mut response.header),
            Outcome::DeleteRange(response) => self.header(&mut response.header),
            Outcome::Txn(response) => {
                self.header(&mut response.header);
                if let Op::Txn(request) = op {
                    for_each_range(request, response, &mut settle_ties);
                }
            }
            Outcome::Compact(response) => self.header(&mut response.header),
            Outcome::LeaseGrant(response) => self.header(&mut response.header),
            Outcome::LeaseRevoke(response) => self.header(&mut response.header),
            Outcome::LeaseKeepAlive(response) => self.header(&mut response.header),
            Outcome::LeaseTimeToLive(response) => {
                self.header(&mut response.header);
                response.keys.sort();
            }
            Outcome::LeaseLeases(response) => {
                self.header(&mut response.header);
                // They are ordered by remaining TTL, which can have ties.
                response.leases.sort_by_key(|lease| lease.id);
            }
            Outcome::MemberList(response) => {
                self.header(&mut response.header);
                response.members.iter_mut().for_each(|member| self.member(member));
            }
            Outcome::Alarm(response) => self.header(&mut response.header),
            Outcome::HashKv(response) => self.header(&mut response.header),
            Outcome::Watched(watched) => self.watched(watched),
            Outcome::Gathered(all) => {
                all.iter_mut().for_each(|(_, watched)| self.watched(watched));
            }
            Outcome::Nothing | Outcome::Error(_) => {}
        }
    }

    /// Replaces the server's own IDs and term. A wrong or missing ID stays, so that it shows as a
    /// difference.
    fn header(&self, header: &mut Option<pb::ResponseHeader>) {
        let Some(header) = header else { return };
        for (field, own) in [
            (&mut header.cluster_id, self.cluster_id),
            (&mut header.member_id, self.member_id),
            (&mut header.raft_term, self.raft_term),
        ] {
            if *field == own {
                *field = OWN;
            }
        }
    }

    fn member(&self, member: &mut pb::Member) {
        if member.id == self.member_id {
            member.id = OWN;
        }
        for url in member.peer_urls.iter_mut().chain(&mut member.client_urls) {
            if let Some((address, _port)) = url.rsplit_once(':') {
                *url = format!("{address}:port");
            }
        }
    }

    fn watched(&self, watched: &mut Watched) {
        for response in watched.created.iter_mut().chain(&mut watched.cancelled) {
            self.header(&mut response.header);
        }
    }
}

/// Calls `visit` for every range of a transaction's executed branches, with its request.
pub fn for_each_range(
    request: &pb::TxnRequest,
    response: &mut pb::TxnResponse,
    visit: &mut impl FnMut(&pb::RangeRequest, &mut pb::RangeResponse),
) {
    let requests = if response.succeeded { &request.success } else { &request.failure };
    for (request, response) in requests.iter().zip(&mut response.responses) {
        match (&request.request, &mut response.response) {
            (Some(Request::RequestRange(request)), Some(Response::ResponseRange(response))) => {
                visit(request, response);
            }
            (Some(Request::RequestTxn(request)), Some(Response::ResponseTxn(response))) => {
                for_each_range(request, response, visit);
            }
            _ => {}
        }
    }
}

/// Sorts ties in the sort target by key, because etcd's sort is not stable. If the limit cuts
/// through a group of ties, any subset of it is correct, so only its size and sort target are kept.
pub fn settle_ties(request: &pb::RangeRequest, response: &mut pb::RangeResponse) {
    let Ok(target) = SortTarget::try_from(request.sort_target) else { return };
    if target == SortTarget::Key {
        return;
    }
    let blank = request.keys_only && target == SortTarget::Value;
    let mut kvs: Vec<KeyValue> = response.kvs.iter().map(decode_one).collect();
    // With `keys_only`, the values are missing, so all keys have to count as ties.
    let equal = |a: &KeyValue, b: &KeyValue| match target {
        SortTarget::Value => blank || a.value == b.value,
        SortTarget::Version => a.version == b.version,
        SortTarget::Create => a.create_revision == b.create_revision,
        SortTarget::Mod => a.mod_revision == b.mod_revision,
        SortTarget::Key => false,
    };
    let mut groups: Vec<&mut [KeyValue]> = kvs.chunk_by_mut(equal).collect();
    let last = groups.len().saturating_sub(1);
    for (i, group) in groups.iter_mut().enumerate() {
        if i == last && response.more {
            group.iter_mut().for_each(|kv| keep_target_only(kv, target));
        } else {
            group.sort_by(|a, b| a.key.cmp(&b.key));
        }
    }
    response.kvs = kvs.iter().map(KeyValue::to_raw).collect::<Vec<RawKeyValue>>();
}

fn keep_target_only(kv: &mut KeyValue, target: SortTarget) {
    let whole = std::mem::take(kv);
    match target {
        SortTarget::Value => kv.value = whole.value,
        SortTarget::Version => kv.version = whole.version,
        SortTarget::Create => kv.create_revision = whole.create_revision,
        SortTarget::Mod => kv.mod_revision = whole.mod_revision,
        SortTarget::Key => kv.key = whole.key,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kv(key: &'static str, version: i64) -> KeyValue {
        KeyValue { key: key.into(), version, ..Default::default() }
    }

    fn settled(kvs: &[KeyValue], more: bool) -> Vec<KeyValue> {
        let sort_target = SortTarget::Version as i32;
        let request = pb::RangeRequest { sort_target, ..Default::default() };
        let kvs = kvs.iter().map(KeyValue::to_raw).collect();
        let mut response = pb::RangeResponse { kvs, more, ..Default::default() };
        settle_ties(&request, &mut response);
        response.kvs.iter().map(decode_one).collect()
    }

    #[test]
    fn ties_are_ordered_by_key() {
        let kvs = [kv("b", 1), kv("a", 1), kv("d", 2), kv("c", 2)];
        assert_eq!(settled(&kvs, false), [kv("a", 1), kv("b", 1), kv("c", 2), kv("d", 2)]);
    }

    #[test]
    fn groups_keep_their_order() {
        let kvs = [kv("z", 2), kv("a", 1)];
        assert_eq!(settled(&kvs, false), kvs);
    }

    #[test]
    fn a_group_cut_by_the_limit_is_only_counted() {
        let kvs = [kv("b", 1), kv("a", 1), kv("d", 2)];
        assert_eq!(settled(&kvs, true), [kv("a", 1), kv("b", 1), kv("", 2)]);
    }
}
