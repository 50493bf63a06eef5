//! RangeStream (etcd 3.7): a range that is sent in chunks, all read at one revision
//! (`docs/internals/spec/grpc.md`, section 4.3).

use api::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse};
use apply::{old_release, validate};
use futures_util::{StreamExt as _, stream};
use member_runtime::{
    auth::Caller,
    calls::{self, CallRequest},
    handle::Handle,
    telemetry::trace,
};

use crate::services::{Messages, Result};

pub(crate) async fn range_stream(
    member: &Handle,
    caller: &Caller,
    request: RangeRequest,
) -> Result<Messages<RangeStreamResponse>> {
    calls::note(|call| {
        call.touches(&request.key);
        call.set_request(CallRequest::Range(request.clone()));
    });

    member.admission.note_read();
    validate::check_range(&request)?;
    validate::check_range_stream(&request)?;

    let span = trace::child("range_streaming", || trace::range_stream(&request));
    if !request.serializable {
        member.reader.linearizable().await?;
    }
    let who = member.auth.permitted(caller, |permit| permit.range(&request)).await?;

    member.observers().metrics.ranges.inc();
    let store = &member.shared().store;
    let target = member.limits().request_bytes_max;
    let query = old_release::query(member.shared(), &request);
    let chunks = member.lists.chunks(store, query, target)?;

    let state = (chunks, false, (member.clone(), who, span));
    let responses = stream::try_unfold(state, |(mut chunks, is_done, call)| async move {
        let (member, who, _) = &call;
        // As in etcd, the stream fails at its end if users or roles have changed in the meantime.
        if is_done {
            return member.auth.still_permitted(who).map(|()| None);
        }
        let (chunk, is_last) = chunks.next().await?;
        let range_response = Some(match is_last {
            true => super::range_response(member, chunk),
            false => RangeResponse { kvs: chunk.kvs, ..RangeResponse::default() },
        });
        Ok(Some((RangeStreamResponse { range_response }, (chunks, is_last, call))))
    });
    Ok(responses.boxed())
}
