//! Decodes values for display. Kubernetes objects and JSON become YAML or JSON, text is unchanged,
//! other protobuf messages are shown by field number, and anything else is escaped. The output
//! never contains terminal control sequences from a value.
//!
//! **Architecture invariant:** decoding accepts any bytes, and its time and memory are bounded by
//! their length. Nesting and the size of decompressed values are limited.

mod cbor;
mod compressed;
mod dump;
pub mod json;
mod kubernetes;
pub mod node;
mod object;
pub mod paint;
pub mod print;
mod schema;
pub mod text;
mod wire;
pub mod yaml;

use api::kv::KeyValue;
use go_text::quote::quote;
use memchr::memmem;

use node::Node;
use paint::Paint;

/// The output syntax of decoded values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    Yaml,
    Json,
}

/// The parts of an object that are hidden unless they are requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Show {
    /// The values of Secrets.
    pub secrets: bool,
    /// `metadata.managedFields`.
    pub managed_fields: bool,
}

/// The detected type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// A Kubernetes object, in any encoding.
    Kubernetes,
    /// Another JSON object or array.
    Json,
    /// Another protobuf message.
    Protobuf,
    /// Printable text.
    Text,
    /// An encrypted or corrupt value, which is described but not shown.
    Opaque,
    /// Anything else.
    Binary,
}

/// A value that was decoded as far as possible.
#[derive(Debug, PartialEq)]
pub struct Decoded {
    /// Why the value was not decoded completely. YAML output shows it as a comment.
    note: Option<String>,
    body: Body,
}

#[derive(Debug, PartialEq)]
enum Body {
    Tree(Node),
    /// Printable text.
    Text(String),
    Bytes(Vec<u8>),
}

/// Decodes a value, after decompressing it if kube-apiserver compressed it.
pub fn decode(value: &[u8], show: Show) -> Decoded {
    match compressed::unframed(value) {
        Ok(value) => decode_plain(&value, show),
        Err(why) => {
            opaque(format!("cannot decompress Kubernetes value of {} bytes: {why}", value.len()))
        }
    }
}

/// Returns whether a value is a Kubernetes object in any encoding, including an encrypted one.
pub fn is_kubernetes(value: &[u8]) -> bool {
    // Other JSON need not be parsed. The name of the member could only be hidden by an escape.
    let contains = |part: &str| memmem::find(value, part.as_bytes()).is_some();
    if value.starts_with(b"{") && !contains("apiVersion") && !contains("\\u") {
        return false;
    }
    matches!(decode(value, Show::default()).form(), Form::Kubernetes | Form::Opaque)
}

/// Describes a value without showing it.
fn opaque(note: String) -> Decoded {
    Decoded { note: Some(note), body: Body::Text(String::new()) }
}

fn decode_plain(value: &[u8], show: Show) -> Decoded {
    let (mut node, mut note) = if let Some(object) = kubernetes::enveloped(value, 0) {
        object
    } else if let Some(note) = kubernetes::encrypted(value) {
        return opaque(note);
    } else if value.starts_with(cbor::MAGIC) {
        match cbor::read(value) {
            Some(node) => (node, None),
            // It may contain a Secret.
            None if !show.secrets => {
                return opaque(format!("cannot decode CBOR value of {} bytes", value.len()));
            }
            None => return Decoded { note: None, body: Body::Bytes(value.to_vec()) },
        }
    } else if let Some(node) = object_of_json(value) {
        (node, None)
    } else if text::is_text(value) {
        let text = String::from_utf8_lossy(value).into_owned();
        return Decoded { note: None, body: Body::Text(text) };
    } else if wire::is_message(value) {
        (dump::message(value, 0), Some("protobuf message: fields are shown by number".to_owned()))
    } else {
        return Decoded { note: None, body: Body::Bytes(value.to_vec()) };
    };
    if kubernetes::is_object(&node) {
        if !show.secrets {
            kubernetes::hide_secret(&mut node);
        }
        if !show.managed_fields {
            kubernetes::drop_managed_fields(&mut node);
        }
    } else if note.is_none() && value.starts_with(b"k8s\0") {
        note = Some("Kubernetes object without apiVersion or kind".to_owned());
    }
    Decoded { note, body: Body::Tree(node) }
}

