//! Computes the hash of a compaction in steps, together with the [`Spans`] for the next one
//! (`docs/internals/storage.md`, "The hash of a compaction").
//!
//! It first goes over the old spans, and reads the remaining rows of those that have lost some. It
//! then scans the rows after them, which are all rows if there are no spans.
//!
//! In this example, a span has two rows. The previous compaction was at 7, and this one is at 11.
//! The [`Survey`] has found that 4, 6 and 7 are superseded, and that 10 and 11 are newest.
//!
//! ```text
//! revision   key        old span   what the pass does      hashed   new span
//! 2, 3       a, b       first      reuses the checksum     yes      first
//! 4          c          second     skips it                no
//! 5          d          second     reads the row again     yes      second
//! 6, 7       e, f       third      drops the span unread   no
//! 8          c                     scans it                yes
//! 9          delete e              scans it                yes
//! 10         f                     scans it                yes      second
//! 11         c                     scans it                yes      third
//! ```
//!
//! The hash has two parts. Up to the previous compaction, it covers the same rows as the new spans,
//! so `old` is taken from their builder. After it, `new` covers every row, even a superseded one or
//! a tombstone. CRCs depend on order, so the builder gets everything in the order of revisions, and
//! the scan begins only when no planned part is left.

use std::{collections::VecDeque, iter::Peekable, mem, ops::ControlFlow, vec};

use api::ids::Revision;
use backend::{
    Access, Bucket, Error, ReadTx,
    schema::key::{self, RevisionKey},
};

use super::{
    HashKv, INVALID_KEY, Survey, advance_to, empty_hash,
    remembered::Remembered,
    spans::{Block, Builder, Span, Spans},
};
use crate::{Store, runs::Merge};

pub(in crate::store) struct Pass {
    at: i64,
    previous: i64,
    has_keys: bool,
    superseded: Peekable<Merge>,
    newest: Peekable<Merge>,

    /// The old blocks that have not been planned, and the lowest revision that they can have.
    blocks: vec::IntoIter<Block>,
    plan_from: Revision,
    planned: VecDeque<Part>,
    /// Whether an old checksum has stood in for rows.
    is_derived: bool,

    scan_from: Revision,
    builder: Builder,
    /// The hashed rows up to `previous`, once the scan is past them, and those after it.
    old: Option<Span>,
    new: Span,
}

/// What remains of the old spans.
enum Part {
    Block(Block),
    Span(Span),
    Row(Revision),
}

pub(in crate::store) enum PassStep {
    More,
    Done,
    /// The backend has other rows than the spans, for example because the deletions of the previous
    /// compaction are not committed. The hash must be computed without them.
    Outdated,
}

/// What a step may still do.
struct Budget {
    rows: usize,
    bytes: usize,
}

impl Budget {
    fn spend(&mut self, rows: usize, bytes: usize) {
        self.rows = self.rows.saturating_sub(rows);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    fn is_spent(&self) -> bool {
        self.rows == 0 || self.bytes == 0
    }
}

impl Pass {
    pub(in crate::store) fn new(survey: Survey, batch_limit: usize) -> Pass {
        let has_keys = survey.has_keys();
        let spans = if has_keys { survey.spans } else { Spans::default() };
        let newest = if has_keys { survey.newest } else { survey.left };
        Pass {
            at: survey.at,
            previous: survey.previous,
            has_keys,
            superseded: survey.superseded.merge().peekable(),
            newest: newest.merge().peekable(),
            blocks: spans.blocks.into_iter(),
            plan_from: Revision::default(),
            planned: VecDeque::new(),
            is_derived: false,
            scan_from: Revision { main: spans.at + 1, sub: 0 },
            builder: Builder::new(batch_limit),
            old: None,
            new: Span::default(),
        }
    }

    /// Hashes about `batch_limit` rows. The last step gives the results to the store.
    pub(in crate::store) fn step(
        &mut self,
        store: &Store,
        batch_limit: usize,
    ) -> Result<PassStep, Error> {
        let tx = store.backend.read()?;
        let mut budget = Budget { rows: batch_limit, bytes: thresholds::HASH_STEP_BYTES };
        let is_planned = !self.planned.is_empty()
            || match self.plan(&*tx, &mut budget) {
                // A hash without spans does not need the `revision` bucket.
                Err(error) if error.is_corruption() => false,
                planned => planned?,
            };
        if !is_planned || !self.add_planned(store, &*tx, &mut budget)? {
            return Ok(PassStep::Outdated);
        }

        if budget.is_spent() || self.blocks.len() > 0 {
            return Ok(PassStep::More);
        }

        self.scan(&*tx, &mut budget)?;
        if budget.is_spent() {
            return Ok(PassStep::More);
        }
        self.finish(store);
        Ok(PassStep::Done)
    }

