//! Numbers that the threads of a member share: positions in the log, the leader, sizes.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use api::ids::{MemberId, RaftIndex, Term};
use parking_lot::Mutex;
use tokio::sync::watch;

/// Shared, lock-free status of one member. Written by the drivers, read by the services.
pub struct Progress {
    leader: watch::Sender<u64>,
    /// A copy of the leader's id for response headers: a look at the channel takes a lock.
    leader_now: AtomicU64,
    term: AtomicU64,
    last_committed: Mutex<(RaftIndex, Term)>,
    log_end: AtomicU64,
    log_held_from: AtomicU64,
    applied: watch::Sender<u64>,
    leader_since_ms: AtomicU64,
    db_allocated: AtomicU64,
    db_in_use: AtomicU64,
    db_counted: AtomicU64,
    db_room: AtomicU64,
    unsynced: AtomicUsize,
    peer_bytes: AtomicUsize,
    unapplied: AtomicUsize,
    flush_armed: AtomicBool,
    serves_reads: AtomicBool,
    ready: watch::Sender<bool>,
    stopping: watch::Sender<bool>,
    peers_stopping: watch::Sender<bool>,
    removed: watch::Sender<bool>,
}

impl Progress {
    /// A member that has applied everything up to `applied` and knows no leader.
    pub fn new(applied: RaftIndex, term: Term) -> Progress {
        Progress {
            leader: watch::Sender::new(0),
            leader_now: AtomicU64::new(0),
            term: AtomicU64::new(term.0),
            last_committed: Mutex::new((applied, Term(0))),
            log_end: AtomicU64::new(applied.0),
            log_held_from: AtomicU64::new(u64::MAX),
            applied: watch::Sender::new(applied.0),
            leader_since_ms: AtomicU64::new(0),
            db_allocated: AtomicU64::new(0),
            db_in_use: AtomicU64::new(0),
            db_counted: AtomicU64::new(0),
            db_room: AtomicU64::new(u64::MAX),
            unsynced: AtomicUsize::new(0),
            peer_bytes: AtomicUsize::new(0),
            unapplied: AtomicUsize::new(0),
            flush_armed: AtomicBool::new(false),
            serves_reads: AtomicBool::new(false),
            ready: watch::Sender::new(false),
            stopping: watch::Sender::new(false),
            peers_stopping: watch::Sender::new(false),
            removed: watch::Sender::new(false),
        }
    }

    /// The leader; `MemberId(0)` for none.
    pub fn leader(&self) -> MemberId {
        MemberId(self.leader_now.load(Ordering::Acquire))
    }

    /// When this member last became leader, in clock milliseconds; 0 for never.
    pub(crate) fn leader_since_ms(&self) -> u64 {
        self.leader_since_ms.load(Ordering::Acquire)
    }

    /// Records the leader; `leading_since` when it is this member.
    pub(crate) fn set_leader(&self, leader: MemberId, leading_since_ms: Option<u64>) {
        if let Some(since) = leading_since_ms {
            self.leader_since_ms.store(since, Ordering::Release);
        }
        self.leader_now.store(leader.0, Ordering::Release);
        self.leader.send_if_modified(|known| std::mem::replace(known, leader.0) != leader.0);
    }

    /// Waits for a leader that `wanted` accepts.
    pub async fn wait_leader(&self, wanted: impl Fn(MemberId) -> bool) {
        let mut leader = self.leader.subscribe();
        leader.wait_for(|leader| wanted(MemberId(*leader))).await.expect("the sender is in self");
    }

    /// Sees every change of the leader from now on.
    pub fn watch_leader(&self) -> watch::Receiver<u64> {
        self.leader.subscribe()
    }

    /// The current raft term.
    pub fn term(&self) -> Term {
        Term(self.term.load(Ordering::Acquire))
    }

    /// Records the raft term.
    pub(crate) fn set_term(&self, term: Term) {
        self.term.store(term.0, Ordering::Release);
    }

    /// The highest index known to be committed.
    pub fn committed(&self) -> RaftIndex {
        self.last_committed().0
    }

    /// Records the last committed entry, which is in the log on the disk.
    pub(crate) fn set_committed(&self, index: RaftIndex, term: Term) {
        let mut last = self.last_committed.lock();
        *last = (*last).max((index, term));
    }

    /// The last committed entry and its term; of term 0 before there is one since the start.
    pub(crate) fn last_committed(&self) -> (RaftIndex, Term) {
        *self.last_committed.lock()
    }

    /// The last entry of the log, committed or not.
    pub(crate) fn log_end(&self) -> RaftIndex {
        RaftIndex(self.log_end.load(Ordering::Acquire))
    }

    /// Records it.
    pub(crate) fn set_log_end(&self, index: RaftIndex) {
        self.log_end.store(index.0, Ordering::Release);
    }

    /// Has the log keep its entries from this one on; `None`: only what a start reads.
    pub(crate) fn hold_log(&self, from: Option<RaftIndex>) {
        self.log_held_from.store(from.map_or(u64::MAX, |from| from.0), Ordering::Release);
    }

    /// The first entry that the log must keep, if it is held.
    pub(crate) fn log_held_from(&self) -> Option<RaftIndex> {
        let from = self.log_held_from.load(Ordering::Acquire);
        (from < u64::MAX).then_some(RaftIndex(from))
    }

    /// Whether what is applied here is linearizable as it is: nobody else takes part in consensus.
    pub(crate) fn serves_reads(&self) -> bool {
        self.serves_reads.load(Ordering::Acquire)
    }

