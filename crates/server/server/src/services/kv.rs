//! The KV service. Reads use the shared key space, and writes are proposed to Raft
//! (`docs/internals/spec/grpc.md`, section 4).

mod range_stream;
mod reply;

use std::{sync::Arc, time::Instant};

use api::{
    error::Error,
    etcdserverpb::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
        InternalRaftRequest, PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader,
        TxnRequest, TxnResponse, kv_server::Kv, request_op::Request as OpRequest,
        response_op::Response as OpResponse,
    },
};
use apply::{
    Response as Applied, Unfinished,
    txn::{self, ReadOnly},
    validate,
};
use bytes::Bytes;
use mvcc::{ListSize, RangeQuery};
use prost::Message;
use tonic::{Request, Response, Status};

use self::range_stream::RangeStream;
pub(crate) use self::reply::{Carried, Pieces, Reply};
use member_runtime::{
    admission::{
        Lists, Proposal, RangeReaders, Read, Reader,
        calls::{self, Answered, Asked},
        checks::Admission,
        slow,
    },
    auth::{Authenticator, Caller},
    common::Failure,
    disk::StoreHandle,
    handle::Handle,
    status::MemberStatus,
    telemetry::{Observers, describe},
};

/// Serves `KV`.
#[derive(Clone)]
pub(crate) struct KvService {
    status: Arc<MemberStatus>,
    admission: Arc<Admission>,
    auth: Arc<Authenticator>,
    lists: Arc<RangeReaders>,
    observers: Arc<Observers>,
    reader: Arc<Reader>,
    store: StoreHandle,
}

impl From<&Handle> for KvService {
    fn from(handle: &Handle) -> KvService {
        KvService {
            status: handle.status().clone(),
            admission: handle.admission().clone(),
            auth: handle.auth().clone(),
            lists: handle.lists().clone(),
            observers: handle.observers().clone(),
            reader: handle.reader().clone(),
            store: handle.store().clone(),
        }
    }
}

/// The methods that both tonic and the fast path (`http/unary.rs`) call.
impl KvService {
    /// Reads a range.
    pub(crate) async fn serve_range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Reply<RangeResponse>, Status> {
        let began = Instant::now();
        let (caller, request) = Caller::split(request);
        if !request.serializable && self.status.is_learner() {
            return Err(Failure::from(Error::NotSupportedForLearner).into());
        }
        self.observers.metrics().ranges.inc();
        self.admission.note_read();
        validate::check_range(&request).map_err(Failure::from)?;
        calls::note(|call| {
            call.touches(&request.key);
            call.asks(Asked::Range(request.clone()));
        });
        let span = member_runtime::telemetry::trace::child("range", || {
            member_runtime::telemetry::trace::range(&request)
        });
        let answer =
            member_runtime::telemetry::trace::within(span, read(self, &caller, &request, began))
                .await;
        let error = answer.as_ref().err().map(|failure| failure.message());
        slow::warn_of_apply(
            self.observers.slow_apply(),
            "read-only range ",
            began.elapsed(),
            error,
            || {
                let answer = answer.as_ref().map_or(String::new(), |(response, lists)| {
                    let (count, bytes) =
                        (count_of(response, &mut sizes(lists)), size_of_response(response, lists));
                    format!("range_response_count:{count} size:{bytes}")
                });
                (describe::range(&request), answer)
            },
        );
        let (response, lists) = answer?;
        note_response(response.count, true, response.header);
        Ok(Reply::new(response, lists))
    }

    /// Proposes a put, and waits until it is applied.
    pub(crate) async fn serve_put(
        &self,
        request: Request<PutRequest>,
    ) -> Result<Reply<PutResponse>, Status> {
        let (caller, request) = Caller::split(request);
        calls::note(|call| call.touches(&request.key));
        let span = member_runtime::telemetry::trace::child("put", || {
            member_runtime::telemetry::trace::key_only(&request.key)
        });
        let proposal = self.admission.propose(&caller, Proposal::Put(request));
        match self.complete(member_runtime::telemetry::trace::within(span, proposal).await?).await?
        {
            (Applied::Put(mut response), lists) => {
                self.status.complete_header(&mut response.header);
                note_response(0, true, response.header);
                Ok(Reply::new(response, lists))
            }
            (other, _) => unreachable!("a put was answered by {other:?}"),
        }
    }

    /// Deletes keys.
    pub(crate) async fn serve_delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Reply<DeleteRangeResponse>, Status> {
        let (caller, request) = Caller::split(request);
        calls::note(|call| call.touches(&request.key));
        let span = member_runtime::telemetry::trace::child("delete_range", || {
            member_runtime::telemetry::trace::deletion(&request)
        });
        let proposal = self.admission.propose(&caller, Proposal::DeleteRange(request));
        match self.complete(member_runtime::telemetry::trace::within(span, proposal).await?).await?
        {
            (Applied::DeleteRange(mut response), lists) => {
                self.status.complete_header(&mut response.header);
                note_response(response.deleted, true, response.header);
                Ok(Reply::new(response, lists))
            }
            (other, _) => unreachable!("a delete was answered by {other:?}"),
        }
    }

