//! Searches the names of keys.

use api::{
    authpb::{Permission, permission::Type},
    error::Error as Etcd,
    etcdserverpb::RangeRequest,
    range::KeyRange,
};
use bytes::Bytes;
use key_view::keyspace::{Read, decoded, range_of};
use member_runtime::common::RpcError;
use serde_json::json;

use super::Call;
use crate::reply::{ApiError, Reply, key, ok};

const MATCHES_MAX: usize = 100;
/// One request makes at most this many reads, each of [`READ_KEYS_MAX`] keys.
const READS_MAX: usize = 40;
const READ_KEYS_MAX: i64 = 250;
/// A request also stops when the names that it has read, or those that match, reach these sizes.
const READ_BYTES_MAX: usize = 4 << 20;
const MATCH_BYTES_MAX: usize = 128 << 10;

/// The first key of a range, and its end, or `None` if it is unbounded.
type Span = (Bytes, Option<Bytes>);

fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

fn span(key: Bytes, range_end: Bytes) -> Span {
    match KeyRange::new(key, range_end) {
        KeyRange::Single(key) => (key.clone(), Some(successor(&key))),
        KeyRange::Span(start, end) => (start, Some(end)),
        KeyRange::From(start) => (start, None),
    }
}

/// Returns the parts of a prefix that the user may read, sorted by their start. They only select
/// what to read, because the member still checks each read.
fn readable(call: &Call<'_>, prefix: &[u8]) -> Vec<Span> {
    let (start, end) = range_of(prefix);
    let (start, end) = span(start, end);
    let Some(user) = call.viewer.user.as_deref().filter(|_| !call.viewer.is_admin) else {
        return vec![(start, end)];
    };
    let auth = call.state.handle.shared().auth();
    let roles = auth.user_get(user).unwrap_or_default();
    let permissions = roles.iter().flat_map(|role| auth.role_get(role).unwrap_or_default());
    let reads =
        |it: &Permission| [Type::Read as i32, Type::Readwrite as i32].contains(&it.perm_type);
    let within_prefix = |permission: Permission| {
        let (from, to) = span(permission.key, permission.range_end);
        let from = from.max(start.clone());
        let to = to.into_iter().chain(end.clone()).min();
        to.as_ref().is_none_or(|to| from < *to).then_some((from, to))
    };
    let mut spans: Vec<_> = permissions.filter(reads).filter_map(within_prefix).collect();
    spans.sort();
    spans
}

/// Lists the keys under `prefix` whose names contain `text` in any case, starting at the key
/// `from`. It reads no values, and only a bounded number of names. `next` in the response is where
/// to continue.
pub(crate) async fn search(call: &Call<'_>) -> Reply {
    let lowercase = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_lowercase();
    let text = call.query.bytes("text").filter(|text| !text.is_empty());
    let text = text.ok_or_else(|| ApiError::invalid("The parameter `text` is required."))?;
    let text = lowercase(&text);

    let spans = readable(call, &call.query.bytes("prefix").unwrap_or_default());
    if spans.is_empty() {
        return Err(RpcError::from(Etcd::PermissionDenied).into());
    }

    let mut from = Bytes::from(call.query.bytes("from").unwrap_or_default());
    let mut matches = Vec::new();
    let mut searched = 0;
    let mut next = None;
    let mut reads = 0;
    let mut read_bytes = 0;
    let mut match_bytes = 0;

    'spans: for (start, end) in spans {
        from = from.max(start);
        while end.as_ref().is_none_or(|end| from < *end) {
            if reads == READS_MAX || read_bytes > READ_BYTES_MAX {
                next = Some(key(&from));
                break 'spans;
            }

            reads += 1;
            let request = RangeRequest {
                key: from.clone(),
                range_end: end.clone().unwrap_or(Bytes::from_static(&[0])),
                limit: READ_KEYS_MAX,
                keys_only: true,
                ..RangeRequest::default()
            };
            let page = call.range(request).await?;

            for kv in decoded(&page)? {
                if matches.len() == MATCHES_MAX || match_bytes > MATCH_BYTES_MAX {
                    next = Some(key(&kv.key));
                    break 'spans;
                }
                from = successor(&kv.key);
                searched += 1;
                read_bytes += kv.key.len();
                if lowercase(&kv.key).contains(&text) {
                    match_bytes += kv.key.len();
                    matches.push(key(&kv.key));
                }
            }

            if !page.more {
                let Some(end) = &end else { break 'spans };
                from = end.clone();
            }
        }
    }

    ok(&json!({ "keys": matches, "searched": searched, "next": next }))
}
