//! Whether a certificate is made out to a host, by the rules of Go's `VerifyHostname`: addresses
//! against addresses, names against names with a wildcard for the leftmost label only. The common
//! name does not count.

use std::net::IpAddr;

use crate::x509::Certificate;

/// A certificate of so many names or more has them counted, not shown.
const NAMES_SHOWN_MAX: usize = 100;

/// Whether `certificate` names `host`, a name or an address (in brackets or not).
pub(crate) fn names_host(certificate: &Certificate<'_>, host: &str) -> bool {
    is_among(&certificate.dns_names, &certificate.ip_addresses, host)
}

/// Whether one of a certificate's names or addresses stands for `host`.
pub(crate) fn is_among(names: &[String], addresses: &[IpAddr], host: &str) -> bool {
    let unwrapped = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    if let Ok(address) = unwrapped.unwrap_or(host).parse::<IpAddr>() {
        return addresses.contains(&address.to_canonical());
    }
    names.iter().any(|pattern| matches(pattern, host))
}

/// Why `certificate` does not name `host`, in Go's words: they say which names would do.
pub(crate) fn why_not(certificate: &Certificate<'_>, host: &str) -> String {
    let (addresses, names) = (&certificate.ip_addresses, &certificate.dns_names);
    let is_named_nowhere_else = addresses.is_empty() && names.is_empty();
    if is_named_nowhere_else && certificate.common_name().is_ok_and(|name| matches(&name, host)) {
        return "certificate relies on legacy Common Name field, use SANs instead".to_owned();
    }
    let (valid, kind): (Vec<String>, _) = if host.parse::<IpAddr>().is_ok() {
        (addresses.iter().map(IpAddr::to_string).collect(), "IP SANs")
    } else {
        (names.clone(), "names")
    };
    match valid.len() {
        0 if kind == "names" => {
            format!("certificate is not valid for any names, but wanted to match {host}")
        }
        0 => {
            format!("cannot validate certificate for {host} because it doesn't contain any IP SANs")
        }
        1..NAMES_SHOWN_MAX => {
            format!("certificate is valid for {}, not {host}", valid.join(", "))
        }
        many => format!("certificate is valid for {many} {kind}, but none matched {host}"),
    }
}

/// Whether a name of a certificate stands for `host`.
fn matches(pattern: &str, host: &str) -> bool {
    if !is_valid(host, false) || !is_valid(pattern, true) {
        return !host.is_empty() && pattern.eq_ignore_ascii_case(host) && host != ".";
    }
    let pattern = pattern.strip_suffix('.').unwrap_or(pattern);
    let host = host.strip_suffix('.').unwrap_or(host);
    let (patterns, labels): (Vec<_>, Vec<_>) =
        (pattern.split('.').collect(), host.split('.').collect());
    patterns.len() == labels.len()
        && patterns.iter().zip(&labels).enumerate().all(|(at, (pattern, label))| {
            (at == 0 && *pattern == "*") || pattern.eq_ignore_ascii_case(label)
        })
}

/// Whether the text looks like a host name; a pattern may begin with a `*` label.
fn is_valid(text: &str, is_pattern: bool) -> bool {
    let text = if is_pattern { text } else { text.strip_suffix('.').unwrap_or(text) };
    !text.is_empty()
        && text.split('.').enumerate().all(|(at, label)| {
            let wildcard = is_pattern && at == 0 && label == "*";
            wildcard || (!label.is_empty() && !label.starts_with('-') && is_label(label))
        })
}

fn is_label(label: &str) -> bool {
    label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_stand_for_one_label_at_the_left() {
        for (pattern, host) in [
            ("etcd.example", "ETCD.example"),
            ("*.example", "a.example"),
            ("etcd.example", "etcd.example."),
            ("under_score", "under_score"),
            ("odd name", "odd name"),
        ] {
            assert!(matches(pattern, host), "{pattern} {host}");
        }
        for (pattern, host) in [
            ("*.example", "a.b.example"),
            ("*.example", "example"),
            ("a.*.example", "a.b.example"),
            ("*", ""),
            ("", ""),
            (".", "."),
            ("*a.example", "ba.example"),
            ("*.example", ".example"),
        ] {
            assert!(!matches(pattern, host), "{pattern} {host}");
        }
    }
}
