//! Warns about unknown keys, and suggests the intended one. Most are misspelled or in the wrong
//! section.

use super::fields::{FIELDS, flat};
use crate::flags::{self, Kind};
use crate::similar;
use logging::{Notice, Severity};

/// Returns the warning about an unknown key. It omits the value, which may be a credential.
pub(super) fn notice(path: &str, line: u64) -> Notice {
    let text = "ignoring unrecognized configuration key";
    let notice = Notice::new(Severity::Warn, text).text("key", path).number("line", line);
    match suggestion(path) {
        Some(suggestion) => notice.text("did-you-mean", suggestion),
        None => notice,
    }
}

fn suggestion(path: &str) -> Option<String> {
    if let Some((section, _)) = path.rsplit_once('.') {
        let below = FIELDS.iter().map(|field| field.path);
        let below = below.filter(|path| path.starts_with(section));
        // The key may belong at the top level, or may be a flag's name that still has its prefix.
        let name = &path[section.len() + 1..];
        let renamed = similar::renamed(name).map(|name| format!("{section}.{name}"));
        return renamed
            .filter(|path| FIELDS.iter().any(|field| field.path == path))
            .or_else(|| similar::closest(path, below).map(str::to_string))
            .or_else(|| flat(name).map(|field| format!("{} outside {section}", field.path)))
            .or_else(|| in_section(name).map(str::to_string));
    }

    let name = path.to_ascii_lowercase().replace('_', "-");
    let flag = match flags::find(&name) {
        Some(flag) => match flag.kind {
            Kind::OlderGate(gate) => return Some(format!("feature-gates: {gate}=true")),
            Kind::OlderName(modern) => modern,
            Kind::Ignored => return None,
            _ => flag.name,
        },
        None => match similar::flag(&name) {
            Some(name) => name,
            None => {
                return similar::closest(&name, FIELDS.iter().map(|f| f.path)).map(str::to_string);
            }
        },
    };
    flat(flag).map(|field| field.path.to_string()).or_else(|| in_section(flag).map(str::to_string))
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
