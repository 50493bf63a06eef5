//! A client's watcher, which filters the responses of a shared upstream watch, and the queue of its
//! stream.

use std::sync::Arc;

use api::{
    etcdserverpb::{
        ResponseHeader, WatchCreateRequest, WatchResponse, watch_create_request::FilterType,
    },
    mvccpb::{Event, event::EventType},
};
use prost::Message as _;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, mpsc::error::TrySendError};

/// The watch ID of a response that concerns no particular watcher.
pub(crate) const NO_WATCH: i64 = -1;

/// The number of responses that may be queued for one stream.
const QUEUE: usize = 1024;
/// The size of the responses that may be queued for one stream. A larger response is queued alone.
const QUEUE_BYTES: usize = 16 << 20;

/// A queued response and its share of the queue's byte limit. The response is always whole; its
/// `fragment` field says that the watcher allows it to be split when it is sent.
pub(crate) type Waiting = (WatchResponse, OwnedSemaphorePermit);

/// The queue of responses of a client's stream.
pub(crate) struct Outlet {
    /// The stream's ID within this process.
    pub(crate) stream: u64,
    queue: mpsc::Sender<Waiting>,
    capacity: Arc<Semaphore>,
    /// Notified when the stream must be closed because its client does not read.
    pub(crate) overrun: Notify,
    /// Notified when the stream must be closed because its client has to log in again.
    pub(crate) logged_out: Notify,
    /// Notified when an upstream watch that feeds this stream has advanced.
    pub(crate) advanced: Notify,
}

impl Outlet {
    pub(crate) fn new(stream: u64) -> (Arc<Outlet>, mpsc::Receiver<Waiting>) {
        let (queue, responses) = mpsc::channel(QUEUE);
        let capacity = Arc::new(Semaphore::new(QUEUE_BYTES));
        let overrun = Notify::new();
        let logged_out = Notify::new();
        let advanced = Notify::new();
        (Arc::new(Outlet { stream, queue, capacity, overrun, logged_out, advanced }), responses)
    }

    /// Queues a response, or returns it if the queue is full. It is discarded if the client has
    /// disconnected.
    pub(crate) fn try_send(&self, response: WatchResponse) -> Result<(), Box<WatchResponse>> {
        let capacity = self.capacity.clone().try_acquire_many_owned(share(&response));
        let Ok(capacity) = capacity else { return Err(Box::new(response)) };
        match self.queue.try_send((response, capacity)) {
            Ok(()) | Err(TrySendError::Closed(_)) => Ok(()),
            Err(TrySendError::Full((response, _))) => Err(Box::new(response)),
        }
    }

    /// Queues a response, waiting for capacity.
    pub(crate) async fn send(&self, response: WatchResponse) {
        let capacity = self.capacity.clone().acquire_many_owned(share(&response));
        let capacity = tokio::select! {
            capacity = capacity => capacity.expect("the semaphore stays open"),
            () = self.queue.closed() => return,
        };
        // This fails only if the client has disconnected.
        let _ = self.queue.send((response, capacity)).await;
    }
}

/// Returns the part of the byte limit that a response takes.
fn share(response: &WatchResponse) -> u32 {
    u32::try_from(response.encoded_len().min(QUEUE_BYTES)).unwrap_or(u32::MAX)
}

/// An upstream response, before it is filtered for each watcher.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shared {
    pub(crate) header: ResponseHeader,
    pub(crate) events: Vec<(i64, Event)>,
    pub(crate) created: bool,
    pub(crate) canceled: bool,
    pub(crate) compact_revision: i64,
    pub(crate) reason: String,
    /// Whether this is the response to a progress request of the proxy.
    pub(crate) requested: bool,
}

impl Shared {
    pub(crate) fn is_progress(&self) -> bool {
        self.events.is_empty()
            && !self.canceled
            && !self.created
            && self.compact_revision == 0
            && self.header.revision != 0
    }
}

