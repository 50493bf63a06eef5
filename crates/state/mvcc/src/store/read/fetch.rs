//! Fetches values from memory or from the backend. All reads of lists, sorts and previous values
//! take this path.

use std::ops::ControlFlow;

use api::{
    ids::Revision,
    kv::{KeyValue, RawKeyValue},
};
use backend::{Bucket, Stored};

use super::{Chosen, View, revisions_of};
use crate::{Meter, RangeQuery, ReadError, meter::Stop, store::PIECE_KEYS};

/// The number of values that are looked up together. They share one read transaction, and one lock
/// of the ring, which blocks the writer.
const GROUP_KEYS: usize = 32;
/// The number of values from which a trial read estimates the size of the others.
const SAMPLE_KEYS: usize = 16;

/// A key-value that has been found, but not copied or decompressed.
pub(super) enum Found<'a> {
    InMemory(RawKeyValue),
    InBackend(Stored<'a>),
}

impl Found<'_> {
    pub(super) fn length(&self) -> usize {
        match self {
            Found::InMemory(raw) => raw.0.len(),
            Found::InBackend(stored) => stored.length(),
        }
    }

    pub(super) fn into_raw(self) -> Result<RawKeyValue, ReadError> {
        match self {
            Found::InMemory(raw) => Ok(raw),
            Found::InBackend(stored) => Ok(RawKeyValue(stored.unpack()?)),
        }
    }
}

impl View<'_> {
    /// Visits the key-values that were put at `revisions` in order, until the visitor breaks. One
    /// that has been compacted is `None`.
    pub(super) fn look_up<E: From<ReadError>>(
        &self,
        revisions: &[Revision],
        mut visit: impl FnMut(Option<Found<'_>>) -> Result<ControlFlow<()>, E>,
    ) -> Result<(), E> {
        let mut others = Vec::new();
        for group in revisions.chunks(GROUP_KEYS) {
            let in_memory = self.in_memory(group);
            others.clear();
            others.extend(group.iter().zip(&in_memory).filter(|it| it.1.is_none()).map(|it| it.0));

            // A read transaction that is opened now has everything that the ring has evicted.
            let tx = (!others.is_empty()).then(|| self.store.backend.read());
            let tx = tx.transpose().map_err(ReadError::from)?;
            let mut in_backend = tx.iter().flat_map(|tx| tx.values(&others));

            for raw in in_memory {
                let found = match raw {
                    Some(raw) => Some(Found::InMemory(raw)),
                    None => {
                        let stored = in_backend.next().expect("each revision has a result");
                        stored.map_err(ReadError::from)?.map(Found::InBackend)
                    }
                };
                if visit(found)?.is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn in_memory(&self, revisions: &[Revision]) -> Vec<Option<RawKeyValue>> {
        let ring = self.store.recent.read();
        ring.count_reads(revisions.len());
        let own = |revision| crate::recent::value_in(self.own, revision);
        revisions.iter().map(|it| own(*it).or_else(|| ring.value(*it))).collect()
    }

    /// Works like [`View::look_up`] for revisions that a read at main revision `at` has chosen, and
    /// that must therefore exist. The visitor also gets their positions.
    pub(super) fn look_up_chosen<E: From<ReadError>>(
        &self,
        (query, at): (&RangeQuery, i64),
        revisions: &[Revision],
        mut visit: impl FnMut(usize, Found<'_>) -> Result<ControlFlow<()>, E>,
    ) -> Result<(), E> {
        let mut visited = 0;
        self.look_up(revisions, |found| {
            let Some(found) = found else {
                self.check_readable(query, at)?;
                return Err(corrupt("a revision of the index has no value").into());
            };
            visited += 1;
            visit(visited - 1, found)
        })
    }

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

            self.look_up_chosen((query, at), &revisions_of(piece), |position, found| {
                if first + position == SAMPLE_KEYS && meter.is_trial() {
                    meter.expect((meter.bytes - held) / SAMPLE_KEYS * others)?;
                }
                fill(&mut piece[position], found, query, meter).map(ControlFlow::Continue)
            })?;
        }
        Ok(())
    }
}

/// Gives a chosen key its key-value, and charges `meter` for that.
#[inline]
fn fill(
    chosen: &mut Chosen,
    found: Found<'_>,
    query: &RangeQuery,
    meter: &mut Meter,
) -> Result<(), Stop> {
    let length = found.length();
    meter.add(0, length)?;
    if meter.measures() {
        return Ok(());
    }

    chosen.raw = found.into_raw()?;
    if query.keys_only {
        chosen.raw = without_value(&chosen.raw)?;
        // A trial also limits the work, so the value still counts there.
        if !meter.is_trial() {
            meter.release(length);
        }
    }
    Ok(())
}

/// Returns a copy of a key-value that lacks the value, and does not keep its memory.
pub(super) fn without_value(raw: &RawKeyValue) -> Result<RawKeyValue, ReadError> {
    Ok(KeyValue { value: Default::default(), ..decode(raw)? }.to_raw())
}

pub(super) fn decode(raw: &RawKeyValue) -> Result<KeyValue, ReadError> {
    raw.decode().map_err(|_| corrupt("a key-value does not decode"))
}

fn corrupt(what: &'static str) -> ReadError {
    backend::Error::Corrupt { bucket: Bucket::Key.name(), what }.into()
}
