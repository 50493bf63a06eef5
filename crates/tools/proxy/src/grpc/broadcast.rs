//! Shares upstream watches among the clients' watchers of the same range and the same token.
//!
//! A watcher joins an upstream watch that is not ahead of it. An upstream watch that has caught up
//! with another hands its watchers over to it. A slow client delays no others, because its watcher
//! moves to a separate upstream watch that waits for it.
//!
//! Responses are queued under one lock and in revision order. A watcher receives nothing after it
//! has been removed.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use api::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use bytes::Bytes;
use client::watch::{ProgressHandle, Watcher};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::{
    caller::Caller,
    metrics::Metrics,
    progress::{Position, common_revision},
    receiver::{NO_WATCH, Outlet, Receiver, Shared},
    upstream::Upstream,
};

/// An upstream watch with this many watchers is never merged into another.
const POPULAR: usize = 5;

/// A watched range and the token that it is watched with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct WatchedRange {
    pub(crate) key: Bytes,
    pub(crate) end: Bytes,
    pub(crate) identity: Bytes,
}

/// All upstream watches.
pub(crate) struct Broadcasts {
    upstream: Arc<Upstream>,
    metrics: Arc<Metrics>,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    next_number: u64,
    watches: HashMap<WatchedRange, Vec<Broadcast>>,
}

/// One upstream watch and its watchers.
struct Broadcast {
    number: u64,
    /// The first revision that has not been sent, or 0 to start at the current one.
    next_revision: i64,
    responses: u64,
    /// Whether the watchers still need their `created` response.
    announce: bool,
    /// Whether the watch is waiting for its only watcher to accept a response.
    waiting: bool,
    header: ResponseHeader,
    receivers: Vec<Receiver>,
    /// Requests progress from the member; `None` until the watch is established.
    progress: Option<ProgressHandle>,
    task: JoinHandle<()>,
}

/// Identifies an upstream watch to the task that runs it.
struct Feed {
    watched: WatchedRange,
    caller: Caller,
    number: u64,
}

/// What an upstream watch does after a response.
enum Step {
    Continue,
    /// Wait until its only watcher has accepted this response.
    Wait(Arc<Outlet>, Box<WatchResponse>),
    End,
}

impl Broadcasts {
    pub(crate) fn new(upstream: Arc<Upstream>, metrics: Arc<Metrics>) -> Arc<Broadcasts> {
        Arc::new(Broadcasts { upstream, metrics, inner: Mutex::default() })
    }

    /// Adds a watcher to a suitable upstream watch, or creates one.
    pub(crate) fn add(
        self: &Arc<Self>,
        watched: &WatchedRange,
        caller: &Caller,
        mut receiver: Receiver,
    ) {
        let mut inner = self.inner.lock();
        let next = receiver.next_revision;
        for broadcast in inner.watches.entry(watched.clone()).or_default() {
            let ahead =
                broadcast.next_revision > next || (broadcast.next_revision == 0 && next != 0);
            if ahead || broadcast.waiting {
                continue;
            }
            if broadcast.responses > 0 {
                let response = WatchResponse {
                    header: Some(broadcast.header),
                    watch_id: receiver.watch_id,
                    created: true,
                    ..WatchResponse::default()
                };
                if receiver.outlet.try_send(response).is_err() {
                    receiver.outlet.overrun.notify_one();
                    return;
                }
                receiver.header = Some(broadcast.header);
            } else if !broadcast.announce {
                continue;
            }
            broadcast.receivers.push(receiver);
            return;
        }
        self.begin(&mut inner, watched, caller, receiver, true);
    }

