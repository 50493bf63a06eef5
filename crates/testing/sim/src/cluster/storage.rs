//! The background work on a member's backend: compactions, index checkpoints and defragmentations.
//! It also checks the requests that wait for that work, and the size that the quota counts.

use std::ops::ControlFlow;

use backend::{Backend, Bucket, Defragmented, Op, Size, schema::meta, snapshot::DbSnapshot};
use member_core::commits::Urgency;
use mutants::{Mutant, is_on};
use mvcc::Store;

use super::{
    member::{Live, Output, view},
    tuning::Steps,
};
use crate::{
    allowance::Allowance,
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// The size of bbolt's header for a row.
const ELEMENT_BYTES: usize = 16;

/// The requests that wait for compactions, as in the server: physical compactions and
/// defragmentations.
#[derive(Default)]
pub(super) struct Waiters {
    /// The last compaction that was reported as finished.
    finished: i64,
    /// The compaction that each request waits for, and whether the request is a defragmentation.
    waiting: Vec<(i64, bool)>,
    /// Whether a defragmentation is running.
    defragments: bool,
}

impl Waiters {
    /// Initializes the position from a key space that was just opened or replaced.
    pub(super) fn opened(&mut self, store: &Store) {
        if store.compacting().is_none() {
            self.finish(store.compact_revision());
        }
    }

    pub(super) fn wait(&mut self, revision: i64, is_defragmentation: bool) {
        self.waiting.push((revision, is_defragmentation));
        self.finish(self.finished);
    }

    fn finish(&mut self, revision: i64) {
        self.finished = self.finished.max(revision);
        let released = self.waiting.extract_if(.., |(awaited, _)| *awaited <= self.finished);
        self.defragments |=
            released.filter(|(_, is_defragmentation)| *is_defragmentation).count() > 0;
    }

    /// Returns the oldest compaction that a request waits for.
    pub(super) fn oldest(&self) -> Option<i64> {
        self.waiting.iter().map(|(awaited, _)| *awaited).min()
    }
}

impl Live {
    /// Takes the steps of the background work that is under way, and commits the window.
    pub(super) fn flush(&mut self, steps: Steps, now_ms: u64) -> Result<(), RunError> {
        self.workers.env.next_commit.request(Urgency::Now, now_ms);
        self.workers.await_wal()?;
        self.run_storage(steps, now_ms)
    }

    /// Takes the steps of the background work that is under way, and commits the window if that is
    /// due.
    pub(super) fn run_storage(&mut self, steps: Steps, now_ms: u64) -> Result<(), RunError> {
        let applied = self.applied();
        if self.workers.env.durable.0 < *self.storage_awaits.get_or_insert(applied) {
            self.workers.env.outputs.push(Output::Counted("backends that wait for their WAL"));
            return Ok(());
        }
        self.storage_awaits = None;
        self.workers.await_wal()?;
        self.settle(now_ms)?;
        self.run_mirror(now_ms)?;

        let env = &mut self.workers.env;
        let finished = |backend: &dyn Backend| meta::read_finished_compact(&*backend.read()?);
        env.watching.pin(&env.shared.store, now_ms.is_multiple_of(16));
        let step = env.parts().compact(steps.compaction_batch, steps.compaction_batch)?;
        if let Err(failure) =
            super::sizes::step(env.parts(), now_ms + steps.compaction_batch as u64)
        {
            // A corrupt row stops only the count.
            env.report(failure);
        }
        let before =
            step.filter(|step| step.must_flush).map(|_| finished(&*env.backend)).transpose()?;

        for _ in 0..steps.checkpoint_steps {
            let stepped = self.checkpointer.step(&env.shared.store, u64::MAX);
            stepped.map_err(|error| RunError::new(Check::Storage, error))?;
        }
        if env.waiters.defragments {
            let step = env.backend.defragment(steps.defragment_bytes)?;
            env.waiters.defragments = step != Defragmented::Done;
            if step == Defragmented::Swapped {
                env.outputs.push(Output::Counted("defragmented copies become the store"));
            }
        }

        // This runs once in a short interval, so it commits what would be due before its next turn.
        let next_turn_ms = now_ms + env.commit_rule.interval.as_millis() as u64;
        if env.next_commit.take_due(&env.commit_rule, next_turn_ms)
            || step.is_some_and(|step| step.must_flush)
        {
            self.flush_store(now_ms)?;
        } else {
            env.measure()?;
        }

        let env = &mut self.workers.env;
        let reported = step.and_then(|step| step.finished);
        if before.is_none() && reported.is_none() {
            return Ok(());
        }
        let durable = finished(&*env.backend)?;
        if env.waiters.oldest().is_some() && before != Some(durable) {
            ran(Check::CompactionWaiters);
        }
        if let Some(revision) = reported {
            ran(Check::CompactionDurable);
            if reported > durable {
                let what = format!("compaction {revision} is reported before it has finished");
                return fail(Check::CompactionDurable, what);
            }
            env.waiters.finish(revision);
            // No backend here reaches the threshold of an automatic defragmentation.
            env.waiters.defragments |= revision % 3 == 0;
        }
        match env.waiters.oldest() {
            Some(awaited) if before != Some(durable) && Some(awaited) <= durable => fail(
                Check::CompactionWaiters,
                format!("a request still waits for compaction {awaited}, which has finished"),
            ),
            _ => Ok(()),
        }
    }

    /// Requests a defragmentation. It commits the window, and starts after the compactions before
    /// it.
    pub(super) fn defragment(&mut self, now_ms: u64) -> Result<(), RunError> {
        if is_on(Mutant::DefragIndex) {
            let (index, term) = self.workers.apply.at();
            let index: [Op; 2] = meta::put_consistent(index, term);
            return Ok(self.workers.env.backend.commit(&index)?);
        }
        let env = &mut self.workers.env;
        env.waiters.wait(env.shared.store.compact_revision(), true);
        self.flush_store(now_ms)
    }

    /// Checks that LMDB's running count equals the size of the rows, and that the quota counts no
    /// more than etcd's file would take. The documented exception is a file whose pages are mostly
    /// empty.
    pub(super) fn check_size(&self) -> Result<(), RunError> {
        let backend = &*self.workers.env.backend;
        let size = backend.size()?;
        let view = view(backend);
        let mut rows = 0;
        for bucket in Bucket::ALL.into_iter().filter(|it| it.is_of_etcd() || *it == Bucket::V2) {
            view.scan(bucket, b"", &mut |key, value| {
                rows += (ELEMENT_BYTES + key.len() + value.len()) as u64;
                ControlFlow::Continue(())
            })?;
        }
        let file = DbSnapshot::plan_with_v2(&*view)?.bytes();

        ran(Check::Quota);
        let counted = size.counted();
        if size.logical == rows && counted <= file {
            return Ok(());
        }
        let in_use = size.in_use.min(self.workers.env.disk.store.file_bytes());
        if size.logical == rows && counted <= in_use.div_ceil(Size::EXPANSION_MAX) {
            excuse(Allowance::SparseFile);
            return Ok(());
        }
        fail(
            Check::Quota,
            format!(
                "the quota counts {counted} bytes of {size:?}, but the rows have {rows} and etcd's file {file}"
            ),
        )
    }
}
