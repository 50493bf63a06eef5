//! Follows the revisions at which a client would resume the watchers of a stream.
//!
//! A stream may move to another member only if none of them would miss or repeat an event.

use std::collections::BTreeMap;

use api::etcdserverpb::WatchResponse;
use prost::Message;
use watch::{delivery::NO_WATCH_ID, request::Action, watcher::Start};

/// The watchers of one stream, by their IDs.
#[derive(Default)]
pub(crate) struct Watchers(BTreeMap<i64, Position>);

struct Position {
    /// The revision from which the client needs events.
    next: i64,
    /// Whether the client is known to resume there. The Go client would repeat the revision before
    /// it for a watcher that named none and has had no response.
    is_certain: bool,
}

/// One field of a `KeyValue`, which is decoded without copying the others.
#[derive(Message)]
struct Modification {
    #[prost(int64, tag = "3")]
    revision: i64,
}

impl Watchers {
    /// Tracks the creation of a watcher.
    pub(crate) fn follow(&mut self, action: &Action) {
        let Action::Create { watch_id, spec } = action else { return };
        let position = match spec.start {
            Start::At(next) => Position { next, is_certain: true },
            Start::After(last) => Position { next: last + 1, is_certain: false },
        };
        self.0.insert(*watch_id, position);
    }

    /// Tracks a response, or the first of its fragments.
    pub(crate) fn sent(&mut self, response: &WatchResponse) {
        if response.created {
            return;
        }
        if response.canceled {
            self.0.remove(&response.watch_id);
        } else if response.fragment {
            self.sent_in_parts(response.watch_id);
        } else if response.watch_id == NO_WATCH_ID {
            self.0.values_mut().for_each(|position| position.advance(response));
        } else if let Some(position) = self.0.get_mut(&response.watch_id) {
            position.advance(response);
        }
    }

    /// Tracks the start of a response that the client may receive only partly.
    pub(crate) fn sent_in_parts(&mut self, watch_id: i64) {
        self.0.entry(watch_id).and_modify(|position| position.is_certain = false);
    }

    pub(super) fn can_resume(&self) -> bool {
        self.0.values().all(|position| position.is_certain)
    }
}

impl Position {
    fn advance(&mut self, response: &WatchResponse) {
        let next = match response.events.last().and_then(|event| event.kv.as_ref()) {
            Some(kv) => Modification::decode(&kv.0[..]).map_or(0, |last| last.revision + 1),
            // Some releases of the Go client resume at the revision of a progress notification
            // instead of after it, and would repeat an event of that revision.
            None => response.header.map_or(0, |header| header.revision),
        };
        self.is_certain = next >= self.next;
        self.next = self.next.max(next);
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request::RequestUnion};
    use watch::{delivery::Delivery, request::StreamState, response::response};

    use super::*;

    /// Returns a stream with one watcher, which was created at revision 10.
    fn watching(start_revision: i64) -> Watchers {
        let create = WatchCreateRequest { start_revision, ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut watchers = Watchers::default();
        StreamState::new()
            .handle(request, 10, |_| Ok(()))
            .iter()
            .for_each(|it| watchers.follow(it));
        watchers
    }

    fn progress(revision: i64) -> WatchResponse {
        response(Delivery::Progress { watch_id: NO_WATCH_ID, revision })
    }

    #[test]
    fn a_watcher_moves_unless_its_last_response_may_be_incomplete() {
        let mut watchers = watching(11);
        assert!(watchers.can_resume());
        watchers.sent(&WatchResponse { fragment: true, ..Default::default() });
        assert!(!watchers.can_resume());
        watchers.sent(&progress(20));
        assert!(watchers.can_resume());
    }

    #[test]
    fn a_watcher_that_could_repeat_an_event_stays_until_it_is_canceled() {
        let mut watchers = watching(0);
        assert!(!watchers.can_resume());
        watchers.sent(&progress(10));
        assert!(!watchers.can_resume());
        watchers.sent(&WatchResponse { canceled: true, ..Default::default() });
        assert!(watchers.can_resume());
    }
}
