//! Version numbers, their parser, and the versions that oxetcd reports, which are those of the etcd
//! release that it is compatible with. [`crate::release`] says what a version implies.

use std::fmt;

use crate::release::{Capability, Release};

/// The server version, as in `Status` and `/version`.
pub const SERVER: &str = "3.7.1";
/// The version of the client API, which is [`SERVER`] without its patch number.
pub const API: &str = "3.7";
/// The oldest cluster version that a member is compatible with, as it tells its peers.
pub const MIN_CLUSTER: &str = "3.0.0";

/// A version of a server, a cluster or a storage schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// The first number.
    pub major: u64,
    /// The members of a cluster agree on the major and minor version.
    pub minor: u64,
    /// Always 0 in a cluster version.
    pub patch: u64,
}

/// The forms of a version that are accepted, which depend on where it appears. A suffix begins with
/// `-` or `+`, and is not part of the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// What a member reports or proposes: `X.Y` or `X.Y.Z` without leading zeros, with any suffix,
    /// and with the leading `v` that etcd 3.8 may add.
    Reported,
    /// A header of the peer protocol: `X.Y.Z` with any suffix.
    Header,
    /// The target of a downgrade: `X.Y`, or `X.Y.Z` with a suffix that Go's semver library accepts.
    Downgrade,
    /// A flag of `etcdutl`: only `X.Y`.
    Flag,
    /// The version of a storage schema: `X.Y`. Whatever follows another dot is ignored.
    Schema,
}

/// The reason why a text is not a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed<'a> {
    /// It has too few or too many parts, or an invalid suffix.
    Form,
    /// This part is not a valid number.
    Number(&'a str),
}

impl Version {
    /// Returns `major.minor.0`.
    pub const fn new(major: u64, minor: u64) -> Version {
        Version { major, minor, patch: 0 }
    }

    /// Parses a version in the syntax [`Syntax::Reported`].
    pub fn parse(text: &str) -> Option<Version> {
        Version::parse_as(text, Syntax::Reported).ok()
    }

    /// Parses a version in the given syntax.
    pub fn parse_as(text: &str, syntax: Syntax) -> Result<Version, Malformed<'_>> {
        use Syntax::{Downgrade, Flag, Header, Reported, Schema};

        let (numbers, suffix) = match syntax {
            Reported => split_suffix(text.strip_prefix('v').unwrap_or(text)),
            Header | Downgrade => split_suffix(text),
            Flag | Schema => (text, ""),
        };

        let parts: Vec<&str> = numbers.splitn(4, '.').collect();
        let parts = match (syntax, &parts[..]) {
            (Reported | Flag, &[x, y]) | (Schema, &[x, y, ..]) => [x, y, "0"],
            (Reported | Header, &[x, y, z]) => [x, y, z],
            (Downgrade, &[x, y]) if suffix.is_empty() => [x, y, "0"],
            (Downgrade, &[x, y, z]) if is_semantic(suffix) => [x, y, z],
            _ => return Err(Malformed::Form),
        };

        let [major, minor, patch] =
            parts.map(|part| number(part, syntax).ok_or(Malformed::Number(part)));
        Ok(Version { major: major?, minor: minor?, patch: patch? })
    }

    /// Returns this version with patch 0.
    pub fn minor_only(self) -> Version {
        Version { patch: 0, ..self }
    }

    /// Formats this version as `X.Y`.
    pub fn short(self) -> String {
        format!("{}.{}", self.major, self.minor)
    }

    /// Returns whether the release of this version has a capability.
    pub fn has(self, capability: Capability) -> bool {
        Release::of(self).has(capability)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

fn split_suffix(text: &str) -> (&str, &str) {
    text.split_at(text.find(['-', '+']).unwrap_or(text.len()))
}

/// Returns whether a suffix is `-pre+meta`, where either part is optional.
fn is_semantic(suffix: &str) -> bool {
    let (pre, meta) = suffix.split_once('+').unwrap_or((suffix, ""));
    pre.bytes().chain(meta.bytes()).all(|it| it.is_ascii_alphanumeric() || b"-.".contains(&it))
}

fn number(text: &str, syntax: Syntax) -> Option<u64> {
    let number: u64 = text.parse().ok()?;
    let is_valid = match syntax {
        Syntax::Reported => text == "0" || !text.starts_with('0'),
        Syntax::Downgrade => i64::try_from(number).is_ok(),
        Syntax::Header | Syntax::Flag | Syntax::Schema => true,
    };
    is_valid.then_some(number)
}

#[cfg(test)]
mod tests {
    use super::{Syntax::*, *};
    use crate::release;

    #[test]
    fn each_syntax_accepts_only_its_forms() {
        let all = [Reported, Header, Downgrade, Flag, Schema];
        let cases: &[(&str, &[Syntax])] = &[
            ("3.6", &[Reported, Downgrade, Flag, Schema]),
            ("3.06", &[Downgrade, Flag, Schema]),
            ("3.6-rc", &[Reported]),
            ("v3.6.0", &[Reported]),
            ("3.6.0", &[Reported, Header, Downgrade, Schema]),
            ("3.6.0-rc.1+git", &[Reported, Header, Downgrade, Schema]),
            ("3.6.0-_", &[Reported, Header, Schema]),
            ("3.6.0+a+b", &[Reported, Header, Schema]),
            ("3.6.0.1", &[Schema]),
        ];
        for syntax in all {
            for (text, accepting) in cases {
                let expected = accepting.contains(&syntax).then_some(Version::new(3, 6));
                assert_eq!(Version::parse_as(text, syntax).ok(), expected, "{text} as {syntax:?}");
            }
            for text in ["", "v", "3", "3.", "3.x", "3..0", "vv3.7", "V3.7", "-3.7", "3.-6"] {
                assert_eq!(Version::parse_as(text, syntax).ok(), None, "{text} as {syntax:?}");
            }
        }
    }

    #[test]
    fn versions_are_ordered_by_number_and_printed() {
        assert!(Version::parse("3.10.0") > Version::parse("3.9.9"));
        let version = Version::parse("3.7.1").unwrap();
        assert_eq!(version.to_string(), "3.7.1");
        assert_eq!(version.short(), "3.7");
    }

    #[test]
    fn the_reported_versions_agree_with_the_table_of_releases() {
        assert_eq!(Version::parse(SERVER).map(Version::minor_only), Some(release::OWN));
        assert_eq!(API, release::OWN.short());
        assert_eq!(MIN_CLUSTER, release::MINIMUM.to_string());
    }
}
