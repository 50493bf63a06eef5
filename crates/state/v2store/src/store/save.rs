//! Converts the store to and from the JSON that etcd keeps in `.snap` files and sends with
//! snapshots.
//!
//! The `membership` crate encodes and decodes the node `/0`, which holds the members.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::{
    Action, Event, HISTORY_MAX, NodeView, Stats, Store,
    history::History,
    text,
    tree::{Content, KEYS, Node, NodeId, ROOT},
};

/// Go's zero time, which means that a node never expires.
const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("the v2 store of a snapshot cannot be read: {0}")]
    Json(#[from] serde_json::Error),
    #[error("the v2 store of a snapshot is corrupt: {0}")]
    Corrupt(&'static str),
}

#[derive(Deserialize)]
struct StoreJson<'a> {
    #[serde(rename = "Root", borrow)]
    root: NodeJson<'a>,
    #[serde(rename = "WatcherHub", default)]
    hub: Option<HubJson>,
    #[serde(rename = "CurrentIndex", default)]
    index: u64,
    #[serde(rename = "Stats", default)]
    stats: Option<Stats>,
}

/// A node whose children are parsed later, which avoids recursion.
#[derive(Deserialize)]
struct NodeJson<'a> {
    #[serde(rename = "CreatedIndex", default)]
    created_index: u64,
    #[serde(rename = "ModifiedIndex", default)]
    modified_index: u64,
    #[serde(rename = "ExpireTime", default, borrow)]
    expire_time: Cow<'a, str>,
    #[serde(rename = "Value", default)]
    value: String,
    #[serde(rename = "Children", default, borrow)]
    children: Option<BTreeMap<String, &'a RawValue>>,
}

#[derive(Deserialize)]
struct HubJson {
    #[serde(rename = "EventHistory", default)]
    history: Option<HistoryJson>,
}

#[derive(Deserialize)]
struct HistoryJson {
    #[serde(rename = "Queue")]
    queue: QueueJson,
}

/// A ring buffer of events.
#[derive(Deserialize)]
struct QueueJson {
    #[serde(rename = "Events", default)]
    events: Option<Vec<Option<EventJson>>>,
    #[serde(rename = "Size", default)]
    size: usize,
    #[serde(rename = "Front", default)]
    front: usize,
}

#[derive(Deserialize)]
pub(crate) struct EventJson {
    action: Action,
    node: Option<ViewJson>,
    #[serde(rename = "prevNode")]
    prev: Option<ViewJson>,
    #[serde(default)]
    refresh: bool,
}

#[derive(Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[derive(Default)]
struct ViewJson {
    key: String,
    value: Option<String>,
    dir: bool,
    expiration: Option<String>,
    ttl: i64,
    modified_index: u64,
    created_index: u64,
}

impl From<ViewJson> for NodeView {
    fn from(view: ViewJson) -> NodeView {
        NodeView {
            key: view.key,
            value: view.value.map(Into::into),
            dir: view.dir,
            expiration: view.expiration.and_then(|time| text::parse_time(&time)),
            ttl: view.ttl,
            modified_index: view.modified_index,
            created_index: view.created_index,
        }
    }
}

impl EventJson {
    /// Returns `None` if the event has no node.
    pub(crate) fn into_event(self) -> Option<Event> {
        let node = NodeView::from(self.node?);
        let index = node.modified_index;
        let mut event = Event::new(self.action, node, index);
        event.prev = self.prev.map(Into::into);
        event.refresh = self.refresh;
        Some(event)
    }
}

impl Event {
    pub(crate) fn to_stored_json(&self) -> String {
        let mut json = self.to_json("", true);
        if self.refresh {
            json.pop();
            json.push_str(",\"refresh\":true}");
        }
        json
    }
}

impl Store {
    /// Encodes the store. `members` is the JSON of the node `/0`.
    pub fn save(&self, members: &str) -> String {
        let mut out = String::from("{\"Root\":");
        push_open(&mut out, "/", self.tree.node(ROOT));
        out.push_str("{\"0\":");
        out.push_str(members);
        self.push_nodes(&mut out);

        out.push_str(",\"WatcherHub\":{\"EventHistory\":{\"Queue\":{\"Events\":[");
        let mut size = 0;
        for event in self.history.from(0) {
            out.push_str(&event.to_stored_json());
            out.push(',');
            size += 1;
        }
        // etcd stores the whole ring, including its empty places.
        out.push_str(&"null,".repeat(HISTORY_MAX - size));
        out.pop();

        let back = size % HISTORY_MAX;
        let capacity = HISTORY_MAX;
        let start = self.history.start();
        let last = self.history.last();
        out.push_str(&format!(
            "],\"Size\":{size},\"Front\":0,\"Back\":{back},\"Capacity\":{capacity}}},\
             \"StartIndex\":{start},\"LastIndex\":{last}}}}},\"CurrentIndex\":{},\"Stats\":{},\
             \"CurrentVersion\":2}}",
            self.index,
            Stats { watchers: 0, ..self.stats() }.to_json()
        ));
        out
    }