    /// Runs a transaction. A read-only one is served locally instead of being proposed.
    pub(crate) async fn serve_txn(
        &self,
        request: Request<TxnRequest>,
    ) -> Result<Reply<TxnResponse>, Status> {
        let (caller, request) = Caller::split(request);
        if let Some(key) = first_key(&request) {
            calls::note(|call| call.touches(key));
        }
        let read_only = txn::is_read_only(&request);
        if read_only {
            validate::check_txn(&request, self.status.limits().txn_ops_max)
                .map_err(Failure::from)?;
            self.admission.note_read();
        }
        let span = member_runtime::telemetry::trace::child("txn", || {
            member_runtime::telemetry::trace::transaction(&request, read_only)
        });
        let (mut response, lists) = if read_only {
            let began = Instant::now();
            calls::note(|call| call.asks(Asked::Reads(request.clone())));
            let read = member_runtime::telemetry::trace::within(
                span,
                Box::pin(read_only_txn(self, &caller, &request)),
            )
            .await;
            self.observers.metrics().observe_request("ReadonlyTxn", read.is_ok(), began.elapsed());
            let error = read.as_ref().err().map(|failure| failure.message());
            slow::warn_of_apply(
                self.observers.slow_apply(),
                "read-only txn ",
                began.elapsed(),
                error,
                || (describe::txn(&request), read.as_ref().map_or(String::new(), sizes_of_reads)),
            );
            read?
        } else {
            let proposal = self.admission.propose(&caller, Proposal::Txn(request));
            match self
                .complete(member_runtime::telemetry::trace::within(span, proposal).await?)
                .await?
            {
                (Applied::Txn(response), lists) => (response, lists),
                (other, _) => unreachable!("a transaction was answered by {other:?}"),
            }
        };
        self.status.complete_header(&mut response.header);
        note_response(0, response.succeeded, response.header);
        Ok(Reply::new(response, lists))
    }

    /// Performs the reads that the state machine has left in the response to a write.
    async fn complete(&self, applied: Applied) -> Result<Read<Applied>, Failure> {
        let Applied::Unfinished(unfinished) = applied else { return Ok((applied, None)) };
        Box::pin(self.finish(unfinished)).await.map_err(Failure::after_write)
    }

    async fn finish(&self, unfinished: Box<Unfinished>) -> Result<Read<Applied>, Failure> {
        let store = self.status.shared().store();
        let (answers, lists) =
            self.lists.ranges(store, unfinished.queries(), unfinished.pin()).await?;
        Ok((unfinished.finish(answers), lists))
    }
}

#[tonic::async_trait]
impl Kv for KvService {
    type RangeStreamStream = RangeStream;

    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        self.serve_range(request).await.map(Reply::carried)
    }

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeStream>, Status> {
        let (caller, request) = Caller::split(request);
        calls::note(|call| {
            call.touches(&request.key);
            call.asks(Asked::Range(request.clone()));
        });
        self.observers.metrics().ranges.inc();
        self.admission.note_read();
        validate::check_range(&request).map_err(Failure::from)?;
        validate::check_range_stream(&request).map_err(Failure::from)?;
        let span = member_runtime::telemetry::trace::child("range_streaming", || {
            member_runtime::telemetry::trace::range_stream(&request)
        });
        if !request.serializable {
            self.reader.linearizable().await?;
        }
        let who = self.auth.permitted(&caller, |permit| permit.range(&request)).await?;
        Ok(Response::new(RangeStream::new(self.clone(), request, who, span)))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        self.serve_put(request).await.map(Reply::carried)
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        self.serve_delete_range(request).await.map(Reply::carried)
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        self.serve_txn(request).await.map(Reply::carried)
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let (caller, request) = Caller::split(request);
        self.auth.require_admin(&caller).await?;
        let (physical, revision) = (request.physical, request.revision);
        let span = member_runtime::telemetry::trace::child("compact", || {
            member_runtime::telemetry::trace::compaction(&request)
        });
        let compaction = Some(request);
        let request = InternalRaftRequest { compaction, ..Default::default() };
        // For a physical compaction, the span continues until the history has been removed.
        let proposal = self.admission.propose(&caller, request);
        let outcome = member_runtime::telemetry::trace::within(span.clone(), proposal).await;
        // A request for an already compacted revision also waits, for the compaction that superseded
        // it.
        let compacted = |failure: &Failure| failure.is(Error::Compacted);
        if physical && outcome.as_ref().err().is_none_or(compacted) {
            let newest = self.status.shared().store().compact_revision();
            let awaited = if outcome.is_ok() { revision } else { newest };
            tokio::select! {
                () = self.store.wait_compacted(awaited) => {}
                () = self.status.progress().wait_stopping() => {
                    return Err(Failure::from(Error::Stopped).into());
                }
            }
        }
        match outcome? {
            Applied::Compaction(mut response) => {
                response.header = Some(self.status.header(0));
                Ok(Response::new(response))
            }
            other => unreachable!("a compaction was answered by {other:?}"),
        }
    }
}

