//! The KV service. Reads use the shared key space, and writes are proposed to Raft
//! (`docs/internals/spec/grpc.md`, section 4).

mod range_stream;
mod reply;
mod timed_read;

use std::time::Instant;

use api::{
    error::Error,
    etcdserverpb::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
        InternalRaftRequest, PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader,
        TxnRequest, TxnResponse, request_op::Request as OpRequest,
        response_op::Response as OpResponse,
    },
};
use apply::{
    Response as Applied, Unfinished, old_release,
    txn::{self, ReadOnly},
    validate,
};
use bytes::Bytes;
use member_runtime::{
    auth::Caller,
    calls::{self, CallRequest, ResponseSummary},
    common::{Proposal, RpcError},
    handle::Handle,
    reads::{Kvs, Read},
    telemetry::trace,
};
use mvcc::RangeResult;
use prost::Message;

use self::timed_read::{ReadRequest, TimedRead};
pub(crate) use self::{
    range_stream::range_stream,
    reply::{Pieces, Reply},
};
use super::{Result, stricter::CheckedPart};

pub(crate) async fn range(
    member: &Handle,
    caller: &Caller,
    request: RangeRequest,
) -> Result<Reply<RangeResponse>> {
    if !request.serializable && member.status.is_learner() {
        return Err(Error::NotSupportedForLearner.into());
    }

    member.admission.note_read();
    validate::check_range(&request)?;
    calls::note(|call| {
        call.touches(&request.key);
        call.set_request(CallRequest::Range(request.clone()));
    });

    let span = trace::child("range", || trace::range(&request));
    let mut timed = TimedRead::begin(member, ReadRequest::Range(&request));
    let result = trace::within(span, read(member, caller, &request, &mut timed)).await;
    timed.end(&result, |read| {
        format!("{} size:{}", count_of(&read.result, places(read).next()), size_of_response(read))
    });

    let Read { result: response, lists } = result?;
    note_response(response.count, true, response.header);
    Ok(Reply::new(response, lists))
}

/// Proposes a put, and waits until it is applied.
pub(crate) async fn put(
    member: &Handle,
    caller: &Caller,
    request: PutRequest,
) -> Result<Reply<PutResponse>> {
    calls::note(|call| call.touches(&request.key));
    let span = trace::child("put", || trace::key_only(&request.key));
    let proposal = member.admission.propose(caller, Proposal::Put(request));
    match complete(member, trace::within(span, proposal).await?).await? {
        Read { result: Applied::Put(mut response), lists } => {
            member.status.complete_header(&mut response.header);
            note_response(0, true, response.header);
            Ok(Reply::new(response, lists))
        }
        Read { result: other, .. } => unreachable!("a put resulted in {other:?}"),
    }
}

pub(crate) async fn delete_range(
    member: &Handle,
    caller: &Caller,
    request: DeleteRangeRequest,
) -> Result<Reply<DeleteRangeResponse>> {
    calls::note(|call| call.touches(&request.key));
    let span = trace::child("delete_range", || trace::deletion(&request));
    let proposal = member.admission.propose(caller, Proposal::DeleteRange(request));
    match complete(member, trace::within(span, proposal).await?).await? {
        Read { result: Applied::DeleteRange(mut response), lists } => {
            member.status.complete_header(&mut response.header);
            note_response(response.deleted, true, response.header);
            Ok(Reply::new(response, lists))
        }
        Read { result: other, .. } => unreachable!("a delete resulted in {other:?}"),
    }
}

/// Runs a transaction. A read-only one is served locally instead of being proposed.
pub(crate) async fn txn(
    member: &Handle,
    caller: &Caller,
    request: TxnRequest,
) -> Result<Reply<TxnResponse>> {
    if let Some(key) = first_key(&request) {
        calls::note(|call| call.touches(key));
    }

    let read_only = txn::is_read_only(&request);
    if read_only {
        validate::check_txn(&request, member.status.limits.txn_ops_max)?;
        member.admission.note_read();
    }

    let span = trace::child("txn", || trace::transaction(&request, read_only));
    let Read { result: mut response, lists } = if read_only {
        let mut timed = TimedRead::begin(member, ReadRequest::Txn(&request));
        calls::note(|call| call.set_request(CallRequest::Reads(request.clone())));
        let read = Box::pin(read_only_txn(member, caller, &request, &mut timed));
        let read = trace::within(span, read).await;
        timed.end(&read, sizes_of_reads);
        read?
    } else {
        let checked_part = CheckedPart::of(member, &request);
        let proposal = member.admission.propose(caller, Proposal::Txn(request));
        let applied = match trace::within(span, proposal).await {
            Ok(applied) => applied,
            Err(failure) => {
                if let Some(part) = &checked_part {
                    Box::pin(part.check(member, caller, &failure)).await;
                }
                return Err(failure);
            }
        };
        txn_of(complete(member, applied).await?)
    };

    member.status.complete_header(&mut response.header);
    note_response(0, response.succeeded, response.header);
    Ok(Reply::new(response, lists))
}

