//! The port for the backend: its free space, commits, compactions, corruption state and snapshots.

use std::{ops::Deref, sync::Arc};

use tokio::sync::Semaphore;

use super::{CompactionProgress, CorruptRows, reversible::Reversible, space::Disks};
use crate::{
    admission::Proposer,
    common::{Inbox, NodeEvent},
    status::MemberStatus,
    telemetry::Observers,
};

/// Gives access to the backend of a running member. It is cheap to clone. The quota check,
/// `check_quota`, is in `space/keeper.rs`.
#[derive(Clone)]
pub struct StoreHandle {
    inner: Arc<StoreParts>,
}

/// The parts that a [`StoreHandle`] shares.
pub struct StoreParts {
    pub(crate) status: Arc<MemberStatus>,
    pub(crate) observers: Arc<Observers>,
    pub(crate) proposer: Arc<Proposer>,
    /// The inbox of the node thread, which is notified of every backend commit.
    pub(crate) node_inbox: Arc<Inbox<NodeEvent>>,
    /// The progress of physical compaction.
    pub(crate) compactions: CompactionProgress,
    pub(crate) corrupt_rows: CorruptRows,
    /// The state of the disks, including their free space.
    pub(crate) disks: Disks,
    pub(crate) reversible: Reversible,
    pub(crate) window: Arc<backend::Window>,
    pub(crate) backend: Arc<dyn backend::Backend>,
    pub(crate) snapshots: Arc<Semaphore>,
    pub(crate) tasks: tokio::runtime::Handle,
}

impl Deref for StoreHandle {
    type Target = StoreParts;

    fn deref(&self) -> &StoreParts {
        &self.inner
    }
}

impl StoreHandle {
    pub(crate) fn new(parts: StoreParts) -> StoreHandle {
        StoreHandle { inner: Arc::new(parts) }
    }

    pub fn status(&self) -> &MemberStatus {
        &self.inner.status
    }

    pub(crate) fn proposer(&self) -> &Proposer {
        &self.inner.proposer
    }

    pub fn observers(&self) -> &Arc<Observers> {
        &self.inner.observers
    }

    pub fn reversible(&self) -> &Reversible {
        &self.inner.reversible
    }

    pub fn backend(&self) -> &Arc<dyn backend::Backend> {
        &self.inner.backend
    }

    pub fn corrupt_rows(&self) -> &CorruptRows {
        &self.inner.corrupt_rows
    }

    /// Returns the semaphore that limits concurrent snapshot downloads.
    pub fn snapshots(&self) -> &Arc<Semaphore> {
        &self.inner.snapshots
    }

    /// Returns the runtime for tasks that outlive a connection.
    pub fn tasks(&self) -> &tokio::runtime::Handle {
        &self.inner.tasks
    }

    /// Returns the operations that are applied but not yet committed to the backend.
    pub fn window(&self) -> &backend::Window {
        &self.inner.window
    }

    /// Waits until the history up to `revision` has been removed.
    pub async fn wait_compacted(&self, revision: i64) {
        self.inner.compactions.wait(revision).await;
    }
}
