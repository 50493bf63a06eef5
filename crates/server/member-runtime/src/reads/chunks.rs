//! Reads the chunks of a `RangeStream` (`docs/internals/spec/grpc.md`, section 4.3).
//!
//! A cursor returns key-values in pages, and this module regroups them into chunks, each of which
//! becomes one response. As in etcd, the number of keys in a chunk adapts, so that its size stays
//! near the request size limit. A chunk also ends at a memory limit, which is one page while memory
//! is scarce. A chunk that meets a value which is not in memory stays unfinished until that is
//! loaded.

use std::sync::Arc;

use api::kv::RawKeyValue;
use bytes::BytesMut;
use mvcc::{
    Cursor, ListSize, Meter, Pin, RangeQuery, RangeResult, SELECTED_KEY_BYTES, Store, Value,
};

use super::{
    pages::{PAGE_BYTES, Pages, Source, bytes_of},
    payer::Payer,
    pool::RangeReaders,
};
use crate::common::RpcError;

const FIRST_CHUNK_KEYS: usize = 10;
/// The memory at which a chunk ends before it has all its keys.
pub(super) const CHUNK_BYTES: usize = 4 << 20;

struct Chunks {
    query: RangeQuery,
    /// It is created with the first chunk, because it counts the keys.
    cursor: Option<Cursor>,
    /// The key-values that the cursor has returned, and that are in no chunk yet.
    read_ahead: std::vec::IntoIter<Value>,
    /// The chunk that is being filled. Between two reads, it is empty unless it waits for the disk.
    unfinished: Chunk,
    /// The number of keys and the memory at which that chunk ends.
    keys_max: usize,
    memory_max: usize,
    /// The encoded size that `keys_max` aims at.
    target_bytes: usize,
    _pin: Pin,
}

#[derive(Default)]
struct Chunk {
    kvs: Vec<RawKeyValue>,
    size: ListSize,
    memory: usize,
}

impl Chunk {
    fn push(&mut self, value: Value) -> Result<(), RpcError> {
        self.size.add(value.length());
        self.memory += SELECTED_KEY_BYTES + value.length();
        self.kvs.push(match value {
            Value::Plain(raw) => raw,
            Value::Compressed(value) => {
                let mut raw = BytesMut::new();
                value.append_to(&mut raw)?;
                RawKeyValue(raw.freeze())
            }
        });
        Ok(())
    }
}

/// How an attempt to fill a chunk has ended.
enum Filled {
    /// The chunk is full, or the range has ended. The result has the range's count and revision.
    Complete(RangeResult),
    /// The values that the meter lists as missing must be loaded first.
    WaitingForDisk,
}

impl RangeReaders {
    /// Reads a range for the current call in chunks of about `target_bytes`. The flag marks the
    /// last one.
    pub fn chunks(
        self: &Arc<Self>,
        store: &Arc<Store>,
        query: RangeQuery,
        target_bytes: usize,
    ) -> Result<Pages<(RangeResult, bool)>, RpcError> {
        let pin = store.pin(query.revision)?;
        let paid = Payer::current().map(|payer| payer.respond(pin.revision));
        let chunks = Chunks {
            query: RangeQuery { pinned: true, ..query },
            cursor: None,
            read_ahead: Default::default(),
            unfinished: Chunk::default(),
            keys_max: FIRST_CHUNK_KEYS,
            memory_max: CHUNK_BYTES,
            target_bytes,
            _pin: pin,
        };
        Ok(self.pages(store, paid, chunks))
    }
}

impl Source for Chunks {
    type Page = (RangeResult, bool);

    fn is_done(&self) -> bool {
        self.read_ahead.len() == 0 && self.cursor.as_ref().is_some_and(Cursor::is_done)
    }

    fn held(&self) -> usize {
        bytes_of(self.read_ahead.as_slice())
    }

    fn plan_page(&mut self, is_scarce: bool) -> usize {
        self.memory_max = if is_scarce { PAGE_BYTES } else { CHUNK_BYTES };
        // The last value may be as large as a request.
        (self.memory_max + self.target_bytes).min(CHUNK_BYTES)
    }

    fn read(
        &mut self,
        store: &Store,
        meter: &mut Meter,
    ) -> Result<Option<(Self::Page, usize)>, RpcError> {
        let Filled::Complete(result) = self.fill(store, meter)? else { return Ok(None) };
        let Chunk { kvs, size, memory } = std::mem::take(&mut self.unfinished);
        self.keys_max = next_keys_max(size, self.target_bytes);
        let is_last = self.is_done();
        let page = (RangeResult { kvs, ..result }, is_last);
        Ok(Some((page, memory)))
    }
}

impl Chunks {
    /// Moves key-values into the unfinished chunk.
    fn fill(&mut self, store: &Store, meter: &mut Meter) -> Result<Filled, RpcError> {
        if self.cursor.is_none() {
            self.cursor = store.cursor(&self.query, meter)?;
        }
        let cursor = self.cursor.as_mut().expect("the meter has no limit");
        let chunk = &mut self.unfinished;
        loop {
            // Even a full chunk reads ahead, to find out whether it is the last.
            while self.read_ahead.len() == 0 && !cursor.is_done() {
                if meter.has_missing() {
                    return Ok(Filled::WaitingForDisk);
                }
                self.read_ahead = cursor.read(store, PAGE_BYTES, meter)?.into_iter();
                executor::priority::yield_now();
            }
            if chunk.kvs.len() == self.keys_max || chunk.memory >= self.memory_max {
                break;
            }
            let Some(value) = self.read_ahead.next() else { break };
            chunk.push(value)?;
        }
        Ok(Filled::Complete(cursor.result()))
    }
}

/// Doubles the number of keys after a chunk that was far too small, and halves it after one that
/// was far too large.
fn next_keys_max(last: ListSize, target_bytes: usize) -> usize {
    if last.bytes < target_bytes / 2 {
        2 * last.keys
    } else if last.bytes > 2 * target_bytes {
        (last.keys / 2).max(1)
    } else {
        last.keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_keys_changes_only_if_the_size_is_off_by_more_than_a_factor_of_two() {
        for (keys, bytes, next) in
            [(10, 499, 20), (10, 500, 10), (10, 2000, 10), (10, 2001, 5), (1, 2001, 1)]
        {
            let last = ListSize { keys, bytes, ..ListSize::default() };
            assert_eq!(next_keys_max(last, 1000), next, "{last:?}");
        }
    }
}
