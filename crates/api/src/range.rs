//! The meaning of `key` and `range_end`, which is the same in every request.

use bytes::Bytes;

/// A set of keys: one key, `[start, end)`, or all keys from `start` on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyRange {
    /// A single key.
    Single(Bytes),
    /// The keys in `[start, end)`. It is empty if `end <= start`.
    Span(Bytes, Bytes),
    /// Every key at or after this one.
    From(Bytes),
}

impl KeyRange {
    /// Interprets `range_end` as etcd does: empty means a single key, and one zero byte means no
    /// upper bound.
    pub fn new(key: Bytes, range_end: Bytes) -> KeyRange {
        match &range_end[..] {
            [] => KeyRange::Single(key),
            [0] => KeyRange::From(key),
            _ => KeyRange::Span(key, range_end),
        }
    }

    /// Returns the lowest key of the range.
    pub fn start(&self) -> &Bytes {
        match self {
            KeyRange::Single(key) | KeyRange::Span(key, _) | KeyRange::From(key) => key,
        }
    }

    /// Returns the `range_end` with which a request names this range.
    pub fn end(&self) -> Bytes {
        match self {
            KeyRange::Single(_) => Bytes::new(),
            KeyRange::Span(_, end) => end.clone(),
            KeyRange::From(_) => Bytes::from_static(&[0]),
        }
    }

    /// Returns whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            KeyRange::Single(only) => only == key,
            KeyRange::Span(start, end) => &start[..] <= key && key < &end[..],
            KeyRange::From(start) => &start[..] <= key,
        }
    }

    /// Returns whether the range can contain no key.
    pub fn is_empty(&self) -> bool {
        matches!(self, KeyRange::Span(start, end) if end <= start)
    }
}

/// Returns the `range_end` that selects all keys with this prefix. That is the prefix up to its
/// last byte below 0xff, with that byte incremented, or a single zero byte if there is no such
/// byte.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let keep = prefix.iter().rposition(|byte| *byte < 0xff);
    let Some(last) = keep else { return Bytes::from_static(&[0]) };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(key: &'static str, end: &'static [u8]) -> KeyRange {
        KeyRange::new(key.into(), Bytes::from_static(end))
    }

    #[test]
    fn range_end_decides_the_form() {
        assert!(range("a", b"").contains(b"a") && !range("a", b"").contains(b"aa"));
        assert!(range("b", b"\0").contains(b"zz") && !range("b", b"\0").contains(b"a"));
        assert!(range("a", b"c").contains(b"bb") && !range("a", b"c").contains(b"c"));
        assert!(range("c", b"a").is_empty() && !range("c", b"a").contains(b"b"));
    }

    #[test]
    fn prefix_end_carries_past_ff() {
        assert_eq!(&prefix_end(b"ab")[..], b"ac");
        assert_eq!(&prefix_end(b"a\xff\xff")[..], b"b");
        assert_eq!(&prefix_end(b"\xff")[..], b"\0");
        assert_eq!(&prefix_end(b"")[..], b"\0");
    }
}
