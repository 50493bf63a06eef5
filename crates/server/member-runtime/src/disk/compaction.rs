//! Lets requests wait for the end of a physical compaction.

use tokio::sync::watch;

/// The revision up to which compaction has deleted the rows from the backend.
pub(crate) struct CompactionProgress {
    finished: watch::Sender<i64>,
}

impl CompactionProgress {
    pub(crate) fn new(finished: i64) -> CompactionProgress {
        CompactionProgress { finished: watch::Sender::new(finished) }
    }

    /// Records that the compaction at `revision` has finished.
    pub(crate) fn finish(&self, revision: i64) {
        self.finished.send_if_modified(|finished| {
            let higher = revision > *finished;
            *finished = revision.max(*finished);
            higher
        });
    }

    pub(crate) fn finished(&self) -> i64 {
        *self.finished.borrow()
    }

    /// Returns whether any call of [`CompactionProgress::wait`] is in progress.
    pub(crate) fn is_awaited(&self) -> bool {
        self.finished.receiver_count() > 0
    }

    pub(crate) async fn wait(&self, revision: i64) {
        let mut finished = self.finished.subscribe();
        finished.wait_for(|finished| *finished >= revision).await.expect("the sender is in self");
    }
}
