//! Fetches the values of the keys that a range read has chosen, from memory or from the backend.

use api::kv::RawKeyValue;
use backend::{Bucket, Compressed, Stored, schema::key::RevisionKey};

use super::{Chosen, View};
use crate::{Meter, RangeQuery, SortTarget, meter::Stop, store::PIECE_KEYS};

/// Values that are taken out of the ring under one lock, which whoever writes waits for.
const RING_KEYS: usize = 8;
/// The number of values from which a trial read estimates the size of the others.
const SAMPLE_KEYS: usize = 16;

/// The values that a read has left compressed, with their positions among the chosen keys.
type LeftCompressed = Vec<(usize, Compressed)>;

/// How a read fetches its values, and how far it has got.
struct Fetch {
    /// Whether values are kept, or only measured.
    keeps: bool,
    /// The values before this position may stay compressed.
    compressed_below: usize,
    /// The number of values in the pieces that are finished.
    done: usize,
    compressed: LeftCompressed,
}

impl View<'_> {
    /// Fills in the values of what a read at main revision `at` has chosen, except for those that it
    /// returns in compressed form.
    pub(super) fn fetch(
        &self,
        query: &RangeQuery,
        at: i64,
        chosen: &mut [Chosen],
        meter: &mut Meter,
    ) -> Result<LeftCompressed, Stop> {
        let sorts = query.target == SortTarget::Value;
        let keeps = !meter.measures() || sorts;
        // The next page of a list begins after the last key, which must therefore be readable.
        let is_lazy = query.accepts_compressed && !sorts && !meter.is_trial();
        let compressed_below = if is_lazy { chosen.len().saturating_sub(1) } else { 0 };
        let mut fetch = Fetch { keeps, compressed_below, done: 0, compressed: Vec::new() };
        let sampled = if meter.is_trial() { SAMPLE_KEYS.min(chosen.len()) } else { 0 };
        let (sample, others) = chosen.split_at_mut(sampled);
        let mut fetch_all = |chosen: &mut [Chosen], meter: &mut Meter| {
            for piece in chosen.chunks_mut(PIECE_KEYS) {
                if !self.fetch_piece(piece, &mut fetch, meter)? {
                    self.still_readable(query, at)?;
                    let what = "a revision of the index has no value";
                    return Err(backend::Error::Corrupt { bucket: Bucket::Key.name(), what }.into());
                }
                fetch.done += piece.len();
            }
            Ok::<(), Stop>(())
        };
        let held = meter.bytes();
        fetch_all(sample, meter)?;
        meter.expect((meter.bytes() - held) / sampled.max(1) * others.len())?;
        fetch_all(others, meter)?;
        Ok(fetch.compressed)
    }

    /// Counts the values of a piece at their full size, and keeps them as `fetch` requires. Returns
    /// whether all were found. The ring is asked first, because whatever has left it is in a read
    /// transaction that is opened afterwards.
    fn fetch_piece(
        &self,
        piece: &mut [Chosen],
        fetch: &mut Fetch,
        meter: &mut Meter,
    ) -> Result<bool, Stop> {
        let (mut missing, mut uncounted) = (Vec::new(), piece.len());
        // Older revisions have left the ring for good.
        let mut oldest = i64::MIN;
        for (few, first) in piece.chunks_mut(RING_KEYS).zip((fetch.done..).step_by(RING_KEYS)) {
            let is_gone = |chosen: &Chosen| chosen.version.main < oldest;
            if self.own.is_empty() && few.iter().all(is_gone) {
                missing.extend(few.iter_mut().zip(first..));
                continue;
            }
            let recent = self.store.recent.read();
            recent.count_reads(std::mem::take(&mut uncounted));
            oldest = recent.first().unwrap_or(i64::MAX);
            for (chosen, position) in few.iter_mut().zip(first..) {
                let revision = chosen.version.revision();
                match self.own_value(revision).or_else(|| recent.value(revision)) {
                    Some(raw) => {
                        meter.add(0, raw.0.len())?;
                        chosen.raw = raw;
                    }
                    None => missing.push((chosen, position)),
                }
            }
        }
        if missing.is_empty() {
            return Ok(true);
        }
        let tx = self.store.backend.read()?;
        for (chosen, position) in missing {
            let key = RevisionKey::new(chosen.version.revision(), false);
            let stored = match position < fetch.compressed_below || !fetch.keeps {
                true => tx.get_stored(Bucket::Key, &key)?,
                false => tx.get(Bucket::Key, &key)?.map(Stored::Plain),
            };
            let Some(stored) = stored else { return Ok(false) };
            meter.add(0, stored.length())?;
            match stored {
                _ if !fetch.keeps => {}
                Stored::Plain(value) => chosen.raw = RawKeyValue(backend::to_bytes(value)),
                Stored::Compressed(value) => fetch.compressed.push((position, value)),
            }
        }
        Ok(true)
    }
}
