//! Handles the requests of a watch stream: assigns IDs, rejects invalid watchers, and orders the
//! responses.

use std::collections::BTreeSet;

use api::{
    error::{Code, Error},
    etcdserverpb::{
        ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse,
        watch_create_request::FilterType, watch_request::RequestUnion,
    },
    range::KeyRange,
};
use bytes::Bytes;

use crate::{
    delivery::NO_WATCH_ID,
    watcher::{Start, WatcherSpec},
};

/// etcd's cancel reason for an empty range.
const EMPTY_RANGE: &str = "mvcc: watcher range is empty";
/// etcd's cancel reason for an ID that is in use.
pub const DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";

/// A step for the service. Each must be complete before the next starts.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Queue this response, whose header has only the revision. It shares the queue with the
    /// stream's deliveries, and waits if that is full.
    Reply(WatchResponse),
    /// Add a watcher to the hub.
    Create { watch_id: i64, spec: WatcherSpec },
    /// Remove a watcher from the hub.
    Cancel { watch_id: i64 },
    /// Request a progress notification from the hub.
    Progress,
}

/// The watch IDs that a stream is using.
///
/// As in etcd, an ID stays in use until the client cancels it, even if the server has removed its
/// watcher because of a compaction.
#[derive(Debug, Default)]
pub struct StreamState {
    ids: BTreeSet<i64>,
    /// The lowest ID that may be assigned next. It never decreases.
    next_id: i64,
}

impl StreamState {
    pub fn new() -> StreamState {
        StreamState::default()
    }

    /// Returns the steps that handle a request. `revision` is the current revision, which goes into
    /// the response. A watcher without a start revision begins after it. `permit` checks that the
    /// client may read the range.
    pub fn handle(
        &mut self,
        request: WatchRequest,
        revision: i64,
        permit: impl FnOnce(&KeyRange) -> Result<(), Error>,
    ) -> Vec<Action> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => {
                creation(self.create(request, revision, permit), revision)
            }
            Some(RequestUnion::CancelRequest(request)) => {
                self.cancel(request.watch_id, revision, String::new())
            }
            Some(RequestUnion::ProgressRequest(_)) => vec![Action::Progress],
            None => Vec::new(),
        }
    }

    /// Cancels a watcher whose client has lost read permission for its range.
    pub fn forbid(&mut self, watch_id: i64, revision: i64, refusal: Error) -> Vec<Action> {
        self.cancel(watch_id, revision, not_permitted(refusal))
    }

    fn cancel(&mut self, watch_id: i64, revision: i64, cancel_reason: String) -> Vec<Action> {
        if !self.ids.remove(&watch_id) {
            return Vec::new();
        }

        let canceled = WatchResponse { canceled: true, cancel_reason, ..reply(watch_id, revision) };
        vec![Action::Cancel { watch_id }, Action::Reply(canceled)]
    }

    /// Validates a new watcher in etcd's order, and assigns its ID. The error is the cancel reason.
    fn create(
        &mut self,
        request: WatchCreateRequest,
        revision: i64,
        permit: impl FnOnce(&KeyRange) -> Result<(), Error>,
    ) -> Result<(i64, WatcherSpec), String> {
        let key = if request.key.is_empty() { Bytes::from_static(&[0]) } else { request.key };
        let range = KeyRange::new(key, request.range_end);

        if request.start_revision < 0 {
            return Err(Error::Compacted.message().to_owned());
        }
        permit(&range).map_err(not_permitted)?;
        if range.is_empty() {
            return Err(EMPTY_RANGE.to_owned());
        }
        let watch_id = self.take_id(request.watch_id)?;

        let filters = |kind: FilterType| request.filters.contains(&(kind as i32));
        let start = match request.start_revision {
            0 => Start::After(revision),
            requested => Start::At(requested),
        };
        let spec = WatcherSpec {
            range,
            start,
            prev_kv: request.prev_kv,
            filter_put: filters(FilterType::Noput),
            filter_delete: filters(FilterType::Nodelete),
            progress_notify: request.progress_notify,
            fragment: request.fragment,
        };
        Ok((watch_id, spec))
    }

    /// Reserves the requested ID, or the next unused one if that is 0.
    fn take_id(&mut self, requested: i64) -> Result<i64, String> {
        let id = if requested == 0 {
            while self.ids.contains(&self.next_id) {
                self.next_id += 1;
            }
            self.next_id += 1;
            self.next_id - 1
        } else {
            requested
        };
        if !self.ids.insert(id) {
            return Err(DUPLICATE_ID.to_owned());
        }
        Ok(id)
    }
}

/// Returns the steps that follow [`StreamState::create`]. The response precedes any event.
fn creation(outcome: Result<(i64, WatcherSpec), String>, revision: i64) -> Vec<Action> {
    match outcome {
        Ok((watch_id, spec)) => {
            let created = WatchResponse { created: true, ..reply(watch_id, revision) };
            vec![Action::Reply(created), Action::Create { watch_id, spec }]
        }
        Err(reason) => vec![Action::Reply(WatchResponse {
            created: true,
            canceled: true,
            cancel_reason: reason,
            ..reply(NO_WATCH_ID, revision)
        })],
    }
}

fn reply(watch_id: i64, revision: i64) -> WatchResponse {
    let header = ResponseHeader { revision, ..ResponseHeader::default() };
    WatchResponse { header: Some(header), watch_id, ..WatchResponse::default() }
}

/// Returns the cancel reason for a client that may not watch. As in etcd, it is a whole gRPC status
/// as text. Errors other than those of authentication and overload are reported as a denied
/// permission.
fn not_permitted(error: Error) -> String {
    let shown = match error {
        Error::InvalidAuthToken
        | Error::AuthOldRevision
        | Error::UserEmpty
        | Error::TooManyRequests => error,
        _ => Error::PermissionDenied,
    };
    let code = match shown.code() {
        Code::Unauthenticated => "Unauthenticated",
        Code::InvalidArgument => "InvalidArgument",
        Code::Unknown => "Unknown",
        _ => "PermissionDenied",
    };
    format!("rpc error: code = {code} desc = {}", shown.message())
}

#[cfg(test)]
mod tests;
