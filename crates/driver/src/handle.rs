//! What services hold of the member.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use api::{
    error::Error,
    etcdserverpb::ResponseHeader,
    ids::{ClusterId, MemberId},
};
use apply::{Response, Shared};
use member::renewals::Renewals;
use parking_lot::Mutex;
use prometheus::IntCounter;
use telemetry::Tracer;
use tokio::{sync::Semaphore, time::timeout};

use crate::{
    auth::gate::Gate,
    backup::view::Backup,
    clock::Clock,
    inbox::Inbox,
    leases::waiting::Waiting,
    limits::Limits,
    lists::Lists,
    metrics::Metrics,
    peer_client::PeerClient,
    peers::connections::Connections,
    progress::Progress,
    read_gate::ReadGate,
    request_id::RequestIds,
    room::Room,
    signals::Signals,
    status::Failure,
    threads::{NodeEvent, WatchCommand, backlog::Backlog, compaction::CompactionGate},
    waiters::Waiters,
};

/// The outcome of a proposal: what apply made of it.
pub type Outcome = Result<Response, Failure>;

/// A cheap clone of everything a service needs.
#[derive(Clone)]
pub struct Handle {
    inner: Arc<Inner>,
}

/// The parts of a running member that services share.
pub struct Inner {
    pub(crate) member: MemberId,
    pub(crate) cluster: ClusterId,
    pub(crate) ids: RequestIds,
    pub(crate) waiters: Waiters<Outcome>,
    pub(crate) reads: ReadGate,
    pub(crate) renewals: Renewals,
    /// Renewals of leases on their way to the leader.
    pub(crate) forwards: Waiting,
    pub(crate) node: Arc<Inbox<NodeEvent>>,
    pub(crate) watch: Arc<Inbox<WatchCommand>>,
    pub(crate) compactions: CompactionGate,
    pub(crate) damaged: crate::damaged::Damaged,
    pub(crate) oversight: crate::oversight::Oversight,
    pub(crate) progress: Progress,
    pub(crate) room: Room,
    pub(crate) shared: Shared,
    /// Long reads of it.
    pub(crate) lists: Lists,
    pub(crate) auth: Gate,
    pub(crate) window: storage::Window,
    pub(crate) backend: Arc<dyn storage::Backend>,
    pub(crate) limits: Limits,
    pub(crate) metrics: Metrics,
    pub(crate) clock: Clock,
    /// The spans of calls.
    pub(crate) tracer: Tracer,
    pub(crate) watch_backlog: Backlog,
    pub(crate) watch_stats: Mutex<Option<watch::hub::Stats>>,
    pub(crate) signals: Signals,
    pub(crate) v2_stats: crate::v2_stats::V2Stats,
    pub(crate) peers: PeerClient,
    /// The connections to the other members.
    pub(crate) network: Connections,
    /// Snapshots of the store that may be sent to clients at once.
    pub(crate) snapshots: Arc<Semaphore>,
    /// `member/snap` in the data dir.
    pub(crate) snap_dir: PathBuf,
    /// Where the log and the files of snapshots are.
    pub(crate) fs: Arc<dyn vfs::Fs>,
    /// Where work that threads of the driver hand off runs.
    pub(crate) tasks: tokio::runtime::Handle,
    /// Set when the threads start, if there is to be one.
    pub(crate) backup: OnceLock<Backup>,
}

impl std::ops::Deref for Handle {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.inner
    }
}

/// What the rest of the server may see of a running member.
impl Handle {
    /// This member.
    pub fn member(&self) -> MemberId {
        self.member
    }

    /// Its cluster.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// How far it is, and who leads.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// The replicated state, for reading.
    pub fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Long reads of it.
    pub fn lists(&self) -> &Lists {
        &self.lists
    }

    /// Limits of requests and queues.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Every series.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The spans of calls.
    pub fn tracer(&self) -> &Tracer {
        &self.tracer
    }

    /// Events that streams wait for.
    pub fn signals(&self) -> &Signals {
        &self.signals
    }

    /// Asks other members.
    pub fn peers(&self) -> &PeerClient {
        &self.peers
    }

    /// The connections to the other members.
    pub fn network(&self) -> &Connections {
        &self.network
    }

    /// The store on the disk.
    pub fn backend(&self) -> &Arc<dyn storage::Backend> {
        &self.backend
    }

    /// Damaged rows that were found.
    pub fn damaged(&self) -> &crate::damaged::Damaged {
        &self.damaged
    }

    /// Findings about members, disk and certificates.
    pub fn oversight(&self) -> &crate::oversight::Oversight {
        &self.oversight
    }

    /// Counts of the v2 API.
    pub fn v2_stats(&self) -> &crate::v2_stats::V2Stats {
        &self.v2_stats
    }

    /// Snapshots of the store that may be sent to clients at once.
    pub fn snapshots(&self) -> &Arc<Semaphore> {
        &self.snapshots
    }

    /// The folder of snapshots of the log.
    pub fn snap_dir(&self) -> &Path {
        &self.snap_dir
    }

    /// Runs what outlives a connection.
    pub fn tasks(&self) -> &tokio::runtime::Handle {
        &self.tasks
    }

    /// The backup, if this member has one.
    pub fn backup(&self) -> Option<&Backup> {
        self.backup.get()
    }

    /// Changes of the store that are not on the disk yet.
    pub fn window(&self) -> &storage::Window {
        &self.window
    }

    /// How requests prove their user.
    pub fn auth(&self) -> &Gate {
        &self.auth
    }

    /// A number that no other request of the cluster has.
    pub fn next_id(&self) -> u64 {
        self.ids.next()
    }

    /// Returns once history is removed up to `revision`.
    pub async fn wait_compacted(&self, revision: i64) {
        self.compactions.wait(revision).await;
    }

    /// Tells the watch thread something.
    pub fn watch(&self) -> &Inbox<WatchCommand> {
        &self.watch
    }

    /// From when on an apply, or a read, is worth a warning, and where it is counted.
    pub fn slow_apply(&self) -> (Duration, &IntCounter) {
        (self.limits.slow_apply, &self.metrics.slow_applies)
    }

    /// Shares `inner`.
    pub fn new(inner: Inner) -> Handle {
        Handle { inner: Arc::new(inner) }
    }

    /// Waits at most a second until this member has applied what is committed now (lease answers).
    pub async fn catch_up(&self) -> Result<(), Failure> {
        let committed = self.progress.committed();
        if self.progress.applied() >= committed {
            return Ok(());
        }
        let wait = self.progress.wait_applied(committed);
        match timeout(Duration::from_secs(1), wait).await {
            Ok(()) => Ok(()),
            Err(_) => Err(Error::TimeoutWaitAppliedIndex.into()),
        }
    }

    /// The response header at revision `revision`; 0 leaves the store's current one.
    pub fn header(&self, revision: i64) -> ResponseHeader {
        let revision = if revision == 0 { self.shared.store.revision() } else { revision };
        ResponseHeader { revision, ..self.header_without_revision() }
    }

    /// The response header of services that have no revision.
    pub fn header_without_revision(&self) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.cluster.0,
            member_id: self.member.0,
            revision: 0,
            raft_term: self.progress.term().0,
            leader_id: self.progress.leader().0,
        }
    }

    /// Completes a header that apply made (which knows only the revision).
    pub fn complete(&self, header: &mut Option<ResponseHeader>) {
        let revision = header.as_ref().map_or(0, |header| header.revision);
        *header = Some(self.header(revision));
    }
}