pub(crate) struct Receiver {
    pub(crate) outlet: Arc<Outlet>,
    pub(crate) watch_id: i64,
    /// The first revision that has not been sent, or 0 to start at the current one.
    pub(crate) next_revision: i64,
    /// The revision of the last requested progress notification. It filters no events, because etcd
    /// 3.4 reports progress before a watcher has caught up.
    pub(crate) reported: i64,
    /// The header of the last response that was sent.
    pub(crate) header: Option<ResponseHeader>,
    progress: bool,
    prev_kv: bool,
    fragment: bool,
    excluded: Vec<EventType>,
}

impl Receiver {
    pub(crate) fn new(
        outlet: Arc<Outlet>,
        watch_id: i64,
        request: &WatchCreateRequest,
    ) -> Receiver {
        let excluded = request.filters().map(|filter| match filter {
            FilterType::Noput => EventType::Put,
            FilterType::Nodelete => EventType::Delete,
        });
        Receiver {
            outlet,
            watch_id,
            next_revision: request.start_revision,
            reported: 0,
            header: None,
            progress: request.progress_notify,
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            excluded: excluded.collect(),
        }
    }

    /// Returns this watcher's part of an upstream response, and the next revision that it needs.
    pub(crate) fn filter(&self, shared: &Shared) -> (Option<WatchResponse>, i64) {
        let mut next = self.next_revision;
        if next > shared.header.revision && !shared.events.is_empty() {
            return (None, next);
        }
        if next == 0 {
            next = shared.header.revision + 1;
        }
        if shared.is_progress() {
            // The shared watch may be behind this watcher. A client resumes from the revision of
            // the last notification, so that revision must not go back.
            let is_behind = shared.header.revision < self.reported.max(next - 1);
            if !self.progress || shared.requested || is_behind {
                return (None, next);
            }
            next = shared.header.revision + 1;
        }
        let new: Vec<&(i64, Event)> =
            shared.events.iter().filter(|(revision, _)| *revision >= next).collect();
        let last = new.last().map(|(revision, _)| revision + 1);
        let events: Vec<Event> = new
            .iter()
            .filter(|(_, event)| !self.excluded.contains(&event.r#type()))
            .map(|(_, event)| match self.prev_kv {
                true => event.clone(),
                false => Event { r#type: event.r#type, kv: event.kv.clone(), prev_kv: None },
            })
            .collect();
        let next = last.unwrap_or(next);
        let empty = events.is_empty() && !shared.is_progress();
        if empty && !shared.created && !shared.canceled && shared.compact_revision == 0 {
            return (None, next);
        }
        let refused = shared.created && shared.canceled;
        let response = WatchResponse {
            header: Some(shared.header),
            watch_id: if refused { NO_WATCH } else { self.watch_id },
            created: shared.created,
            canceled: shared.canceled,
            compact_revision: shared.compact_revision,
            cancel_reason: shared.reason.clone(),
            fragment: self.fragment,
            events,
        };
        (Some(response), next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receiver(request: &WatchCreateRequest) -> Receiver {
        Receiver::new(Outlet::new(1).0, 7, request)
    }

    fn event(revision: i64, kind: EventType) -> (i64, Event) {
        let kv =
            api::kv::KeyValue { key: "k".into(), mod_revision: revision, ..Default::default() };
        let kv = kv.to_raw();
        (revision, Event { r#type: kind.into(), kv: Some(kv.clone()), prev_kv: Some(kv) })
    }

    fn shared(revision: i64, events: Vec<(i64, Event)>) -> Shared {
        let header = ResponseHeader { revision, ..ResponseHeader::default() };
        Shared { header, events, ..Shared::default() }
    }

    #[test]
    fn events_are_not_sent_twice() {
        let request = WatchCreateRequest { start_revision: 5, ..Default::default() };
        let watcher = receiver(&request);
        let events =
            vec![event(4, EventType::Put), event(5, EventType::Put), event(5, EventType::Put)];
        let (sent, next) = watcher.filter(&shared(5, events));
        let sent = sent.unwrap();
        assert_eq!((sent.events.len(), sent.watch_id, next), (2, 7, 6));
        assert!(sent.events.iter().all(|event| event.prev_kv.is_none()));
        assert_eq!(watcher.filter(&shared(4, vec![event(4, EventType::Put)])), (None, 5));
    }

    #[test]
    fn events_that_follow_an_early_progress_notification_are_still_sent() {
        let request =
            WatchCreateRequest { start_revision: 2, progress_notify: true, ..Default::default() };
        let watcher = Receiver { reported: 6, ..receiver(&request) };
        assert_eq!(watcher.filter(&shared(5, Vec::new())), (None, 2));
        let (sent, next) = watcher.filter(&shared(6, vec![event(3, EventType::Put)]));
        assert_eq!((sent.unwrap().events.len(), next), (1, 4));
    }

    #[test]
    fn filters_progress_and_previous_values_apply_per_watcher() {
        let request = WatchCreateRequest {
            start_revision: 2,
            progress_notify: true,
            prev_kv: true,
            filters: vec![FilterType::Noput.into()],
            ..Default::default()
        };
        let filtered = receiver(&request);
        assert_eq!(filtered.filter(&shared(2, vec![event(2, EventType::Put)])), (None, 3));
        let (sent, _) = filtered.filter(&shared(2, vec![event(2, EventType::Delete)]));
        assert!(sent.unwrap().events[0].prev_kv.is_some());
        assert!(filtered.filter(&shared(9, Vec::new())).0.is_some());
        let plain = receiver(&WatchCreateRequest::default());
        assert_eq!(plain.filter(&shared(9, Vec::new())), (None, 10));
    }

    #[test]
    fn periodic_progress_never_goes_back_and_excludes_requested_progress() {
        let request =
            WatchCreateRequest { start_revision: 8, progress_notify: true, ..Default::default() };
        let watcher = receiver(&request);
        assert_eq!(watcher.filter(&shared(6, Vec::new())), (None, 8));
        assert_eq!(watcher.filter(&Shared { requested: true, ..shared(9, Vec::new()) }), (None, 8));
        let (sent, next) = watcher.filter(&shared(9, Vec::new()));
        assert_eq!((sent.unwrap().header.unwrap().revision, next), (9, 10));
    }

    #[test]
    fn the_queue_is_limited_by_count_and_by_size() {
        let small = WatchResponse { watch_id: 1, ..WatchResponse::default() };
        let reason = "x".repeat(QUEUE_BYTES * 2 / 3);
        let large = WatchResponse { cancel_reason: reason, ..WatchResponse::default() };
        let (outlet, mut responses) = Outlet::new(1);
        outlet.try_send(large.clone()).unwrap();
        assert_eq!(outlet.try_send(large.clone()).unwrap_err().cancel_reason, large.cancel_reason);
        outlet.try_send(small.clone()).unwrap();
        drop(responses.try_recv().unwrap());
        outlet.try_send(large).unwrap();
        let (outlet, responses) = Outlet::new(2);
        assert_eq!(
            (0..2 * QUEUE).filter(|_| outlet.try_send(small.clone()).is_ok()).count(),
            QUEUE
        );
        drop(responses);
        outlet.try_send(small).unwrap();
    }

    #[test]
    fn a_cancellation_reaches_every_watcher() {
        let watcher = receiver(&WatchCreateRequest::default());
        let end = Shared { canceled: true, compact_revision: 4, ..Shared::default() };
        let sent = watcher.filter(&end).0.unwrap();
        assert!(sent.canceled && sent.compact_revision == 4 && sent.watch_id == 7);
        let refused = Shared { canceled: true, created: true, ..Shared::default() };
        assert_eq!(watcher.filter(&refused).0.unwrap().watch_id, NO_WATCH);
    }
}
