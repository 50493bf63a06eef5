//! Decodes the values that kube-apiserver stores: protobuf objects in an envelope, JSON, and
//! encrypted values.
//!
//! The envelope is the four bytes `k8s\0`, followed by a message with the object's type, its bytes
//! and their encoding.

use super::{
    dump, json,
    node::{Node, sorted},
    object::{members, nested, part, text},
    schema::SCHEMA,
    wire::is_message,
};

const MAGIC: &[u8] = b"k8s\0";
/// The prefix of an encrypted value. The provider, version and key name follow, each terminated by
/// `:`.
const ENCRYPTED: &[u8] = b"k8s:enc:";
/// The message that holds the metadata of an object.
const METADATA: &str = "meta/v1.ObjectMeta";
/// An annotation that holds a copy of the whole object.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Decodes an object in an envelope. Also returns the reason if it was not decoded completely.
/// Returns `None` if the value has no envelope.
pub(super) fn enveloped(value: &[u8], depth: usize) -> Option<(Node, Option<String>)> {
    let message = value.strip_prefix(MAGIC)?;
    let type_meta = part(message, 1).unwrap_or_default();
    let raw = part(message, 2).unwrap_or_default();
    let word = |number| part(type_meta, number).map(text).unwrap_or_default();
    let api_version = word(1);
    let kind = word(2);
    let encoding = part(message, 3).map(text).unwrap_or_default();
    let content = part(message, 4).map(text).unwrap_or_default();
    let mut all = Vec::new();
    for (name, value) in [("apiVersion", &api_version), ("kind", &kind)] {
        if !value.is_empty() {
            all.push((name.to_owned(), Node::text(value.as_str())));
        }
    }
    let plain = encoding.is_empty() && (content.is_empty() || content.ends_with(".protobuf"));
    // A Secret keeps its type, so that its contents are hidden.
    let undecoded = || match dump::message(message, depth) {
        Node::Map(fields) if kind == "Secret" => Node::Map([all.clone(), fields].concat()),
        node => node,
    };
    if !is_message(message) {
        return Some((undecoded(), Some("malformed Kubernetes envelope".to_owned())));
    }
    if !plain {
        if encoding.is_empty()
            && let Some(node) = json::read(raw)
        {
            return Some((node, None));
        }

        let note = format!("content type {content:?}, encoding {encoding:?}: not decoded");
        return Some((undecoded(), Some(note)));
    }
    let Some(message) = SCHEMA.object(&api_version, &kind) else {
        if let Node::Map(mut fields) = dump::message(raw, depth) {
            // The first field of every stored kind is its metadata.
            let metadata = part(raw, 1).and_then(|bytes| nested(METADATA, bytes, depth));
            if let Some(metadata) = metadata.filter(|node| node.get("name").is_some()) {
                fields.retain(|(name, _)| *name != dump::name(1));
                all.push(("metadata".to_owned(), metadata));
            }
            all.extend(fields);
        }
        let note = format!("unknown type {api_version} {kind}: fields are shown by number");
        return Some((Node::Map(all), Some(note)));
    };
    all.extend(members(message, raw, depth));
    Some((sorted(all), None))
}

/// Decodes an embedded object (a `RawExtension`), which may be in an envelope, JSON or another
/// format.
pub(super) fn extension(bytes: &[u8], depth: usize) -> Node {
    if let Some((node, _)) = enveloped(bytes, depth) {
        return node;
    }
    match json::read(bytes) {
        Some(node) => node,
        None if is_message(bytes) => dump::message(bytes, depth),
        None => Node::Text(text(bytes)),
    }
}

/// Describes an encrypted value. Returns `None` if the value is not encrypted.
pub(super) fn encrypted(value: &[u8]) -> Option<String> {
    let rest = value.strip_prefix(ENCRYPTED)?;
    let mut words = rest.splitn(4, |byte| *byte == b':');
    let mut word = || words.next().map(|word| super::text::key(word).into_owned());
    let provider = word()?;
    let version = word()?;
    let key = word()?;
    let left = words.next().map_or(0, <[u8]>::len);
    Some(format!("encrypted by {provider} {version}, key {key}: {left} bytes"))
}

/// Returns whether a value has the `apiVersion` and `kind` of a Kubernetes object.
pub(super) fn is_object(node: &Node) -> bool {
    ["apiVersion", "kind"].iter().all(|name| node.get(name).is_some_and(|n| n.as_text().is_some()))
}

/// Replaces the values of a Secret with their sizes.
pub(super) fn hide_secret(node: &mut Node) {
    if node.get("kind").and_then(Node::as_text) != Some("Secret") {
        return;
    }
    if let Node::Map(members) = node {
        // A field that is shown by number may hold the values.
        let numbered = members.iter_mut().filter(|(name, _)| name.starts_with("field"));
        numbered.for_each(|(_, value)| *value = Node::text("(hidden)"));
    }
    for (name, encoded) in [("data", true), ("stringData", false)] {
        let Some(Node::Map(entries)) = node.get_mut(name) else { continue };
        for (_, value) in entries {
            let size = match value.as_text() {
                Some(text) if encoded => decoded_length(text),
                Some(text) => text.len(),
                None => 0,
            };
            *value = Node::text(format!("(hidden, {size} bytes)"));
        }
    }
    let annotations = node.get_mut("metadata").and_then(|meta| meta.get_mut("annotations"));
    if let Some(copy) = annotations.and_then(|all| all.get_mut(LAST_APPLIED)) {
        *copy = Node::text("(hidden)");
    }
}

/// Hides everything in a secret that is not known to be harmless, after [`hide_secret`]. Tools copy
/// whole secrets into annotations.
pub(super) fn hide_unknown(node: &mut Node) {
    let hide = |node: &mut Node| *node = Node::text("(hidden)");
    let Node::Map(members) = node else { return };
    for (name, value) in members {
        match (name.as_str(), value) {
            ("apiVersion" | "kind" | "type" | "immutable", _)
            | ("data" | "stringData", Node::Map(_)) => {}
            ("metadata", metadata) => match metadata.get_mut("annotations") {
                Some(Node::Map(all)) => all.iter_mut().for_each(|(_, value)| hide(value)),
                Some(other) => hide(other),
                None => {}
            },
            (_, other) => hide(other),
        }
    }
}

/// Returns the length of the data that a base64 string encodes.
fn decoded_length(text: &str) -> usize {
    text.trim_end_matches('=').len() * 3 / 4
}

pub(super) fn drop_managed_fields(node: &mut Node) {
    if let Some(Node::Map(members)) = node.get_mut("metadata") {
        members.retain(|(name, _)| name != "managedFields");
    }
}
