//! Reads many values with few requests and in bounded memory, although their sizes are unknown.

use std::collections::VecDeque;

use api::kv::KeyValue;
use bytes::Bytes;
use client::error::Error;

use crate::keyspace::{Pages, Read};

/// The target size of a response.
const PAGE_BYTES: usize = 2 << 20;
/// The size limit of a response with several values. It is exceeded if large values follow small
/// ones.
pub const RESPONSE_BYTES_MAX: usize = 4 * PAGE_BYTES;

/// The number of keys to request with their values, which follows the sizes in the last page.
pub struct PageSize {
    keys: i64,
    pub keys_max: i64,
}

impl PageSize {
    pub fn new(keys_max: i64) -> PageSize {
        PageSize { keys: 4, keys_max }
    }

    pub fn keys(&self) -> i64 {
        self.keys
    }

    pub fn adapt(&mut self, page: &[KeyValue]) {
        let bytes: usize = page.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let Some(fitting) = (PAGE_BYTES * page.len()).checked_div(bytes) else { return };
        let most = self.keys_max.min(self.keys * 4);
        self.keys = i64::try_from(fitting).unwrap_or(most).clamp(1, most);
    }

    /// Begins again with one key, after a response was too large.
    pub fn restart(&mut self) {
        self.keys = 1;
    }
}

/// Looks up keys at one revision, in ascending order.
pub struct Values<'a, R> {
    pages: Pages<'a, R>,
    read: VecDeque<KeyValue>,
}

impl<'a, R: Read> Values<'a, R> {
    pub fn new(reader: &'a R, revision: i64) -> Values<'a, R> {
        Values { pages: Pages::new(reader, b"", revision), read: VecDeque::new() }
    }

    /// Returns a key with its value. A request for it also reads ahead, at most up to `last`.
    pub async fn get(&mut self, key: &Bytes, last: &[u8]) -> Result<Option<KeyValue>, Error> {
        while self.read.pop_front_if(|kv| kv.key < key).is_some() {}
        if self.read.is_empty() {
            self.pages.select(key, last);
            self.read = self.pages.next_values().await?.into();
        }
        Ok(self.read.pop_front_if(|kv| kv.key == key))
    }
}
