//! The apply thread: runs committed entries through the state machine, in order, and hands out what
//! comes of them.

use std::{
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use api::{
    error::Error,
    event::Changes,
    ids::{RaftIndex, Term},
    raftpb::{Entry, EntryType, Snapshot},
};
use apply::{Applied, ApplyError, Context, Effect, Response};
use backend::Op;
use config::GoDuration;
use member_core::apply::{Answer, Apply, Around, At};
use membership::Version;
use prost::Message as _;

use super::{NodeEvent, WatchCommand, loan::Borrower, storage_loop::StorageEvent};
use crate::{
    clock, describe,
    fatal::fatal,
    handle::Handle,
    inbox::Inbox,
    metrics::{Metrics, request_name},
    slow,
};

/// An event in the inbox of the apply thread.
pub(crate) enum ApplyEvent {
    /// Raft has committed these entries.
    Committed(Vec<Entry>),
    /// A snapshot of the leader takes the place of what is applied.
    Restore {
        /// The snapshot: index, term, members.
        snapshot: Box<Snapshot>,
        /// Resolves once the log has the snapshot; fails when the member stops before.
        saved: mpsc::Receiver<()>,
    },
}

/// Where the apply thread sends its results.
pub(crate) struct Outlets {
    /// The storage thread.
    pub storage: Arc<Inbox<StorageEvent>>,
    /// Where proposals that follow from an apply run.
    pub tasks: tokio::runtime::Handle,
}

/// The apply thread's state.
pub(crate) struct ApplyLoop {
    pub(crate) apply: Apply,
    pub(crate) outlets: Outlets,
}

/// Bytes of memory that an entry takes beside its data.
const ENTRY_BYTES: usize = std::mem::size_of::<Entry>();

/// About what entries hold in memory.
pub(crate) fn size_of_entries(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| entry.data.len() + ENTRY_BYTES).sum()
}

/// How long clients may read the answer of the request that removed this member.
const FAREWELL: Duration = Duration::from_secs(1);

/// The apply thread.
pub(crate) fn run(handle: &Handle, borrower: Borrower<ApplyLoop, ApplyEvent>) {
    borrower.run(|work, batch| {
        batch.drain(..).flatten().for_each(|event| work.execute(handle, event));
    });
}

impl ApplyLoop {
    /// Does what the apply thread was given.
    fn execute(&mut self, handle: &Handle, event: ApplyEvent) {
        match event {
            ApplyEvent::Committed(entries) => {
                self.apply_batch(handle, &entries);
                handle.progress().remove_unapplied(size_of_entries(&entries));
            }
            ApplyEvent::Restore { snapshot, saved } => self.restore(handle, &snapshot, &saved),
        }
    }

    /// Applies entries that were committed together.
    pub(crate) fn apply_batch(&mut self, handle: &Handle, entries: &[Entry]) {
        self.apply.run(entries, &mut Rest::new(handle, &self.outlets));
    }

    /// Follows a snapshot of the leader, once the log has it.
    fn restore(&mut self, handle: &Handle, snapshot: &Snapshot, saved: &mpsc::Receiver<()>) {
        let metadata = snapshot.metadata.clone().unwrap_or_default();
        let at = (RaftIndex(metadata.index), Term(metadata.term));
        if saved.recv().is_err() {
            // The member stops; the next start begins where this one ended.
            return;
        }
        tracing::info!(
            "current-applied-index" = self.apply.at().0.0,
            "incoming-leader-snapshot-index" = metadata.index,
            "incoming-leader-snapshot-term" = metadata.term,
            "applying snapshot"
        );
        handle.observers().metrics().snapshots_applying.inc();
        let install = || {
            let (done, replaced) = mpsc::channel();
            let mut v2 = crate::v2::rows_of(&snapshot.data);
            let db = crate::peers::received_path(handle.snap_dir(), at.0);
            v2.extend(crate::peers::member_corrections(&db, snapshot));
            self.outlets.storage.push_always(StorageEvent::Restore { at, v2, done });
            replaced.recv().expect("the storage thread outlives this one")
        };
        let mut rest = Rest::new(handle, &self.outlets);
        if let Err(error) = self.apply.restore(at, &**handle.backend(), &mut rest, install) {
            fatal("failed to restore the snapshot received from the leader", &error);
        }
        handle.observers().metrics().snapshots_applying.dec();
        tracing::info!("applied-index" = at.0.0, "applied snapshot");
    }
}

/// The other threads, as the state machine needs them.
struct Rest<'a> {
    handle: &'a Handle,
    outlets: &'a Outlets,
    time: BatchTime,
    /// The name of the request that is being applied.
    name: &'static str,
}

