//! Reads the chunks of a `RangeStream` (`docs/internals/spec/grpc.md`, section 4.3). As in etcd, the number
//! of keys in a chunk adapts, so that its size stays near the request size limit. While memory is
//! scarce, a chunk has only one page.

use std::sync::Arc;

use api::kv::RawKeyValue;
use bytes::BytesMut;
use mvcc::{
    Cursor, ListSize, Meter, Pin, RangeQuery, RangeResult, SELECTED_KEY_BYTES, Store, Value,
};

use super::{PAGE_BYTES, Pages, Payer, RangeReaders, Source, bytes_of};
use crate::common::Failure;

const FIRST_CHUNK_KEYS: usize = 10;
/// The memory at which a chunk ends before it has all its keys.
pub(super) const CHUNK_BYTES: usize = 4 << 20;

struct Chunks {
    query: RangeQuery,
    /// It is created with the first chunk, because it counts the keys.
    cursor: Option<Cursor>,
    /// The key-values that did not fit into the last chunk.
    page: std::vec::IntoIter<Value>,
    /// The key-values, size and memory of a chunk that waits for the disk.
    open: (Vec<RawKeyValue>, ListSize, usize),
    keys: usize,
    target_bytes: usize,
    /// The memory at which the next chunk ends.
    bytes_max: usize,
    _pin: Pin,
}

impl RangeReaders {
    /// Reads a range for the current call in chunks of about `target_bytes`. The flag marks the last one.
    pub fn chunks(
        self: &Arc<Self>,
        store: &Arc<Store>,
        query: RangeQuery,
        target_bytes: usize,
    ) -> Result<Pages<(RangeResult, bool)>, Failure> {
        let pin = store.pin(query.revision)?;
        let paid = Payer::current().map(|payer| payer.respond(pin.revision));
        let chunks = Chunks {
            query: RangeQuery { pinned: true, ..query },
            cursor: None,
            page: Default::default(),
            open: Default::default(),
            keys: FIRST_CHUNK_KEYS,
            target_bytes,
            bytes_max: CHUNK_BYTES,
            _pin: pin,
        };
        Ok(self.pages(store, paid, chunks))
    }
}

impl Source for Chunks {
    type Page = (RangeResult, bool);

    fn is_done(&self) -> bool {
        self.page.len() == 0 && self.cursor.as_ref().is_some_and(Cursor::is_done)
    }

    fn held(&self) -> usize {
        bytes_of(self.page.as_slice())
    }

    fn plan_page(&mut self, is_scarce: bool) -> usize {
        self.bytes_max = if is_scarce { PAGE_BYTES } else { CHUNK_BYTES };
        // The last value may be as large as a request.
        (self.bytes_max + self.target_bytes).min(CHUNK_BYTES)
    }

    fn read(
        &mut self,
        store: &Store,
        meter: &mut Meter,
    ) -> Result<Option<(Self::Page, usize)>, Failure> {
        if self.cursor.is_none() {
            self.cursor = store.cursor(&self.query, meter)?;
        }
        let cursor = self.cursor.as_mut().expect("the meter has no limit");
        let (mut kvs, mut size, mut bytes) = std::mem::take(&mut self.open);
        loop {
            // Even a full chunk has to find out whether it is the last.
            while self.page.len() == 0 && !cursor.is_done() {
                if meter.has_missing() {
                    self.open = (kvs, size, bytes);
                    return Ok(None);
                }
                self.page = cursor.read(store, PAGE_BYTES, meter)?.into_iter();
                executor::priority::yield_now();
            }
            let is_full = kvs.len() == self.keys || bytes >= self.bytes_max;
            let Some(value) = (if is_full { None } else { self.page.next() }) else { break };
            size.add(value.length());
            bytes += SELECTED_KEY_BYTES + value.length();
            kvs.push(match value {
                Value::Plain(raw) => raw,
                Value::Compressed(value) => {
                    let mut raw = BytesMut::new();
                    value.append_to(&mut raw)?;
                    RawKeyValue(raw.freeze())
                }
            });
        }
        self.keys = match size.bytes {
            bytes if bytes < self.target_bytes / 2 => 2 * size.keys,
            bytes if bytes > 2 * self.target_bytes => (size.keys / 2).max(1),
            _ => size.keys,
        };
        Ok(Some(((RangeResult { kvs, ..cursor.result() }, self.is_done()), bytes)))
    }
}
