//! Picks the keys and names out of requests. Only what is listed here can reach the audit log.

use api::{
    etcdserverpb::{
        InternalRaftRequest, PutRequest, TxnRequest, TxnResponse, alarm_request::AlarmAction,
        request_op::Request, response_op::Response,
    },
    event::{Changes, EventKind},
};
use bytes::Bytes;
use go_text::escape::{Part, unescape};

use crate::calls::{CallRequest, Details, KeyOp, KeyUse, Record, ResponseSummary};

/// Returns a use of keys outside of a transaction's branches.
pub(crate) fn key_use(op: KeyOp, key: &Bytes, range_end: &Bytes) -> KeyUse {
    KeyUse { op, key: key.clone(), range_end: range_end.clone(), ..KeyUse::default() }
}

pub(crate) fn of_put(put: &PutRequest) -> KeyUse {
    KeyUse { lease: put.lease, ..key_use(KeyOp::Put, &put.key, &Bytes::new()) }
}

/// Adds the keys in all branches of a transaction, which is at `place` in the outermost one.
pub(crate) fn of_txn(txn: &TxnRequest, place: &[(bool, usize)], keys: &mut Vec<KeyUse>) {
    let compared = txn.compare.iter().map(|it| key_use(KeyOp::Compare, &it.key, &it.range_end));
    keys.extend(compared.map(|it| KeyUse { place: place.to_vec(), ..it }));
    for (ops, branch) in [(&txn.success, true), (&txn.failure, false)] {
        for (position, op) in ops.iter().enumerate() {
            let place = [place, &[(branch, position)]].concat();
            let used = match &op.request {
                Some(Request::RequestRange(it)) => key_use(KeyOp::Get, &it.key, &it.range_end),
                Some(Request::RequestPut(it)) => of_put(it),
                Some(Request::RequestDeleteRange(it)) => {
                    key_use(KeyOp::Delete, &it.key, &it.range_end)
                }
                Some(Request::RequestTxn(inner)) => {
                    of_txn(inner, &place, keys);
                    continue;
                }
                None => continue,
            };
            keys.push(KeyUse { place, ..used });
        }
    }
}

/// Removes the keys in the branches that a transaction did not take, and notes what its deletions
/// did.
pub(crate) fn keep_taken(keys: &mut Vec<KeyUse>, response: &TxnResponse) {
    keys.retain_mut(|used| {
        let mut txn = response;
        for (branch, position) in std::mem::take(&mut used.place) {
            if txn.succeeded != branch {
                return false;
            }
            match txn.responses.get(position).and_then(|op| op.response.as_ref()) {
                Some(Response::ResponseTxn(inner)) => txn = inner,
                Some(Response::ResponseDeleteRange(it)) => used.deleted = Some(it.deleted),
                _ => break,
            }
        }
        true
    });
}

/// Adds the keys that a revision has changed, and counts the deleted ones.
pub(crate) fn of_changes(changes: &Changes, details: &mut Details) {
    details.revision = changes.revision;
    for event in changes.events.iter() {
        let is_deleted = event.kind == EventKind::Delete;
        details.deleted += i64::from(is_deleted);
        let op = if is_deleted { KeyOp::Delete } else { KeyOp::Put };
        details.keys.push(key_use(op, &event.key, &Bytes::new()));
    }
    if let Some(rest) = &changes.unlisted {
        let key = rest.lowest.clone().into();
        let end = [&rest.highest[..], &[0]].concat().into();
        details.deleted += rest.count as i64;
        details.keys.push(KeyUse {
            deleted: Some(rest.count as i64),
            ..key_use(KeyOp::Delete, &key, &end)
        });
    }
}

/// Returns the keys of a request that was served without a proposal.
pub(super) fn of_read(call: &Record) -> Vec<KeyUse> {
    let mut keys = Vec::new();
    match call.request() {
        Some(CallRequest::Range(range)) => {
            keys.push(key_use(KeyOp::Get, &range.key, &range.range_end))
        }
        Some(CallRequest::Reads(txn)) => {
            of_txn(txn, &[], &mut keys);
            // A transaction with a nested one is never served as a read.
            if let Some(ResponseSummary { succeeded, .. }) = call.response {
                keep_taken(&mut keys, &TxnResponse { succeeded, ..TxnResponse::default() });
            }
        }
        Some(CallRequest::Proposal(_)) | None => {}
    }
    keys
}

/// Returns the key that a URL path of the v2 API names. Any other path is added to `details`.
pub(super) fn of_v2(path: &[u8], details: &mut Details) -> Vec<KeyUse> {
    let path = unescape(path, Part::Path).unwrap_or_else(|_| path.to_vec());
    let path = String::from_utf8_lossy(&path);
    let Some(key) = path.strip_prefix("/v2/keys") else {
        details.name("path", path);
        return Vec::new();
    };
    // A key may be a directory, so the request can affect everything below it.
    let key = go_text::path::clean(&format!("/{key}"));
    let end = api::range::prefix_end(format!("{}/", key.trim_end_matches('/')).as_bytes());
    vec![key_use(KeyOp::Request, &key.into(), &end)]
}

/// Adds the names in a request other than a put, a deletion or a transaction.
pub(crate) fn of_other(request: &InternalRaftRequest, details: &mut Details) {
    macro_rules! names {
        ($($request:ident: $($field:ident as $label:literal),+;)*) => {$(
            if let Some(it) = &request.$request {
                $(details.name($label, &it.$field);)+
            }
        )*};
    }

    names! {
        compaction: revision as "compact_revision";
        auth_user_add: name as "user";
        auth_user_delete: name as "user";
        auth_user_get: name as "user";
        auth_user_change_password: name as "user";
        auth_user_grant_role: user as "user", role as "role";
        auth_user_revoke_role: name as "user", role as "role";
        auth_role_add: name as "role";
        auth_role_delete: role as "role";
        auth_role_get: role as "role";
        auth_role_grant_permission: name as "role";
        auth_role_revoke_permission: role as "role";
    }

    let granted = request.lease_grant.as_ref().map(|it| it.id);
    if let Some(id) = granted.or(request.lease_revoke.as_ref().map(|it| it.id)) {
        details.name("lease", format!("{id:x}"));
    }

    if let Some(it) = request.auth_role_grant_permission.as_ref().and_then(|it| it.perm.as_ref()) {
        details.name("permission", it.perm_type().as_str_name());
        details.keys.push(key_use(KeyOp::Permission, &it.key, &it.range_end));
    }
    if let Some(it) = &request.auth_role_revoke_permission {
        details.keys.push(key_use(KeyOp::Permission, &it.key, &it.range_end));
    }

    if let Some(set) = &request.set_quota {
        let quota = set.quota.clone().unwrap_or_default();
        details.name("prefix", String::from_utf8_lossy(&quota.pattern));
        details.name("limit", if set.remove { "removed".into() } else { quota.limit.to_string() });
    } else if let Some(alarm) = request.alarm.as_ref().filter(|_| request.set_autopilot.is_none()) {
        details.is_read = alarm.action() == AlarmAction::Get;
        details.name("action", alarm.action().as_str_name());
        details.name("alarm", alarm.alarm().as_str_name());
    }
}
