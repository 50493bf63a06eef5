//! Fetches the values of the keys that a range read has chosen, from memory or from the backend.

use api::{
    ids::Revision,
    kv::{KeyValue, RawKeyValue},
};
use backend::{Bucket, ReadTx, schema::key::RevisionKey};
use parking_lot::RwLockReadGuard;

use super::{Chosen, View};
use crate::{Meter, RangeQuery, ReadError, meter::Stop, recent::Recent, store::PIECE_KEYS};

/// The number of values that are taken from the ring while its lock is held once, which blocks the
/// writer.
const RING_KEYS: usize = 8;
/// The number of values from which a trial read estimates the size of the others.
const SAMPLE_KEYS: usize = 16;

/// Looks up values in quick succession. It holds a read transaction and may hold the lock of the
/// ring, so it must not be kept during other work.
pub(super) struct Values<'a> {
    view: &'a View<'a>,
    query: &'a RangeQuery,
    at: i64,
    /// The locked ring, and the number of values that were taken under this lock.
    ring: Option<(RwLockReadGuard<'a, Recent>, usize)>,
    /// The expected lookups that the ring has not counted yet.
    uncounted: usize,
    /// Older revisions have been evicted from the ring.
    oldest: i64,
    tx: Option<Box<dyn ReadTx + 'a>>,
}

impl<'a> Values<'a> {
    /// Prepares for about `lookups` values of a read at main revision `at`.
    pub(super) fn new(
        view: &'a View<'a>,
        query: &'a RangeQuery,
        at: i64,
        lookups: usize,
    ) -> Values<'a> {
        Values { view, query, at, ring: None, uncounted: lookups, oldest: i64::MIN, tx: None }
    }

    /// Returns the key-value that was put at `revision`.
    pub(super) fn get(&mut self, revision: Revision) -> Result<RawKeyValue, ReadError> {
        self.look_up(
            revision,
            |raw| raw,
            |tx, key| Ok(tx.get(Bucket::Key, key)?.map(backend::to_bytes).map(RawKeyValue)),
        )
    }

    /// Gives a chosen key its key-value, and charges `meter` for that.
    #[inline]
    fn fill(&mut self, chosen: &mut Chosen, meter: &mut Meter) -> Result<(), Stop> {
        if meter.measures() {
            return meter.add(0, self.length(chosen.revision())?);
        }

        chosen.raw = self.get(chosen.revision())?;
        let length = chosen.raw.0.len();
        meter.add(0, length)?;

        if self.query.keys_only {
            chosen.raw = without_value(&chosen.raw)?;
            // A trial also limits the work, so the value still counts there.
            if !meter.is_trial() {
                meter.release(length);
            }
        }
        Ok(())
    }

    /// Returns the length of that key-value, which is cheaper than reading it.
    pub(super) fn length(&mut self, revision: Revision) -> Result<usize, ReadError> {
        self.look_up(revision, |raw| raw.0.len(), |tx, key| tx.length(Bucket::Key, key))
    }

    /// Converts the key-value at `revision` with one of two functions, depending on where it is.
    pub(super) fn look_up<T>(
        &mut self,
        revision: Revision,
        in_memory: impl FnOnce(RawKeyValue) -> T,
        in_backend: impl FnOnce(&dyn ReadTx, &[u8]) -> Result<Option<T>, backend::Error>,
    ) -> Result<T, ReadError> {
        if let Some(raw) = self.view.own_value(revision).or_else(|| self.in_ring(revision)) {
            return Ok(in_memory(raw));
        }
        self.ring = None;
        let tx = match &mut self.tx {
            Some(tx) => tx,
            none => none.insert(self.view.store.backend.read()?),
        };
        if let Some(found) = in_backend(&**tx, &RevisionKey::new(revision, false))? {
            return Ok(found);
        }
        self.view.check_readable(self.query, self.at)?;
        let what = "a revision of the index has no value";
        Err(backend::Error::Corrupt { bucket: Bucket::Key.name(), what }.into())
    }

    fn in_ring(&mut self, revision: Revision) -> Option<RawKeyValue> {
        if revision.main < self.oldest {
            return None;
        }
        self.ring.take_if(|(_, taken)| *taken == RING_KEYS);
        let (ring, taken) = self.ring.get_or_insert_with(|| (self.view.store.recent.read(), 0));
        if self.uncounted > 0 {
            ring.count_reads(std::mem::take(&mut self.uncounted));
        }
        *taken += 1;
        let value = ring.value(revision);
        if value.is_none() {
            // A read transaction that is opened after this has everything that the ring has
            // evicted.
            self.oldest = ring.first().unwrap_or(i64::MAX);
            self.tx = None;
        }
        value
    }
}

impl View<'_> {
    /// Fills in the values of the keys that a read at main revision `at` has chosen, or only counts
    /// their size if `meter` only measures.
    pub(super) fn fetch(
        &self,
        query: &RangeQuery,
        at: i64,
        chosen: &mut [Chosen],
        meter: &mut Meter,
    ) -> Result<(), Stop> {
        let held = meter.bytes;
        let others = chosen.len().saturating_sub(SAMPLE_KEYS);

        let mut end = 0;
        while end < chosen.len() {
            let first = end;
            let next = chosen[first..].iter().take(PIECE_KEYS).map(Chosen::revision);
            end += self.store.prepare(next, meter);
            // No value is ready if the first is on the disk and the meter does not wait.
            let piece @ [_, ..] = &mut chosen[first..end] else { return Err(Stop::Exceeded) };

            let mut values = Values::new(self, query, at, piece.len());
            for (chosen, position) in piece.iter_mut().zip(first..) {
                if position == SAMPLE_KEYS && meter.is_trial() {
                    meter.expect((meter.bytes - held) / SAMPLE_KEYS * others)?;
                }
                values.fill(chosen, meter)?;
            }
        }
        Ok(())
    }
}

/// Returns a copy of a key-value that lacks the value, and does not keep its memory.
pub(super) fn without_value(raw: &RawKeyValue) -> Result<RawKeyValue, ReadError> {
    let what = "a key-value does not decode";
    let corrupt = |_| backend::Error::Corrupt { bucket: Bucket::Key.name(), what };
    let kv = raw.decode().map_err(corrupt)?;
    Ok(KeyValue { value: Default::default(), ..kv }.to_raw())
}