    /// Plans the next blocks. Returns whether the backend has the expected rows.
    fn plan(&mut self, tx: &dyn ReadTx, budget: &mut Budget) -> Result<bool, Error> {
        while !budget.is_spent()
            && let Some(block) = self.blocks.next()
        {
            budget.spend(1, 0);
            let is_unchanged = self.superseded.peek().is_none_or(|it| *it > block.whole.last);
            // The last block is taken apart, so that new rows fill up its last span.
            if is_unchanged && self.blocks.len() > 0 {
                self.plan_from = after(block.whole.last);
                self.planned.push_back(Part::Block(block));
                continue;
            }

            for span in block.spans() {
                if !self.plan_span(tx, span, budget)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn plan_span(
        &mut self,
        tx: &dyn ReadTx,
        span: Span,
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        let from = mem::replace(&mut self.plan_from, after(span.last));
        let next_lost = || self.superseded.next_if(|it| *it <= span.last);
        let lost = Vec::from_iter(std::iter::from_fn(next_lost));
        if lost.is_empty() {
            self.planned.push_back(Part::Span(span));
            return Ok(true);
        }
        if lost.len() as u64 == span.rows {
            budget.spend(1, 0);
            return Ok(true);
        }

        // A scan of the values would wait for the disk span by span. With their revisions, those of
        // many spans are loaded together.
        let mut rows = 0;
        tx.scan_few(Bucket::Revision, &RevisionKey::new(from, false), &mut |stored, _| {
            let row = key::decode(stored).filter(|(revision, _)| *revision <= span.last);
            let Some((revision, deleted)) = row else { return ControlFlow::Break(()) };
            rows += u64::from(!deleted);
            if !deleted && !lost.contains(&revision) {
                self.planned.push_back(Part::Row(revision));
            }
            match revision < span.last && rows <= span.rows {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        })?;
        budget.spend(rows as usize, 0);
        Ok(rows == span.rows)
    }

    /// Adds the planned parts to the new spans. Returns whether the backend has their rows.
    fn add_planned(
        &mut self,
        store: &Store,
        tx: &dyn ReadTx,
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        let rows = self.planned.iter().filter_map(|part| match part {
            Part::Row(revision) => Some(*revision),
            Part::Block(_) | Part::Span(_) => None,
        });
        let mut loading = store.loading(rows.collect(), Access::Scan, |revision| *revision);

        while budget.bytes > 0
            && let Some(part) = self.planned.pop_front()
        {
            self.is_derived |= !matches!(part, Part::Row(_));
            match part {
                Part::Block(block) => self.builder.add_block(block),
                Part::Span(span) => self.builder.add_span(span),
                Part::Row(revision) => {
                    loading.next();
                    let stored = RevisionKey::new(revision, false);
                    let Some(value) = tx.get(Bucket::Key, &stored)? else { return Ok(false) };
                    self.builder.add_row(revision, &stored, &value);
                    budget.spend(0, value.len());
                }
            }
        }
        Ok(true)
    }

    /// Hashes the next rows after the old spans.
    fn scan(&mut self, tx: &dyn ReadTx, budget: &mut Budget) -> Result<(), Error> {
        let mut intact = true;
        tx.scan(Bucket::Key, &RevisionKey::new(self.scan_from, false), &mut |stored, value| {
            let Some((revision, _)) = key::decode(stored) else {
                intact = false;
                return ControlFlow::Break(());
            };
            if revision.main > self.at {
                return ControlFlow::Break(());
            }

            if revision.main > self.previous {
                self.old.get_or_insert_with(|| self.builder.whole());
                self.new.add_row(revision, stored, value);
            }
            if advance_to(&mut self.newest, revision) {
                self.builder.add_row(revision, stored, value);
            }

            self.scan_from = after(revision);
            budget.spend(1, stored.len() + value.len());
            if budget.is_spent() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if intact { Ok(()) } else { Err(INVALID_KEY) }
    }

    fn finish(&mut self, store: &Store) {
        let old = self.old.unwrap_or_else(|| self.builder.whole());
        let hash = self.new.append_to(old.append_to(empty_hash()));
        let hash = HashKv { hash, compact_revision: self.previous, revision: self.at };
        let remembered = Remembered { hash, derived: self.is_derived.then_some(self.new) };

        let spans = self.has_keys.then(|| mem::take(&mut self.builder).finish(self.at));
        store.hashes.lock().add(remembered, spans.unwrap_or_default());
    }
}

fn after(revision: Revision) -> Revision {
    Revision { sub: revision.sub + 1, ..revision }
}
