//! RangeStream (etcd 3.7): a range that is sent in chunks, all read at one revision
//! (`docs/internals/spec/grpc.md`, section 4.3).
//!
//! The number of keys in a chunk adapts, so that its size stays near the request size limit. A client that
//! does not read holds the memory of only one chunk.

use api::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse};
use apply::validate;
use auth::Identity;
use futures_util::{StreamExt as _, stream};
use member_runtime::{
    auth::Caller,
    calls::{self, CallRequest},
    handle::Handle,
    reads::Payer,
    telemetry::trace::{self, Span},
};
use mvcc::RangeQuery;
use prost::Message;

use crate::services::{Messages, Result};

const FIRST_CHUNK_KEYS: i64 = 10;

pub(crate) async fn range_stream(
    member: &Handle,
    caller: &Caller,
    mut request: RangeRequest,
) -> Result<Messages<RangeStreamResponse>> {
    calls::note(|call| {
        call.touches(&request.key);
        call.set_request(CallRequest::Range(request.clone()));
    });
    member.observers().metrics.ranges.inc();
    member.admission.note_read();
    validate::check_range(&request)?;
    validate::check_range_stream(&request)?;
    let span = trace::child("range_streaming", || trace::range_stream(&request));
    if !request.serializable {
        member.reader.linearizable().await?;
    }
    let who = member.auth.permitted(caller, |permit| permit.range(&request)).await?;
    // A negative limit means that there is none.
    request.limit = request.limit.max(0);
    let cursor = Cursor {
        member: member.clone(),
        who,
        payer: Payer::current(),
        request: RangeQuery::from(&request),
        pinned: 0,
        header: 0,
        count: 0,
        sent: 0,
        chunk_keys: FIRST_CHUNK_KEYS,
        is_done: false,
        _span: span,
    };
    let chunks = stream::try_unfold(cursor, |mut cursor| async move {
        if cursor.is_done {
            // As in etcd, the stream fails at its end if users or roles have changed in the meantime.
            return cursor.member.auth.still_permitted(&cursor.who).map(|()| None);
        }
        let range_response = Some(cursor.next_chunk().await?);
        Ok(Some((RangeStreamResponse { range_response }, cursor)))
    });
    Ok(chunks.boxed())
}

/// The position of a stream in its range.
struct Cursor {
    member: Handle,
    who: Identity,
    payer: Option<Payer>,
    /// The rest of the range, with the limit of the whole stream.
    request: RangeQuery,
    /// The revision that all chunks are read at, or 0 before the first chunk.
    pinned: i64,
    /// The current revision when the stream began, for the header.
    header: i64,
    /// The number of keys in the range, which the first chunk counts.
    count: i64,
    sent: i64,
    chunk_keys: i64,
    is_done: bool,
    _span: Option<Span>,
}

impl Cursor {
    async fn next_chunk(&mut self) -> Result<RangeResponse> {
        let store = &self.member.status.shared.store;
        let chunk = self.member.lists.chunk(self.payer.as_ref(), store, self.query()).await?;
        if self.pinned == 0 {
            self.pinned =
                if self.request.revision > 0 { self.request.revision } else { chunk.revision };
            self.header = chunk.revision;
            self.count = chunk.count;
        }
        self.sent += chunk.kvs.len() as i64;
        let limit_reached = self.request.limit > 0 && self.sent >= self.request.limit;
        self.is_done = self.request.count_only || limit_reached || !chunk.more;
        if self.is_done {
            let header = Some(self.member.status.header(self.header));
            let more = chunk.more && !self.request.count_only;
            return Ok(RangeResponse { header, kvs: chunk.kvs, more, count: self.count });
        }
        let response = RangeResponse { kvs: chunk.kvs, ..RangeResponse::default() };
        // A chunk of large values ends before its limit.
        self.chunk_keys = response.kvs.len() as i64;
        self.adapt(response.encoded_len());
        self.request.continue_after(response.kvs.last().expect("only the last chunk may be empty"));
        Ok(response)
    }

    /// Returns the query of the next chunk.
    fn query(&self) -> RangeQuery {
        let mut query = self.request.clone();
        if self.pinned > 0 {
            query.revision = self.pinned;
            query.uncounted = true;
        }
        let left = self.request.limit - self.sent;
        query.limit =
            if self.request.limit > 0 { left.min(self.chunk_keys) } else { self.chunk_keys };
        query
    }

    /// Doubles the number of keys after a small chunk, and halves it after a large one.
    fn adapt(&mut self, bytes: usize) {
        let target = self.member.limits().request_bytes_max;
        if bytes < target / 2 {
            self.chunk_keys = self.chunk_keys.saturating_mul(2);
        } else if bytes > 2 * target {
            self.chunk_keys = (self.chunk_keys / 2).max(1);
        }
    }
}
