//! Opening: the index is made from a checkpoint and the end of the revision bucket, or from all of
//! that bucket. No value is read.

use std::{ops::ControlFlow, sync::Arc};

use api::ids::LeaseId;
use backend::{
    Backend, Bucket, Error, ReadTx,
    schema::{key, meta, revision},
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
    /// Opens the store that `backend` holds.
    pub fn open(backend: Arc<dyn Backend>) -> Result<Opened, Error> {
        Store::open_with(backend, RecentLimits::default())
    }

    /// Opens the store, with a limit on what is held in memory of recent revisions.
    pub fn open_with(backend: Arc<dyn Backend>, recent: RecentLimits) -> Result<Opened, Error> {
        Store::open_from(backend, recent, None)
    }

    /// Opens the store from the checkpoint in `dir`, if it has one that can be used: [`Store::origin`]
    /// tells. The store is the same either way.
    pub fn open_from(
        backend: Arc<dyn Backend>,
        recent: RecentLimits,
        dir: Option<&CheckpointDir>,
    ) -> Result<Opened, Error> {
        let mut tx = backend.read()?;
        let (loader, origin, opened_from) = match dir.map_or(Ok(None), |dir| resume(&*tx, dir)) {
            Ok(Some(Resumed { loader, seal, added, removed })) => {
                let covered = loader.versions() as i64 - (added + removed) as i64;
                let origin = Origin::Checkpoint { revision: seal.revision, added, removed };
                (loader, origin, Some((seal, covered)))
            }
            unused => {
                // A view that has met a page which cannot be read answers nothing more.
                drop(tx);
                tx = backend.read()?;
                let mut loader =
                    Loader::new([], dir.map(CheckpointDir::threads).unwrap_or_default());
                load_rows(&*tx, 0, &mut loader)?;
                (loader, unused.err().map_or(Origin::Rows, Origin::Refused), None)
            }
        };
        let scheduled = meta::read_scheduled_compact(&*tx)?.unwrap_or(-1);
        let finished = meta::read_finished_compact(&*tx)?.unwrap_or(-1);
        drop(tx);

        let (index, attached) = loader.finish();
        let newest = index.newest_loaded();
        let compacted = scheduled.max(finished);
        let falls = mutants::is_on(mutants::Mutant::RevisionFalls);
        let current = if falls { newest } else { newest.max(compacted) };
        let unfinished_compaction = (scheduled > finished).then_some(scheduled);
        let store = Store {
            backend,
            index: RwLock::new(index),
            recent: RwLock::new(Recent::new(current, recent)),
            current: current.into(),
            compacted: compacted.into(),
            compaction: compact::State::resume(unfinished_compaction),
            hash_compactions: true.into(),
            hashes: Mutex::default(),
            writer: Mutex::default(),
            pins: Default::default(),
            generations: Default::default(),
            origin,
            opened_from,
            notes_removals: opened_from.is_some().into(),
            pruned: (-1).into(),
            sizes: Mutex::default(),
            sizing: Mutex::new(()),
        };
        let attachments = attached.into_iter().map(|(lease, key)| (LeaseId(lease), key)).collect();
        Ok(Opened { store, attachments, unfinished_compaction })
    }
}

/// A checkpoint that was brought up to date, and the versions that were added and removed for that.
struct Resumed {
    loader: Loader,
    seal: Seal,
    added: u64,
    removed: u64,
}

/// Reads the checkpoint that the store names, and what has changed since.
fn resume(tx: &dyn ReadTx, dir: &CheckpointDir) -> Result<Option<Resumed>, CheckpointError> {
    let Some(seal) = Seal::read(tx)? else { return Ok(None) };
    let removals = Removals::read(tx)?;
    let removed = removals.len() as u64;
    let runs = dir.threads().map(Blocks::open(dir, seal)?, |block| {
        let mut run = Run::decode(&block?).ok_or(CheckpointError::Mismatch)?;
        if removed > 0 {
            run.remove(|revision| removals.has(revision));
        }
        Ok(run)
    });
    let runs = runs.into_iter().collect::<Result<Vec<_>, CheckpointError>>()?;
    let mut loader = Loader::new(runs, dir.threads());
    drop(removals);
    if !loader.is_ordered() {
        return Err(CheckpointError::Mismatch);
    }
    let added = load_rows(tx, seal.revision.saturating_add(1), &mut loader)?;
    let (versions, rows) = (loader.versions(), tx.count_revisions()?);
    if versions != rows {
        return Err(CheckpointError::Outdated { versions, rows });
    }
    Ok(Some(Resumed { loader, seal, added, removed }))
}

/// Adds the rows from a main revision on, and counts them.
fn load_rows(tx: &dyn ReadTx, from: i64, loader: &mut Loader) -> Result<u64, Error> {
    let (mut rows, mut intact) = (0, true);
    tx.scan_revisions(Bucket::Revision, from, &mut |stored, value| {
        let Some(((revision, deleted), record)) = key::decode(stored).zip(revision::decode(value))
        else {
            intact = false;
            return ControlFlow::Break(());
        };
        rows += 1;
        loader.add(revision, deleted, &record);
        ControlFlow::Continue(())
    })?;
    if !intact {
        let what = "invalid revision or revision record";
        return Err(Error::Corrupt { bucket: Bucket::Revision.name(), what });
    }
    loader.merge();
    Ok(rows)
}
