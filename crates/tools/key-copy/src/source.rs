//! Reads keys page by page, in the same way from a cluster, a stored state and a list.

use std::collections::VecDeque;

use api::{
    etcdserverpb::{RangeRequest, RangeResponse},
    kv::KeyValue,
    range::KeyRange,
};
use bytes::Bytes;
use client::kv::get;
use go_flags::exit::Failure;
use key_view::{
    keyspace::{decoded, range_of, read_stored},
    values::PageSize,
};

/// The most keys in one request, unless the range is very long.
const PAGE: i64 = 1000;
/// etcd counts the rest of the range for every page. While that has more keys than this, a page may
/// have a tenth as many, because the counting would cost far more than the reading.
const MANY_KEYS: i64 = 100_000;

/// The keys of one response, whether there are more, and their total if it was counted.
type Page = Result<(Vec<KeyValue>, bool, i64), Failure>;

/// Serves a range request. It may return fewer keys than the limit.
pub type Serve<'a> = Box<dyn Fn(&RangeRequest) -> Result<RangeResponse, client::Error> + 'a>;

/// A key space at one revision.
pub struct Source<'a> {
    read: Box<dyn Fn(&RangeRequest) -> Page + 'a>,
}

impl<'a> Source<'a> {
    pub fn new(serve: Serve<'a>) -> Source<'a> {
        let read = move |request: &RangeRequest| -> Page {
            let mut response = serve(request)?;
            // Callers keep single keys, which must not keep their whole page in memory.
            for kv in &mut response.kvs {
                kv.0 = Bytes::copy_from_slice(&kv.0);
            }
            Ok((decoded(&response)?, response.more, response.count))
        };
        Source { read: Box::new(read) }
    }

    pub fn stored(keys: restore::Keys) -> Source<'a> {
        // Long pages would only cost memory.
        let uncounted = |response| RangeResponse { count: 0, ..response };
        Source::new(Box::new(move |request| read_stored(&keys, request).map(uncounted)))
    }

    /// Serves a list of distinct keys.
    pub fn of(mut kvs: Vec<KeyValue>) -> Source<'a> {
        kvs.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        let read = move |request: &RangeRequest| -> Page {
            let range = KeyRange::new(request.key.clone(), request.range_end.clone());
            let rest = &kvs[kvs.partition_point(|kv| kv.key < request.key)..];
            let mut found = rest.iter().take_while(|kv| range.contains(&kv.key));
            let page = found.by_ref().take(request.limit.max(1) as usize).cloned().collect();
            Ok((page, found.next().is_some(), 0))
        };
        Source { read: Box::new(read) }
    }

    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Failure> {
        Ok((self.read)(&get(Bytes::copy_from_slice(key.as_ref())))?.0.pop())
    }

    /// Returns the keys of a range in ascending order.
    pub fn range(&self, request: RangeRequest) -> Keys<'_> {
        Keys {
            request,
            size: PageSize::new(PAGE),
            read: &*self.read,
            page: VecDeque::new(),
            is_done: false,
        }
    }
}

/// Returns the request for all keys with a prefix.
pub fn prefixed(prefix: impl AsRef<[u8]>) -> RangeRequest {
    let (key, range_end) = range_of(prefix.as_ref());
    RangeRequest { range_end, ..get(key) }
}

/// A cursor over the keys of a range.
pub struct Keys<'a> {
    request: RangeRequest,
    size: PageSize,
    read: &'a (dyn Fn(&RangeRequest) -> Page + 'a),
    page: VecDeque<KeyValue>,
    is_done: bool,
}

impl Keys<'_> {
    /// Returns the next key without advancing.
    pub fn peek(&mut self) -> Result<Option<&KeyValue>, Failure> {
        if self.page.is_empty() && !self.is_done {
            self.request.limit = self.size.keys();
            let (kvs, has_more, count) = (self.read)(&self.request)?;
            // A response that would be too large has only its first key.
            if has_more && kvs.len() == 1 {
                self.size.restart();
            }
            self.size.keys_max = if count > MANY_KEYS { MANY_KEYS / 10 } else { PAGE };
            self.size.adapt(&kvs);
            if let Some(last) = kvs.last() {
                self.request.key = [&last.key[..], &[0]].concat().into();
            }
            self.is_done = !has_more || kvs.is_empty();
            self.page = kvs.into();
        }
        Ok(self.page.front())
    }

    /// Advances to a key, and returns it if it exists.
    pub fn seek(&mut self, key: &[u8]) -> Result<Option<KeyValue>, Failure> {
        while self.peek()?.is_some_and(|kv| kv.key < key) {
            self.page.pop_front();
        }
        Ok(self.page.pop_front_if(|kv| kv.key == key))
    }

    /// Returns the next keys and advances. There are none at the end.
    pub fn pop_page(&mut self) -> Result<Vec<KeyValue>, Failure> {
        self.peek()?;
        Ok(std::mem::take(&mut self.page).into())
    }

    /// Returns the next key and advances.
    pub fn pop(&mut self) -> Result<Option<KeyValue>, Failure> {
        self.peek()?;
        Ok(self.page.pop_front())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn only_a_long_range_of_small_values_gets_long_pages() {
        for (count, value_bytes, expected) in
            [(100_000, 100, 1000), (100_001, 100, 10_000), (100_001, 1 << 20, 2)]
        {
            let limit = Cell::new(0);
            let kv = KeyValue { value: vec![0; value_bytes].into(), ..KeyValue::default() };
            let read = |request: &RangeRequest| -> Page {
                limit.set(request.limit);
                Ok((vec![kv.clone(); 2], true, count))
            };
            let source = Source { read: Box::new(read) };
            let mut keys = source.range(prefixed(""));
            for _ in 0..9 {
                keys.pop_page().unwrap();
            }
            assert_eq!(limit.get(), expected);
        }
    }
}
