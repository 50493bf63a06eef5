//! Opens a store. The index is built from the `revision` bucket, or from a checkpoint and that
//! bucket's newest rows. No value is read.

use std::{ops::ControlFlow, sync::Arc};

use api::{
    ids::{LeaseId, Revision},
    range::KeyRange,
};
use backend::{
    Backend, Bucket, Error, ReadTx,
    schema::{
        key::{self, RevisionKey},
        meta, revision,
    },
};
use parking_lot::{Mutex, RwLock};

use super::{Opened, Store, compact};
use crate::{
    checkpoint::{
        CheckpointDir, CheckpointError, Origin, file::Blocks, removals::Removals, seal::Seal,
    },
    index::{Loader, Run},
    recent::{Recent, RecentLimits},
};

impl Store {
    pub fn open(backend: Arc<dyn Backend>) -> Result<Opened, Error> {
        Store::open_with(backend, RecentLimits::default())
    }

    /// Opens the store with custom limits for the ring of recent revisions.
    pub fn open_with(backend: Arc<dyn Backend>, recent: RecentLimits) -> Result<Opened, Error> {
        Store::open_from(backend, recent, None)
    }

    /// Opens the store, using the checkpoint in `dir` if it is usable. The result is the same
    /// either way, and [`Store::origin`] reports which was used.
    pub fn open_from(
        backend: Arc<dyn Backend>,
        recent: RecentLimits,
        dir: Option<&CheckpointDir>,
    ) -> Result<Opened, Error> {
        Store::open_part(backend, recent, dir, None)
    }

    /// Opens a store from which only the keys of `range` are read. The others take no memory.
    pub fn open_range(backend: Arc<dyn Backend>, range: &KeyRange) -> Result<Store, Error> {
        Ok(Store::open_part(backend, RecentLimits::default(), None, Some(range))?.store)
    }

    fn open_part(
        backend: Arc<dyn Backend>,
        recent: RecentLimits,
        dir: Option<&CheckpointDir>,
        range: Option<&KeyRange>,
    ) -> Result<Opened, Error> {
        let mut skipped = 0;
        let mut tx = backend.read()?;
        let (loader, origin, opened_from) = match dir.map_or(Ok(None), |dir| resume(&*tx, dir)) {
            Ok(Some(Resumed { loader, seal, added, removed })) => {
                let covered = loader.versions() as i64 - (added + removed) as i64;
                let origin = Origin::Checkpoint { revision: seal.revision, added, removed };
                (loader, origin, Some((seal, covered)))
            }
            unused => {
                // After an unreadable page, LMDB fails every further read of the transaction.
                drop(tx);
                tx = backend.read()?;
                let mut loader = Loader::new([], dir.map(|dir| dir.threads).unwrap_or_default());
                load_rows(&*tx, 0, &mut loader, |revision, key| {
                    let is_wanted = range.is_none_or(|range| range.contains(key));
                    if !is_wanted {
                        skipped = revision.main;
                    }
                    is_wanted
                })?;
                (loader, unused.err().map_or(Origin::Rows, Origin::Refused), None)
            }
        };
        let scheduled = meta::read_scheduled_compact(&*tx)?.unwrap_or(-1);
        let finished = meta::read_finished_compact(&*tx)?.unwrap_or(-1);
        drop(tx);

        let (index, attached) = loader.finish();
        let newest = index.newest_loaded().max(skipped);
        let compacted = scheduled.max(finished);
        let current = newest.max(compacted);
        let unfinished_compaction = (scheduled > finished).then_some(scheduled);
        let store = Store {
            backend,
            index: Arc::new(RwLock::new(index)),
            listed_bytes: recent.listed_bytes().into(),
            recent: RwLock::new(Recent::new(current, recent)),
            current: current.into(),
            compacted: compacted.into(),
            compaction: compact::State::resume(unfinished_compaction),
            hash_compactions: true.into(),
            hashes: Mutex::default(),
            writer: Mutex::default(),
            pins: Arc::new(super::pins::Pins::new(compacted)),
            generations: Default::default(),
            origin,
            opened_from,
            records_removals: opened_from.is_some().into(),
            pruned: (-1).into(),
            sizes: Mutex::default(),
            removing: Mutex::default(),
        };
        let attachments = attached.into_iter().map(|(lease, key)| (LeaseId(lease), key)).collect();
        Ok(Opened { store, attachments, unfinished_compaction })
    }
}

