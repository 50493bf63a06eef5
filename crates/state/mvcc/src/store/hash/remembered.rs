//! The hashes of the last compactions.
//!
//! A hash that is *derived* from [`Spans`] does not show whether their rows are still intact, and
//! whoever asks for a hash wants to know that. The first request therefore reads those rows, which
//! remain until the next compaction. If it comes too late for that, or finds a difference, the next
//! compaction reads all rows.

use std::mem;

use invariant::{Checked, ensure};

use super::{
    HashKv, Kept, REMEMBERED_MAX, Survey,
    spans::{Span, Spans},
};
use crate::{Error, Store};

#[derive(Clone, Copy)]
pub(super) struct Remembered {
    pub(super) hash: HashKv,
    /// For a derived hash, its rows above the previous compact revision. The compaction has read
    /// all of those, and has removed some.
    pub(super) derived: Option<Span>,
}

#[derive(Default)]
pub(in crate::store) struct Hashes {
    /// In revision order.
    remembered: Vec<Remembered>,
    /// Those of the last compaction. The next one takes them when it starts.
    spans: Spans,
    next_reads_all: bool,
    each_reads_all: bool,
}

impl Hashes {
    pub(super) fn add(&mut self, remembered: Remembered, spans: Spans) {
        self.remembered.push(remembered);
        self.remembered.sort_by_key(|it| it.hash.revision);
        let excess = self.remembered.len().saturating_sub(REMEMBERED_MAX);
        self.remembered.drain(..excess);
        self.spans = spans;
    }

    /// Begins the hash of a compaction at `at` that follows one at `previous`.
    pub(in crate::store) fn survey(&mut self, at: i64, previous: i64) -> Survey {
        if mem::take(&mut self.next_reads_all) || self.each_reads_all {
            self.forget_spans();
        }
        Survey::new(at, previous, mem::take(&mut self.spans))
    }

    /// Must be called when anything but a hashed compaction removes rows.
    pub(in crate::store) fn forget_spans(&mut self) {
        self.spans = Spans::default();
    }

    fn find(&mut self, revision: i64) -> Option<&mut Remembered> {
        self.remembered.iter_mut().find(|it| it.hash.revision == revision)
    }
}

impl Store {
    /// Makes every compaction read all rows for its hash, so that a request need not.
    pub fn read_all_rows_in_compactions(&self) {
        self.hashes.lock().each_reads_all = true;
    }

    /// Returns the hashes of the last compactions in revision order, without reading any rows.
    pub fn compaction_hashes(&self) -> Vec<HashKv> {
        self.hashes.lock().remembered.iter().map(|it| it.hash).collect()
    }

    /// Returns the hash of the compaction at `revision`, if it is remembered.
    pub(super) fn remembered_hash(&self, revision: i64) -> Result<Option<HashKv>, Error> {
        let found = self.hashes.lock().find(revision).copied();
        let Some(Remembered { hash, derived: Some(new) }) = found else {
            return Ok(found.map(|it| it.hash));
        };
        let read = self.hash_again(hash, new);

        let mut hashes = self.hashes.lock();
        hashes.next_reads_all |= !matches!(read, Ok(Some(read)) if read == hash);
        let Some(hash) = read? else { return Ok(Some(hash)) };
        if let Some(remembered) = hashes.find(revision) {
            *remembered = Remembered { hash, derived: None };
        }
        Ok(Some(hash))
    }

    /// Computes a derived hash from the rows. Returns `None` if they may have been removed.
    fn hash_again(&self, derived: HashKv, new: Span) -> Result<Option<HashKv>, Error> {
        let generation = self.generations.now();
        let is_undisturbed = || {
            generation.is_multiple_of(2)
                && self.generations.now() == generation
                && self.oldest_retained() == derived.revision
        };
        if !is_undisturbed() {
            return Ok(None);
        }

        let mut kept = Kept::of_compaction(derived.revision, derived.compact_revision);
        while !kept.step(&self.index) {}
        let mut hasher = kept.hasher();
        let tx = self.backend.read()?;
        if !is_undisturbed() {
            return Ok(None);
        }

        hasher.scan(&*tx, derived.compact_revision)?;
        Ok(Some(HashKv { hash: new.append_to(hasher.crc), ..derived }))
    }

    pub(in crate::store) fn check_derived_hash(&self) -> Checked {
        let last = self.hashes.lock().remembered.last().copied();
        if let Some(Remembered { hash, derived: Some(new) }) = last
            && let Some(read) = self.hash_again(hash, new)?
        {
            ensure!(hash == read, "a derived hash is that of the rows", hash, read);
        }
        Ok(())
    }
}
