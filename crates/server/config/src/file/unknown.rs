//! Keys that the file does not have: most are misspelt, or stand outside their section.

use super::fields::{FIELDS, flat};
use crate::flags::{self, Kind};
use crate::similar;
use logging::{Notice, Severity};

/// Returns the warning about an unknown key. It omits the value, which may be a credential.
pub(super) fn notice(path: &str, line: u64) -> Notice {
    let text = "ignoring unrecognized configuration key";
    let notice = Notice::new(Severity::Warn, text).text("key", path).number("line", line);
    match meant(path) {
        Some(meant) => notice.text("did-you-mean", meant),
        None => notice,
    }
}

fn meant(path: &str) -> Option<String> {
    if let Some((section, _)) = path.rsplit_once('.') {
        let below = FIELDS.iter().map(|field| field.path);
        let below = below.filter(|path| path.starts_with(section));
        // A key of the whole server may have slipped into a section, or a flag's name with its prefix.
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

/// Whether a key outside of all sections belongs into one: a section whose keys are not indented is
/// empty.
pub(super) fn is_of_section(key: &str) -> bool {
    flat(key).is_none() && in_section(key).is_some()
}

/// The key of a flag that the file has in a section: `peer-cert-file` is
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