/// Adds a response to the record of its call.
fn note_response(count: i64, succeeded: bool, header: Option<ResponseHeader>) {
    let revision = header.map_or(0, |header| header.revision);
    calls::note(|call| call.answers(Answered { count, succeeded, revision }));
}

/// Returns the first key that a transaction's operations name, or otherwise the first that it compares.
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

/// Waits for a read index if the range is linearizable, checks the caller's permissions, and reads the
/// range.
async fn read(
    ports: &KvService,
    caller: &Caller,
    request: &RangeRequest,
    began: Instant,
) -> Result<Read<RangeResponse>, Failure> {
    if !request.serializable {
        ports.reader.linearizable().await?;
    }
    let who = ports.auth.permitted(caller, |permit| permit.range(request)).await?;
    let reading = Instant::now();
    let answer = range(ports, request).await;
    let requests = &ports.observers.metrics().requests;
    requests.observe_range(answer.is_ok(), reading.elapsed());
    ports.observers.metrics().observe_request("Range", answer.is_ok(), began.elapsed());
    ports.auth.still_permitted(&who)?;
    answer
}

fn sizes(lists: &Option<Box<Lists>>) -> impl Iterator<Item = &ListSize> {
    lists.iter().flat_map(|lists| lists.sizes())
}

/// Returns the number of key-values in a range, which may have the next of `sizes`.
fn count_of<'a>(range: &RangeResponse, sizes: &mut impl Iterator<Item = &'a ListSize>) -> usize {
    let list = reply::is_gap(&range.kvs).then(|| sizes.next()).flatten();
    list.map_or(range.kvs.len(), |size| size.keys)
}

/// Returns the size of a response for the log. Each list replaces an empty key-value of two bytes.
fn size_of_response(message: &impl Message, lists: &Option<Box<Lists>>) -> usize {
    message.encoded_len() + sizes(lists).map(|size| size.bytes - 2).sum::<usize>()
}

/// Formats the sizes of a transaction's reads as etcd's log does.
fn sizes_of_reads((answer, lists): &Read<TxnResponse>) -> String {
    let mut sizes = sizes(lists);
    let counts = answer.responses.iter().filter_map(|response| match &response.response {
        Some(OpResponse::ResponseRange(range)) => {
            Some(format!("range_response_count:{}", count_of(range, &mut sizes)))
        }
        _ => None,
    });
    let counts = counts.collect::<Vec<_>>().join(" ");
    format!("responses:<{counts}> size:{}", size_of_response(answer, lists))
}

/// Reads a range from the current state. If a compaction overtakes a read of the current revision, the
/// read is repeated, so that the client sees it as having happened after the compaction.
async fn range(ports: &KvService, request: &RangeRequest) -> Result<Read<RangeResponse>, Failure> {
    let store = ports.status.shared().store();
    let (answer, lists) = ports.lists.range(store, RangeQuery::from(request)).await?;
    let response = RangeResponse {
        header: Some(ports.status.header(answer.revision)),
        kvs: answer.kvs,
        more: answer.more,
        count: answer.count,
    };
    Ok((response, lists))
}

async fn read_only_txn(
    ports: &KvService,
    caller: &Caller,
    request: &TxnRequest,
) -> Result<Read<TxnResponse>, Failure> {
    if !txn::is_serializable(request) {
        ports.reader.linearizable().await?;
    }
    let who = ports.auth.permitted(caller, |permit| permit.txn(request)).await?;
    let store = ports.status.shared().store();
    let read = loop {
        let revision = store.revision();
        match read_only_at(ports, request, revision).await {
            // To its client, the transaction happened after the compaction.
            Err(failure) if failure.is(Error::Compacted) && store.compact_revision() > revision => {
            }
            read => break read,
        }
    };
    ports.auth.still_permitted(&who)?;
    let read = read?;
    ports.observers.metrics().ranges.inc_by(read.0.responses.len() as u64);
    ports.observers.metrics().txns.inc_by(u64::from(read.0.responses.len() > 1));
    Ok(read)
}

async fn read_only_at(
    ports: &KvService,
    request: &TxnRequest,
    revision: i64,
) -> Result<Read<TxnResponse>, Failure> {
    let store = ports.status.shared().store();
    let succeeded = ports.lists.all_hold(store, revision, request).await?;
    let branch = ReadOnly::at(store, revision).branch(request, succeeded)?;
    match ports.finish(Box::new(branch)).await? {
        (Applied::Txn(response), lists) => Ok((response, lists)),
        (other, _) => unreachable!("a transaction was answered by {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes_of<A, B, F>(_: impl Fn(A, B) -> F) -> usize {
        size_of::<F>()
    }

    /// These futures are allocated and moved for every call, which is slow if they are large.
    #[test]
    fn futures_of_busy_methods_are_small() {
        for (name, bytes) in [
            ("range", bytes_of(KvService::serve_range)),
            ("put", bytes_of(KvService::serve_put)),
            ("delete", bytes_of(KvService::serve_delete_range)),
            ("txn", bytes_of(KvService::serve_txn)),
        ] {
            assert!(bytes < 2048, "{name}: {bytes} bytes");
        }
    }
}
