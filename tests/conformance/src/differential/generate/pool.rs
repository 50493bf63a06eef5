//! Draws keys, values and numbers. There are few enough to collide, and they include edge cases.

use api::range::prefix_end;
use bytes::Bytes;
use rand::{Rng, RngExt, rngs::StdRng, seq::IndexedRandom};

use super::Generator;

pub(super) fn keys(rng: &mut StdRng) -> Vec<Bytes> {
    let mut keys: Vec<Bytes> = Vec::new();
    for directory in ["a", "b", "registry/pods", "registry/nodes"] {
        for i in 0..60 {
            keys.push(format!("{directory}/{i:03}").into());
        }
    }
    // Adjacent keys, prefixes of other keys, the ends of the key space, and invalid UTF-8.
    for odd in ["a", "a/", "a/0", "b/000\0", "\0", "\0\0", "\u{1}", "~", "key with spaces", "ключ"]
    {
        keys.push(Bytes::from_static(odd.as_bytes()));
    }
    for odd in [&b"\xff"[..], b"\xff\xff", b"\xff\xff\xff\x01", b"a\xff", b"\x80bin\x00\x01"] {
        keys.push(Bytes::from_static(odd));
    }
    for length in [200, 511, 512, 2000] {
        let mut key = vec![0; length];
        rng.fill_bytes(&mut key);
        key[0] = b'L';
        keys.push(key.into());
    }
    keys
}

impl Generator {
    /// Draws a key. A quarter of the pool gets most of the draws.
    pub(super) fn key(&mut self) -> Bytes {
        let among = if self.rng.random_bool(0.7) { self.keys.len() / 4 } else { self.keys.len() };
        // A stride spreads the preferred quarter over the whole pool.
        let index = self.rng.random_range(0..among) * 7 % self.keys.len();
        self.keys[index].clone()
    }

    /// Draws a key and a range end: a single key, a prefix, a span, all keys, or an empty range.
    pub(super) fn key_range(&mut self) -> (Bytes, Bytes) {
        let key = self.key();
        match self.rng.random_range(0..20) {
            0..7 => (key, Bytes::new()),
            7..11 => {
                let cut = self.rng.random_range(0..key.len()) + 1;
                let prefix = key.slice(..cut.min(key.len()));
                let end = prefix_end(&prefix);
                (prefix, end)
            }
            11..14 => {
                let other = self.key();
                if key <= other { (key, other) } else { (other, key) }
            }
            14 => (key, self.key()),
            15 => (key, Bytes::from_static(b"\0")),
            16 | 17 => (Bytes::from_static(b"\0"), Bytes::from_static(b"\0")),
            18 => (Bytes::from_static(b"registry/"), Bytes::from_static(b"registry0")),
            _ => (Bytes::from_static(b"a/"), Bytes::from_static(b"a0")),
        }
    }

    /// Draws a range that is not open-ended.
    pub(super) fn bounded_range(&mut self) -> (Bytes, Bytes) {
        let (key, end) = self.key_range();
        if super::open_ended(&end) { (key, Bytes::new()) } else { (key, end) }
    }

    /// Draws a value. Many come from a small set, so that comparisons find equal values.
    pub(super) fn value(&mut self) -> Bytes {
        self.counter += 1;
        match self.rng.random_range(0..20) {
            0 => Bytes::new(),
            1..7 => {
                let few = ["x", "y", "value", "value2", "\0", "zz"];
                Bytes::from_static(few.choose(&mut self.rng).expect("not empty").as_bytes())
            }
            7..9 => {
                let mut bytes = vec![0; self.rng.random_range(1..300)];
                self.rng.fill_bytes(&mut bytes);
                bytes.into()
            }
            9 => vec![b'p'; self.rng.random_range(1000..5000)].into(),
            _ => format!("v{}", self.counter).into(),
        }
    }

    /// Draws a revision to read at. It is usually current or recent, and sometimes compacted or in
    /// the future.
    pub(super) fn read_revision(&mut self) -> i64 {
        let back = self.rng.random_range(0..60);
        match self.rng.random_range(0..30) {
            0..17 => 0,
            17..25 => (self.revision - back).max(1),
            25 => self.compact_revision(),
            26 => self.compact_revision() - 1,
            27 => self.revision,
            28 => self.revision + self.rng.random_range(1..3),
            _ => self.extreme(),
        }
    }

    /// Draws a revision for a comparison or a filter, where 0 disables the filter.
    pub(super) fn near_revision(&mut self) -> i64 {
        let back = self.rng.random_range(0..800);
        match self.rng.random_range(0..20) {
            0 => self.extreme(),
            1 => 0,
            2 => self.revision + 1,
            _ => (self.revision - back).max(1),
        }
    }

    /// Draws a negative or very large number.
    pub(super) fn extreme(&mut self) -> i64 {
        let extremes = [-1, -2, i64::MIN, i64::MAX, i64::MAX - 1, i64::MIN + 1, 1 << 32];
        *extremes.choose(&mut self.rng).expect("not empty")
    }

    /// Draws an existing lease, and occasionally 0 or an unknown one.
    pub(super) fn some_lease(&mut self) -> i64 {
        if self.leases.is_empty() || self.rng.random_bool(0.02) {
            return if self.rng.random_bool(0.9) { 0 } else { 987_654_321 };
        }
        let index = self.rng.random_range(0..self.leases.len());
        *self.leases.iter().nth(index).expect("the index is in range")
    }

    /// Draws one of the `named` values of an enumeration, and occasionally an unknown one.
    pub(super) fn any_enum(&mut self, named: i32) -> i32 {
        if self.rng.random_bool(0.03) {
            *[-1, 7, 100, i32::MAX, i32::MIN].choose(&mut self.rng).expect("not empty")
        } else {
            self.rng.random_range(0..named)
        }
    }
}
