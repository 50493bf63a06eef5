//! The ports of a running member and the parts of its store, held together.
//!
//! Code that needs one or two ports takes those: [`MemberStatus`], [`Proposer`], [`Reader`],
//! [`Authenticator`], [`Observers`]. No port knows the handle.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use member::renewals::Renewals;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{
    auth::Authenticator,
    backup::view::Backup,
    inbox::Inbox,
    leases::waiting::Waiting,
    lists::Lists,
    member_status::MemberStatus,
    observers::Observers,
    peer_client::PeerClient,
    proposal::Proposer,
    reader::Reader,
    room::Room,
    threads::{WatchCommand, backlog::Backlog, compaction::CompactionProgress},
};

/// Hands out the parts of a running member; cheap to clone. Dereferences to its [`MemberStatus`].
#[derive(Clone)]
pub struct Handle {
    inner: Arc<Inner>,
}

/// The parts that a handle is made of.
pub(crate) struct Inner {
    pub(crate) status: Arc<MemberStatus>,
    pub(crate) observers: Arc<Observers>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) renewals: Renewals,
    pub(crate) forwards: Waiting,
    pub(crate) watch: Arc<Inbox<WatchCommand>>,
    pub(crate) compactions: CompactionProgress,
    pub(crate) damaged: crate::damaged::Damaged,
    pub(crate) oversight: crate::oversight::Oversight,
    pub(crate) room: Room,
    pub(crate) lists: Lists,
    pub(crate) auth: Authenticator,
    pub(crate) window: Arc<storage::Window>,
    pub(crate) backend: Arc<dyn storage::Backend>,
    pub(crate) watch_backlog: Backlog,
    pub(crate) watch_stats: Mutex<Option<watch::hub::Stats>>,
    pub(crate) peers: PeerClient,
    pub(crate) snapshots: Arc<Semaphore>,
    pub(crate) snap_dir: PathBuf,
    pub(crate) fs: Arc<dyn vfs::Fs>,
    pub(crate) tasks: tokio::runtime::Handle,
    pub(crate) backup: OnceLock<Backup>,
}

impl std::ops::Deref for Handle {
    type Target = MemberStatus;

    fn deref(&self) -> &MemberStatus {
        &self.inner.status
    }
}

impl Handle {
    /// Shares `inner`.
    pub(crate) fn new(inner: Inner) -> Handle {
        Handle { inner: Arc::new(inner) }
    }

    /// The port that tells how the member stands.
    pub fn status(&self) -> &Arc<MemberStatus> {
        &self.inner.status
    }

    /// The port of metrics and spans.
    pub fn observers(&self) -> &Arc<Observers> {
        &self.inner.observers
    }

    /// The port that takes requests through raft.
    pub fn proposer(&self) -> &Arc<Proposer> {
        &self.inner.proposer
    }

    /// The port that makes reads linearizable.
    pub fn reader(&self) -> &Arc<Reader> {
        &self.inner.reader
    }

    /// The leader's rules for renewing leases.
    pub(crate) fn renewals(&self) -> &Renewals {
        &self.inner.renewals
    }

    /// Renewals of leases on their way to the leader.
    pub(crate) fn forwards(&self) -> &Waiting {
        &self.inner.forwards
    }

    /// The revision up to which history is removed.
    pub(crate) fn compactions(&self) -> &CompactionProgress {
        &self.inner.compactions
    }

    /// The state of the disk under the store.
    pub(crate) fn room(&self) -> &Room {
        &self.inner.room
    }

    /// Changes that wait for the watch thread.
    pub(crate) fn watch_backlog(&self) -> &Backlog {
        &self.inner.watch_backlog
    }

    /// The last counts of the watch hub.
    pub(crate) fn watch_stats(&self) -> &Mutex<Option<watch::hub::Stats>> {
        &self.inner.watch_stats
    }

    /// Where the log and the files of snapshots are.
    pub(crate) fn fs(&self) -> &Arc<dyn vfs::Fs> {
        &self.inner.fs
    }

    /// Keeps the backup that was started for this member.
    pub(crate) fn set_backup(&self, backup: Backup) {
        assert!(self.inner.backup.set(backup).is_ok(), "a member starts once");
    }

    /// The threads and the budget of long reads.
    pub fn lists(&self) -> &Lists {
        &self.inner.lists
    }

    /// Asks other members.
    pub fn peers(&self) -> &PeerClient {
        &self.inner.peers
    }

    /// The store on the disk.
    pub fn backend(&self) -> &Arc<dyn storage::Backend> {
        &self.inner.backend
    }

    /// Damaged rows that were found.
    pub fn damaged(&self) -> &crate::damaged::Damaged {
        &self.inner.damaged
    }

    /// Findings about members, disk and certificates.
    pub fn oversight(&self) -> &crate::oversight::Oversight {
        &self.inner.oversight
    }

    /// Snapshots of the store that may be sent to clients at once.
    pub fn snapshots(&self) -> &Arc<Semaphore> {
        &self.inner.snapshots
    }

    /// The folder of snapshots of the log.
    pub fn snap_dir(&self) -> &Path {
        &self.inner.snap_dir
    }

    /// Runs what outlives a connection.
    pub fn tasks(&self) -> &tokio::runtime::Handle {
        &self.inner.tasks
    }

    /// The backup, if this member has one.
    pub fn backup(&self) -> Option<&Backup> {
        self.inner.backup.get()
    }

    /// Changes of the store that are not on the disk yet.
    pub fn window(&self) -> &storage::Window {
        &self.inner.window
    }

    /// The port that identifies and judges callers.
    pub fn auth(&self) -> &Authenticator {
        &self.inner.auth
    }

    /// Returns once history is removed up to `revision`.
    pub async fn wait_compacted(&self, revision: i64) {
        self.inner.compactions.wait(revision).await;
    }

    /// Tells the watch thread something.
    pub fn watch(&self) -> &Inbox<WatchCommand> {
        &self.inner.watch
    }
}
