//! Builds the index from records in revision order, optionally on top of a checkpoint's chunks.
//!
//! Records are merged in batches, so that building needs little more memory than the index itself.
//! The chunks are divided into runs, which merge their records in parallel on the [`Threads`].

use std::mem;

use api::ids::Revision;
use backend::schema::revision::Record;
use bytes::{Buf, Bytes};

use super::{Index, batch::Batch, chunk::Chunk, summarize, version::Version};
use crate::Threads;

/// The smallest batch. A record takes about 100 bytes.
const BATCH_BYTES_MIN: usize = if cfg!(test) { 100_000 } else { 2 << 20 };
/// The batch grows by this much per chunk, because a merge has to load every chunk.
const BATCH_BYTES_PER_CHUNK: usize = 2048;
/// The chunks that a thread takes at a time, which is a few milliseconds of work. A smaller index
/// needs no threads.
const RUN_CHUNKS: usize = if cfg!(test) { 2 } else { 1024 };

/// Consecutive chunks.
pub(crate) struct Run(Vec<Chunk>);

impl Run {
    /// Decodes stored chunks, or returns `None` if they are malformed.
    pub(crate) fn decode(mut stored: impl Buf) -> Option<Run> {
        let mut chunks = Vec::new();
        while stored.has_remaining() {
            chunks.push(Chunk::decode(&mut stored)?);
        }
        Some(Run(chunks))
    }

    /// Drops the oldest versions of each key for as long as `is_removed` returns true.
    pub(crate) fn remove(&mut self, is_removed: impl Fn(Revision) -> bool) {
        self.0.retain_mut(|chunk| {
            chunk.prune(|entry| {
                let revisions = entry.versions().map(|version| version.revision());
                let last = revisions.take_while(|revision| is_removed(*revision)).last()?;
                Some(Revision { sub: last.sub + 1, ..last })
            });
            chunk.len() > 0
        });
    }

    /// Builds an index from the chunks, and lists the live keys that have a lease.
    fn finish(self) -> (Index, Vec<(i64, Bytes)>) {
        let mut index = Index::default();
        let mut attached = Vec::new();
        let mut key = Vec::new();
        for chunk in self.0 {
            if chunk.may_have_leases() {
                for entry in chunk.entries().filter(|one| one.lease() != 0 && !one.is_deleted()) {
                    attached.push((entry.lease(), Bytes::copy_from_slice(entry.key_in(&mut key))));
                }
            }
            // The newest version is an upper bound of the last creation or deletion.
            let info = summarize(&chunk, chunk.newest());
            index.keys += info.live as usize;
            index.added += chunk.versions();
            index.insert_chunk(index.chunks.len(), chunk, info);
        }
        (index, attached)
    }
}

/// An index under construction.
#[derive(Default)]
pub(crate) struct Loader {
    chunks: Vec<Chunk>,
    /// Records that are not merged yet.
    batch: Batch,
    threads: Threads,
}

impl Loader {
    /// Starts from stored chunks, which must be in key order.
    pub(crate) fn new(stored: impl IntoIterator<Item = Run>, threads: Threads) -> Loader {
        let chunks = stored.into_iter().flat_map(|run| run.0).collect();
        Loader { chunks, batch: Batch::default(), threads }
    }

    /// Returns whether the keys of each chunk come before those of the next.
    pub(crate) fn is_ordered(&self) -> bool {
        let last_key = |chunk: &Chunk| chunk.entry(chunk.len() - 1).key();
        self.chunks.is_sorted_by(|chunk, next| !next.starts_at_or_before(&last_key(chunk)))
    }

    /// Adds the record of a revision, unless a stored chunk has it. Revisions come in ascending
    /// order.
    pub(crate) fn add(&mut self, revision: Revision, deleted: bool, record: &Record<'_>) {
        let version = if deleted {
            Version::delete(revision)
        } else {
            Version::put(revision, record.create_revision, record.version)
        };
        self.batch.push(record.key, version, record.lease);
        if self.batch.bytes() >= BATCH_BYTES_MIN.max(BATCH_BYTES_PER_CHUNK * self.chunks.len()) {
            self.merge();
        }
    }

    /// Counts the versions that are merged.
    pub(crate) fn versions(&self) -> u64 {
        self.chunks.iter().map(Chunk::versions).sum()
    }

    pub(crate) fn merge(&mut self) {
        if self.batch.len() == 0 {
            return;
        }
        let runs = self.take_runs();
        // The first run also takes the keys that sort before it.
        let borders: Vec<Vec<u8>> = runs[1..].iter().map(|run| run.0[0].entry(0).key()).collect();
        let mut positions = vec![Vec::new(); runs.len()];
        for (at, key) in self.batch.keys().enumerate() {
            positions[borders.partition_point(|border| **border <= *key)].push(at);
        }
        let merge = |(run, positions): (Run, _)| self.batch.merge(positions, run.0);
        let merged = self.threads.map(runs.into_iter().zip(positions), merge);
        self.chunks.extend(merged.into_iter().flatten());
        self.batch.clear();
    }

    /// Returns the index, and the live keys that have a lease in key order.
    pub(crate) fn finish(mut self) -> (Index, Vec<(i64, Bytes)>) {
        self.merge();
        drop(mem::take(&mut self.batch));
        let mut whole = Index::default();
        let mut all_attached = Vec::new();
        for (index, attached) in self.threads.map(self.take_runs().into_iter(), Run::finish) {
            whole.chunks.extend(index.chunks);
            whole.firsts.extend(index.firsts);
            whole.info.extend(index.info);
            whole.keys += index.keys;
            whole.added += index.added;
            all_attached.extend(attached);
        }
        (whole, all_attached)
    }

    /// Divides the chunks into at least one run. Only the first can be empty.
    fn take_runs(&mut self) -> Vec<Run> {
        let count = self.chunks.len().div_ceil(RUN_CHUNKS).max(1);
        let mut chunks = self.chunks.drain(..);
        (0..count).map(|_| Run(chunks.by_ref().take(RUN_CHUNKS).collect())).collect()
    }
}
