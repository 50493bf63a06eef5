//! Applies v2 requests. They come from clients with `--enable-v2`, and from members of etcd up to
//! 3.5 that publish their attributes.
//!
//! As in etcd, every member maintains the v2 store, whether or not it serves the v2 API. Membership
//! changes advance the store's index too.

use std::borrow::Borrow;

use api::{
    ids::MemberId,
    membershippb,
    method::V2Method,
    raftpb::{ConfChangeType, Entry},
};
use backend::Op;
use membership::{Change, V2Put};
use v2store::{Action, Compare, Error, Event, Store, Ttl, text};

use crate::{
    Context, Effect, Payload, Response, Shared, StateMachine, V2Request, cluster, outcome::Effects,
};

pub(crate) fn apply(
    shared: &Shared,
    request: &V2Request,
    context: Context,
    out: &mut Effects,
) -> Response {
    let path = text::from_bytes(&request.path);
    let is_bare_put = request.kind() == Some(V2Method::Put)
        && request.prev_exist.is_none()
        && request.prev_index == 0
        && request.prev_value.is_empty();
    let value = text::from_bytes(&request.val);
    let about_cluster = if is_bare_put { V2Put::read(&path, &value) } else { None };

    match about_cluster {
        Some(V2Put::Attributes { id, name, client_urls }) => {
            let attributes = membershippb::Attributes { name, client_urls };
            let set = membershippb::ClusterMemberAttrSetRequest {
                member_id: id.0,
                member_attributes: Some(attributes),
            };
            cluster::set_attributes(shared, set, out)
        }
        Some(V2Put::Version(ver)) => {
            cluster::set_version(shared, &membershippb::ClusterVersionSetRequest { ver }, out)
        }
        None => {
            // A request without a time has no client waiting on this member, but watchers may still
            // see its event.
            let now = if request.time != 0 { request.time } else { context.unix_ns };
            apply_to_store(&mut shared.v2_mut(), request, &path, &value, now, out)
        }
    }
}

fn apply_to_store(
    store: &mut Store,
    request: &V2Request,
    path: &str,
    value: &str,
    now: i64,
    out: &mut Effects,
) -> Response {
    let Some(result) = run(store, request, path, value, now) else {
        out.effects.push(Effect::UnknownRequest);
        return Response::Empty;
    };

    store.take_ops(&mut out.ops);
    result.map_or(Response::Empty, Response::V2)
}

type EventResult = Result<std::sync::Arc<Event>, Error>;

/// Runs a request on the store. Returns `Some(None)` if it has no response, and `None` if it is not
/// supported.
fn run(
    store: &mut Store,
    request: &V2Request,
    path: &str,
    value: &str,
    now: i64,
) -> Option<Option<EventResult>> {
    let path = v2store::clean(path);
    if path == "/0" || path.starts_with("/0/") {
        // The membership cannot be changed this way.
        return None;
    }

    let expire = (request.expiration != 0).then_some(request.expiration);
    let ttl = Ttl { expire, refresh: request.refresh == Some(true), now };
    let prev_value = text::from_bytes(&request.prev_value);
    let compare = Compare { value: &prev_value, index: request.prev_index };
    let compares = !compare.value.is_empty() || compare.index != 0;
    let dir = request.dir;

    let result = match request.kind()? {
        V2Method::Post => store.create(&path, dir, value, true, ttl),
        V2Method::Put => match request.prev_exist {
            Some(false) => store.create(&path, dir, value, false, ttl),
            Some(true) if !compares => store.update(&path, value, ttl),
            None if !compares => store.set(&path, dir, value, ttl),
            _ => store.compare_and_swap(&path, compare, value, ttl),
        },
        V2Method::Delete if compares => store.compare_and_delete(&path, compare, now),
        V2Method::Delete => store.delete(&path, dir, request.recursive, now),
        V2Method::QuorumGet => store.get(&path, request.recursive, now),
        V2Method::Sync => {
            store.expire(request.time, now);
            return Some(None);
        }
        V2Method::Get | V2Method::Head => return None,
    };
    Some(Some(result))
}

/// Records a membership change in the v2 store.
pub(crate) fn conf_changed(shared: &Shared, change: &Change, out: &mut Effects) {
    let mut store = shared.v2_mut();
    match change {
        Change::Add(new) => added(&mut store, new.id),
        Change::Update { id, .. } | Change::Promote(id) => updated(&mut store, *id),
        Change::Remove(id) => removed(&mut store, *id),
    }
    store.take_ops(&mut out.ops);
}

/// Records the addition of a member that the `members` bucket already has.
pub(crate) fn member_added(shared: &Shared, id: MemberId, out: &mut Effects) {
    let mut store = shared.v2_mut();
    added(&mut store, id);
    store.take_ops(&mut out.ops);
}

fn added(store: &mut Store, id: MemberId) {
    store.outside(Action::Create, &format!("/0/members/{id}/raftAttributes"));
}

fn updated(store: &mut Store, id: MemberId) {
    store.outside(Action::Update, &format!("/0/members/{id}/raftAttributes"));
}

