//! The shape of the data in a run: its keys, values and names. Sizes are drawn around the
//! [`thresholds`].
//!
//! Large shapes are expensive, so the larger a shape is, the fewer runs and the fewer requests have
//! it.

use std::fmt;

use bytes::Bytes;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use thresholds::Kind;

/// The keys that most requests use. All but the first and the last follow the stem of the run.
const KEYS: [&[u8]; 9] = [b"\0", b"a", b"aa", b"ab", b"b", b"b\0", b"b\xff", b"c", b"\xff\xff"];
/// The most bytes of all keys of a crowd.
const CROWD_BYTES_MAX: usize = 400 << 10;

/// The keys, values and names from which the requests of a run are drawn.
#[derive(Clone)]
pub struct Shape {
    keys: Vec<Bytes>,
    /// Further keys that fill chunks of the index. They sort before most other keys, so few deletes
    /// hit them.
    pub(crate) crowd: Vec<Bytes>,
    /// For each class of large values: its thresholds, its largest size, and its share of all
    /// values.
    large_values: Vec<(Kind, usize, f64)>,
    users: Vec<String>,
    roles: Vec<String>,
    /// Roles that start with about this many bytes of permissions.
    pub(crate) large_roles: Vec<(String, usize)>,
    /// The number of leases that are granted at the start.
    pub(crate) leases: usize,
}

fn around(rng: &mut StdRng, kind: Kind, max: usize) -> usize {
    thresholds::around(kind, max, |bound| rng.random_range(0..bound))
}

/// Returns `root`, and names of about `bytes` of which each is a prefix of the next.
fn names(stem: &str, bytes: usize) -> Vec<String> {
    let stem = stem.to_owned() + &"n".repeat(bytes.saturating_sub(stem.len() + 1));
    vec!["root".to_owned(), stem.clone(), stem + "1"]
}

impl Shape {
    /// Nine short keys, values of up to three bytes, and short names.
    pub fn small() -> Shape {
        Shape {
            keys: KEYS.map(Bytes::from_static).into(),
            crowd: Vec::new(),
            large_values: Vec::new(),
            users: names("user", 0),
            roles: names("team", 0),
            large_roles: Vec::new(),
            leases: 0,
        }
    }

    /// Draws a shape. Roles are large only if the run has `auth`.
    pub fn draw(rng: &mut StdRng, auth: bool) -> Shape {
        let mut shape = Shape::small();
        let key_bytes = match rng.random_range(0..100) {
            0..55 => 2,
            55..96 => around(rng, Kind::KeyBytes, usize::MAX),
            _ => around(rng, Kind::ValueBytes, thresholds::PAGE_BYTES + 1),
        };
        let stem = vec![b'k'; key_bytes.saturating_sub(2)];
        for key in &mut shape.keys[1..KEYS.len() - 1] {
            *key = [&stem[..], &key[..]].concat().into();
        }
        if rng.random_bool(0.12) {
            let count = around(rng, Kind::Count, thresholds::RANGE_PIECE_KEYS + 1);
            let count = (count * rng.random_range(1..=2)).min(CROWD_BYTES_MAX / key_bytes);
            let key = |number: usize| [&stem[..], format!("/{number}").as_bytes()].concat().into();
            shape.crowd = (0..count).map(key).collect();
            shape.crowd.sort_unstable();
        }
        let classes = [
            (Kind::ValueBytes, thresholds::PAGE_BYTES + 1, 0.2),
            (Kind::ValueBytes, thresholds::SNAPSHOT_NODE_BYTES + 1, 0.04),
            (Kind::BatchBytes, thresholds::APPEND_MESSAGE_BYTES + 1, 0.01),
        ];
        let class_count = match rng.random_range(0..100) {
            0..45 => 0,
            45..75 => 1,
            75..97 => 2,
            _ => 3,
        };
        shape.large_values = classes[..class_count].into();
        if auth && rng.random_bool(0.4) {
            // Every request carries the name of its user, so only roles get the longest names.
            shape.users = names("user", around(rng, Kind::NameBytes, thresholds::PAGE_BYTES));
            shape.roles = names("team", around(rng, Kind::NameBytes, usize::MAX));
        }
        if auth && rng.random_bool(0.6) {
            for role in &shape.roles[1..] {
                let bytes = around(rng, Kind::ValueBytes, usize::MAX);
                let bytes = bytes + if rng.random() { thresholds::WHOLE_BYTES_MAX } else { 0 };
                shape.large_roles.push((role.clone(), bytes));
            }
        }
        if rng.random_bool(0.02) {
            shape.leases = around(rng, Kind::Count, thresholds::LEASE_REVOKES_PER_PASS + 1);
        }
        shape
    }

    /// Estimates the bytes of a backend after a few hundred writes.
    pub fn bytes(&self) -> usize {
        let key_bytes = self.keys[2].len() + thresholds::ROW_OVERHEAD_BYTES;
        let values = self.large_values.iter().map(|(_, max, share)| *max as f64 / 3.0 * share);
        let roles = self.large_roles.iter().map(|(name, bytes)| name.len() + bytes);
        (self.crowd.len() + 200) * key_bytes
            + 200 * values.sum::<f64>() as usize
            + roles.sum::<usize>()
    }

    pub fn key(&self, rng: &mut StdRng) -> Bytes {
        let from_crowd = !self.crowd.is_empty() && rng.random_bool(0.2);
        let keys = if from_crowd { &self.crowd } else { &self.keys };
        keys.choose(rng).expect("there are keys").clone()
    }

    /// Returns a value for a key. A large one is random, repetitive, zeros, or partly random.
    pub fn value(&self, rng: &mut StdRng, key: &[u8]) -> Bytes {
        let class = self.large_values.iter().rfind(|(.., share)| rng.random_bool(*share));
        let Some((kind, max, _)) = class else { return small_value(rng) };
        // Either the value or its row is near the threshold.
        let bytes =
            around(rng, *kind, *max).saturating_sub(if rng.random() { key.len() } else { 0 });
        let mut value = vec![if rng.random_bool(0.2) { 0 } else { b'v' }; bytes];
        let random_bytes = [0, bytes, rng.random_range(0..=bytes)][rng.random_range(0..3)];
        rng.fill(&mut value[..random_bytes]);
        value.into()
    }

    pub fn user(&self, rng: &mut StdRng) -> String {
        self.users.choose(rng).expect("there are users").clone()
    }

    pub fn role(&self, rng: &mut StdRng) -> String {
        self.roles.choose(rng).expect("there are roles").clone()
    }
}

/// Returns one of few values, so that comparisons with it often hold.
pub fn small_value(rng: &mut StdRng) -> Bytes {
    let len = rng.random_range(0..4);
    (0..len).map(|_| rng.random_range(b'0'..b'4')).collect::<Vec<u8>>().into()
}

/// Shows sizes instead of contents.
impl fmt::Debug for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role_bytes: Vec<usize> = self.large_roles.iter().map(|(_, bytes)| *bytes).collect();
        f.debug_struct("Shape")
            .field("key_bytes", &self.keys[2].len())
            .field("crowd", &self.crowd.len())
            .field("value_bytes_max", &self.large_values.last().map_or(3, |(_, max, _)| *max))
            .field("name_bytes", &(self.users[2].len(), self.roles[2].len()))
            .field("role_bytes", &role_bytes)
            .field("leases", &self.leases)
            .finish()
    }
}
