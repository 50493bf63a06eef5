//! The task of a broadcast, which reads its upstream watch and delivers each response.

use std::{
    ops::ControlFlow::{self, Break, Continue},
    sync::Arc,
    time::Duration,
};

use api::{
    error::Error as Etcd,
    etcdserverpb::{WatchCreateRequest, WatchResponse},
    mvccpb::Event,
};
use client::watch::Watcher;

use super::{
    Broadcasts, WatchedRange,
    state::{Delivery, State},
};
use crate::grpc::{
    caller::Caller,
    receiver::{Outlet, Shared},
};

/// The pause before an upstream watch is reopened because its member has no leader.
const MOVE_PAUSE: Duration = Duration::from_millis(100);

/// The task's view of its broadcast. The broadcast itself is in the registry, and leaves it when
/// its last watcher does.
pub(super) struct Feed {
    pub(super) broadcasts: Arc<Broadcasts>,
    pub(super) watched: WatchedRange,
    pub(super) caller: Caller,
    pub(super) number: u64,
    /// Whether its first watcher was created on another broadcast.
    pub(super) is_resuming: bool,
}

/// What the task does after a response.
enum Next {
    ReadOn,
    /// It waits until the only watcher has accepted this response.
    Send(Arc<Outlet>, Box<WatchResponse>),
    End,
}

/// Returns whether a member has refused to resume a watch for its token, or the lack of one.
fn needs_login(failure: &client::error::Error) -> bool {
    let text = failure.to_string();
    [Etcd::InvalidAuthToken, Etcd::AuthOldRevision, Etcd::UserEmpty]
        .iter()
        .any(|error| text.ends_with(error.message()))
}

impl Feed {
    /// Runs the upstream watch until it is canceled or no longer needed. If it requires a leader
    /// and its member has none, it moves to the next member. If no member has one, the clients'
    /// streams close, which ends this task.
    pub(super) async fn run(self, mut start_revision: i64) {
        let mut is_created = false;
        while self.follow(start_revision, &mut is_created).await.is_continue() {
            tokio::time::sleep(MOVE_PAUSE).await;
            let mut registry = self.broadcasts.registry.lock();
            let Some(broadcast) = registry.find(&self.watched, self.number) else { return };
            start_revision = broadcast.next_revision;
        }
    }

    /// Opens an upstream watch and delivers its responses. Continues if it must be reopened.
    async fn follow(&self, start_revision: i64, is_created: &mut bool) -> ControlFlow<()> {
        let mut watcher = self.watch(start_revision).await;
        let header = watcher.header();
        // A watch that the member has refused has no revision.
        if header.revision != 0 && !*is_created {
            *is_created = true;
            self.deliver(Shared { header, created: true, ..Shared::default() }).await?;
        }

        while let Some(response) = watcher.next().await {
            if response.failure.as_ref().is_some_and(|failure| failure.is(Etcd::NoLeader)) {
                return Continue(());
            }
            let is_known = *is_created || self.is_resuming;
            if is_known && response.failure.as_ref().is_some_and(needs_login) {
                return self.log_out();
            }
            let mut shared = self.share(response);
            // A refusal is a response that both creates and cancels.
            shared.created = shared.canceled && !is_known;
            *is_created = true;
            self.deliver(shared).await?;
        }

        let reason = "the watch was canceled by the server".to_owned();
        self.deliver(Shared { header, canceled: true, reason, ..Shared::default() }).await?;
        Break(())
    }

    /// Closes the streams of all watchers. A client then logs in and resumes its watches, whereas
    /// it would give up a watch that is canceled.
    fn log_out(&self) -> ControlFlow<()> {
        let broadcast = self.broadcasts.registry.lock().remove(&self.watched, self.number);
        for receiver in broadcast.into_iter().flat_map(|it| it.receivers) {
            receiver.outlet.logged_out.notify_one();
        }
        Break(())
    }

    /// Opens the upstream watch, with every option that one of its watchers may need.
    async fn watch(&self, start_revision: i64) -> Watcher {
        let request = WatchCreateRequest {
            key: self.watched.key.clone(),
            range_end: self.watched.end.clone(),
            start_revision,
            progress_notify: true,
            prev_kv: true,
            fragment: true,
            ..WatchCreateRequest::default()
        };
        let watcher = self.broadcasts.upstream.watch(&self.caller, request).await;
        if let Some(broadcast) = self.broadcasts.registry.lock().find(&self.watched, self.number) {
            broadcast.progress = Some(watcher.progress_handle());
        }
        watcher
    }

    /// Converts an upstream response, and removes the namespace from its keys.
    fn share(&self, response: client::watch::WatchResponse) -> Shared {
        let reason = match (response.compact_revision, &response.failure) {
            (0, Some(failure)) => failure.to_string(),
            _ => String::new(),
        };
        let mut events = response.events;
        let revision = |event: &Event| {
            let kv = event.kv.as_ref().and_then(|kv| kv.decode().ok());
            kv.map_or(response.header.revision, |kv| kv.mod_revision)
        };
        let revisions: Vec<i64> = events.iter().map(revision).collect();
        self.broadcasts.upstream.namespace.strip_events(&mut events);
        Shared {
            header: response.header,
            events: revisions.into_iter().zip(events).collect(),
            created: false,
            canceled: response.canceled,
            compact_revision: response.compact_revision,
            reason,
            requested: response.requested,
        }
    }

    /// Passes a response to the watchers. Breaks if the broadcast has ended.
    async fn deliver(&self, shared: Shared) -> ControlFlow<()> {
        match self.try_deliver(&shared) {
            Next::ReadOn => Continue(()),
            Next::End => Break(()),
            Next::Send(outlet, response) => {
                outlet.send(*response).await;
                self.unblock()
            }
        }
    }

    fn unblock(&self) -> ControlFlow<()> {
        let mut registry = self.broadcasts.registry.lock();
        let Some(broadcast) = registry.find(&self.watched, self.number) else { return Break(()) };
        broadcast.state = State::Running;
        Continue(())
    }

    /// Does the part of a delivery that needs no waiting, under the lock.
    fn try_deliver(&self, shared: &Shared) -> Next {
        let Feed { broadcasts, watched, caller, number, .. } = self;
        let mut registry = broadcasts.registry.lock();
        let Some(broadcast) = registry.find(watched, *number) else { return Next::End };
        if !shared.requested {
            broadcasts.metrics.events_coalescing.inc_by(broadcast.coalesced() as u64);
        }
        let delivery = broadcast.deliver(shared);
        if shared.canceled {
            registry.remove(watched, *number);
        }
        match delivery {
            Delivery::Skipped => Next::ReadOn,
            Delivery::Blocked(outlet, response) => Next::Send(outlet, response),
            Delivery::Queued { .. } if shared.canceled => Next::End,
            Delivery::Queued { slow } => {
                for receiver in slow {
                    let watch_id = receiver.watch_id;
                    tracing::debug!(watch_id, "moved a slow watcher to its own upstream watch");
                    broadcasts.begin(&mut registry, watched, caller, receiver, State::Resuming);
                }
                if registry.merge(watched, *number) { Next::End } else { Next::ReadOn }
            }
        }
    }
}