impl<'a> Rest<'a> {
    fn new(handle: &'a Handle, outlets: &'a Outlets) -> Rest<'a> {
        Rest { handle, outlets, time: BatchTime::now(handle), name: "" }
    }
}

impl Around for Rest<'_> {
    fn context(&mut self, entry: &Entry) -> Context {
        self.name = request_name::of(&entry.data);
        // A waiter only decides whether the entry reads; a put reads nothing, so it skips the lookup.
        let has_waiter =
            self.name == "Put" || self.handle.proposer().waiters().waits(apply::request_id(entry));
        let size_in_use = self.handle.progress().db_counted();
        let BatchTime { now_ms, unix_ns, .. } = self.time;
        Context { now_ms, has_waiter, size_in_use, unix_ns }
    }

    fn look(&mut self, entry: &Entry, applied: &Applied) {
        let took = self.time.lap();
        count(self.handle.observers().metrics(), self.name, entry, applied, took);
        warn(self.handle, entry, applied, took);
    }

    /// Tells the storage thread where it needs to know.
    fn store(&mut self, ops: Vec<Op>, at: At) {
        let (handle, limits) = (self.handle, self.handle.limits());
        handle.window().append(ops, at, handle.shared().store().revision());
        let full = handle.window().pending_bytes() > limits.window_bytes_flush
            || handle.window().pending_ops() > limits.window_ops_flush;
        if full {
            self.outlets.storage.push_always(StorageEvent::Full);
        } else if handle.progress().arm_flush() {
            self.outlets.storage.push_always(StorageEvent::Filled);
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        let handle = self.handle;
        match effect {
            Effect::Compact { .. } => self.outlets.storage.push_always(StorageEvent::Compact),
            Effect::ConfChange(change) => {
                handle.proposer().node().push_always(NodeEvent::ConfChange { change })
            }
            Effect::LeaderElected { term } => {
                promote(handle, term);
                handle.events().first_commit();
            }
            Effect::RaiseNoSpace => {
                let handle = handle.clone();
                self.outlets
                    .tasks
                    .spawn(async move { crate::room::keeper::raise_no_space(&handle).await });
            }
            Effect::ClusterVersion { version, last } => {
                say_version(handle, version, last);
                handle.events().cluster_version();
            }
            Effect::UnknownRequest => tracing::warn!("skipped a Raft entry of unknown type"),
            Effect::AddPeer { id, peer_urls } => handle.network().add(id, &peer_urls),
            Effect::UpdatePeer { id, peer_urls } => handle.network().update(id, &peer_urls),
            Effect::RemovePeer(id) => handle.network().remove(id),
            Effect::RemovedSelf => {
                let handle = handle.clone();
                self.outlets.tasks.spawn(async move {
                    tokio::time::sleep(FAREWELL).await;
                    handle.progress().set_removed();
                });
            }
        }
    }

    fn members_replaced(&mut self) {
        let membership = self.handle.shared().membership().clone();
        self.handle.network().replace_all(self.handle.member(), membership.members());
    }

    fn applied(&mut self, index: RaftIndex) {
        self.handle.progress().set_applied(index);
        self.handle.proposer().node().push_quietly(NodeEvent::Applied { index });
    }

    fn notify(&mut self, changes: Vec<Changes>) {
        let bytes_max = self.handle.limits().watch_backlog_bytes_max;
        self.handle.watch_backlog().hand_over(self.handle.watch(), changes, bytes_max);
    }

    fn answer(&mut self, answers: impl ExactSizeIterator<Item = Answer>) {
        self.handle
            .proposer()
            .waiters()
            .answer(answers.map(|(id, result)| (id, result.map_err(Into::into))));
    }

    fn cut(&mut self, at: At) {
        let began = Instant::now();
        let snapshot = member_core::snapshots::cut(self.handle.shared(), at);
        self.handle.observers().metrics().snapshots.marshal.observe(began.elapsed().as_secs_f64());
        self.handle.proposer().node().push_quietly(NodeEvent::Cut(snapshot));
    }

    fn restored(&mut self) {
        self.handle.watch().push_always(WatchCommand::Lagged);
    }
}

/// The clocks, read once for a batch; the time of each entry is from the end of the one before.
struct BatchTime {
    now_ms: u64,
    unix_ns: i64,
    last: Instant,
}

impl BatchTime {
    fn now(handle: &Handle) -> BatchTime {
        let (now_ms, unix_ns) = (handle.clock().now_ms(), clock::unix_ns());
        BatchTime { now_ms, unix_ns, last: Instant::now() }
    }

    /// Returns the time since the last call.
    fn lap(&mut self) -> Duration {
        let now = Instant::now();
        now - std::mem::replace(&mut self.last, now)
    }
}