/// Returns the response to a transaction that was applied after it had timed out.
pub(super) async fn late_txn(member: &Handle, applied: Applied) -> Result<TxnResponse> {
    let Read { result, lists } = txn_of(complete(member, applied).await?);
    Reply::new(result, lists).whole().await
}

fn txn_of(read: Read<Applied>) -> Read<TxnResponse> {
    read.map(|applied| match applied {
        Applied::Txn(response) => response,
        other => unreachable!("a transaction resulted in {other:?}"),
    })
}

/// Performs the reads that the state machine has left in the response to a write.
async fn complete(member: &Handle, applied: Applied) -> Result<Read<Applied>> {
    let Applied::Unfinished(unfinished) = applied else {
        return Ok(Read { result: applied, lists: None });
    };
    Box::pin(finish(member, unfinished)).await.map_err(RpcError::after_write)
}

async fn finish(member: &Handle, unfinished: Box<Unfinished>) -> Result<Read<Applied>> {
    let store = &member.status.shared.store;
    let mut read = member.lists.ranges(store, unfinished.queries(), unfinished.pin()).await?;
    if let Some(lists) = &mut read.lists {
        lists.positions = unfinished.positions().to_vec();
        lists.is_of_write = true;
    }
    Ok(read.map(|ranges| unfinished.finish(ranges)))
}

pub(crate) async fn compact(
    member: &Handle,
    caller: &Caller,
    request: CompactionRequest,
) -> Result<CompactionResponse> {
    let physical = request.physical;
    let revision = request.revision;
    let span = trace::child("compact", || trace::compaction(&request));
    let compaction = Some(request);
    let request = InternalRaftRequest { compaction, ..Default::default() };
    // For a physical compaction, the span continues until the history has been removed.
    let proposal = member.admission.propose(caller, request);
    let outcome = trace::within(span.clone(), proposal).await;

    // A request for an already compacted revision also waits, for the compaction that superseded
    // it.
    let compacted = |failure: &RpcError| failure.is(Error::Compacted);
    if physical && outcome.as_ref().err().is_none_or(compacted) {
        let newest = member.status.shared.store.compact_revision();
        let awaited = if outcome.is_ok() { revision } else { newest };
        tokio::select! {
            is_removed = member.store.wait_compacted(awaited) => {
                if !is_removed {
                    return Err(Error::Corrupt.into());
                }
            }
            () = member.status.progress.wait_stopping() => {
                return Err(Error::Stopped.into());
            }
        }
    }

    match outcome? {
        Applied::Compaction(mut response) => {
            response.header = Some(member.status.header(0));
            Ok(response)
        }
        other => unreachable!("a compaction resulted in {other:?}"),
    }
}

/// Adds a response to the record of its call.
fn note_response(count: i64, succeeded: bool, header: Option<ResponseHeader>) {
    let revision = header.map_or(0, |header| header.revision);
    calls::note(|call| call.set_response(ResponseSummary { count, succeeded, revision }));
}

/// Returns the first key that a transaction's operations name, or otherwise the first that it
/// compares.
fn first_key(txn: &TxnRequest) -> Option<&Bytes> {
    let mut ops = txn.success.iter().chain(&txn.failure);
    let named = ops.find_map(|op| match op.request.as_ref()? {
        OpRequest::RequestRange(range) => Some(&range.key),
        OpRequest::RequestPut(put) => Some(&put.key),
        OpRequest::RequestDeleteRange(delete) => Some(&delete.key),
        OpRequest::RequestTxn(inner) => first_key(inner),
    });
    named.or_else(|| txn.compare.first().map(|compare| &compare.key))
}

