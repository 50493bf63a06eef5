//! The port of the store on the disk: its room, commits, compactions, damage and snapshots.

use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::{
    member_status::MemberStatus, observers::Observers, proposal::Proposer, room::Room,
    threads::compaction::CompactionProgress,
};

/// The store of a running member; cheap to clone. Dereferences to its [`MemberStatus`].
#[derive(Clone)]
pub struct StoreHandle {
    inner: Arc<StoreParts>,
}

/// The parts that the port is made of.
pub(crate) struct StoreParts {
    pub(crate) status: Arc<MemberStatus>,
    pub(crate) observers: Arc<Observers>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) compactions: CompactionProgress,
    pub(crate) damaged: crate::damaged::Damaged,
    pub(crate) room: Room,
    pub(crate) window: Arc<backend::Window>,
    pub(crate) backend: Arc<dyn backend::Backend>,
    pub(crate) snapshots: Arc<Semaphore>,
    pub(crate) tasks: tokio::runtime::Handle,
}

impl std::ops::Deref for StoreHandle {
    type Target = MemberStatus;

    fn deref(&self) -> &MemberStatus {
        &self.inner.status
    }
}

impl StoreHandle {
    /// Shares `parts`.
    pub(crate) fn new(parts: StoreParts) -> StoreHandle {
        StoreHandle { inner: Arc::new(parts) }
    }

    /// Takes alarms and the news of commits to raft.
    pub(crate) fn proposer(&self) -> &Proposer {
        &self.inner.proposer
    }

    /// The port of metrics and spans.
    pub fn observers(&self) -> &Arc<Observers> {
        &self.inner.observers
    }

    /// The revision up to which history is removed.
    pub(crate) fn compactions(&self) -> &CompactionProgress {
        &self.inner.compactions
    }

    /// The state of the disk under the store.
    pub(crate) fn room(&self) -> &Room {
        &self.inner.room
    }

    /// The store on the disk.
    pub fn backend(&self) -> &Arc<dyn backend::Backend> {
        &self.inner.backend
    }

    /// Damaged rows that were found.
    pub fn damaged(&self) -> &crate::damaged::Damaged {
        &self.inner.damaged
    }

    /// Snapshots of the store that may be sent to clients at once.
    pub fn snapshots(&self) -> &Arc<Semaphore> {
        &self.inner.snapshots
    }

    /// Runs what outlives a connection.
    pub fn tasks(&self) -> &tokio::runtime::Handle {
        &self.inner.tasks
    }

    /// Changes of the store that are not on the disk yet.
    pub fn window(&self) -> &backend::Window {
        &self.inner.window
    }

    /// Returns once history is removed up to `revision`.
    pub async fn wait_compacted(&self, revision: i64) {
        self.inner.compactions.wait(revision).await;
    }
}