/// A checkpoint that was brought up to date, with the numbers of versions added and removed.
struct Resumed {
    loader: Loader,
    seal: Seal,
    added: u64,
    removed: u64,
}

/// Loads the sealed checkpoint, and applies the changes since.
fn resume(tx: &dyn ReadTx, dir: &CheckpointDir) -> Result<Option<Resumed>, CheckpointError> {
    let Some(seal) = Seal::read(tx)? else { return Ok(None) };
    let Some(removals) = Removals::read(tx, seal)? else {
        return Ok(None);
    };

    let removed = removals.len() as u64;
    let runs = dir.threads.map(Blocks::open(dir, seal)?, |block| {
        let mut run = block?.decode(|block| Run::decode(block))?;
        if removed > 0 {
            run.remove(|revision| removals.has(revision));
        }
        Ok(run)
    });
    let runs = runs.into_iter().collect::<Result<Vec<_>, CheckpointError>>()?;
    let mut loader = Loader::new(runs, dir.threads);
    drop(removals);
    if !loader.is_ordered() {
        return Err(CheckpointError::Mismatch);
    }

    let added = load_rows(tx, seal.revision.saturating_add(1), &mut loader, |_, _| true)?;
    let versions = loader.versions();
    let rows = tx.count_revisions()?;
    if versions != rows {
        return Err(CheckpointError::Outdated { versions, rows });
    }
    Ok(Some(Resumed { loader, seal, added, removed }))
}

/// Loads the wanted rows from main revision `from` on, and returns their number.
fn load_rows(
    tx: &dyn ReadTx,
    from: i64,
    loader: &mut Loader,
    mut is_wanted: impl FnMut(Revision, &[u8]) -> bool,
) -> Result<u64, Error> {
    let mut rows = 0;
    let mut intact = true;
    tx.scan_revisions(Bucket::Revision, from, &mut |stored, value| {
        let Some(((revision, deleted), record)) = key::decode(stored).zip(revision::decode(value))
        else {
            intact = false;
            return ControlFlow::Break(());
        };
        if is_wanted(revision, record.key) {
            rows += 1;
            loader.add(revision, deleted, &record);
        }
        ControlFlow::Continue(())
    })?;
    if !intact {
        let what = "invalid revision or revision record";
        return Err(Error::Corrupt { bucket: Bucket::Revision.name(), what });
    }
    loader.merge();
    Ok(rows)
}

/// The number of revisions that the first search goes back.
const SEARCH_REVISIONS: i64 = 1000;

/// Returns the revision that [`Store::open`] would find in a read transaction. The search
/// starts a little before `near`, which should be a recent revision.
pub fn revision_of(view: &dyn ReadTx, near: i64) -> Result<i64, Error> {
    let scheduled = meta::read_scheduled_compact(view)?.unwrap_or(-1);
    let compacted = meta::read_finished_compact(view)?.unwrap_or(-1).max(scheduled);
    let mut newest = None;
    let mut back = SEARCH_REVISIONS;
    while newest.is_none() {
        let main = near.saturating_sub(back).max(0);
        let from = RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes();
        view.scan(Bucket::Revision, &from, &mut |stored, _| {
            newest = key::decode(stored).map(|(revision, _)| revision.main).or(newest);
            ControlFlow::Continue(())
        })?;
        if main == 0 {
            break;
        }
        back = back.saturating_mul(16);
    }
    Ok(newest.unwrap_or(1).max(compacted).max(1))
}