    /// Creates an upstream watch for one watcher.
    fn begin(
        self: &Arc<Self>,
        inner: &mut Inner,
        watched: &WatchedRange,
        caller: &Caller,
        receiver: Receiver,
        announce: bool,
    ) {
        inner.next_number += 1;
        let number = inner.next_number;
        let request = WatchCreateRequest {
            key: watched.key.clone(),
            range_end: watched.end.clone(),
            start_revision: receiver.next_revision,
            progress_notify: true,
            prev_kv: true,
            fragment: true,
            ..WatchCreateRequest::default()
        };
        let next_revision = receiver.next_revision;
        let feed = Feed { watched: watched.clone(), caller: caller.clone(), number };
        let task = tokio::spawn(self.clone().run(feed, request));
        inner.watches.entry(watched.clone()).or_default().push(Broadcast {
            number,
            next_revision,
            responses: 0,
            announce,
            waiting: false,
            header: ResponseHeader::default(),
            receivers: vec![receiver],
            progress: None,
            task,
        });
    }

    /// Removes a watcher. Returns the header of its last response, once no more can follow.
    pub(crate) async fn remove(
        &self,
        watched: &WatchedRange,
        stream: u64,
        id: i64,
    ) -> Option<ResponseHeader> {
        let (header, ended) = self.inner.lock().remove(watched, stream, id)?;
        if let Some(task) = ended {
            task.abort();
            // The task was either canceled or had finished.
            let _ = task.await;
        }
        header
    }

    /// Requests progress on every upstream watch that feeds one of these watchers.
    pub(crate) fn request_progress(&self, stream: u64, watchers: &HashMap<i64, WatchedRange>) {
        let mut inner = self.inner.lock();
        let mut requested = HashSet::new();
        for (id, watched) in watchers {
            if let Some((broadcast, _)) = inner.locate(watched, stream, *id)
                && let Some(progress) = &broadcast.progress
                && requested.insert(broadcast.number)
            {
                progress.try_request();
            }
        }
    }

    /// Sends one progress notification for all watchers of a stream, if there is a revision of at least
    /// `wanted` that is true for all of them. Returns whether it was sent. The notification is queued
    /// under the same lock as events, so it cannot overtake any.
    pub(crate) fn report_progress(
        &self,
        outlet: &Outlet,
        watchers: &HashMap<i64, WatchedRange>,
        wanted: i64,
    ) -> bool {
        let mut inner = self.inner.lock();
        let mut positions = Vec::with_capacity(watchers.len());
        let mut header = ResponseHeader::default();
        for (id, watched) in watchers {
            // As in etcd, a compacted watcher blocks notifications until its client cancels it.
            let Some((broadcast, at)) = inner.locate(watched, outlet.stream, *id) else {
                return false;
            };
            let receiver = &broadcast.receivers[at];
            // The watcher is not created yet, or a response for it is not in the queue yet.
            let Some(last) = receiver.header.filter(|_| !broadcast.waiting) else { return false };
            header = last;
            positions.push(Position {
                passed: receiver.reported.max(receiver.next_revision - 1),
                complete: receiver.next_revision.max(broadcast.next_revision) - 1,
                store: broadcast.header.revision,
            });
        }
        let Some(revision) = common_revision(&positions, wanted) else { return false };
        let header = Some(ResponseHeader { revision, ..header });
        let response = WatchResponse { header, watch_id: NO_WATCH, ..WatchResponse::default() };
        if outlet.try_send(response).is_err() {
            return false;
        }
        for (id, watched) in watchers {
            if let Some((broadcast, at)) = inner.locate(watched, outlet.stream, *id) {
                broadcast.receivers[at].reported = revision;
            }
        }
        true
    }

    /// Updates the gauge of watchers that share another's upstream watch.
    pub(crate) fn count(&self) {
        let inner = self.inner.lock();
        let all = inner.watches.values().flatten();
        let shared: usize = all.map(|broadcast| broadcast.receivers.len().saturating_sub(1)).sum();
        self.metrics.watchers_coalescing.set(i64::try_from(shared).unwrap_or(i64::MAX));
    }

