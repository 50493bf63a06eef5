//! Serves v2 watches, which wait for one event or stream all of them.

use std::sync::Arc;

use futures_util::stream;
use http::{Response, StatusCode};
use http_body_util::StreamBody;
use hyper::body::Frame;
use member_runtime::{
    calls::{self, Limit},
    common::RpcError,
    handle::Handle,
    limits::{V2_WATCHER_EVENTS_MAX, V2_WATCHERS_MAX},
};
use tokio::sync::mpsc;
use tonic::{Status, body::Body};
use v2store::{Code, Error, Event, Sink, WatcherId};

use super::{Requester, V2, add_indexes, json, keys::NAMESPACE};

/// The sending side of a watcher, which the v2 store holds.
struct Events(mpsc::Sender<Arc<Event>>);

impl Sink for Events {
    fn send(&self, event: &Arc<Event>) -> bool {
        self.0.try_send(event.clone()).is_ok()
    }
}

/// What a watch needs permission for.
pub(super) struct Access {
    pub(super) v2: V2,
    pub(super) requester: Requester,
    pub(super) key: String,
    pub(super) recursive: bool,
}

impl Access {
    async fn is_lost(&self) -> bool {
        let Access { v2, requester, key, recursive } = self;
        v2.handle.auth.ends_watches && !v2.may_use_key(requester, key, *recursive, false).await
    }
}

/// The receiving side of a watcher. Dropping it removes the watcher from the store.
struct Watching {
    handle: Handle,
    access: Access,
    id: Option<WatcherId>,
    events: mpsc::Receiver<Arc<Event>>,
    stream: bool,
    done: bool,
}

impl Watching {
    /// Waits for the next line of the response.
    async fn next(mut self) -> Option<(Result<Frame<bytes::Bytes>, Status>, Watching)> {
        if self.done {
            return None;
        }
        let event = tokio::select! {
            event = self.events.recv() => event?,
            () = self.handle.progress().wait_stopping() => return None,
        };
        if self.access.is_lost().await {
            return None;
        }

        self.done = !self.stream;
        let line = event.to_json(NAMESPACE, true) + "\n";
        Some((Ok(Frame::data(line.into())), self))
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.handle.shared().v2_mut().unwatch(id);
        }
    }
}

/// Starts a watch. The response headers are sent at once, so that the client knows that the watch
/// is active.
pub(super) fn begin(
    access: Access,
    path: &str,
    streams: bool,
    since: u64,
) -> Result<Response<Body>, Error> {
    let handle = &access.v2.handle.clone();
    let (sender, events) = mpsc::channel(V2_WATCHER_EVENTS_MAX);
    let (id, index) = {
        let mut store = handle.shared().v2_mut();
        let index = store.index();
        if store.watchers() >= V2_WATCHERS_MAX {
            let text = format!("the v2 API has its maximum of {V2_WATCHERS_MAX} watchers");
            let failure = RpcError::new(api::error::Code::ResourceExhausted, text.into());
            calls::note(|call| call.connection.refuse(Limit::Other, failure));
            return Err(Error::new(Code::RaftInternal, "too many watchers", index));
        }
        let sink = Box::new(Events(sender));
        (store.watch(path, access.recursive, streams, since, sink)?, index)
    };

    let watching =
        Watching { handle: handle.clone(), access, id, events, stream: streams, done: false };
    let mut response = json(StatusCode::OK, String::new());
    *response.body_mut() =
        Body::new(StreamBody::new(stream::unfold(watching, |watching| watching.next())));
    add_indexes(handle, &mut response, index);
    Ok(response)
}
