//! Derives the membership from a Raft snapshot and the WAL entries after it.
//!
//! Up to 3.5, etcd reads its members from there and only writes the `members` and `members_removed`
//! buckets, so the buckets are often stale: a restore by 3.4 keeps the former members in them,
//! 3.5.1 to 3.5.19 do not record the promotion of a learner, and in 3.4 they run ahead of the
//! consistent index.

use api::{
    error::Error,
    ids::MemberId,
    membershippb::ClusterMemberAttrSetRequest,
    method::V2Method,
    raftpb::{ConfChange, Entry, EntryType, Snapshot},
};
use backend::{Bucket, Op, schema};
use prost::Message;

use super::v2store;
use crate::{Change, Invalid, Member, Membership, V2Put, json};

impl Membership {
    /// Returns the membership as of `snapshot`. Its conf state determines the voters and learners,
    /// as it does for Raft, and its v2 store has the URLs and names. `self`, which was read from
    /// the buckets, supplies only what the snapshot lacks.
    pub fn at_snapshot(&self, snapshot: &Snapshot) -> Membership {
        let mut derived = self.clone();
        if let Some((members, removed)) = v2store::read(&snapshot.data) {
            derived.members = members;
            derived.removed = removed;
        }
        let conf = snapshot.metadata.as_ref().and_then(|metadata| metadata.conf_state.as_ref());
        if let Some(conf) = conf.filter(|conf| !conf.voters.is_empty()) {
            let voters = conf.voters.iter().map(|id| (MemberId(*id), false));
            let learners = conf.learners.iter().map(|id| (MemberId(*id), true));
            let members = voters.chain(learners).map(|(id, is_learner)| {
                let known = derived.member(id).or(self.member(id)).cloned();
                (id, Member { id, is_learner, ..known.unwrap_or_default() })
            });
            derived.members = members.collect();
        }
        for member in derived.members.values_mut() {
            derived.removed.remove(&member.id);
            // etcd's restore writes the names to the bucket only.
            if let Some(stored) = self.member(member.id).filter(|_| !member.is_started()) {
                member.name.clone_from(&stored.name);
            }
        }
        derived
    }

    /// Applies a committed entry to the membership. An entry that was rejected when it was applied
    /// has no effect here either. The learner limit may have been higher at that time, so
    /// `was_admitted` returns whether a learner above the current limit was accepted.
    pub fn replay(&mut self, entry: &Entry, was_admitted: impl Fn(MemberId) -> bool) {
        let unused = &mut Vec::new();
        if entry.r#type != EntryType::EntryConfChange as i32 {
            if let Some((id, name, client_urls)) = published(&entry.data) {
                self.set_attributes(id, &name, &client_urls, unused);
            }
            return;
        }
        let Ok(change) = ConfChange::decode(&entry.data[..]) else { return };
        let id = MemberId(change.node_id);
        match self.validate(&change) {
            Ok(valid) => self.apply(&valid, unused),
            Err(Invalid::Refused(Error::TooManyLearners)) if was_admitted(id) => {
                if let Ok(learner) = json::member_from_json(&change.context) {
                    self.apply(&Change::Add(Member { id, ..learner }), unused);
                }
            }
            Err(_) => {}
        }
    }

    /// Returns the operations that change a backend from the membership `stored` to this one.
    pub fn corrections(&self, stored: &Membership) -> Vec<Op> {
        let mut ops = Vec::new();
        let former = stored.members.keys().filter(|id| !self.members.contains_key(id));
        ops.extend(former.map(|id| schema::members::delete(*id)));
        for member in self.members().filter(|member| stored.member(member.id) != Some(member)) {
            self.store(member.id, &mut ops);
        }
        ops.extend(
            stored.removed.difference(&self.removed).map(|id| Op::Delete {
                bucket: Bucket::MembersRemoved,
                key: id.to_string().into(),
            }),
        );
        let unrecorded = self.removed.difference(&stored.removed);
        ops.extend(unrecorded.map(|id| schema::members_removed::put(*id)));
        if !ops.is_empty() {
            ops.push(self.conf_state_op());
        }
        ops
    }
}

