//! Writes an export. It has no revision or time, so the same keys always give the same file.

use api::kv::KeyValue;
use go_text::json::{Escapes, base64, string};
use key_view::decode::{Style, json, node::Node, paint::Paint, text, yaml};
use restore::Accounts;

use super::VERSION;
use crate::accounts::{Permission, ROOT, merged};

const ESCAPES: Escapes = Escapes { html: false, ..Escapes::TERMINAL };

/// Formats the keys of a prefix page by page. JSON has a line for each key.
pub struct Writer {
    style: Style,
    out: String,
    pub count: u64,
}

impl Writer {
    pub fn new(style: Style, prefix: &[u8]) -> Writer {
        let (start, keys) = match style {
            Style::Yaml => (format!("version: {VERSION}\nprefix:"), "keys:"),
            Style::Json => (format!(r#"{{"version":{VERSION},"prefix":"#), r#","keys":["#),
        };
        let mut writer = Writer { style, out: start, count: 0 };
        writer.bytes(prefix, 0);
        writer.out.push_str(keys);
        writer
    }

    /// Adds the next keys, and returns the text that has not been returned yet.
    pub fn page(&mut self, kvs: &[KeyValue]) -> String {
        let (first, [key, value, leased, end]) = match self.style {
            Style::Yaml => ("\n- key:", ["- key:", "  value:", "  leased: true\n", ""]),
            Style::Json => {
                ("\n{\"key\":", [",\n{\"key\":", ",\"value\":", ",\"leased\":true", "}"])
            }
        };
        self.out.reserve(kvs.iter().map(|kv| kv.key.len() + kv.value.len() + 32).sum());
        for kv in kvs {
            self.out.push_str(if self.count == 0 { first } else { key });
            self.bytes(&kv.key, 2);
            self.out.push_str(value);
            self.bytes(&kv.value, 2);
            if kv.lease != 0 {
                self.out.push_str(leased);
            }
            self.out.push_str(end);
            self.count += 1;
        }
        std::mem::take(&mut self.out)
    }

    /// Returns the rest of the file.
    pub fn finish(self) -> String {
        self.out
            + match self.style {
                Style::Yaml if self.count == 0 => " []\nend: true\n",
                Style::Yaml => "end: true\n",
                Style::Json => "\n],\"end\":true}\n",
            }
    }

    /// Appends the value of a member that YAML indents by `indent`.
    fn bytes(&mut self, bytes: &[u8], indent: usize) {
        let out = &mut self.out;
        match (self.style, str::from_utf8(bytes)) {
            (Style::Yaml, Ok(text)) => {
                out.push(' ');
                yaml::write_text(out, text, indent);
            }
            (Style::Yaml, Err(_)) => {
                out.extend(["\n", &"    "[..indent + 2], "base64: "]);
                yaml::write_text(out, &text::base64(bytes), indent + 2);
            }
            (Style::Json, Ok(text)) => string(out, text, ESCAPES),
            (Style::Json, Err(_)) => {
                out.push_str("{\"base64\":\"");
                base64(out, bytes);
                out.push_str("\"}");
            }
        }
    }
}

/// Formats the users and roles of a cluster.
pub fn write_accounts(style: Style, accounts: &Accounts) -> String {
    let roles = accounts.roles.iter().map(|(name, permissions)| {
        let permissions = Node::List(merged(permissions).iter().map(permission).collect());
        // The permissions of root cannot be changed.
        let permissions = (name != ROOT).then_some(("permissions", permissions));
        map([("name", Node::text(name))].into_iter().chain(permissions))
    });
    let users = accounts.users.iter().map(|(name, roles)| {
        let roles = Node::List(roles.iter().map(Node::text).collect());
        map([("name", Node::text(name)), ("roles", roles)])
    });
    let document = map([
        ("version", Node::Uint(VERSION)),
        ("roles", Node::List(roles.collect())),
        ("users", Node::List(users.collect())),
        ("end", Node::Bool(true)),
    ]);

    let mut out = String::new();
    match style {
        Style::Yaml => yaml::write(&mut out, &document, Paint::OFF),
        Style::Json => out = json::write(&document, Paint::OFF) + "\n",
    }
    out
}

fn permission(permission: &Permission) -> Node {
    let range = permission.fields().into_iter().map(|(name, bytes)| match str::from_utf8(bytes) {
        Ok(text) => (name, Node::text(text)),
        Err(_) => (name, map([("base64", Node::Text(text::base64(bytes)))])),
    });
    map([("access", Node::Text(permission.access_name()))].into_iter().chain(range))
}

fn map<'a>(members: impl IntoIterator<Item = (&'a str, Node)>) -> Node {
    Node::Map(members.into_iter().map(|(name, node)| (name.to_owned(), node)).collect())
}
