//! Generates keys and values of given sizes cheaply and reproducibly.

use super::Pods;
use anyhow::{Result, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use rand::{Rng, RngExt, SeedableRng, rngs::SmallRng};

/// Values are slices of one random block that is this much longer, so that consecutive values
/// differ.
const VALUE_SLACK_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// 0, 1, 2 and so on, wrapping around.
    Sequential,
    Random,
}

/// The keys of a load. Each is a prefix followed by a zero-padded decimal number, so keys sort like
/// their numbers.
#[derive(Clone, Debug)]
pub(crate) struct KeySpace {
    prefix: Bytes,
    key_bytes: usize,
    keys: u64,
}

impl KeySpace {
    /// Creates a key space of `keys` keys. `key_bytes` includes the prefix.
    pub(crate) fn new(prefix: &str, key_bytes: usize, keys: u64) -> Result<Self> {
        ensure!(keys > 0, "the key space needs at least one key");
        // One number past the last is needed as the end of a range.
        let digits = keys.to_string().len();
        ensure!(
            prefix.len() + digits <= key_bytes,
            "a key size of {key_bytes} bytes is too small for prefix {prefix:?} and {digits} \
             digits; increase --key-size"
        );
        Ok(Self { prefix: Bytes::copy_from_slice(prefix.as_bytes()), key_bytes, keys })
    }

    pub(crate) fn len(&self) -> u64 {
        self.keys
    }

    /// Returns key `number`. Key `len()` is the end of a range over all keys.
    pub(crate) fn key(&self, number: u64) -> Bytes {
        assert!(number <= self.keys, "key {number} is outside of {} keys", self.keys);
        let mut key = BytesMut::zeroed(self.key_bytes);
        key[..self.prefix.len()].copy_from_slice(&self.prefix);
        let mut rest = number;
        for digit in key[self.prefix.len()..].iter_mut().rev() {
            *digit = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
        key.freeze()
    }
}

/// Draws key numbers.
#[derive(Clone, Debug)]
pub(crate) struct KeyPicker {
    order: Order,
    keys: u64,
    next: u64,
    /// Every number is multiplied by this.
    step: u64,
    /// This is added to every number.
    pub(crate) first: u64,
    rng: SmallRng,
}

impl KeyPicker {
    /// Creates a picker of numbers below `keys`.
    pub(crate) fn new(order: Order, keys: u64, seed: u64) -> Self {
        assert!(keys > 0, "a picker needs a key to pick");
        Self { order, keys, next: 0, step: 1, first: 0, rng: SmallRng::seed_from_u64(seed) }
    }

    pub(crate) fn pick(&mut self) -> u64 {
        let number = match self.order {
            Order::Random => self.rng.random_range(0..self.keys),
            Order::Sequential => {
                let number = self.next;
                self.next = (number + 1) % self.keys;
                number
            }
        };
        self.first + number * self.step
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Values {
    /// Incompressible slices of a block of random bytes.
    Random { block: Bytes, len: usize, next: usize },
    /// Kubernetes Pod objects.
    Pods(Pods),
}

impl Values {
    pub(crate) fn new(len: usize, seed: u64) -> Self {
        let mut block = vec![0; len + VALUE_SLACK_BYTES];
        SmallRng::seed_from_u64(seed).fill_bytes(&mut block);
        Self::Random { block: block.into(), len, next: 0 }
    }

    /// Returns the next value. Random values are not copied.
    pub(crate) fn next(&mut self) -> Bytes {
        match self {
            Self::Random { block, len, next } => {
                let at = *next;
                *next = (at + 1) % VALUE_SLACK_BYTES;
                block.slice(at..at + *len)
            }
            Self::Pods(pods) => pods.next(),
        }
    }

    /// Returns the next value with its first 8 bytes replaced by `stamp`.
    pub(crate) fn stamped(&mut self, stamp: u64) -> Bytes {
        let plain = self.next();
        assert!(plain.len() >= STAMP_BYTES, "the value is too short for a stamp");
        let mut value = BytesMut::with_capacity(plain.len());
        value.put_u64(stamp);
        value.extend_from_slice(&plain[STAMP_BYTES..]);
        value.freeze()
    }
}

/// The keys and values that a load writes.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) space: KeySpace,
    pub(crate) picker: KeyPicker,
    pub(crate) values: Values,
}

impl Source {
    /// Returns a source that goes through `space` in order, `step` keys at a time.
    pub(crate) fn filling(space: KeySpace, values: Values, step: u64) -> Self {
        let groups = KeyPicker::new(Order::Sequential, space.len().div_ceil(step), 0);
        Self { space, picker: KeyPicker { step, ..groups }, values }
    }
}

pub(crate) const STAMP_BYTES: usize = 8;

/// Reads the stamp of a value made by [`Values::stamped`].
pub(crate) fn stamp_of(value: &[u8]) -> Option<u64> {
    value.first_chunk::<STAMP_BYTES>().map(|bytes| u64::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_one_size_and_the_order_of_their_numbers() {
        let space = KeySpace::new("p/", 8, 1000).expect("fits");
        assert_eq!(space.key(0), "p/000000");
        assert_eq!(space.key(999), "p/000999");
        assert!((0..1000).all(|i| space.key(i) < space.key(i + 1)));
        assert!((0..=1000).all(|i| space.key(i).len() == 8));
    }

    #[test]
    fn a_key_size_too_small_is_refused() {
        assert!(KeySpace::new("", 3, 999).is_ok());
        assert!(KeySpace::new("", 3, 1000).is_err());
        assert!(KeySpace::new("", 8, 0).is_err());
        assert!(KeySpace::new("prefix/", 8, 10).is_err());
    }

    #[test]
    fn picks_repeat_with_the_seed() {
        let draw = |order, seed| {
            let mut picker = KeyPicker::new(order, 5, seed);
            (0..50).map(|_| picker.pick()).collect::<Vec<_>>()
        };
        assert_eq!(draw(Order::Sequential, 1)[..7], [0, 1, 2, 3, 4, 0, 1]);
        assert_eq!(draw(Order::Random, 1), draw(Order::Random, 1));
        assert_ne!(draw(Order::Random, 1), draw(Order::Random, 2));
        assert!((0..5).all(|key| draw(Order::Random, 3).contains(&key)));
    }

    #[test]
    fn values_differ_and_stamps_are_read_back() {
        let mut values = Values::new(16, 7);
        assert_ne!(values.next(), values.next());
        let value = values.stamped(0x0102_0304_0506_0708);
        assert_eq!(value.len(), 16);
        assert_eq!(stamp_of(&value), Some(0x0102_0304_0506_0708));
        assert_eq!(stamp_of(&value[..7]), None);
        assert_eq!(Values::new(0, 1).next().len(), 0);
    }
}