/// Says which version the cluster has agreed on, in etcd's words.
fn say_version(handle: &Handle, version: Version, last: Option<Version>) {
    let short = |version: Version| format!("{}.{}", version.major, version.minor);
    match last {
        Some(last) => tracing::info!(
            "cluster-id" = %handle.cluster(),
            "local-member-id" = %handle.member(),
            from = short(last),
            to = short(version),
            "updated cluster version"
        ),
        None => tracing::info!(
            "cluster-id" = %handle.cluster(),
            "local-member-id" = %handle.member(),
            "cluster-version" = short(version),
            "set initial cluster version"
        ),
    }
}

/// Counts an entry and what came of it. Changes of the configuration have no series.
fn count(metrics: &Metrics, name: &str, entry: &Entry, applied: &Applied, took: Duration) {
    if entry.r#type != EntryType::EntryNormal as i32 || entry.data.is_empty() {
        return;
    }
    metrics.observe_apply(name, applied.result.is_ok(), took);
    match &applied.result {
        Ok(Response::LeaseGrant(response)) => metrics.leases.grant(response.ttl),
        Ok(Response::Alarm(response)) => metrics.saw_alarms(&response.alarms),
        Ok(Response::LeaseRevoke(_)) => metrics.leases.revoked.inc(),
        Ok(Response::Compaction(_)) => {
            metrics.compactions.index_pause.observe(took.as_secs_f64() * 1000.0);
        }
        _ => {}
    }
    if applied.result.is_ok() {
        metrics.changed(name, applied.changes.as_ref());
    }
}

/// Warns of an entry that took long, and of one that failed; one that was compacted before it came is
/// no failure.
fn warn(handle: &Handle, entry: &Entry, applied: &Applied, took: Duration) {
    if entry.r#type != EntryType::EntryNormal as i32 || entry.data.is_empty() {
        return;
    }
    let error = applied.result.as_ref().err().map(|error| error.message());
    slow::warn_of_apply(handle.observers().slow_apply(), "", took, error, || {
        (describe::entry(&entry.data), size_text(&applied.result))
    });
    if let Some(error) = error.filter(|error| *error != Error::Compacted.message()) {
        tracing::warn!(
            took = %GoDuration::from(took),
            request = describe::entry(&entry.data),
            response = size_text(&applied.result),
            error,
            "failed to apply request"
        );
    }
}

/// The size of an answer, in etcd's words.
fn size_text(result: &Result<Response, ApplyError>) -> String {
    let bytes = match result {
        Ok(Response::Range(answer)) => answer.encoded_len(),
        Ok(Response::Put(answer)) => answer.encoded_len(),
        Ok(Response::DeleteRange(answer)) => answer.encoded_len(),
        Ok(Response::Txn(answer)) => answer.encoded_len(),
        Ok(Response::Compaction(answer)) => answer.encoded_len(),
        Ok(Response::LeaseGrant(answer)) => answer.encoded_len(),
        Ok(Response::LeaseRevoke(answer)) => answer.encoded_len(),
        Ok(Response::LeaseCheckpoint(answer)) => answer.encoded_len(),
        Ok(Response::Alarm(answer)) => answer.encoded_len(),
        Ok(Response::AuthStatus(answer)) => answer.encoded_len(),
        Ok(Response::Authenticate { response, .. }) => response.encoded_len(),
        Ok(Response::UserGet(answer)) => answer.encoded_len(),
        Ok(Response::UserList(answer)) => answer.encoded_len(),
        Ok(Response::RoleGet(answer)) => answer.encoded_len(),
        Ok(Response::RoleList(answer)) => answer.encoded_len(),
        Ok(Response::AuthChange(header)) => {
            // The answers have nothing but their header.
            header.as_ref().map_or(0, |header| prost::encoding::message::encoded_len(1, header))
        }
        Ok(Response::Empty | Response::Members(_) | Response::V2(_)) | Err(_) => {
            return String::new();
        }
    };
    format!("size:{bytes}")
}

/// If this member leads in `term`, it has committed in it: it is the one to expire leases. An older
/// leader's entry says nothing of what this one has still to apply.
fn promote(handle: &Handle, term: Term) {
    let extend =
        member_core::renewals::extension_ms(handle.limits().election_timeout.as_millis() as u64);
    let now = handle.clock().now_ms();
    // Looked at under the lock: who loses leadership says so first and takes the lock then. The term
    // last: it is told before the leader.
    let mut lessor = handle.shared().lessor().lock();
    if handle.progress().leader() == handle.member() && handle.progress().term() == term {
        lessor.promote(term, extend, now);
    }
}
