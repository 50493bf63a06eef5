//! The file of `etcdctl export` and `etcdctl import`, in YAML or JSON (docs/tasks/files.md).
//!
//! An export begins with `version` and ends with `end`, so any truncation shows. A file that was
//! written by hand needs neither. The output of `etcdctl get -w json` is read too.

mod fields;
#[cfg(test)]
mod tests;
mod write;
mod yaml;

use api::kv::KeyValue;
use bytes::Bytes;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, error::Category};

use crate::accounts::{Role, User, Wanted};
use fields::{Entry, Listed, Unique};
pub(crate) use fields::{Named, Text};
pub use write::{Writer, write_accounts};

/// The largest file, which is the default quota of a backend. A file is held in memory.
pub const BYTES_MAX: u64 = 2 << 30;
const VERSION: u64 = 1;
const SNAPSHOT_MAGIC: &[u8] = b"\xed\xda\x0c\xed";

#[derive(Debug, PartialEq)]
pub enum Content {
    Keys(Keys),
    Accounts(Wanted),
}

#[derive(Debug, PartialEq)]
pub struct Keys {
    pub prefix: Option<Bytes>,
    /// They are in the order of the file. A lease is 1 if the key had one.
    pub kvs: Vec<KeyValue>,
    /// Whether the file shows that a limit or a filter has left out keys.
    pub is_partial: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the output of `etcdctl export` or `get -w json`")]
struct Document {
    version: Option<u64>,
    prefix: Option<Text>,
    keys: Option<Unique<Entry>>,
    roles: Option<Unique<Role>>,
    users: Option<Unique<User>>,
    #[serde(default)]
    end: bool,

    // The rest is the response to a range request.
    header: Option<IgnoredAny>,
    kvs: Option<Unique<Listed>>,
    #[serde(default)]
    more: bool,
    count: Option<Value>,
}

/// Parses and validates a whole file.
pub fn read(bytes: Vec<u8>) -> Result<Content, String> {
    if bytes.get(16..20) == Some(SNAPSHOT_MAGIC) {
        return Err("it is a snapshot: use `etcdctl export --from` to get its keys".to_owned());
    }
    let text = go_text::encoding::decode(&bytes)?;
    drop(bytes);

    let is_comment = |line: &&str| matches!(line.trim_start().chars().next(), None | Some('#'));
    let comments: String = text.split_inclusive('\n').take_while(is_comment).collect();
    let rest = &text[comments.len()..];
    let document: Document = match rest.trim_start().chars().next() {
        None => return Err("the file is empty".to_owned()),
        // A YAML parser would hold all tokens of the outermost braces in memory.
        Some('{') => {
            // The lines of the comments still count.
            let blank = "\n".repeat(comments.lines().count());
            let json = if blank.is_empty() { rest } else { &(blank + rest) };
            serde_json::from_str(json).map_err(|error| match error.classify() {
                Category::Eof => format!("the file was cut short at line {}", error.line()),
                Category::Syntax => format!("invalid JSON: {error}"),
                _ => error.to_string(),
            })?
        }
        Some(_) => yaml::from_str(&text)?,
    };
    match document.version {
        Some(VERSION) if !document.end => Err(format!(
            "the file was cut short at line {}: it has `version`, but no `end: true`",
            text.lines().count()
        )),
        // A tool that sorts the fields makes `version` the last.
        None if document.end => Err(format!(
            "the file was cut short at line {}: it has `end: true`, but no `version`",
            text.lines().count()
        )),
        Some(VERSION) | None => document.content(),
        Some(other) => Err(format!("the file has version {other}, and needs a newer etcdctl")),
    }
}

impl Document {
    fn content(self) -> Result<Content, String> {
        let prefix = self.prefix.map(|prefix| prefix.0);
        let has_accounts = self.roles.is_some() || self.users.is_some();
        match (self.keys, self.kvs) {
            (Some(keys), None) if !has_accounts => {
                let kvs = keys.0.into_iter().map(KeyValue::from).collect();
                Ok(Content::Keys(Keys { prefix, kvs, is_partial: self.more }))
            }
            (None, kvs) if !has_accounts && (kvs.is_some() || self.header.is_some()) => {
                let kvs = Vec::from_iter(kvs.into_iter().flat_map(|it| it.0).map(KeyValue::from));
                if !kvs.is_empty() && kvs.iter().all(|kv| kv.value.is_empty()) {
                    return Err(
                        "no key has a value, as after `get --keys-only`; use `etcdctl export`"
                            .into(),
                    );
                }
                let is_counted = self.count.is_none_or(|it| fields::is_number(&it, kvs.len()));
                Ok(Content::Keys(Keys { prefix, kvs, is_partial: self.more || !is_counted }))
            }
            (None, None) if has_accounts && prefix.is_none() => {
                let roles = self.roles.map_or(Vec::new(), |roles| roles.0);
                let users = self.users.map_or(Vec::new(), |users| users.0);
                Ok(Content::Accounts(Wanted { roles, users }))
            }
            _ => Err("expected either `keys`, or `users` and `roles` without a prefix".to_owned()),
        }
    }
}