/// Parses a JSON object or array. A bare number or string is left to be shown as text.
fn object_of_json(value: &[u8]) -> Option<Node> {
    let first = value.iter().find(|byte| !byte.is_ascii_whitespace());
    if !first.is_some_and(|byte| b"{[".contains(byte)) {
        return None;
    }
    json::read(value)
}

impl Decoded {
    pub fn form(&self) -> Form {
        match &self.body {
            Body::Tree(node) if kubernetes::is_object(node) => Form::Kubernetes,
            Body::Tree(_) if self.note.is_some() => Form::Protobuf,
            Body::Tree(_) => Form::Json,
            Body::Text(_) if self.note.is_some() => Form::Opaque,
            Body::Text(_) => Form::Text,
            Body::Bytes(_) => Form::Binary,
        }
    }

    /// Returns the kind of a Kubernetes object.
    pub fn kind(&self) -> Option<&str> {
        match &self.body {
            Body::Tree(node) if kubernetes::is_object(node) => node.get("kind")?.as_text(),
            _ => None,
        }
    }

    /// Returns the entries of a Kubernetes object's `metadata.managedFields`, if they were decoded.
    pub fn managed_fields(&self) -> &[Node] {
        let Body::Tree(node) = &self.body else { return &[] };
        match node.get("metadata").and_then(|metadata| metadata.get("managedFields")) {
            Some(Node::List(entries)) if kubernetes::is_object(node) => entries,
            _ => &[],
        }
    }

    /// Also hides the annotations and unknown fields of a Secret whose data is hidden.
    pub fn hide_unknown(&mut self) {
        if let Body::Tree(node) = &mut self.body {
            kubernetes::hide_unknown(node);
        }
    }

    /// Estimates the length of an object as YAML, which nesting can make far larger than its value.
    pub fn yaml_len(&self) -> usize {
        if let Body::Tree(node) = &self.body { node.yaml_len(0) } else { 0 }
    }

    /// Returns why the value was not decoded completely.
    pub fn note(&self) -> Option<&str> {
        self.note.as_deref()
    }

    /// Formats the value. Unless it is empty, the result ends with a newline.
    pub fn render(&self, style: Style, paint: Paint) -> String {
        let mut out = match style {
            Style::Yaml => self.yaml(paint),
            Style::Json => json::write(&self.node(), paint),
        };
        if !out.is_empty() && !out.ends_with('\n') {
            out.push('\n');
        }
        out
    }

    fn yaml(&self, paint: Paint) -> String {
        let mut out = String::new();
        if let Some(note) = &self.note {
            out.push_str(&paint.faint(&format!("# {}", text::key(note.as_bytes()))));
            out.push('\n');
        }
        match &self.body {
            Body::Tree(node) => yaml::write(&mut out, node, paint),
            Body::Text(text) => out.push_str(text),
            Body::Bytes(bytes) => out.push_str(&quote(bytes)),
        }
        out
    }

    fn node(&self) -> Node {
        match &self.body {
            Body::Tree(node) => node.clone(),
            Body::Text(_) if self.note.is_some() => {
                Node::text(self.note.clone().unwrap_or_default())
            }
            Body::Text(text) => Node::text(text.as_str()),
            Body::Bytes(bytes) => {
                Node::Map(vec![("base64".to_owned(), Node::text(text::base64(bytes)))])
            }
        }
    }
}

pub fn value_node(value: &[u8], show: Show) -> Node {
    decode(value, show).node()
}

/// Formats a key and its decoded value as one line of JSON.
fn json_line(kv: &KeyValue, show: Show) -> String {
    json::object_line([
        match std::str::from_utf8(&kv.key) {
            Ok(key) => ("key", Node::text(key)),
            Err(_) => ("key_base64", Node::text(text::base64(&kv.key))),
        },
        ("create_revision", Node::Int(kv.create_revision)),
        ("mod_revision", Node::Int(kv.mod_revision)),
        ("version", Node::Int(kv.version)),
        ("lease", Node::Int(kv.lease)),
        ("value", value_node(&kv.value, show)),
    ])
}

#[cfg(test)]
mod tests;
