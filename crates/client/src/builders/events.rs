//! Watches as streams of decoded events.

use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
};

use api::{
    etcdserverpb::{WatchCreateRequest, watch_create_request::FilterType},
    kv::KeyValue,
    mvccpb::{self, event::EventType},
};
use bytes::Bytes;
use futures_core::Stream;

use super::{Target, decode, malformed};
use crate::{error::Error, watch::Watcher};

/// A watch, from [`Kv::watch`](super::Kv::watch) or [`Kv::watch_prefix`](super::Kv::watch_prefix).
///
/// Awaiting it waits until the server has created the watch, so every later change is delivered. A
/// timeout or deadline applies to that wait only.
#[derive(Clone, Debug)]
#[must_use = "a request is not sent until it is awaited"]
pub struct Watch {
    target: Target,
    request: WatchCreateRequest,
}

impl Watch {
    pub(super) fn new(target: Target, (key, range_end): (Bytes, Bytes)) -> Watch {
        Watch { target, request: WatchCreateRequest { key, range_end, ..Default::default() } }
    }

    /// Starts with the changes at this revision, instead of with the next change.
    pub fn start_revision(mut self, revision: i64) -> Watch {
        self.request.start_revision = revision;
        self
    }

    /// Includes the previous value in each event.
    pub fn prev_kv(mut self) -> Watch {
        self.request.prev_kv = true;
        self
    }

    /// Leaves out the events of one type.
    pub fn without(mut self, kind: EventType) -> Watch {
        self.request.filters.push(match kind {
            EventType::Put => FilterType::Noput.into(),
            EventType::Delete => FilterType::Nodelete.into(),
        });
        self
    }

    async fn send(self) -> Result<Events, Error> {
        let client = self.target.client();
        let watcher = client.bounded(async { Ok(client.watch(self.request).await) }).await?;
        match watcher.refusal() {
            Some(error) => Err(error),
            None => Ok(Events { watcher: Some(watcher), batch: Vec::new().into_iter() }),
        }
    }
}

awaitable!(Watch -> Events);

impl From<Watch> for WatchCreateRequest {
    fn from(watch: Watch) -> WatchCreateRequest {
        watch.request
    }
}

/// A change to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// Whether the key was put or deleted.
    pub kind: EventType,
    /// The key after the change. For a deletion, only `key` and `mod_revision` are set.
    pub kv: KeyValue,
    /// The key before the change, if it existed and [`Watch::prev_kv`] asked for it.
    pub prev_kv: Option<KeyValue>,
}

impl TryFrom<mvccpb::Event> for Event {
    type Error = Error;

    fn try_from(event: mvccpb::Event) -> Result<Event, Error> {
        Ok(Event {
            kind: event.r#type(),
            kv: decode(event.kv.as_ref().ok_or_else(|| malformed("event"))?)?,
            prev_kv: event.prev_kv.as_ref().map(decode).transpose()?,
        })
    }
}

/// The events of a watch, in revision order. This is a [`Stream`], and dropping it cancels the
/// watch.
///
/// After a lost connection, the watch resumes without skipping or repeating an event. If it cannot
/// continue, for example because its next revision was compacted, it yields one error and then
/// ends.
#[derive(Debug)]
pub struct Events {
    /// `None` after the error that ends the stream.
    watcher: Option<Watcher>,
    batch: std::vec::IntoIter<mvccpb::Event>,
}

impl Events {
    /// Waits for the next event. This is cancel safe, so it can be used in `tokio::select!`.
    pub async fn next(&mut self) -> Option<Result<Event, Error>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Events {
    type Item = Result<Event, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Events { watcher, batch } = self.get_mut();
        let Some(responses) = watcher else { return Poll::Ready(None) };
        let next = loop {
            if let Some(event) = batch.next() {
                break Event::try_from(event);
            }
            let Some(response) = ready!(Pin::new(&mut *responses).poll_next(cx)) else {
                break Err(Error::Refused("the server canceled the watch".to_owned()));
            };
            match response.error() {
                Some(error) => break Err(error),
                None => *batch = response.events.into_iter(),
            }
        };
        if next.is_err() {
            *watcher = None;
        }
        Poll::Ready(Some(next))
    }
}