    /// Runs one upstream watch until it is canceled or no longer needed.
    async fn run(self: Arc<Self>, feed: Feed, request: WatchCreateRequest) {
        // A client's requirement of a leader is enforced on its own stream.
        let mut watcher = self.upstream.watch(&feed.caller.without_leader(), request).await;
        if let Some(broadcast) = self.inner.lock().find(&feed.watched, feed.number) {
            broadcast.progress = Some(watcher.progress_handle());
        }
        let header = watcher.header();
        let mut created = header.revision != 0;
        if created {
            let shared = Shared { header, created, ..Shared::default() };
            if self.deliver(&feed, shared).await.is_err() {
                return;
            }
        }
        while let Some(mut shared) = self.next(&mut watcher).await {
            shared.created = shared.canceled && !created;
            created = true;
            if self.deliver(&feed, shared).await.is_err() {
                return;
            }
        }
        let gone = "the watch was canceled by the server".to_owned();
        let end = Shared { header, canceled: true, reason: gone, ..Shared::default() };
        let _ended = self.deliver(&feed, end).await;
    }

    /// Returns the next upstream response, with the namespace removed from its keys.
    async fn next(&self, watcher: &mut Watcher) -> Option<Shared> {
        let response = watcher.next().await?;
        let reason = match (response.compact_revision, &response.failure) {
            (0, Some(failure)) => failure.to_string(),
            _ => String::new(),
        };
        let mut events = response.events;
        let revision = |event: &api::mvccpb::Event| {
            let kv = event.kv.as_ref().and_then(|kv| kv.decode().ok());
            kv.map_or(response.header.revision, |kv| kv.mod_revision)
        };
        let revisions: Vec<i64> = events.iter().map(revision).collect();
        self.upstream.namespace.strip_events(&mut events);
        Some(Shared {
            header: response.header,
            events: revisions.into_iter().zip(events).collect(),
            created: false,
            canceled: response.canceled,
            compact_revision: response.compact_revision,
            reason,
            requested: response.requested,
        })
    }

    /// Passes a response to the watchers. Returns an error if the upstream watch must stop.
    async fn deliver(self: &Arc<Self>, feed: &Feed, shared: Shared) -> Result<(), ()> {
        let step = self.share(&mut self.inner.lock(), feed, &shared);
        match step {
            Step::Continue => Ok(()),
            Step::End => Err(()),
            Step::Wait(outlet, response) => {
                outlet.send(*response).await;
                match self.inner.lock().find(&feed.watched, feed.number) {
                    Some(broadcast) => broadcast.waiting = false,
                    None => return Err(()),
                }
                Ok(())
            }
        }
    }

    fn share(self: &Arc<Self>, inner: &mut Inner, feed: &Feed, shared: &Shared) -> Step {
        let Feed { ref watched, ref caller, number } = *feed;
        let Some(broadcast) = inner.find(watched, number) else { return Step::End };
        // etcd's header can be ahead of a watch that is catching up, so only the last event shows
        // how far it has come.
        match shared.events.last() {
            Some((last, _)) => broadcast.next_revision = last + 1,
            None if broadcast.next_revision == 0 || shared.is_progress() => {
                broadcast.next_revision = shared.header.revision + 1;
            }
            None => {}
        }
        broadcast.responses += 1;
        if !shared.canceled {
            broadcast.header = shared.header;
        }
        if !shared.requested {
            self.metrics
                .events_coalescing
                .inc_by(broadcast.receivers.len().saturating_sub(1) as u64);
        }
        if shared.created && !shared.canceled && !broadcast.announce {
            return Step::Continue;
        }
        let alone = broadcast.receivers.len() == 1;
        let mut slow = Vec::new();
        for (at, receiver) in broadcast.receivers.iter_mut().enumerate() {
            receiver.outlet.advanced.notify_one();
            let (response, next) = receiver.filter(shared);
            if let Some(response) = response {
                let header = response.header;
                match receiver.outlet.try_send(response) {
                    Ok(()) => receiver.header = header,
                    Err(response) if alone => {
                        (receiver.header, receiver.next_revision) = (header, next);
                        broadcast.waiting = true;
                        let outlet = receiver.outlet.clone();
                        if shared.canceled {
                            inner.drop_broadcast(watched, number);
                        }
                        return Step::Wait(outlet, response);
                    }
                    Err(_) if shared.created || shared.canceled => {
                        receiver.outlet.overrun.notify_one();
                    }
                    Err(_) => {
                        slow.push(at);
                        continue;
                    }
                }
            }
            receiver.next_revision = next;
        }
        if shared.canceled {
            inner.drop_broadcast(watched, number);
            return Step::End;
        }
        let slow: Vec<Receiver> =
            slow.into_iter().rev().map(|at| broadcast.receivers.swap_remove(at)).collect();
        for receiver in slow {
            tracing::debug!(
                watch_id = receiver.watch_id,
                "moved a slow watcher to its own upstream watch"
            );
            self.begin(inner, watched, caller, receiver, false);
        }
        match inner.coalesce(watched, number) {
            true => Step::End,
            false => Step::Continue,
        }
    }
}

