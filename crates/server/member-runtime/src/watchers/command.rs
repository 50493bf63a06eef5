//! The commands in the inbox of the watch thread.

use std::sync::Arc;

use api::{event::Changes, range::KeyRange};
use tokio::sync::oneshot;
use watch::{
    delivery::{StreamId, WatcherKey},
    hub::{Load, WatchHub},
    watcher::WatcherSpec,
};

use super::outlet::Outlet;

pub enum WatchCommand {
    /// These changes were applied.
    Changed(Vec<Changes>),
    /// Changes were dropped because the backlog was full, so watchers must read them from the
    /// history.
    Lagged,
    /// A client opened a stream.
    Open(StreamId, Arc<Outlet>),
    Close(StreamId),
    Request(StreamRequest),
    /// A stream that was full has capacity again.
    HasCapacity(StreamId),
    /// What streams were waiting for has been read from the disk.
    Loaded(Load),
    /// Another thread has delivered changes or applied a compaction, and has left work for this
    /// one.
    Resume,
    /// A task asks for a list of all watchers.
    Survey(oneshot::Sender<Vec<Surveyed>>),
    Stop,
}

/// What the client of an open stream asks of the hub.
pub enum StreamRequest {
    /// Add a watcher, which was requested at this compact revision.
    Create(WatcherKey, Box<WatcherSpec>, i64),
    /// Remove a watcher. The reply confirms that it will send no more events.
    Cancel(WatcherKey, oneshot::Sender<()>),
    /// Send a progress notification. The reply confirms that the request was processed.
    Progress(StreamId, oneshot::Sender<()>),
}

impl StreamRequest {
    /// Executes the request. `report` responds to one for progress.
    pub(crate) fn execute(self, hub: &mut WatchHub, report: impl FnOnce(&mut WatchHub, StreamId)) {
        match self {
            StreamRequest::Create(key, spec, compacted) => {
                hub.create(key, *spec, compacted);
            }
            StreamRequest::Cancel(key, done) => {
                hub.cancel(key);
                let _gone = done.send(());
            }
            StreamRequest::Progress(stream, done) => {
                report(hub, stream);
                let _gone = done.send(());
            }
        }
    }
}

/// A watcher at one moment.
pub struct Surveyed {
    pub(crate) key: WatcherKey,
    pub(crate) range: KeyRange,
    /// The revisions that have not been examined for it yet.
    pub(crate) behind: u64,
    /// The bytes of events in the queue of its stream.
    pub(crate) backlog_bytes: usize,
}
