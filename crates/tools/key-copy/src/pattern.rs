//! Selects keys by name, prefix or wildcard pattern. In a pattern, `*` matches any bytes and `?`
//! matches one, but neither matches `/`.

use api::etcdserverpb::RangeRequest;
use bytes::Bytes;
use client::kv::get;
use go_flags::{
    exit::Failure,
    flag::{Flag, Flags, Kind},
};

use crate::source::prefixed;

pub const EXCLUDE: Flag = Flag::new(
    "exclude",
    Kind::Texts,
    "leave out this key and the keys below it; may contain * and ?, and may be repeated",
);

/// One argument of `restore-keys`.
#[derive(Clone, Copy, Debug)]
pub struct Pattern<'a> {
    pub text: &'a [u8],
    /// Whether it only has to match the start of a key.
    pub is_prefix: bool,
    /// Whether `*` and `?` are wildcards.
    pub is_glob: bool,
}

impl Pattern<'_> {
    /// Returns the position of the first wildcard character, whether or not it acts as one.
    pub fn wildcard(&self) -> Option<usize> {
        self.text.iter().position(|byte| b"*?".contains(byte))
    }

    /// Returns the smallest range that contains all matches.
    pub fn range(&self) -> RangeRequest {
        match self.wildcard().filter(|_| self.is_glob) {
            Some(at) => prefixed(&self.text[..at]),
            None if self.is_prefix => prefixed(self.text),
            None => get(Bytes::copy_from_slice(self.text)),
        }
    }

    pub fn matches(&self, key: &[u8]) -> bool {
        match (self.is_glob, self.is_prefix) {
            (false, false) => key == self.text,
            (false, true) => key.starts_with(self.text),
            (true, false) => glob(self.text, key),
            (true, true) => glob(&[self.text, b"*"].concat(), head(key, self.text)),
        }
    }
}

/// Cuts a key to as many path segments as the pattern has.
fn head<'a>(key: &'a [u8], pattern: &[u8]) -> &'a [u8] {
    let slashes = pattern.iter().filter(|byte| **byte == b'/').count();
    let end = key.iter().enumerate().filter(|(_, byte)| **byte == b'/').nth(slashes);
    end.map_or(key, |(at, _)| &key[..at])
}

/// The patterns of [`EXCLUDE`].
#[derive(Clone, Debug, Default)]
pub struct Exclusions(pub Vec<String>);

impl Exclusions {
    pub fn from_flags(flags: &Flags) -> Result<Exclusions, Failure> {
        let patterns = flags.list(EXCLUDE.name);
        match patterns.iter().any(String::is_empty) {
            true => Err(Failure::bad_args("invalid --exclude: the pattern is empty")),
            false => Ok(Exclusions(patterns.to_vec())),
        }
    }

    /// Returns whether a pattern matches the key, or a path that the key is below.
    pub fn contain(&self, key: &[u8]) -> bool {
        self.0.iter().map(String::as_bytes).any(|text| match text.ends_with(b"/") {
            true => Pattern { text, is_prefix: true, is_glob: true }.matches(key),
            false => glob(text, head(key, text)),
        })
    }
}

/// Returns whether `pattern` matches all of `text`. `*` matches any bytes and `?` matches one, but
/// neither matches `/`. Backtracking to the last `*` is sufficient.
pub fn glob(pattern: &[u8], text: &[u8]) -> bool {
    let mut p = 0;
    let mut t = 0;
    let mut star = None;
    while t < text.len() {
        match pattern.get(p) {
            Some(b'*') => {
                star = Some((p, t));
                p += 1;
            }
            Some(b'?') if text[t] != b'/' => {
                p += 1;
                t += 1;
            }
            Some(byte) if *byte == text[t] && *byte != b'?' => {
                p += 1;
                t += 1;
            }
            _ => match star {
                Some((at, from)) if text[from] != b'/' => {
                    star = Some((at, from + 1));
                    p = at + 1;
                    t = from + 1;
                }
                _ => return false,
            },
        }
    }
    pattern[p..].iter().all(|byte| *byte == b'*')
}

#[cfg(test)]
mod tests {
    use api::range::KeyRange;

    use super::*;

    #[test]
    fn wildcards_need_the_flag_and_stay_within_a_segment() {
        for (text, is_prefix, is_glob, key, expected) in [
            ("a*", false, false, "a*", true),
            ("a*", true, false, "ab", false),
            ("", true, false, "a/b", true),
            ("/r/*/shop/", true, true, "/r/pods/shop/web/x", true),
            ("/r/*/shop/", true, true, "/r/pods/shop", false),
            ("/r/*/shop/", true, true, "/r/services/specs/shop/web", false),
            ("/r/*/sh", true, true, "/r/pods/shop/web", true),
            ("/r/*/shop/", false, true, "/r/pods/shop/web", false),
            ("*/we?", false, true, "shop/web", true),
        ] {
            let pattern = Pattern { text: text.as_bytes(), is_prefix, is_glob };
            assert_eq!(pattern.matches(key.as_bytes()), expected, "{text} and {key}");
            let RangeRequest { key: start, range_end, .. } = pattern.range();
            assert!(!expected || KeyRange::new(start, range_end).contains(key.as_bytes()));
        }
    }

    #[test]
    fn an_exclusion_covers_the_keys_below_it_but_not_longer_names() {
        let exclusions = Exclusions(["/r/pods", "/r/*/test/"].map(String::from).to_vec());
        for key in ["/r/pods", "/r/pods/shop/web", "/r/secrets/test/db"] {
            assert!(exclusions.contain(key.as_bytes()), "{key}");
        }
        for key in ["/r/podsets/shop/web", "/r/namespaces/test", "/r/secrets/testing/db"] {
            assert!(!exclusions.contain(key.as_bytes()), "{key}");
        }
    }
}
