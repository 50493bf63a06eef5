//! Key prefixes for accounting: the prefix that a key is listed under, and the patterns of quotas.
//!
//! A *pattern* is a prefix in which a path segment `*` matches any one segment. `/tenants/*/`
//! matches the key `/tenants/a/x` with the prefix `/tenants/a/`.

use crate::oxetcdpb::Quota;

/// The length of the longest prefix that [`group`] returns.
pub const GROUP_BYTES_MAX: usize = 128;
/// The length of the longest pattern.
const PATTERN_BYTES_MAX: usize = 256;
/// The most quotas that flags can set, and the most that can be set at run time.
const QUOTAS_MAX: usize = 1024;
/// How many of those may have a wildcard. Each has a table of the prefixes that it matches.
const WILDCARD_QUOTAS_MAX: usize = 8;

/// Returns the prefix under which a key's load and size are listed: its first two path segments, as
/// in `/registry/pods/`. Kubernetes names a resource with one more segment after an API group,
/// which contains a dot, and after `services`. The last segment of a key is never included.
pub fn group(key: &[u8]) -> &[u8] {
    let key = &key[..key.len().min(GROUP_BYTES_MAX)];
    let after = |start: usize| Some(start + key[start..].iter().position(|b| *b == b'/')? + 1);
    let root = usize::from(key.starts_with(b"/"));
    let Some(first) = after(root) else { return &key[..root] };
    let Some(second) = after(first) else { return &key[..first] };
    let segment = &key[first..second];
    let is_deeper = segment == b"services/" || segment.contains(&b'.');
    &key[..if is_deeper { after(second).unwrap_or(second) } else { second }]
}

/// Returns whether a pattern can match more than one prefix.
pub fn has_wildcard(pattern: &[u8]) -> bool {
    pattern.contains(&b'*')
}

/// Returns the prefix of `key` that `pattern` matches.
pub fn matched<'k>(pattern: &[u8], key: &'k [u8]) -> Option<&'k [u8]> {
    let mut literals = pattern.split(|byte| *byte == b'*');
    let mut rest = key.strip_prefix(literals.next()?)?;
    for literal in literals {
        let segment = rest.iter().position(|byte| *byte == b'/')?;
        rest = rest[segment..].strip_prefix(literal)?;
    }
    Some(&key[..key.len() - rest.len()])
}

/// Checks the patterns and the number of a set of quotas. The error is the reason.
pub fn check_quotas(quotas: &[Quota]) -> Result<(), String> {
    quotas.iter().try_for_each(|quota| check_pattern(&quota.pattern))?;
    if quotas.len() > QUOTAS_MAX {
        return Err(format!("there may be at most {QUOTAS_MAX} quotas; use a pattern with *"));
    }
    if quotas.iter().filter(|quota| has_wildcard(&quota.pattern)).count() > WILDCARD_QUOTAS_MAX {
        return Err(format!("at most {WILDCARD_QUOTAS_MAX} quotas may contain *"));
    }
    Ok(())
}

/// Checks a pattern. The error is the reason.
pub fn check_pattern(pattern: &[u8]) -> Result<(), String> {
    if pattern.is_empty() || pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("the prefix must have 1 to {PATTERN_BYTES_MAX} bytes"));
    }
    let mut segments = pattern.split_inclusive(|byte| *byte == b'/');
    if segments.any(|segment| has_wildcard(segment) && segment != b"*/") {
        return Err("* must be a whole path segment followed by /, as in /tenants/*/".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_grouped_by_their_kubernetes_resource() {
        for (key, prefix) in [
            ("/registry/pods/default/web", "/registry/pods/"),
            ("/registry/pods/", "/registry/pods/"),
            ("/registry/minions/node.example", "/registry/minions/"),
            ("/registry/services/specs/default/web", "/registry/services/specs/"),
            ("/registry/tekton.dev/taskruns/ci/1", "/registry/tekton.dev/taskruns/"),
            ("/registry/tekton.dev/x", "/registry/tekton.dev/"),
            ("/registry/health", "/registry/"),
            ("cilium/state/nodes/v1/a", "cilium/state/"),
            ("/flat", "/"),
            ("compact_rev_key", ""),
            ("", ""),
        ] {
            assert_eq!(group(key.as_bytes()), prefix.as_bytes(), "{key}");
        }
        assert_eq!(group(format!("/a/{}/b", "x".repeat(500)).as_bytes()), b"/a/");
    }

    #[test]
    fn a_wildcard_matches_one_segment() {
        for (pattern, key, prefix) in [
            ("/a", "/abc", Some("/a")),
            ("/a/", "/a", None),
            ("/t/*/", "/t/one/x/y", Some("/t/one/")),
            ("/t/*/", "/t//x", Some("/t//")),
            ("/t/*/", "/t/one", None),
            ("*/", "one/x", Some("one/")),
            ("/*/events/", "/one/events/x", Some("/one/events/")),
            ("/*/events/", "/one/pods/events/x", None),
            ("/*/*/", "/a/b/c", Some("/a/b/")),
        ] {
            assert_eq!(matched(pattern.as_bytes(), key.as_bytes()), prefix.map(str::as_bytes));
        }
    }

    #[test]
    fn invalid_patterns_and_too_many_quotas_are_rejected() {
        for pattern in ["", "*", "/t/*", "/t*/", "/t/**/", &"x".repeat(257)] {
            assert!(check_pattern(pattern.as_bytes()).is_err(), "{pattern}");
        }
        let many = |count, pattern: &'static str| {
            check_quotas(&vec![Quota { pattern: pattern.into(), limit: 1 }; count]).is_ok()
        };
        assert!(many(1024, "/a") && many(8, "/*/"));
        assert!(!many(1025, "/a") && !many(9, "/*/"));
    }
}
