//! Caches range responses for later serializable reads with the same request and token.
//!
//! The least recently used entry is evicted first. A write through this proxy invalidates the
//! entries that it affects. A response is not cached if such a write happened while it was being
//! read. Other writes make all entries [expire](Cache::expire).

use std::collections::{BTreeMap, HashMap};

use api::etcdserverpb::{RangeRequest, ResponseHeader};
use api::range::KeyRange;
use bytes::Bytes;
use parking_lot::Mutex;

use super::encoded::EncodedRange;

const ENTRIES_MAX: usize = 2048;
const BYTES_MAX: usize = 256 << 20;

/// The caller's token and the request.
type Key = (Bytes, RangeRequest);

#[derive(Default)]
pub(crate) struct Cache(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    entries: HashMap<Key, Entry>,
    /// The keys, ordered by their last use.
    used: BTreeMap<u64, Key>,
    /// The last use of each entry that writes invalidate, which is one at the current revision.
    /// `single` has the reads of one key, and `ranges` the others.
    single: BTreeMap<Bytes, Vec<u64>>,
    ranges: BTreeMap<u64, KeyRange>,
    clock: u64,
    bytes: usize,
    /// The reads in flight, and whether a write has affected each.
    pending: BTreeMap<u64, (KeyRange, bool)>,
}

struct Entry {
    response: EncodedRange,
    bytes: usize,
    used: u64,
}

pub(crate) struct Pending<'a> {
    cache: &'a Cache,
    number: u64,
    key: Key,
}

fn range_of(request: &RangeRequest) -> KeyRange {
    KeyRange::new(request.key.clone(), request.range_end.clone())
}

/// Returns whether two ranges have a key in common.
fn overlap(a: &KeyRange, b: &KeyRange) -> bool {
    a.contains(b.start()) || b.contains(a.start())
}

impl Cache {
    /// Looks up the response to a serializable read.
    pub(crate) fn get(&self, identity: &Bytes, request: &RangeRequest) -> Option<EncodedRange> {
        self.0.lock().touch(&(identity.clone(), request.clone()))
    }

    /// Registers a read before it is sent.
    pub(crate) fn begin(&self, identity: Bytes, mut request: RangeRequest) -> Pending<'_> {
        request.serializable = true;
        let mut inner = self.0.lock();
        let number = inner.tick();
        inner.pending.insert(number, (range_of(&request), false));
        Pending { cache: self, number, key: (identity, request) }
    }

    /// Removes the entries that overlap this range.
    pub(crate) fn invalidate(&self, key: &Bytes, end: &Bytes) {
        self.0.lock().invalidate(&KeyRange::new(key.clone(), end.clone()));
    }

    /// Removes all entries, and keeps the reads in flight from adding theirs.
    pub(crate) fn clear(&self) {
        let mut inner = self.0.lock();
        *inner = Inner { clock: inner.clock, ..Inner::default() };
    }

    /// Removes the entries that may differ from the state in this header. A restore can lower the
    /// revision, and a compaction ends reads of earlier revisions without changing it.
    pub(crate) fn expire(&self, now: &ResponseHeader) {
        let state = |header: &ResponseHeader| (header.cluster_id, header.revision);
        let mut inner = self.0.lock();
        let old = inner.entries.iter().filter(|((_, request), entry)| {
            request.revision > 0 || entry.response.header.as_ref().map(state) != Some(state(now))
        });
        for key in Vec::from_iter(old.map(|(key, _)| key.clone())) {
            inner.remove(&key);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().entries.len()
    }
}

impl Pending<'_> {
    /// Caches the response, unless a write has affected it in the meantime.
    pub(crate) fn finish(self, response: &EncodedRange) {
        let mut inner = self.cache.0.lock();
        let touched = inner.pending.get(&self.number).is_none_or(|(_, touched)| *touched);
        if !touched {
            inner.insert(self.key.clone(), response.clone());
        }
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.cache.0.lock().pending.remove(&self.number);
    }
}

impl Inner {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    fn insert(&mut self, key: Key, response: EncodedRange) {
        let bytes = response.message.len();
        if bytes > BYTES_MAX / 8 {
            return;
        }
        self.remove(&key);
        let used = self.tick();
        self.index(&key.1, used);
        self.used.insert(used, key.clone());
        self.entries.insert(key, Entry { response, bytes, used });
        self.bytes += bytes;
        while self.entries.len() > ENTRIES_MAX || self.bytes > BYTES_MAX {
            let (_, oldest) = self.used.first_key_value().expect("there are entries");
            let oldest = oldest.clone();
            self.remove(&oldest);
        }
    }

    fn touch(&mut self, key: &Key) -> Option<EncodedRange> {
        let now = self.tick();
        let entry = self.entries.get_mut(key)?;
        let before = std::mem::replace(&mut entry.used, now);
        let response = entry.response.clone();
        self.unindex(&key.1, before);
        self.index(&key.1, now);
        self.used.remove(&before);
        self.used.insert(now, key.clone());
        Some(response)
    }

    fn index(&mut self, request: &RangeRequest, used: u64) {
        if request.revision != 0 {
            return;
        }
        if request.range_end.is_empty() {
            self.single.entry(request.key.clone()).or_default().push(used);
        } else {
            self.ranges.insert(used, range_of(request));
        }
    }