/// The fields of `InternalRaftRequest` in which a member publishes its name and client URLs.
#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(message, optional, tag = "2")]
    v2: Option<V2Request>,
    #[prost(message, optional, tag = "1301")]
    attributes: Option<ClusterMemberAttrSetRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct V2Request {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    path: String,
    #[prost(string, tag = "4")]
    value: String,
}

/// Returns the member, name and client URLs that a normal entry publishes, if it does.
fn published(data: &[u8]) -> Option<(MemberId, String, Vec<String>)> {
    let v2 = match Request::decode(data) {
        Ok(Request { attributes: Some(set), .. }) => {
            let attributes = set.member_attributes.unwrap_or_default();
            return Some((MemberId(set.member_id), attributes.name, attributes.client_urls));
        }
        Ok(request) => request.v2?,
        // Up to 3.5, a v2 request is not wrapped in an `InternalRaftRequest`.
        Err(_) => V2Request::decode(data).ok()?,
    };
    if V2Method::find(v2.method.as_bytes()) != Some(V2Method::Put) {
        return None;
    }
    match V2Put::read(&v2.path, &v2.value)? {
        V2Put::Attributes { id, name, client_urls } => Some((id, name, client_urls)),
        V2Put::Version(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use api::{
        ids::ClusterId,
        raftpb::{ConfChangeType, SnapshotMetadata},
    };
    use backend::{Backend, mem::MemBackend};

    use super::*;

    fn member(id: u64, is_learner: bool) -> Member {
        let name = format!("m{id}");
        let peer_urls = vec![format!("http://m{id}:2380")];
        Member { id: MemberId(id), name, peer_urls, is_learner, client_urls: Vec::new() }
    }

    fn cluster(members: &[(u64, bool)], removed: &[u64]) -> Membership {
        let members = members.iter().map(|(id, is_learner)| member(*id, *is_learner));
        let mut cluster = Membership::from_members(ClusterId(1), 1, members);
        cluster.removed.extend(removed.iter().copied().map(MemberId));
        cluster
    }

    fn snapshot(of: &Membership, data: Vec<u8>) -> Snapshot {
        let metadata = SnapshotMetadata { conf_state: Some(of.conf_state()), index: 9, term: 2 };
        Snapshot { data: data.into(), metadata: Some(metadata) }
    }

    #[test]
    fn corrections_turn_stale_buckets_into_the_members_of_the_snapshot() {
        let stale = cluster(&[(1, false), (2, true), (7, false)], &[3, 8]);
        let actual = cluster(&[(1, false), (2, false), (3, true)], &[9]);
        let backend = MemBackend::new();
        let mut ops = Vec::new();
        stale.store_all(&mut ops);
        let snapshot = snapshot(&actual, actual.to_v2_store());
        ops.extend(stale.at_snapshot(&snapshot).corrections(&stale));
        backend.commit(&ops).unwrap();
        let loaded = Membership::load(&*backend.read().unwrap(), ClusterId(1), 1).unwrap();
        assert_eq!((&loaded.members, &loaded.removed), (&actual.members, &actual.removed));
        assert!(loaded.at_snapshot(&snapshot).corrections(&loaded).is_empty());
    }

    #[test]
    fn without_a_v2_store_the_conf_state_selects_from_the_buckets() {
        let stale = cluster(&[(1, false), (2, true), (7, false)], &[2, 8]);
        let actual = cluster(&[(1, false), (2, false)], &[8]);
        for data in [&b""[..], b"{}", b"not JSON"] {
            let derived = stale.at_snapshot(&snapshot(&actual, data.to_vec()));
            assert_eq!((&derived.members, &derived.removed), (&actual.members, &actual.removed));
        }
    }

    #[test]
    fn a_learner_above_the_limit_is_added_only_if_it_was_admitted() {
        let change = ConfChange {
            r#type: ConfChangeType::ConfChangeAddLearnerNode as i32,
            node_id: 3,
            context: json::change_context(&member(3, true), false).into(),
            id: 0,
        };
        let entry = Entry {
            r#type: EntryType::EntryConfChange as i32,
            data: change.encode_to_vec().into(),
            ..Entry::default()
        };
        for was_admitted in [false, true] {
            let mut members = cluster(&[(1, false), (2, true)], &[]);
            members.replay(&entry, |_| was_admitted);
            assert_eq!(members.member(MemberId(3)).is_some(), was_admitted);
        }
    }
}