/// Waits for a read index if the range is linearizable, checks the caller's permissions, and reads
/// the range.
async fn read(
    member: &Handle,
    caller: &Caller,
    request: &RangeRequest,
    timed: &mut TimedRead<'_>,
) -> Result<Read<RangeResponse>> {
    if !request.serializable {
        timed.linearizable().await?;
    }
    let who = member.auth.permitted(caller, |permit| permit.range(request)).await?;
    member.observers().metrics.ranges.inc();
    let reading = Instant::now();
    let query = old_release::query(member.shared(), request);
    let result = member.lists.range(&member.shared().store, query).await;
    let requests = &member.observers().metrics.requests;
    requests.observe_range(result.is_ok(), reading.elapsed());
    member.auth.still_permitted(&who)?;
    Ok(result?.map(|range| range_response(member, range)))
}

fn places<A>(read: &Read<A>) -> impl Iterator<Item = Kvs> {
    read.lists.iter().flat_map(|lists| lists.places())
}

/// Formats the number of key-values in a range as etcd's log does.
fn count_of(range: &RangeResponse, place: Option<Kvs>) -> String {
    let count = if let Some(Kvs::Paged(size)) = place { size.keys } else { range.kvs.len() };
    format!("range_response_count:{count}")
}

fn size_of_response(read: &Read<impl Message>) -> usize {
    let sizes = read.lists.iter().flat_map(|lists| &lists.sizes);
    read.result.encoded_len() + sizes.map(|size| size.bytes).sum::<usize>()
}

/// Formats the sizes of a transaction's reads as etcd's log does.
fn sizes_of_reads(read: &Read<TxnResponse>) -> String {
    let mut places = places(read);
    let counts = read.result.responses.iter().filter_map(|response| match &response.response {
        Some(OpResponse::ResponseRange(range)) => Some(count_of(range, places.next())),
        _ => None,
    });
    format!("responses:<{}> size:{}", counts.collect::<Vec<_>>().join(" "), size_of_response(read))
}

fn range_response(member: &Handle, range: RangeResult) -> RangeResponse {
    let RangeResult { kvs, more, count, revision } = range;
    RangeResponse { header: Some(member.status.header(revision)), kvs, more, count }
}

async fn read_only_txn(
    member: &Handle,
    caller: &Caller,
    request: &TxnRequest,
    timed: &mut TimedRead<'_>,
) -> Result<Read<TxnResponse>> {
    if !txn::is_serializable(request) {
        timed.linearizable().await?;
    }
    let who = member.auth.permitted(caller, |permit| permit.txn(request)).await?;
    let store = &member.status.shared.store;
    let read = loop {
        let revision = store.revision();
        match read_only_at(member, request, revision).await {
            // To its client, the transaction happened after the compaction.
            Err(failure) if failure.is(Error::Compacted) && store.compact_revision() > revision => {
            }
            read => break read,
        }
    };
    member.auth.still_permitted(&who)?;
    let read = read?;
    member.observers().metrics.ranges.inc_by(read.result.responses.len() as u64);
    member.observers().metrics.txns.inc_by(u64::from(read.result.responses.len() > 1));
    Ok(read)
}

async fn read_only_at(
    member: &Handle,
    request: &TxnRequest,
    revision: i64,
) -> Result<Read<TxnResponse>> {
    let store = &member.status.shared.store;
    let succeeded = member.lists.all_hold(store, revision, request).await?;
    let mut read_only = ReadOnly::at(store, revision);
    read_only.with_leases = old_release::returns_leases(member.shared());
    let branch = read_only.branch(request, succeeded)?;
    match finish(member, Box::new(branch)).await? {
        Read { result: Applied::Txn(response), lists } => Ok(Read { result: response, lists }),
        Read { result: other, .. } => unreachable!("a transaction resulted in {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes_of<A, B, C, F>(_: impl Fn(A, B, C) -> F) -> usize {
        size_of::<F>()
    }

    /// These futures are allocated and moved for every call, which is slow if they are large.
    #[test]
    fn futures_of_busy_methods_are_small() {
        for (name, bytes) in [
            ("range", bytes_of(range)),
            ("put", bytes_of(put)),
            ("delete", bytes_of(delete_range)),
            ("txn", bytes_of(txn)),
        ] {
            assert!(bytes < 2048, "{name}: {bytes} bytes");
        }
    }
}
