//! The port for the backend: its free space, commits, compactions, corruption state and snapshots.

use std::{ops::Deref, sync::Arc};

use tokio::sync::Semaphore;

use super::{CompactionProgress, CorruptRows, reversible::Reversible, space::Disks};
use crate::{
    common::{Inbox, NodeEvent},
    proposals::Proposer,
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
    pub status: Arc<MemberStatus>,
    pub observers: Arc<Observers>,
    pub(crate) proposer: Arc<Proposer>,
    /// The inbox of the node thread, which is notified of every backend commit.
    pub(crate) node_inbox: Arc<Inbox<NodeEvent>>,
    /// The progress of physical compaction.
    pub(crate) compactions: CompactionProgress,
    pub corrupt_rows: CorruptRows,
    /// The state of the disks, including their free space.
    pub(crate) disks: Disks,
    pub reversible: Reversible,
    /// The operations that are applied but not yet committed to the backend.
    pub window: Arc<backend::Window>,
    pub backend: Arc<dyn backend::Backend>,
    /// The semaphore that limits concurrent snapshot downloads.
    pub snapshots: Arc<Semaphore>,
    /// The runtime for tasks that outlive a connection.
    pub tasks: tokio::runtime::Handle,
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

    /// Waits until the history up to `revision` has been removed.
    pub async fn wait_compacted(&self, revision: i64) {
        self.inner.compactions.wait(revision).await;
    }
}