impl Inner {
    fn find(&mut self, watched: &WatchedRange, number: u64) -> Option<&mut Broadcast> {
        self.watches.get_mut(watched)?.iter_mut().find(|broadcast| broadcast.number == number)
    }

    fn drop_broadcast(&mut self, watched: &WatchedRange, number: u64) -> Option<Broadcast> {
        let all = self.watches.get_mut(watched)?;
        let at = all.iter().position(|broadcast| broadcast.number == number)?;
        let dropped = all.swap_remove(at);
        if all.is_empty() {
            self.watches.remove(watched);
        }
        Some(dropped)
    }

    /// Removes a watcher, and also its upstream watch if it has no others.
    fn remove(
        &mut self,
        watched: &WatchedRange,
        stream: u64,
        id: i64,
    ) -> Option<(Option<ResponseHeader>, Option<JoinHandle<()>>)> {
        let (broadcast, at) = self.locate(watched, stream, id)?;
        let receiver = broadcast.receivers.swap_remove(at);
        let (empty, number) = (broadcast.receivers.is_empty(), broadcast.number);
        let ended = if empty { self.drop_broadcast(watched, number) } else { None };
        Some((receiver.header, ended.map(|broadcast| broadcast.task)))
    }

    /// Finds the upstream watch of a watcher, and the watcher's index among its receivers.
    fn locate(
        &mut self,
        watched: &WatchedRange,
        stream: u64,
        id: i64,
    ) -> Option<(&mut Broadcast, usize)> {
        let is_it = |r: &Receiver| r.outlet.stream == stream && r.watch_id == id;
        self.watches.get_mut(watched)?.iter_mut().find_map(|broadcast| {
            let at = broadcast.receivers.iter().position(is_it)?;
            Some((broadcast, at))
        })
    }

    /// Moves the watchers of an upstream watch to another that is not ahead of it. Returns whether
    /// it did.
    fn coalesce(&mut self, watched: &WatchedRange, number: u64) -> bool {
        let Some(broadcast) = self.find(watched, number) else { return true };
        let (count, next) = (broadcast.receivers.len(), broadcast.next_revision);
        if count >= POPULAR {
            return false;
        }
        let fits = |other: &Broadcast| {
            other.number != number
                && !other.waiting
                && other.responses > 0
                && other.next_revision <= next
        };
        let other = self.watches.get(watched).and_then(|all| all.iter().find(|other| fits(other)));
        let Some(other) = other.map(|other| other.number) else { return false };
        let Some(merged) = self.drop_broadcast(watched, number) else { return false };
        if let Some(other) = self.find(watched, other) {
            other.receivers.extend(merged.receivers);
        }
        true
    }
}
