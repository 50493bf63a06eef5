//! The proxy's KV service. Reads use the cache, and writes invalidate it.

use std::{pin::Pin, sync::Arc};

use api::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, RequestOp, TxnRequest,
    TxnResponse, kv_server::Kv, request_op,
};
use bytes::Bytes;
use futures_core::Stream;
use tonic::{Request, Response, Status};

use super::{
    cache::Cache,
    caller::Caller,
    encoded::EncodedRange,
    metrics::Metrics,
    upstream::{Reply, Upstream, status},
};

#[derive(Clone)]
pub(crate) struct KvProxy {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) cache: Arc<Cache>,
    pub(crate) metrics: Arc<Metrics>,
}

impl KvProxy {
    pub(crate) async fn range_encoded(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<EncodedRange, Status> {
        if request.serializable {
            if let Some(response) = self.cache.get(&caller.identity(), &request) {
                self.metrics.cache_hits.inc();
                return Ok(response);
            }
            self.metrics.cache_misses.inc();
        }
        let pending = self.cache.begin(caller.identity(), request.clone());
        let response = self.upstream.range_encoded(caller, request).await.map_err(status)?;
        pending.finish(&response);
        Ok(response)
    }

    /// Invalidates the keys that a transaction may change. It also invalidates the keys that it
    /// compares, so that a client whose comparison failed does not read the same stale value again.
    fn invalidate_txn(&self, txn: &TxnRequest) {
        for compare in &txn.compare {
            self.cache.invalidate(&compare.key, &compare.range_end);
        }
        for op in txn.success.iter().chain(&txn.failure) {
            self.invalidate_op(op);
        }
    }

    fn invalidate_op(&self, op: &RequestOp) {
        match &op.request {
            Some(request_op::Request::RequestPut(put)) => {
                self.cache.invalidate(&put.key, &Bytes::new());
            }
            Some(request_op::Request::RequestDeleteRange(delete)) => {
                self.cache.invalidate(&delete.key, &delete.range_end);
            }
            Some(request_op::Request::RequestTxn(txn)) => self.invalidate_txn(txn),
            Some(request_op::Request::RequestRange(_)) | None => {}
        }
    }
}

#[tonic::async_trait]
impl Kv for KvProxy {
    type RangeStreamStream =
        Pin<Box<dyn Stream<Item = Result<RangeStreamResponse, Status>> + Send>>;

    async fn range(&self, request: Request<RangeRequest>) -> Reply<RangeResponse> {
        let caller = Caller::of(request.metadata());
        let response = self.range_encoded(&caller, request.into_inner()).await?;
        response.decode().map(Response::new).map_err(status)
    }

    async fn range_stream(&self, _: Request<RangeRequest>) -> Reply<Self::RangeStreamStream> {
        Err(Status::unimplemented("RangeStream is not supported by the gRPC proxy"))
    }

    async fn put(&self, request: Request<PutRequest>) -> Reply<PutResponse> {
        let caller = Caller::of(request.metadata());
        let request = request.into_inner();
        // This also runs if the call is canceled, because the write may have been applied.
        let _after = OnDrop(|| self.cache.invalidate(&request.key, &Bytes::new()));
        let response = self.upstream.put(&caller, request.clone()).await.map_err(status)?;
        Ok(Response::new(response))
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Reply<DeleteRangeResponse> {
        let caller = Caller::of(request.metadata());
        let request = request.into_inner();
        let _after = OnDrop(|| self.cache.invalidate(&request.key, &request.range_end));
        let response = self.upstream.delete_range(&caller, request.clone()).await;
        Ok(Response::new(response.map_err(status)?))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Reply<TxnResponse> {
        let caller = Caller::of(request.metadata());
        let request = request.into_inner();
        let _after = OnDrop(|| self.invalidate_txn(&request));
        let response = self.upstream.txn(&caller, request.clone()).await.map_err(status)?;
        Ok(Response::new(response))
    }

    async fn compact(&self, request: Request<CompactionRequest>) -> Reply<CompactionResponse> {
        let caller = Caller::of(request.metadata());
        let request = request.into_inner();
        let _after = OnDrop(|| self.cache.clear());
        let response =
            caller.client(&self.upstream.client).compact(request).await.map_err(status)?;
        Ok(Response::new(response))
    }
}

/// Runs a function when it is dropped.
pub(crate) struct OnDrop<F: Fn()>(pub(crate) F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}