    /// Records that; the node thread alone does.
    pub(crate) fn set_serves_reads(&self, serves: bool) {
        self.serves_reads.store(serves, Ordering::Release);
    }

    /// The highest index applied to the stores that reads use.
    pub fn applied(&self) -> RaftIndex {
        RaftIndex(*self.applied.borrow())
    }

    /// Records the applied index and wakes who waits for it.
    pub(crate) fn set_applied(&self, index: RaftIndex) {
        self.applied.send_replace(index.0);
    }

    /// Waits until everything up to `index` is applied.
    pub(crate) async fn wait_applied(&self, index: RaftIndex) {
        if self.applied() >= index {
            return;
        }
        let mut applied = self.applied.subscribe();
        applied.wait_for(|at| *at >= index.0).await.expect("the sender is in self");
    }

    /// Bytes of the store's file and bytes of it in use.
    pub fn db_size(&self) -> (u64, u64) {
        (self.db_allocated.load(Ordering::Acquire), self.db_in_use.load(Ordering::Acquire))
    }

    /// Bytes of the store that the quota counts: [`backend::Size::counted`].
    pub fn db_counted(&self) -> u64 {
        self.db_counted.load(Ordering::Acquire)
    }

    /// By how many bytes the store's file can still grow.
    pub fn db_room(&self) -> u64 {
        self.db_room.load(Ordering::Acquire)
    }

    /// Records the sizes after a flush.
    pub(crate) fn set_db_size(&self, size: backend::Size) {
        self.db_allocated.store(size.allocated, Ordering::Release);
        self.db_in_use.store(size.in_use, Ordering::Release);
        self.db_counted.store(size.counted(), Ordering::Release);
        self.db_room.store(size.room, Ordering::Release);
    }

    /// Bytes of proposals and entries that wait for the node thread or the disk of the log.
    pub fn unsynced(&self) -> usize {
        self.unsynced.load(Ordering::Acquire)
    }

    /// A proposal or an entry of this size waits.
    pub(crate) fn add_unsynced(&self, bytes: usize) {
        self.unsynced.fetch_add(bytes, Ordering::AcqRel);
    }

    /// It does not wait any more.
    pub(crate) fn remove_unsynced(&self, bytes: usize) {
        self.unsynced.fetch_sub(bytes, Ordering::AcqRel);
    }

    /// Bytes of messages of other members that wait for the node thread.
    pub fn peer_bytes(&self) -> usize {
        self.peer_bytes.load(Ordering::Acquire)
    }

    /// Messages of this size wait.
    pub(crate) fn add_peer_bytes(&self, bytes: usize) {
        self.peer_bytes.fetch_add(bytes, Ordering::AcqRel);
    }

    /// They do not wait any more.
    pub(crate) fn remove_peer_bytes(&self, bytes: usize) {
        self.peer_bytes.fetch_sub(bytes, Ordering::AcqRel);
    }

    /// Bytes of committed entries that wait for the apply thread.
    pub fn unapplied(&self) -> usize {
        self.unapplied.load(Ordering::Acquire)
    }

    /// Entries of this size wait.
    pub(crate) fn add_unapplied(&self, bytes: usize) {
        self.unapplied.fetch_add(bytes, Ordering::AcqRel);
    }

    /// They are applied.
    pub(crate) fn remove_unapplied(&self, bytes: usize) {
        self.unapplied.fetch_sub(bytes, Ordering::AcqRel);
    }

    /// After changes entered the window: whether the storage thread has to be told, since no flush
    /// is to come that will find them.
    pub fn arm_flush(&self) -> bool {
        !self.flush_armed.swap(true, Ordering::SeqCst)
    }

    /// Before a flush takes the window: changes after this have to be told of again.
    pub(crate) fn disarm_flush(&self) {
        self.flush_armed.store(false, Ordering::SeqCst);
    }

    /// The member has published itself: clients are served.
    pub fn set_ready(&self) {
        self.ready.send_replace(true);
    }

    /// Whether clients are served.
    pub fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    /// Waits until clients are served.
    pub async fn wait_ready(&self) {
        let mut ready = self.ready.subscribe();
        ready.wait_for(|ready| *ready).await.expect("the sender is in self");
    }

    /// The member is stopping: streams end, new requests are refused.
    pub fn set_stopping(&self) {
        self.stopping.send_replace(true);
    }

    /// Whether the member is stopping.
    pub fn stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Resolves when the member begins to stop.
    pub async fn wait_stopping(&self) {
        let mut stopping = self.stopping.subscribe();
        stopping.wait_for(|stopping| *stopping).await.expect("the sender is in self");
    }

    /// The peer listeners close: the last thing that stops.
    pub fn set_peers_stopping(&self) {
        self.peers_stopping.send_replace(true);
    }

    /// Resolves when the peer listeners are to close.
    pub async fn wait_peers_stopping(&self) {
        let mut stopping = self.peers_stopping.subscribe();
        stopping.wait_for(|stopping| *stopping).await.expect("the sender is in self");
    }

    /// This member was removed from the cluster: it has to stop.
    pub(crate) fn set_removed(&self) {
        self.removed.send_replace(true);
    }

    /// Resolves when this member was removed from the cluster.
    pub async fn wait_removed(&self) {
        let mut removed = self.removed.subscribe();
        removed.wait_for(|removed| *removed).await.expect("the sender is in self");
    }
}
