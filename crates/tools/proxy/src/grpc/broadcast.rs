//! Shares upstream watches among the clients' watchers of the same range and the same token.
//!
//! A [`Broadcast`] is one upstream watch together with its [`Receiver`]s, which are the clients'
//! watchers. A watcher changes its broadcast in three ways:
//!
//! - A new watcher joins a broadcast that is not ahead of it, or else begins one.
//! - A slow watcher moves to a broadcast of its own, which waits for it, so that it delays no
//!   others.
//! - A broadcast that has caught up with another hands its watchers over, and ends.
//!
//! This file has what the clients' streams call. `broadcast/feed.rs` is the task that reads an
//! upstream watch, `broadcast/state.rs` has the rules of one broadcast, and `broadcast/registry.rs`
//! holds them all.
//!
//! Responses are queued under one lock and in revision order. A watcher receives nothing after it
//! has been removed.

mod feed;
mod registry;
mod state;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use api::etcdserverpb::{ResponseHeader, WatchResponse};
use bytes::Bytes;
use parking_lot::Mutex;

use self::{
    feed::Feed,
    registry::Registry,
    state::{Broadcast, State},
};
use super::{
    caller::Caller,
    metrics::Metrics,
    progress::common_revision,
    receiver::{NO_WATCH, Outlet, Receiver},
    upstream::Upstream,
};

/// A watched range and the token that it is watched with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct WatchedRange {
    pub(crate) key: Bytes,
    pub(crate) end: Bytes,
    pub(crate) identity: Bytes,
    /// Such an upstream watch moves if its member is leaderless, whereas others must stay.
    pub(crate) requires_leader: bool,
}

/// All upstream watches.
pub(crate) struct Broadcasts {
    upstream: Arc<Upstream>,
    metrics: Arc<Metrics>,
    registry: Mutex<Registry>,
}

impl Broadcasts {
    pub(crate) fn new(upstream: Arc<Upstream>, metrics: Arc<Metrics>) -> Arc<Broadcasts> {
        Arc::new(Broadcasts { upstream, metrics, registry: Mutex::default() })
    }

    /// Adds a watcher to a suitable broadcast, or begins one.
    pub(crate) fn add(
        self: &Arc<Self>,
        watched: &WatchedRange,
        caller: &Caller,
        receiver: Receiver,
    ) {
        let mut registry = self.registry.lock();
        match registry.joinable(watched, receiver.next_revision) {
            Some(broadcast) => broadcast.join(receiver),
            None => self.begin(&mut registry, watched, caller, receiver, State::Creating),
        }
    }

    /// Begins a broadcast for one watcher.
    fn begin(
        self: &Arc<Self>,
        registry: &mut Registry,
        watched: &WatchedRange,
        caller: &Caller,
        receiver: Receiver,
        state: State,
    ) {
        let number = registry.next_number();
        let feed = Feed {
            broadcasts: self.clone(),
            watched: watched.clone(),
            caller: caller.clone(),
            number,
            is_resuming: state == State::Resuming,
        };
        let task = tokio::spawn(feed.run(receiver.next_revision));
        registry.insert(watched, Broadcast::new(number, state, receiver, task));
    }

    /// Returns whether a watcher is still served. It is not once the cluster has canceled it.
    pub(crate) fn serves(&self, watched: &WatchedRange, stream: u64, id: i64) -> bool {
        self.registry.lock().locate(watched, stream, id).is_some()
    }

    /// Removes a watcher. Returns the header of its last response, once no more can follow.
    pub(crate) async fn remove(
        &self,
        watched: &WatchedRange,
        stream: u64,
        id: i64,
    ) -> Option<ResponseHeader> {
        let (receiver, ended) = self.registry.lock().remove_watcher(watched, stream, id)?;
        if let Some(task) = ended {
            task.abort();
            // The task was either canceled or had finished.
            let _ = task.await;
        }
        receiver.header
    }

    /// Requests progress on every upstream watch that feeds one of these watchers.
    pub(crate) fn request_progress(&self, stream: u64, watchers: &HashMap<i64, WatchedRange>) {
        let mut registry = self.registry.lock();
        let mut requested = HashSet::new();
        for (id, watched) in watchers {
            if let Some((broadcast, _)) = registry.locate(watched, stream, *id)
                && let Some(progress) = &broadcast.progress
                && requested.insert(broadcast.number)
            {
                progress.try_request();
            }
        }
    }

    /// Sends one progress notification for all watchers of a stream, if there is a revision of at
    /// least `wanted` that is true for all of them. Returns whether it was sent. The notification
    /// is queued under the same lock as events, so it cannot overtake any.
    pub(crate) fn report_progress(
        &self,
        outlet: &Outlet,
        watchers: &HashMap<i64, WatchedRange>,
        wanted: i64,
    ) -> bool {
        let mut registry = self.registry.lock();
        let Some(header) = progress_header(&mut registry, outlet.stream, watchers, wanted) else {
            return false;
        };
        let response =
            WatchResponse { header: Some(header), watch_id: NO_WATCH, ..WatchResponse::default() };
        if outlet.try_send(response).is_err() {
            return false;
        }
        for (id, watched) in watchers {
            if let Some((broadcast, at)) = registry.locate(watched, outlet.stream, *id) {
                broadcast.receivers[at].reported = header.revision;
            }
        }
        true
    }

    /// Updates the gauge of watchers that share another's upstream watch.
    pub(crate) fn count(&self) {
        let registry = self.registry.lock();
        let shared: usize = registry.all().map(Broadcast::coalesced).sum();
        self.metrics.watchers_coalescing.set(i64::try_from(shared).unwrap_or(i64::MAX));
    }
}

/// Returns the header of a progress notification that is true for all watchers of a stream.
fn progress_header(
    registry: &mut Registry,
    stream: u64,
    watchers: &HashMap<i64, WatchedRange>,
    wanted: i64,
) -> Option<ResponseHeader> {
    let mut positions = Vec::with_capacity(watchers.len());
    let mut header = ResponseHeader::default();
    for (id, watched) in watchers {
        // As in etcd, a compacted watcher blocks notifications until its client cancels it.
        let (broadcast, at) = registry.locate(watched, stream, *id)?;
        // A watcher without a header is not created yet.
        header = broadcast.receivers[at].header?;
        positions.push(broadcast.position_of(at)?);
    }
    let revision = common_revision(&positions, wanted)?;
    Some(ResponseHeader { revision, ..header })
}
