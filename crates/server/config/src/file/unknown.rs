//! Warns about unknown keys, and suggests the intended one. Most are misspelled or in the wrong
//! section.

use std::rc::Rc;

use super::fields::{FIELDS, Field, flat};
use super::node::Node;
use crate::flags::{self, Group, Kind};
use crate::settings::Config;
use crate::similar;
use logging::{Concern, Notice};

/// The end of the flags for revocation lists. They have no key, but resemble `cert-file`.
const CRL: &str = "crl-file";

/// An unknown key. How much it matters is known only when the whole file has been read.
pub(super) struct Key {
    pub(super) path: String,
    pub(super) node: Rc<Node>,
    /// The index of its warning among the notices.
    pub(super) notice: usize,
}

impl Key {
    /// Returns whether the key was meant for a setting that matters, and that `config` lacks.
    pub(super) fn is_missed(&self, config: &Config) -> bool {
        is_missed(&self.path, &self.node, config)
    }
}

fn is_missed(path: &str, node: &Node, config: &Config) -> bool {
    let name = flag_name(path.rsplit('.').next().unwrap_or(path));
    let field = field(path).or_else(|| field(intended(path)?));
    let kind = field.and_then(|field| Some((field.path, field.kind?)));

    // A section is misspelled or misplaced, or the whole configuration is nested under one key.
    if kind.is_none() && !node.entries().is_empty() {
        let section = field.or_else(|| self::field(&name));
        let prefix = section.map_or(String::new(), |section| format!("{}.", section.path));
        let mut entries = node.entries().iter();
        return entries.any(|it| is_missed(&format!("{prefix}{}", it.key), &it.node, config));
    }

    let Some(text) = node.flag_text() else { return false };
    // Distributions still write the keys of older versions, which etcd ignores too.
    if flags::find(&name).is_some_and(|flag| flag.group == Group::Older) {
        return false;
    }
    let Some((key, kind)) = kind else {
        let flag = if name.ends_with(CRL) { "client-crl-file" } else { &name };
        return flags::find(flag).is_some_and(|flag| flag.is_missed(config, &text));
    };

    // Both TLS sections have the same keys, so one that is not indented may belong to either.
    let of_peers = self::field(&format!("peer-transport-security.{path}"))
        .filter(|_| !config.peer_tls.cert_file.is_empty())
        .and_then(|field| Some((field.path, field.kind?)));
    let mut candidates = std::iter::once((key, kind)).chain(of_peers);
    candidates.any(|(key, kind)| flags::is_missed(key, kind, config, &text))
}

/// Returns the warning about an unknown key. It omits the value, which may be a credential.
pub(super) fn notice(path: &str, line: u64) -> Notice {
    let text = "ignoring unrecognized configuration key";
    let notice = Notice::warning(Concern::Ignored, text).text("key", path).plain("line", line);
    match suggestion(path) {
        Some(suggestion) => notice.text("did-you-mean", suggestion),
        None => notice,
    }
}

fn suggestion(path: &str) -> Option<String> {
    if let Some(Kind::OlderGate(gate)) = flags::find(&flag_name(path)).map(|flag| flag.kind) {
        return Some(format!("feature-gates: {gate}=true"));
    }
    let key = intended(path)?;
    Some(match path.rsplit_once('.') {
        Some((section, _)) if flat(key).is_some() => format!("{key} outside {section}"),
        _ => key.to_string(),
    })
}

/// Returns the path of the key that was probably meant.
fn intended(path: &str) -> Option<&'static str> {
    if path.ends_with(CRL) {
        return None;
    }
    if let Some((section, name)) = path.rsplit_once('.') {
        let below = FIELDS.iter().map(|field| field.path);
        let below = below.filter(|path| path.starts_with(section));
        // The key may belong at the top level, or may be a flag's name that still has its prefix.
        let renamed = similar::renamed(name).and_then(|name| field(&format!("{section}.{name}")));
        return renamed
            .map(|field| field.path)
            .or_else(|| similar::closest(path, below))
            .or_else(|| flat(name).map(|field| field.path))
            .or_else(|| in_section(name));
    }

    let name = flag_name(path);
    let flag = match flags::find(&name) {
        Some(flag) => match flag.kind {
            Kind::OlderName(modern) => modern,
            Kind::Ignored | Kind::OlderGate(_) => return None,
            _ => flag.name,
        },
        None => match similar::flag(&name) {
            Some(name) => name,
            None => return similar::closest(&name, FIELDS.iter().map(|field| field.path)),
        },
    };
    flat(flag).map(|field| field.path).or_else(|| in_section(flag))
}

fn field(path: &str) -> Option<Field> {
    FIELDS.iter().find(|field| field.path == path).copied().or_else(|| flat(path))
}

fn flag_name(key: &str) -> String {
    key.to_ascii_lowercase().replace('_', "-")
}

/// Returns whether a top-level key belongs in a section, as happens if it is not indented.
pub(super) fn is_of_section(key: &str) -> bool {
    flat(key).is_none() && in_section(key).is_some()
}

/// Returns the key for a flag that belongs in a section. For example, `peer-cert-file` becomes
/// `peer-transport-security.cert-file`.
fn in_section(flag: &str) -> Option<&'static str> {
    let sections: &[&str] = match flag.split('-').next() {
        Some("peer") => &["peer-transport-security."],
        Some("socket") => &["socket-options."],
        Some("discovery") => &["discovery-config."],
        _ => &["client-transport-security."],
    };
    let inside = FIELDS.iter().filter(|field| sections.iter().any(|s| field.path.starts_with(s)));
    let last = |path: &'static str| path.rsplit('.').next().unwrap_or(path);
    let named = inside.filter(|field| {
        flag == last(field.path) || flag.ends_with(&format!("-{}", last(field.path)))
    });
    named.map(|field| field.path).max_by_key(|path| last(path).len())
}
