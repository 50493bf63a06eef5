//! Events, which describe the result of a request and are the responses of the keys API.

use std::{fmt::Write as _, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::text;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    Get,
    Create,
    Set,
    Update,
    Delete,
    CompareAndSwap,
    CompareAndDelete,
    Expire,
}

impl Action {
    pub fn name(self) -> &'static str {
        match self {
            Action::Get => "get",
            Action::Create => "create",
            Action::Set => "set",
            Action::Update => "update",
            Action::Delete => "delete",
            Action::CompareAndSwap => "compareAndSwap",
            Action::CompareAndDelete => "compareAndDelete",
            Action::Expire => "expire",
        }
    }
}

/// A copy of a node without its children.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    /// The node's path.
    pub key: String,
    /// `None` for a directory.
    pub value: Option<Arc<str>>,
    pub dir: bool,
    pub expiration: Option<i64>,
    /// The seconds until the expiration, rounded up.
    pub ttl: i64,
    pub modified_index: u64,
    pub created_index: u64,
}

/// The result of a read or a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub action: Action,
    /// The node after the change.
    pub node: NodeView,
    /// The descendants that a read returns, each with its depth. They are in depth-first order, and
    /// siblings are sorted by name.
    pub below: Vec<(u32, NodeView)>,
    /// The node before the change.
    pub prev: Option<NodeView>,
    /// The store's index after this event.
    pub etcd_index: u64,
    /// Whether only the TTL was renewed. Watchers are not notified of that.
    pub refresh: bool,
}

impl Event {
    pub(crate) fn new(action: Action, node: NodeView, etcd_index: u64) -> Event {
        Event { action, node, below: Vec::new(), prev: None, etcd_index, refresh: false }
    }

    pub fn is_created(&self) -> bool {
        match self.action {
            Action::Create => true,
            Action::Set => self.prev.is_none(),
            _ => false,
        }
    }

    pub(crate) fn index(&self) -> u64 {
        self.node.modified_index
    }

    /// Returns the response body, without a trailing newline. `prefix` is stripped from paths.
    /// Unless `with_nodes` is set, the body has only the action.
    pub fn to_json(&self, prefix: &str, with_nodes: bool) -> String {
        let mut out = format!("{{\"action\":\"{}\"", self.action.name());
        if with_nodes {
            out.push_str(",\"node\":");
            self.push_nodes(&mut out, prefix);
            if let Some(prev) = &self.prev {
                out.push_str(",\"prevNode\":");
                push_open(&mut out, prev, prefix);
                push_close(&mut out, prev);
            }
        }
        out.push('}');
        out
    }

    fn push_nodes(&self, out: &mut String, prefix: &str) {
        out.reserve(
            self.below.iter().map(|(_, node)| node).chain([&self.node]).map(json_bytes).sum(),
        );
        push_open(out, &self.node, prefix);
        let mut open = vec![&self.node];

        for (depth, node) in &self.below {
            let depth = *depth as usize;
            if open.len() == depth {
                // This is the first child of its directory.
                push_name(out, "nodes");
                out.push('[');
            }
            while open.len() > depth {
                push_close(out, open.pop().expect("longer than the depth"));
                out.push(if open.len() > depth { ']' } else { ',' });
            }

            push_open(out, node, prefix);
            open.push(node);
        }

        while let Some(node) = open.pop() {
            push_close(out, node);
            if !open.is_empty() {
                out.push(']');
            }
        }
    }
}

/// Estimates the size of a node's JSON, with the escapes of a value that is JSON itself.
fn json_bytes(node: &NodeView) -> usize {
    let value = node.value.as_deref().map_or(0, str::len);
    node.key.len() + value + value / 4 + 80
}

fn push_name(out: &mut String, name: &str) {
    if !out.ends_with('{') {
        out.push(',');
    }
    out.push('"');
    out.push_str(name);
    out.push_str("\":");
}

/// Writes the fields of a node that precede its children.
fn push_open(out: &mut String, node: &NodeView, prefix: &str) {
    out.push('{');
    let key = node.key.strip_prefix(prefix).unwrap_or(&node.key);
    if !key.is_empty() {
        push_name(out, "key");
        text::push_string(out, key);
    }
    if let Some(value) = &node.value {
        push_name(out, "value");
        text::push_string(out, value);
    }
    if node.dir {
        push_name(out, "dir");
        out.push_str("true");
    }
    if let Some(expiration) = node.expiration {
        push_name(out, "expiration");
        text::push_string(out, &text::time(expiration));
    }
    if node.ttl != 0 {
        push_name(out, "ttl");
        out.push_str(&node.ttl.to_string());
    }
}

/// Writes the fields of a node that follow its children.
fn push_close(out: &mut String, node: &NodeView) {
    for (name, index) in
        [("modifiedIndex", node.modified_index), ("createdIndex", node.created_index)]
    {
        if index != 0 {
            push_name(out, name);
            write!(out, "{index}").expect("writing to a string cannot fail");
        }
    }
    out.push('}');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(key: &str, value: Option<&str>) -> NodeView {
        NodeView {
            key: key.into(),
            value: value.map(Into::into),
            dir: value.is_none(),
            modified_index: 3,
            created_index: 2,
            ..NodeView::default()
        }
    }

    #[test]
    fn responses_match_etcds() {
        let mut event = Event::new(Action::Set, node("/1/a", Some("<v>")), 3);
        assert_eq!(
            event.to_json("/1", true),
            r#"{"action":"set","node":{"key":"/a","value":"\u003cv\u003e","modifiedIndex":3,"createdIndex":2}}"#
        );
        assert_eq!(event.to_json("/1", false), r#"{"action":"set"}"#);
        event.prev = Some(NodeView { expiration: Some(5), ttl: 4, ..node("/1/a", Some("")) });
        assert_eq!(
            event.to_json("/1", true),
            r#"{"action":"set","node":{"key":"/a","value":"\u003cv\u003e","modifiedIndex":3,"createdIndex":2},"prevNode":{"key":"/a","value":"","expiration":"1970-01-01T00:00:00.000000005Z","ttl":4,"modifiedIndex":3,"createdIndex":2}}"#
        );
    }

    #[test]
    fn listings_nest() {
        let mut root = node("/1", None);
        root.modified_index = 0;
        root.created_index = 0;
        let mut event = Event::new(Action::Get, root, 3);
        assert_eq!(event.to_json("/1", true), r#"{"action":"get","node":{"dir":true}}"#);
        let small = |key: &str, dir: bool| NodeView { key: key.into(), dir, ..NodeView::default() };
        event.below = vec![
            (1, small("/1/a", true)),
            (2, small("/1/a/b", true)),
            (3, small("/1/a/b/c", false)),
            (3, small("/1/a/b/d", false)),
            (1, small("/1/e", false)),
        ];
        assert_eq!(
            event.to_json("/1", true),
            concat!(
                r#"{"action":"get","node":{"dir":true,"nodes":[{"key":"/a","dir":true,"nodes":["#,
                r#"{"key":"/a/b","dir":true,"nodes":[{"key":"/a/b/c"},{"key":"/a/b/d"}]}]},"#,
                r#"{"key":"/e"}]}}"#
            )
        );
    }
}