fn removed(store: &mut Store, id: MemberId) {
    store.outside(Action::Delete, &format!("/0/members/{id}"));
    store.outside(Action::Create, &format!("/0/removed_members/{id}"));
}

/// Records a change of a member's attributes or of the cluster version.
pub(crate) fn cluster_changed(shared: &Shared, key: &str, out: &mut Effects) {
    let mut store = shared.v2_mut();
    store.outside(Action::Set, key);
    store.take_ops(&mut out.ops);
}

impl StateMachine {
    /// Initializes the v2 store of a backend that has no rows for it, such as one taken over from
    /// etcd. `saved` comes from the last `.snap` file, and `entries` bring it up to the applied
    /// index. Returns the rows, which must be stored before any other entry is applied.
    pub fn seed_v2(
        &mut self,
        saved: Option<Store>,
        entries: impl IntoIterator<Item = impl Borrow<Entry>>,
    ) -> Vec<Op> {
        let shared = self.shared();
        let mut store = shared.v2_mut();
        let mut ops = Vec::new();
        if store.is_stored() {
            return ops;
        }
        *store = saved.unwrap_or_default();
        for entry in entries {
            let entry: &Entry = entry.borrow();
            if entry.index > self.applied().0 {
                break;
            }
            replay(&mut store, entry);
        }
        if store.index() > 0 {
            store.take_ops(&mut ops);
        }
        ops
    }
}

/// Applies an entry only to the v2 store. The rest of the state already includes it.
fn replay(store: &mut Store, entry: &Entry) {
    match Payload::decode(entry) {
        Ok(Payload::ConfChange(change)) => {
            let id = MemberId(change.node_id);
            match change.r#type() {
                ConfChangeType::ConfChangeAddNode | ConfChangeType::ConfChangeAddLearnerNode => {
                    added(store, id);
                }
                ConfChangeType::ConfChangeUpdateNode => updated(store, id),
                ConfChangeType::ConfChangeRemoveNode => removed(store, id),
            }
        }

        Ok(Payload::V2(request)) => {
            let path = v2store::clean(&text::from_bytes(&request.path));
            let value = text::from_bytes(&request.val);
            if path.starts_with("/0/") {
                return store.outside(Action::Set, &path);
            }
            let _counted = run(store, &request, &path, &value, request.time);
        }

        Ok(Payload::Request(request)) if request.cluster_version_set.is_some() => {
            store.outside(Action::Set, "/0/version");
        }
        Ok(Payload::Request(request)) => {
            if let Some(set) = &request.cluster_member_attr_set {
                let id = MemberId(set.member_id);
                store.outside(Action::Set, &format!("/0/members/{id}/attributes"));
            }
        }

        Ok(Payload::Empty) | Err(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use api::raftpb::EntryType;

    use super::*;
    use crate::harness::Member;

    fn request(method: &'static str, path: &'static str) -> V2Request {
        let method = method.into();
        let path = path.into();
        V2Request { id: 7, method, path, val: "3.5.0".into(), ..V2Request::default() }
    }

    #[test]
    fn a_v2_store_from_etcd_is_replayed_up_to_the_applied_index() {
        let mut member = Member::new();
        let normal = EntryType::EntryNormal;
        member.entry(normal, request("PUT", "/1/saved").to_entry());
        let saved = member.shared.v2().save("{}");
        member.entry(normal, request("PUT", "/0/version").to_entry());
        member.entry(normal, request("POST", "/1/q").to_entry());
        member.entry(normal, request("DELETE", "/1/saved").to_entry());
        let whole = member.shared.v2().save("{}");
        let later = Entry {
            index: 99,
            data: request("PUT", "/1/later").to_entry().into(),
            ..Entry::default()
        };
        let since: Vec<Entry> = member.log[1..].iter().cloned().chain([later]).collect();

        *member.shared.v2_mut() = Store::new();
        let saved = Store::recover(saved.as_bytes()).unwrap();
        let ops = member.machine.seed_v2(Some(saved), &since);
        assert!(ops.len() > 3);
        assert_eq!(member.shared.v2().save("{}"), whole);
        // A second call does nothing.
        assert!(member.machine.seed_v2(None, &since).is_empty());
        assert_eq!(member.shared.v2().save("{}"), whole);
    }

    /// The expected bytes come from etcd's encoder.
    #[test]
    fn an_entry_is_encoded_as_etcd_does() {
        let mut put = request("PUT", "/1/a");
        put.prev_exist = Some(true);
        put.expiration = 5;
        assert_eq!(
            put.to_entry(),
            b"\x08\x07\x12\x03PUT\x1a\x04/1/a\x22\x053.5.0\x28\x00\x32\x00\x38\x00\x40\x01\x48\x05\
              \x50\x00\x58\x00\x60\x00\x68\x00\x70\x00\x78\x00\x80\x01\x00"
        );
        let any = V2Request { val: b"\xff\x00"[..].into(), ..request("PUT", "/1/a") };
        let entry = Entry { data: any.to_entry().into(), ..Entry::default() };
        assert!(matches!(Payload::decode(&entry), Ok(Payload::V2(v2)) if v2 == any));
    }
}
