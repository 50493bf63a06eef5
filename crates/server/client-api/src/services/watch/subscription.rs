//! A stream in the watch hub. Both the watch streams of clients and the watchers of locks and
//! elections reach the watch thread through this module.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
};

use member_runtime::{
    handle::Handle,
    watchers::{Item, Outlet, StreamRequest, WatchCommand},
};
use tokio::sync::oneshot;
use watch::{
    delivery::{StreamId, WatcherKey},
    request::Action,
    watcher::{Start, WatcherSpec},
};

/// The next stream ID. The IDs never leave the process.
static NEXT_STREAM: AtomicU64 = AtomicU64::new(1);

/// The receiving side of a stream. Dropping it closes the stream and removes its watchers.
pub(in crate::services) struct Subscription {
    pub(in crate::services) commands: Commands,
}

/// The sending side of a stream.
#[derive(Clone)]
pub(in crate::services) struct Commands {
    pub(in crate::services) member: Handle,
    pub(super) stream: StreamId,
    pub(super) outlet: Arc<Outlet>,
}

impl Subscription {
    /// Opens a stream whose queue counts against the memory of the current call's connection.
    pub(in crate::services) fn open(member: &Handle) -> Subscription {
        let stream = StreamId(NEXT_STREAM.fetch_add(1, Ordering::Relaxed));
        let outlet = Outlet::new(member.limits().watch_stream_max);
        let commands = Commands { member: member.clone(), stream, outlet: outlet.clone() };
        commands.send(WatchCommand::Open(stream, outlet));
        Subscription { commands }
    }

    /// Takes the next item, and notifies the hub if a full queue has capacity again.
    pub(in crate::services) fn poll_item(&mut self, cx: &mut Context<'_>) -> Poll<Item> {
        let (item, has_capacity) = ready!(self.commands.outlet.poll_take(cx));
        if has_capacity {
            self.commands.send(WatchCommand::HasCapacity(self.commands.stream));
        }
        Poll::Ready(item)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        // Events that will never be sent no longer count as pending.
        let taken = &self.commands.member.observers().metrics.events_taken;
        for item in self.commands.outlet.close() {
            if let Item::Delivery(delivery) = item {
                taken.inc_by(delivery.count() as u64);
            }
        }
        self.commands.send(WatchCommand::Close(self.commands.stream));
    }
}

impl Commands {
    fn send(&self, command: WatchCommand) {
        self.member.watch.push_always(command);
    }

    pub(in crate::services) fn create(&self, watch_id: i64, spec: WatcherSpec) {
        let key = WatcherKey { stream: self.stream, watch_id };
        // A watcher that names no revision is up to date, whatever has happened since its request.
        let compacted = match spec.start {
            Start::After(_) => -1,
            Start::At(_) => self.member.shared().store.compact_revision(),
        };
        self.member.ask_watch_hub(StreamRequest::Create(key, Box::new(spec), compacted));
    }

    /// Performs an action. For a cancellation or a progress request, it waits for the hub.
    pub(super) async fn execute(&self, action: Action) {
        let (done, wait) = oneshot::channel();
        let request = match action {
            Action::Reply(response) => return self.outlet.reply(response).await,
            Action::Create { watch_id, spec } => return self.create(watch_id, spec),
            Action::Cancel { watch_id } => {
                StreamRequest::Cancel(WatcherKey { stream: self.stream, watch_id }, done)
            }
            Action::Progress => StreamRequest::Progress(self.stream, done),
        };
        self.member.ask_watch_hub(request);
        // This fails only if the watch thread has stopped.
        let _ = wait.await;
    }
}
