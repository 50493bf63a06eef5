//! Makes calls to the cluster on behalf of a client. It applies the namespace and, with
//! `--experimental-serializable-ordering`, never returns an older revision than before.

use std::sync::atomic::{AtomicI64, Ordering};

use api::{
    error::Error as Etcd,
    etcdserverpb::{
        DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
        RangeResponse, ResponseHeader, TxnRequest, TxnResponse, WatchCreateRequest,
    },
};
use client::{client::Client, error::Error, watch::Watcher};
use tonic::{Code, Status};

use super::{caller::Caller, encoded::EncodedRange, namespace::Namespace};

/// How often each member may return a stale revision before a read fails.
const ROUNDS: usize = 5;

pub(crate) struct Upstream {
    pub(crate) client: Client,
    pub(crate) namespace: Namespace,
    /// The highest revision seen so far, or `None` if responses need not be ordered.
    newest: Option<AtomicI64>,
}

impl Upstream {
    pub(crate) fn new(client: Client, namespace: &str, ordering: bool) -> Upstream {
        let newest = ordering.then(AtomicI64::default);
        Upstream { client, namespace: Namespace::new(namespace), newest }
    }

    /// Records the revision of a response. Returns false if an earlier response was newer.
    fn observe(&self, header: Option<&ResponseHeader>) -> bool {
        let Some(newest) = &self.newest else { return true };
        let revision = header.map_or(0, |header| header.revision);
        newest.fetch_max(revision, Ordering::AcqRel) <= revision
    }

    /// An operation on the empty key would be one on the prefix itself.
    fn check_key(&self, key: &[u8]) -> Result<(), Error> {
        match key.is_empty() && self.namespace.is_set() {
            true => Err(known(Etcd::EmptyKey)),
            false => Ok(()),
        }
    }

    pub(crate) async fn range(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<RangeResponse, Error> {
        self.range_encoded(caller, request).await?.decode()
    }

    pub(crate) async fn range_encoded(
        &self,
        caller: &Caller,
        mut request: RangeRequest,
    ) -> Result<EncodedRange, Error> {
        self.check_key(&request.key)?;
        self.namespace.add_prefix(&mut request.key, &mut request.range_end);
        let client = caller.client(&self.client);
        for _ in 0..=ROUNDS * client.endpoints().len() {
            let response = EncodedRange::new(client.range_encoded(&request).await?)?;
            if self.observe(response.header.as_ref()) || !request.serializable {
                return self.strip_range(response);
            }
        }
        let text = "etcdclient: no cluster members have a revision higher than the previously received revision";
        Err(Error::Status { code: Code::Unknown, message: text.to_owned() })
    }

    fn strip_range(&self, response: EncodedRange) -> Result<EncodedRange, Error> {
        if !self.namespace.is_set() {
            return Ok(response);
        }
        let mut response = response.decode()?;
        self.namespace.strip_kvs(&mut response.kvs);
        Ok(EncodedRange::of(&response))
    }

    pub(crate) async fn put(
        &self,
        caller: &Caller,
        mut request: PutRequest,
    ) -> Result<PutResponse, Error> {
        self.check_key(&request.key)?;
        self.namespace.add_prefix(&mut request.key, &mut Default::default());
        let mut response = caller.client(&self.client).put(request).await?;
        self.observe(response.header.as_ref());
        self.namespace.strip_kvs(&mut response.prev_kv);
        Ok(response)
    }

    pub(crate) async fn delete_range(
        &self,
        caller: &Caller,
        mut request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Error> {
        self.check_key(&request.key)?;
        self.namespace.add_prefix(&mut request.key, &mut request.range_end);
        let mut response = caller.client(&self.client).delete_range(request).await?;
        self.observe(response.header.as_ref());
        self.namespace.strip_kvs(&mut response.prev_kvs);
        Ok(response)
    }

    pub(crate) async fn txn(
        &self,
        caller: &Caller,
        mut request: TxnRequest,
    ) -> Result<TxnResponse, Error> {
        self.namespace.prefix_txn(&mut request);
        let mut response = caller.client(&self.client).txn(request).await?;
        self.observe(response.header.as_ref());
        self.namespace.strip_txn(&mut response);
        Ok(response)
    }

    /// Starts a watch. Its events still have the namespace's prefix.
    pub(crate) async fn watch(&self, caller: &Caller, mut request: WatchCreateRequest) -> Watcher {
        self.namespace.add_prefix(&mut request.key, &mut request.range_end);
        caller.client(&self.client).watch(request).await
    }
}

/// The result of a call that the proxy serves.
pub(crate) type Reply<T> = Result<tonic::Response<T>, Status>;

/// Converts an error of etcd's table to a client error.
pub(crate) fn known(error: Etcd) -> Error {
    Error::from(Status::new(Code::from_i32(error.code() as i32), error.message()))
}

/// Converts the error of an upstream call to the status of the proxy's call.
pub(crate) fn status(error: Error) -> Status {
    Status::new(error.code(), error.message())
}