    fn unindex(&mut self, request: &RangeRequest, used: u64) {
        self.ranges.remove(&used);
        if let Some(of_key) = self.single.get_mut(&request.key) {
            of_key.retain(|other| *other != used);
            if of_key.is_empty() {
                self.single.remove(&request.key);
            }
        }
    }

    fn remove(&mut self, key: &Key) {
        if let Some(entry) = self.entries.remove(key) {
            self.bytes -= entry.bytes;
            self.used.remove(&entry.used);
            self.unindex(&key.1, entry.used);
        }
    }

    fn invalidate(&mut self, range: &KeyRange) {
        for (reading, touched) in self.pending.values_mut() {
            *touched |= overlap(reading, range);
        }
        let from = self.single.range(range.start().clone()..);
        let mut gone: Vec<u64> = from
            .take_while(|(key, _)| range.contains(key))
            .flat_map(|(_, used)| used.iter().copied())
            .collect();
        gone.extend(self.ranges.iter().filter(|(_, r)| overlap(r, range)).map(|(used, _)| *used));
        for used in gone {
            let key = self.used.get(&used).expect("every indexed entry exists").clone();
            self.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::RangeResponse;

    use super::*;

    fn read(key: &str, end: &str) -> RangeRequest {
        let key = key.to_owned().into();
        let range_end = end.to_owned().into();
        RangeRequest { key, range_end, serializable: true, ..RangeRequest::default() }
    }

    fn response(count: i64) -> EncodedRange {
        EncodedRange::of(&RangeResponse { count, ..RangeResponse::default() })
    }

    fn keep(cache: &Cache, request: RangeRequest, count: i64) {
        cache.begin(Bytes::new(), request).finish(&response(count));
    }

    fn kept(cache: &Cache, request: &RangeRequest) -> Option<i64> {
        cache.get(&Bytes::new(), request).map(|response| response.decode().unwrap().count)
    }

    #[test]
    fn a_write_invalidates_the_entries_that_it_overlaps() {
        let cache = Cache::default();
        let all = [read("a", ""), read("b", ""), read("a", "c"), read("c", "e"), read("b", "\0")];
        for (count, request) in all.iter().enumerate() {
            keep(&cache, request.clone(), count as i64);
        }
        let old = RangeRequest { revision: 3, ..read("b", "") };
        keep(&cache, old.clone(), 9);
        cache.invalidate(&"b".into(), &Bytes::new());
        let left: Vec<_> = all.iter().map(|request| kept(&cache, request)).collect();
        assert_eq!(left, [Some(0), None, None, Some(3), None]);
        assert_eq!(kept(&cache, &old), Some(9));
        cache.invalidate(&"a".into(), &"d".into());
        assert_eq!((kept(&cache, &all[0]), kept(&cache, &all[3])), (None, None));
        assert_eq!(cache.len(), 1);
        assert!(cache.0.lock().single.is_empty() && cache.0.lock().ranges.is_empty());
    }

    #[test]
    fn only_reads_of_the_current_state_outlast_a_comparison() {
        let at = |revision| ResponseHeader { revision, ..ResponseHeader::default() };
        let cache = Cache::default();
        let past = RangeRequest { revision: 3, ..read("d", "") };
        for (request, revision) in
            [(read("a", ""), 4), (read("b", ""), 5), (read("c", ""), 6), (past, 5)]
        {
            let response = EncodedRange { header: Some(at(revision)), ..response(1) };
            cache.begin(Bytes::new(), request).finish(&response);
        }
        cache.expire(&at(5));
        assert_eq!((cache.len(), kept(&cache, &read("b", ""))), (1, Some(1)));
    }

    #[test]
    fn a_linearizable_read_is_kept_for_serializable_ones_with_the_same_token() {
        let cache = Cache::default();
        let request = RangeRequest { serializable: false, ..read("a", "") };
        cache.begin("token".into(), request).finish(&response(1));
        assert!(cache.get(&Bytes::new(), &read("a", "")).is_none());
        assert!(cache.get(&"token".into(), &read("a", "")).is_some());
    }

    #[test]
    fn a_response_that_raced_with_a_write_is_not_cached() {
        let cache = Cache::default();
        let touched = cache.begin(Bytes::new(), read("a", ""));
        let other = cache.begin(Bytes::new(), read("b", ""));
        cache.invalidate(&"a".into(), &Bytes::new());
        touched.finish(&response(1));
        other.finish(&response(2));
        assert_eq!(kept(&cache, &read("a", "")), None);
        assert_eq!(kept(&cache, &read("b", "")), Some(2));
        assert!(cache.0.lock().pending.is_empty());
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let cache = Cache::default();
        for at in 0..ENTRIES_MAX {
            keep(&cache, read(&format!("k{at}"), ""), 0);
        }
        assert!(kept(&cache, &read("k0", "")).is_some());
        keep(&cache, read("new", ""), 0);
        assert_eq!(cache.len(), ENTRIES_MAX);
        assert!(kept(&cache, &read("k0", "")).is_some());
        assert_eq!(kept(&cache, &read("k1", "")), None);
    }
}
