//! The permissions of all of a user's roles, merged into disjoint ranges.
//!
//! A requested range is allowed if permissions cover it without a gap, even if they come from
//! different roles. If the request or an old permission has an invalid range, such as one that ends
//! before it starts, [`Intervals`] decides instead.

use std::sync::OnceLock;

use api::{authpb::Permission, authpb::permission::Type, range::KeyRange};
use bytes::Bytes;

use crate::intervals::Intervals;

/// Sorted ranges that neither overlap nor touch. An end of `None` is unbounded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(Vec<(Bytes, Option<Bytes>)>);

impl Ranges {
    /// Merges ranges, ignoring empty ones.
    pub(crate) fn union(ranges: impl IntoIterator<Item = KeyRange>) -> Ranges {
        let mut spans: Vec<_> = ranges.into_iter().filter_map(span).collect();
        spans.sort();
        let mut merged: Vec<(Bytes, Option<Bytes>)> = Vec::with_capacity(spans.len());
        for (start, end) in spans {
            match merged.last_mut() {
                Some((_, last)) if reaches(last, &start) => {
                    if ends_before(last, &end) {
                        *last = end;
                    }
                }
                _ => merged.push((start, end)),
            }
        }
        Ranges(merged)
    }

    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.end_of(key).is_some()
    }

    /// Whether the whole range is covered. It must not end before it starts.
    pub(crate) fn covers(&self, range: &KeyRange) -> bool {
        match range {
            KeyRange::Single(key) => self.has(key),
            KeyRange::Span(start, end) => self
                .end_of(start)
                .is_some_and(|last| last.as_ref().is_none_or(|last| end[..] <= last[..])),
            KeyRange::From(start) => self.end_of(start).is_some_and(Option::is_none),
        }
    }

    /// Returns the end of the range that contains `key`.
    fn end_of(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        let after = self.0.partition_point(|(start, _)| &start[..] <= key);
        let (_, end) = self.0.get(after.checked_sub(1)?)?;
        end.as_ref().is_none_or(|end| key < &end[..]).then_some(end)
    }
}

/// Converts a range to its start and exclusive end. Returns `None` if it is empty or starts at the
/// empty key.
fn span(range: KeyRange) -> Option<(Bytes, Option<Bytes>)> {
    if range.is_empty() || range.start().is_empty() {
        return None;
    }
    Some(match range {
        KeyRange::Single(key) => {
            let mut next = Vec::with_capacity(key.len() + 1);
            next.extend_from_slice(&key);
            next.push(0);
            (key, Some(next.into()))
        }
        KeyRange::Span(start, end) => (start, Some(end)),
        KeyRange::From(start) => (start, None),
    })
}

/// Whether a range that ends at `end` overlaps or touches one that begins at `start`.
fn reaches(end: &Option<Bytes>, start: &Bytes) -> bool {
    end.as_ref().is_none_or(|end| start <= end)
}

/// Whether `this` ends before `that`. `None` is unbounded.
fn ends_before(this: &Option<Bytes>, that: &Option<Bytes>) -> bool {
    match (this, that) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(this), Some(that)) => this < that,
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MergedPermissions {
    read: Ranges,
    write: Ranges,
    /// Whether any permission has an invalid range, in which case `read` and `write` are not used.
    has_invalid_range: bool,
    trees: Trees,
}

/// etcd's interval trees for reading and writing. They are rarely needed, so they are built lazily.
#[derive(Clone, Debug, Default)]
struct Trees([OnceLock<Intervals>; 2]);

/// The trees are derived from the permissions, so comparisons ignore them.
impl PartialEq for Trees {
    fn eq(&self, _: &Trees) -> bool {
        true
    }
}

impl Eq for Trees {}

/// The kind of access. Writing includes deleting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

impl Access {
    /// Whether a permission grants this access. An unknown permission type grants nothing.
    fn is_granted_by(self, permission: &Permission) -> bool {
        let kind = match self {
            Access::Read => Type::Read,
            Access::Write => Type::Write,
        };
        [kind as i32, Type::Readwrite as i32].contains(&permission.perm_type)
    }
}

impl MergedPermissions {
    /// Whether a key may be accessed. `permissions` must return the merged permissions in their
    /// original order.
    pub(crate) fn allow_key<'p, P: Iterator<Item = &'p Permission>>(
        &self,
        access: Access,
        key: &[u8],
        permissions: impl FnOnce() -> P,
    ) -> bool {
        if self.has_invalid_range {
            let range = KeyRange::Single(Bytes::copy_from_slice(key));
            return self.trees(access, permissions).allow(&range);
        }
        self.merged(access).has(key)
    }

    /// Whether all keys of a range may be accessed.
    pub(crate) fn allow<'p, P: Iterator<Item = &'p Permission>>(
        &self,
        access: Access,
        range: &KeyRange,
        permissions: impl FnOnce() -> P,
    ) -> bool {
        if self.has_invalid_range || range.is_empty() {
            return self.trees(access, permissions).allow(range);
        }
        self.merged(access).covers(range)
    }

    fn merged(&self, access: Access) -> &Ranges {
        match access {
            Access::Read => &self.read,
            Access::Write => &self.write,
        }
    }

    fn trees<'p, P: Iterator<Item = &'p Permission>>(
        &self,
        access: Access,
        permissions: impl FnOnce() -> P,
    ) -> &Intervals {
        self.trees.0[access as usize].get_or_init(|| {
            let given = permissions().filter(|permission| access.is_granted_by(permission));
            Intervals::new(given.map(key_range))
        })
    }