    /// Writes the root's descendants and closes the root.
    fn push_nodes(&self, out: &mut String) {
        // The stack of open directories, each with its path and its remaining children.
        let mut open = vec![("/".to_owned(), self.tree.children_of(ROOT))];
        while let Some((above, left)) = open.last_mut() {
            let Some(id) = left.next() else {
                open.pop();
                out.push_str("}}");
                continue;
            };
            if !out.ends_with('{') {
                out.push(',');
            }
            let node = self.tree.node(id);
            let path = crate::path::child(above, &node.name);
            text::push_string(out, &node.name);
            out.push(':');
            push_open(out, &path, node);
            if node.is_dir() {
                out.push('{');
                open.push((path, self.tree.children_of(id)));
            } else {
                out.push_str("null}");
            }
        }
    }

    /// Decodes a store, except for `/0`. The next [`Store::take_ops`] returns all its rows.
    pub fn recover(json: &[u8]) -> Result<Store, RecoverError> {
        let read: StoreJson<'_> = serde_json::from_slice(json)?;
        let mut store = Store::new();
        store.index = read.index;
        if let Some(stats) = read.stats {
            store.gets.set(&stats);
            store.stats = stats;
        }

        let top = read.root.children.ok_or(RecoverError::Corrupt("the root is not a directory"))?;
        store.recover_nodes(top)?;

        let history = read.hub.and_then(|hub| hub.history);
        if let Some(HistoryJson { queue }) = history {
            store.recover_history(queue)?;
        }
        Ok(store)
    }

    /// Adds the root's children and all nodes below them. It keeps its own stack, because clients
    /// choose the depth of the tree.
    fn recover_nodes(&mut self, mut top: BTreeMap<String, &RawValue>) -> Result<(), RecoverError> {
        let mut left: Vec<(NodeId, String, &RawValue)> = Vec::new();
        let push = |left: &mut Vec<_>, id, children: BTreeMap<String, _>| {
            left.extend(children.into_iter().rev().map(|(name, raw)| (id, name, raw)));
        };

        top.remove("0");
        if let Some(keys) = top.remove("1") {
            let keys: NodeJson<'_> = serde_json::from_str(keys.get())?;
            push(&mut left, KEYS, keys.children.unwrap_or_default());
        }
        push(&mut left, ROOT, top);

        while let Some((parent, name, raw)) = left.pop() {
            if name.is_empty() || name.contains('/') {
                return Err(RecoverError::Corrupt("a node has an invalid name"));
            }
            let node: NodeJson<'_> = serde_json::from_str(raw.get())?;
            let content = match node.children.is_some() {
                true => Content::Dir(BTreeMap::new()),
                false => Content::File(node.value.into()),
            };

            let created_index = node.created_index;
            let modified_index = node.modified_index;
            let expire = text::parse_time(&node.expire_time);
            let made = Node { parent, name, created_index, modified_index, expire, content };
            let id = self.tree.next;
            self.tree.changed.insert(id);
            self.tree.put(id, made);
            push(&mut left, id, node.children.unwrap_or_default());
        }
        Ok(())
    }

    fn recover_history(&mut self, queue: QueueJson) -> Result<(), RecoverError> {
        let mut events = queue.events.unwrap_or_default();
        if queue.size > events.len() || queue.size > HISTORY_MAX || queue.front > events.len() {
            return Err(RecoverError::Corrupt("the size of the history exceeds its capacity"));
        }
        events.rotate_left(queue.front);
        events.truncate(queue.size);
        for event in events {
            let event = event.and_then(EventJson::into_event);
            let event = event.ok_or(RecoverError::Corrupt("an event is missing"))?;
            self.add_to_history(event).map_err(RecoverError::Corrupt)?;
        }
        if self.history.last() != self.index {
            // The history lacks the latest changes. It is discarded, so that watchers do not
            // silently miss them.
            self.history = History::default();
        }
        Ok(())
    }

    /// Appends a decoded event to the history, and rejects a gap.
    pub(crate) fn add_to_history(&mut self, event: Event) -> Result<(), &'static str> {
        let last = self.history.last();
        if event.node.modified_index == 0 || (last != 0 && event.node.modified_index != last + 1) {
            return Err("the history has a gap");
        }
        self.history.add(Arc::new(event));
        Ok(())
    }
}

/// Writes the fields of a node that precede its children.
fn push_open(out: &mut String, path: &str, node: &Node) {
    out.push_str("{\"Path\":");
    text::push_string(out, path);
    out.push_str(&format!(
        ",\"CreatedIndex\":{},\"ModifiedIndex\":{},\"ExpireTime\":\"{}\",\"Value\":",
        node.created_index,
        node.modified_index,
        node.expire.map_or_else(|| ZERO_TIME.to_owned(), text::time),
    ));
    text::push_string(out, node.value());
    out.push_str(",\"Children\":");
}
