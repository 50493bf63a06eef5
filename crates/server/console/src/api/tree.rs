//! One page of the children of a prefix.

use key_view::{
    children::{Child, Children, SEPARATOR},
    decode::text,
    keyspace::count,
};
use serde_json::json;

use super::Call;
use crate::reply::{Reply, int, key, ok};

const CHILDREN_MAX: usize = 100;
/// A page ends early when its keys are this long in total.
const KEY_BYTES_MAX: usize = 128 << 10;

/// Lists the children whose keys begin with `prefix`, starting after the child `after`. Values are
/// not read, and the keys below a child are skipped.
pub(crate) async fn tree(call: &Call<'_>) -> Reply {
    let prefix = call.query.bytes("prefix").unwrap_or_default();
    let end = prefix.iter().rposition(|byte| *byte == SEPARATOR).map_or(0, |at| at + 1);
    let (parent, start) = prefix.split_at(end);
    let mut children = Children::matching(call, parent, start);
    if let Some(after) = call.query.bytes("after") {
        children = children.behind(&after);
    }

    let mut listed = Vec::new();
    let mut bytes = 0;
    let mut has_more = false;
    while let Some(child) = children.next().await? {
        has_more = listed.len() == CHILDREN_MAX || bytes > KEY_BYTES_MAX;
        if has_more {
            break;
        }

        let (Child::Prefix(name) | Child::Key { name, .. }) = &child;
        let whole = [parent, name].concat();
        bytes += whole.len();
        let mut entry = json!({ "name": text::key(name), "key": key(&whole) });
        match child {
            Child::Key { kv, .. } => entry["mod_revision"] = int(kv.mod_revision),
            Child::Prefix(_) => {
                entry["count"] = match children.take_below().count() {
                    Some(count) => count.into(),
                    None => count(call, &whole, 0).await?.into(),
                };
            }
        }
        listed.push(entry);
    }

    let revision = children.revision();
    let total = count(call, &prefix, 0).await?;
    ok(
        &json!({ "revision": int(revision), "count": total, "children": listed, "has_more": has_more }),
    )
}