    pub(crate) fn merge<'p>(
        permissions: impl Iterator<Item = &'p Permission> + Clone,
    ) -> MergedPermissions {
        let of = |access: Access| {
            let given = permissions.clone().filter(move |given| access.is_granted_by(given));
            Ranges::union(given.map(key_range))
        };
        let read = of(Access::Read);
        let write = of(Access::Write);
        let has_invalid_range =
            permissions.clone().any(|permission| span(key_range(permission)).is_none());
        MergedPermissions { read, write, has_invalid_range, trees: Trees::default() }
    }
}

fn key_range(permission: &Permission) -> KeyRange {
    KeyRange::new(permission.key.clone(), permission.range_end.clone())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn range(key: &'static str, end: &'static str) -> KeyRange {
        KeyRange::new(key.into(), end.into())
    }

    #[test]
    fn adjacent_ranges_are_merged() {
        let ranges = Ranges::union([range("c", "e"), range("a", "c"), range("x", "")]);
        assert!(ranges.covers(&range("a", "e")) && ranges.covers(&range("b", "d")));
        assert!(!ranges.covers(&range("a", "f")) && !ranges.covers(&range("a", "\0")));
        assert!(ranges.has(b"x") && !ranges.has(b"xx") && !ranges.has(b"e"));
        assert!(ranges.covers(&range("x", "x\0")), "the range of a single key");
    }

    #[test]
    fn a_single_key_merges_with_the_range_after_it() {
        let ranges = Ranges::union([range("a", ""), range("a\0", "b")]);
        assert!(ranges.covers(&range("a", "b")));
    }

    #[test]
    fn an_open_range_absorbs_later_ranges() {
        let ranges = Ranges::union([range("m", "\0"), range("p", "q"), range("a", "b")]);
        assert!(ranges.covers(&range("n", "\0")) && ranges.covers(&range("z", "zz")));
        assert!(!ranges.covers(&range("a", "\0")) && !ranges.covers(&range("a", "n")));
        assert_eq!(ranges.0.len(), 2);
    }

    /// GHSA-xg4h-6gfc-h4m8: permission for its first key does not allow an open-ended range.
    #[test]
    fn ghsa_xg4h_6gfc_h4m8_an_open_request_needs_an_open_grant() {
        let ranges = Ranges::union([range("k", "")]);
        assert!(ranges.covers(&range("k", "")));
        assert!(!ranges.covers(&range("k", "\0")));
    }

    #[test]
    fn permissions_without_keys_give_nothing() {
        let ranges = Ranges::union([range("", ""), range("", "z"), range("b", "a")]);
        assert_eq!(ranges, Ranges::default());
    }

    /// `searches.txt` has the results of etcd's interval tree. In half of the cases, some
    /// permissions end before they start or are on the empty key. A range is written as
    /// `start-end`, and a single key has no end.
    #[test]
    fn ranges_without_keys_are_searched_as_in_etcd() {
        let ranges = |line: &'static str| {
            line.split_whitespace().skip(1).map(|word| word.split_once('-').unwrap())
        };
        let lines: Vec<&str> = include_str!("../testdata/searches.txt").lines().collect();
        let mut backwards = 0;
        for case in lines.as_chunks::<3>().0 {
            let held = ranges(case[0]).map(|(key, end)| Permission {
                perm_type: Type::Read as i32,
                key: key.into(),
                range_end: end.into(),
            });
            let held: Vec<Permission> = held.collect();
            let merged = MergedPermissions::merge(held.iter());
            for (line, expected) in [(case[1], true), (case[2], false)] {
                for (key, end) in ranges(line) {
                    let query = range(key, end);
                    let found = merged.allow(Access::Read, &query, || held.iter());
                    assert_eq!(found, expected, "{query:?} by {}", case[0]);
                    assert!(!merged.allow(Access::Write, &query, || held.iter()));
                    backwards += usize::from(expected && query.is_empty());
                }
            }
        }
        assert!(backwards > 50, "{backwards} ranges without keys are allowed");
    }

    /// Generates ranges of one-byte keys, so that every key can be tested.
    fn small_range() -> impl Strategy<Value = KeyRange> {
        (1_u8..9, 0_u8..10).prop_map(|(key, end)| {
            let end = match end {
                0 => Vec::new(),
                9 => vec![0],
                end => vec![end],
            };
            KeyRange::new(vec![key].into(), end.into())
        })
    }

    proptest! {
        #[test]
        fn coverage_is_that_of_every_key(
            granted in prop::collection::vec(small_range(), 0..6),
            query in small_range(),
        ) {
            // A single key ends at its two-byte successor, so those keys are tested too.
            let keys: BTreeSet<Vec<u8>> =
                (1..10_u8).flat_map(|key| [vec![key], vec![key, 0], vec![key, 1]]).collect();
            let allowed = |key: &[u8]| granted.iter().any(|range| range.contains(key));
            let ranges = Ranges::union(granted.clone());
            for key in &keys {
                prop_assert_eq!(ranges.has(key), allowed(key));
            }
            if !query.is_empty() {
                let all = keys.iter().filter(|key| query.contains(key)).all(|key| allowed(key));
                let open = matches!(query, KeyRange::From(_));
                let end = granted.iter().any(|range| matches!(range, KeyRange::From(_)));
                prop_assert_eq!(ranges.covers(&query), all && (!open || end));
            }
        }
    }
}
