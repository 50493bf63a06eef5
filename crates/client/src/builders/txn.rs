//! Transactions and their conditions.

use api::etcdserverpb::{
    self, RequestOp, ResponseOp, TxnRequest, TxnResponse,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
    response_op::Response,
};
use bytes::Bytes;

use super::{
    Delete, DeleteResult, Get, List, ListResult, Put, PutResult, Target, bytes, malformed, revision,
};
use crate::error::Error;

/// An atomic transaction, from [`Kv::txn`](super::Kv::txn). If all its conditions hold, the server
/// runs the `then` operations, and otherwise the `otherwise` operations.
///
/// ```no_run
/// # async fn example(kv: client::Kv) -> Result<(), client::Error> {
/// use client::Compare;
///
/// let swap = kv.txn().when(Compare::value("color").equals("red")).then(kv.put("color", "green"));
/// if !swap.await?.succeeded {
///     println!("the color was not red");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a request is not sent until it is awaited"]
pub struct Txn {
    target: Target,
    request: TxnRequest,
}

impl Txn {
    pub(super) fn new(target: Target) -> Txn {
        Txn { target, request: TxnRequest::default() }
    }

    /// Adds a condition, which [`Compare`] builds.
    pub fn when(mut self, condition: Condition) -> Txn {
        self.request.compare.push(condition);
        self
    }

    /// Adds a read, put, deletion or nested transaction that runs if all conditions hold.
    pub fn then(mut self, operation: impl Into<RequestOp>) -> Txn {
        self.request.success.push(operation.into());
        self
    }

    /// Adds an operation that runs if any condition does not hold.
    pub fn otherwise(mut self, operation: impl Into<RequestOp>) -> Txn {
        self.request.failure.push(operation.into());
        self
    }

    async fn send(self) -> Result<TxnResult, Error> {
        self.target.client().txn(self.request).await?.try_into()
    }
}

awaitable!(Txn -> TxnResult);

impl From<Txn> for TxnRequest {
    fn from(txn: Txn) -> TxnRequest {
        txn.request
    }
}

macro_rules! operations {
    ($($builder:ident => $variant:ident),*) => {$(
        impl From<$builder> for RequestOp {
            fn from(builder: $builder) -> RequestOp {
                RequestOp { request: Some(Request::$variant(builder.into())) }
            }
        }
    )*};
}

operations! {
    Get => RequestRange, List => RequestRange, Put => RequestPut, Delete => RequestDeleteRange,
    Txn => RequestTxn
}

/// A condition of a transaction.
pub type Condition = etcdserverpb::Compare;

/// Builds a [`Condition`] on one property of a key, as in `Compare::version("key").greater(3)`.
///
/// A key that does not exist has 0 as its version, revisions and lease. Every comparison with its
/// value is false.
#[derive(Clone, Debug)]
#[must_use = "a comparison needs an operator"]
pub struct Compare<T> {
    key: Bytes,
    target: CompareTarget,
    operand: fn(T) -> TargetUnion,
}

impl Compare<i64> {
    /// Holds if the key exists.
    pub fn exists(key: impl AsRef<[u8]>) -> Condition {
        Compare::create_revision(key).greater(0)
    }

    /// Holds if the key does not exist.
    pub fn missing(key: impl AsRef<[u8]>) -> Condition {
        Compare::create_revision(key).equals(0)
    }

    /// Compares the number of puts since the key was created.
    pub fn version(key: impl AsRef<[u8]>) -> Self {
        Compare { key: bytes(key), target: CompareTarget::Version, operand: TargetUnion::Version }
    }

    /// Compares the revision at which the key was created.
    pub fn create_revision(key: impl AsRef<[u8]>) -> Self {
        let operand = TargetUnion::CreateRevision;
        Compare { key: bytes(key), target: CompareTarget::Create, operand }
    }

    /// Compares the revision at which the key was last modified.
    pub fn mod_revision(key: impl AsRef<[u8]>) -> Self {
        Compare { key: bytes(key), target: CompareTarget::Mod, operand: TargetUnion::ModRevision }
    }

    /// Compares the ID of the key's lease.
    pub fn lease(key: impl AsRef<[u8]>) -> Self {
        Compare { key: bytes(key), target: CompareTarget::Lease, operand: TargetUnion::Lease }
    }
}

impl<T: AsRef<[u8]>> Compare<T> {
    /// Compares the key's value, byte by byte.
    pub fn value(key: impl AsRef<[u8]>) -> Self {
        let operand = |value: T| TargetUnion::Value(bytes(value));
        Compare { key: bytes(key), target: CompareTarget::Value, operand }
    }
}

impl<T> Compare<T> {
    /// Holds if the property equals `operand`.
    pub fn equals(self, operand: T) -> Condition {
        self.finish(CompareResult::Equal, operand)
    }

    /// Holds if the property differs from `operand`.
    pub fn not_equals(self, operand: T) -> Condition {
        self.finish(CompareResult::NotEqual, operand)
    }

    /// Holds if the property is greater than `operand`.
    pub fn greater(self, operand: T) -> Condition {
        self.finish(CompareResult::Greater, operand)
    }

    /// Holds if the property is less than `operand`.
    pub fn less(self, operand: T) -> Condition {
        self.finish(CompareResult::Less, operand)
    }

    fn finish(self, result: CompareResult, operand: T) -> Condition {
        Condition {
            result: result.into(),
            target: self.target.into(),
            key: self.key,
            range_end: Bytes::new(),
            target_union: Some((self.operand)(operand)),
        }
    }
}

/// The result of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TxnResult {
    /// Whether all conditions held.
    pub succeeded: bool,
    /// The revision of the key space after the transaction.
    pub revision: i64,
    /// The results of the operations that ran, in order.
    pub results: Vec<OpResult>,
}

/// The result of one operation in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// The result of a read of one or many keys.
    Get(ListResult),
    /// The result of a put.
    Put(PutResult),
    /// The result of a deletion.
    Delete(DeleteResult),
    /// The result of a nested transaction.
    Txn(TxnResult),
}

impl TryFrom<TxnResponse> for TxnResult {
    type Error = Error;

    fn try_from(response: TxnResponse) -> Result<TxnResult, Error> {
        let TxnResponse { header, succeeded, responses } = response;
        let results = responses.into_iter().map(op_result).collect::<Result<_, _>>()?;
        Ok(TxnResult { succeeded, revision: revision(header), results })
    }
}

fn op_result(operation: ResponseOp) -> Result<OpResult, Error> {
    match operation.response.ok_or_else(|| malformed("transaction response"))? {
        Response::ResponseRange(range) => range.try_into().map(OpResult::Get),
        Response::ResponsePut(put) => put.try_into().map(OpResult::Put),
        Response::ResponseDeleteRange(delete) => delete.try_into().map(OpResult::Delete),
        Response::ResponseTxn(txn) => txn.try_into().map(OpResult::Txn),
    }
}
