//! The structural check of the window.

use std::borrow::Cow;

use invariant::{Checked, ensure};

use super::{Queued, Window, counted};
use crate::{Backend, Bucket, Op, schema::read_consistent};

impl Window {
    /// Returns copies of the puts and deletes that the next flush would commit, for checks.
    pub fn queued_rows(&self) -> Vec<Op> {
        let ops = self.pending.lock().batches.concat();
        ops.iter().flat_map(Op::rows).map(Cow::into_owned).collect()
    }

    /// Checks the counts and the order of the operations, which are to be committed to `backend`.
    pub fn check_invariants(&self, backend: &dyn Backend) -> Checked {
        let pending = self.pending.lock();
        let ops = pending.batches.concat();
        let mut queued = Queued::default();
        queued.count(&ops);
        ensure!(pending.queued == queued, "the queue has its summary", pending.queued, queued);

        let counts = [self.pending_ops(), self.pending_bytes()];
        let expected = [counted(&ops), ops.iter().map(Op::bytes).sum()];
        ensure!(counts == expected, "pending operations are counted", counts, expected);

        let of = |bucket| ops.iter().filter(move |op| op.bucket() == bucket);
        let is_paired = of(Bucket::Key).map(Op::key).eq(of(Bucket::Revision).map(Op::key));
        ensure!(is_paired, "a revision changes in both buckets");
        let added = of(Bucket::Key).filter(|op| !matches!(op, Op::Delete { .. }));
        ensure!(added.is_sorted_by(|a, b| a.key() < b.key()), "revisions are added in order");

        let committed = read_consistent(&*backend.read()?)?.map(|(index, _)| index);
        let last = pending.last.map(|last| last.index);
        ensure!(last.is_none() || committed <= last, "the backend is not ahead", committed, last);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api::ids::{RaftIndex, Term};

    use super::*;
    use crate::{
        mem::MemBackend,
        schema::{meta, put},
    };

    fn window() -> (Window, MemBackend) {
        let window = Window::new();
        for index in [1, 2] {
            let rows = [Bucket::Key, Bucket::Revision].map(|it| put(it, index.to_string(), "v"));
            window.append(rows.into(), (RaftIndex(index), Term(1)), 0);
        }
        (window, MemBackend::new())
    }

    #[test]
    fn a_damaged_window_fails_the_check() {
        invariant::assert_detects(
            window,
            |(window, backend)| window.check_invariants(backend),
            &[
                ("the queue has its summary", |(it, _)| it.pending.lock().batches.truncate(1)),
                ("pending operations are counted", |(it, _)| it.bytes = 0.into()),
                ("a revision changes in both buckets", |(it, _)| {
                    it.append_background(vec![put(Bucket::Key, "3", "v")])
                }),
                ("revisions are added in order", |(it, _)| it.pending.lock().batches.reverse()),
                ("the backend is not ahead", |(_, backend)| {
                    backend.commit(&meta::put_consistent(RaftIndex(3), Term(1))).unwrap();
                }),
            ],
        );
    }
}
