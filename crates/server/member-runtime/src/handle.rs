//! The [`Handle`] of a running member, which gives out its ports.
//!
//! A port is a narrow interface to one part of the member: [`MemberStatus`], [`Admission`],
//! [`Proposer`], [`Reader`], [`Authenticator`], [`Observers`] or [`StoreHandle`]. No port holds the
//! handle.

use std::{
    ops::Deref,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use api::ids::{ClusterId, MemberId};
use apply::Shared;
use member_core::renewals::Renewals;
use parking_lot::Mutex;

use crate::{
    admission::Admission,
    auth::Authenticator,
    calls::Clients,
    common::{
        Inbox, NodeEvent,
        node_event::{self, Inspection},
    },
    disk::StoreHandle,
    limits::Limits,
    peers::{client::PeerClient, contenders::Contenders, renewals::Waiting},
    proposals::Proposer,
    reads::{RangeReaders, Reader},
    status::{MemberStatus, Monitoring, Progress, backup::Backup},
    telemetry::Observers,
    watchers::{Backlog, StreamRequest, WatchCommand},
};

/// Gives access to all parts of a running member. It is cheap to clone.
#[derive(Clone)]
pub struct Handle {
    inner: Arc<HandleParts>,
    /// The port that admits and proposes the writes of clients.
    pub admission: Arc<Admission>,
}

/// The parts that a handle shares.
pub struct HandleParts {
    /// The port for the member's IDs, leader, indexes and replicated state.
    pub status: Arc<MemberStatus>,
    /// The inbox of the node thread, which runs Raft.
    pub(crate) node_inbox: Arc<Inbox<NodeEvent>>,
    /// The port that proposes requests to Raft.
    pub proposer: Arc<Proposer>,
    pub store: StoreHandle,
    /// The port that makes reads linearizable.
    pub reader: Arc<Reader>,
    /// Decides whether the leader may renew leases without asking a quorum.
    pub(crate) renewals: Arc<Renewals>,
    /// The lease renewals that wait to be forwarded to the leader.
    pub(crate) forwards: Arc<Waiting>,
    pub watch: Arc<Inbox<WatchCommand>>,
    /// The findings about members, the disk and certificates.
    pub monitoring: Arc<Monitoring>,
    /// The connected clients, with their queues and their memory budget.
    pub clients: Arc<Clients>,
    /// The threads for long range reads.
    pub lists: Arc<RangeReaders>,
    /// The port that identifies callers and checks their permissions.
    pub auth: Arc<Authenticator>,
    /// The changes that wait for the watch thread.
    pub(crate) watch_backlog: Backlog,
    pub(crate) watch_stats: Arc<Mutex<Option<watch::hub::Stats>>>,
    /// The HTTP client for requests to other members.
    pub peers: Arc<PeerClient>,
    /// What is known about the Lock and Campaign calls of this member.
    pub contenders: Arc<Contenders>,
    /// The directory of the snapshot files.
    pub snap_dir: PathBuf,
    /// The file system that holds the WAL and the snapshot files.
    pub(crate) fs: Arc<dyn vfs::Fs>,
    /// The cell that holds the continuous backup once it has started.
    pub backup: Arc<OnceLock<Backup>>,
}

impl Deref for Handle {
    type Target = HandleParts;

    fn deref(&self) -> &HandleParts {
        &self.inner
    }
}

impl Handle {
    pub(crate) fn new(inner: HandleParts) -> Handle {
        let HandleParts { auth, proposer, reader, store, .. } = &inner;
        let admission = Admission::new(
            auth.clone(),
            proposer.clone(),
            reader.clone(),
            inner.lists.clone(),
            store.clone(),
        );
        Handle { inner: Arc::new(inner), admission: Arc::new(admission) }
    }

    /// Returns the port for metrics and trace spans.
    pub fn observers(&self) -> &Arc<Observers> {
        &self.inner.store.observers
    }

    /// Returns the runtime for tasks that outlive a connection.
    pub fn tasks(&self) -> &tokio::runtime::Handle {
        &self.inner.store.tasks
    }

    /// Runs a [survey](Contenders::survey) of what the peers run.
    pub async fn survey_peers(&self) -> bool {
        self.contenders.survey(&self.status, &self.peers, self.limits().election_timeout).await
    }

    pub fn member(&self) -> MemberId {
        self.inner.status.member
    }

    pub fn cluster(&self) -> ClusterId {
        self.inner.status.cluster
    }

    pub fn progress(&self) -> &Progress {
        &self.inner.status.progress
    }

    pub fn shared(&self) -> &Shared {
        &self.inner.status.shared
    }

    pub fn limits(&self) -> &Limits {
        &self.inner.status.limits
    }

    /// Asks the node thread for the current Raft state.
    pub async fn inspect_raft(&self) -> Option<Inspection> {
        node_event::inspect(&self.inner.node_inbox).await
    }

    /// Passes a request to the watch hub. It takes effect after the caller's earlier commands.
    pub fn ask_watch_hub(&self, request: StreamRequest) {
        let revision = self.shared().store.revision();
        self.watch_backlog.submit(&self.watch, request, revision, &self.watch_stats);
    }

    /// Advances Raft's election timer by this many ticks, as if that time had passed.
    pub fn advance_ticks(&self, ticks: usize) {
        self.inner.node_inbox.push_always(NodeEvent::AdvanceTicks(ticks));
    }

    /// Returns the continuous backup, if this member runs one.
    pub fn backup(&self) -> Option<&Backup> {
        self.inner.backup.get()
    }
}
