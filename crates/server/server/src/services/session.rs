//! The common part of the lock and election services, which call KV, Lease and Watch on behalf of
//! their client (`docs/internals/spec/grpc.md`, section 10).
//!
//! A session is a lease. Each contender for a name puts the key `NAME/LEASE`, and the key with the
//! lowest create revision wins. Every other contender waits for the deletion of the key just before
//! its own, so a release wakes only one of them.

use std::{future::poll_fn, sync::Arc};

use api::{
    error::{Code, Error},
    etcdserverpb::{
        Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse,
        RequestOp, ResponseHeader, TxnRequest, TxnResponse,
        compare::{CompareResult, CompareTarget, TargetUnion},
        range_request::{SortOrder, SortTarget},
        request_op::Request as Op,
    },
    kv::KeyValue,
    mvccpb::{Event, event::EventType},
    range::{KeyRange, prefix_end},
};
use bytes::Bytes;
use member_runtime::{auth::Caller, common::Failure, handle::Handle, threads::Item};
use watch::{
    delivery::Delivery,
    large::Pieces,
    watcher::{Start, WatcherSpec},
};

use super::{
    Result, failure, kv, lease,
    watch::{Subscription, large},
};

/// The TTL of the lease that is granted if the client has none.
const LEASE_TTL_S: i64 = 60;

/// Makes calls on behalf of one client.
#[derive(Clone)]
pub(super) struct Session {
    pub(super) member: Handle,
    caller: Caller,
}

impl Session {
    pub(super) fn new(member: &Handle, caller: &Caller) -> Session {
        Session { member: member.clone(), caller: caller.clone() }
    }

    /// Returns the client's lease, or grants one that is not kept alive.
    pub(super) async fn lease(&self, given: i64) -> Result<i64> {
        if given != 0 {
            return Ok(given);
        }
        let grant = LeaseGrantRequest { ttl: LEASE_TTL_S, id: 0 };
        Ok(lease::grant(&self.member, &self.caller, grant).await.map_err(as_unknown)?.id)
    }

    pub(super) async fn txn(&self, txn: TxnRequest) -> Result<TxnResponse> {
        kv::txn(&self.member, &self.caller, txn).await.map_err(as_unknown)?.whole().await
    }

    pub(super) async fn range(&self, range: RangeRequest) -> Result<RangeResponse> {
        kv::range(&self.member, &self.caller, range).await.map_err(as_unknown)?.whole().await
    }

    pub(super) async fn delete(&self, key: Bytes) -> Result<Option<ResponseHeader>> {
        let delete = DeleteRangeRequest { key, ..Default::default() };
        let deleted =
            kv::delete_range(&self.member, &self.caller, delete).await.map_err(as_unknown)?;
        Ok(deleted.whole().await?.header)
    }

    /// Waits until all keys under `prefix` that were created at or before `until` are deleted.
    async fn wait_deletes(&self, prefix: &Bytes, until: i64) -> Result<()> {
        loop {
            let mut last = first_created(prefix);
            last.set_sort_order(SortOrder::Descend);
            last.max_create_revision = until;
            let response = self.range(last).await?;
            let Some(kv) = first(&response) else { return Ok(()) };
            let from = response.header.map_or(0, |header| header.revision);
            self.wait_delete(kv.key, from).await?;
        }
    }

    async fn wait_delete(&self, key: Bytes, from: i64) -> Result<()> {
        let mut watch = self.watch(KeyRange::Single(key), from).await?;
        loop {
            let (_, events) = watch.next().await?;
            if events.iter().any(|event| event.r#type == EventType::Delete as i32) {
                return Ok(());
            }
        }
    }

    /// Watches a range from the revision `from`.
    pub(super) async fn watch(&self, range: KeyRange, from: i64) -> Result<Events> {
        let auth = &self.member.auth;
        let permitted =
            auth.permitted(&self.caller, |permit| permit.auth.check_read(permit.who, &range));
        permitted.await.map_err(as_unknown)?;
        let spec = WatcherSpec {
            range,
            start: Start::At(from),
            prev_kv: false,
            filter_put: false,
            filter_delete: false,
            progress_notify: false,
            fragment: false,
        };
        let subscription = Subscription::open(&self.member);
        subscription.commands.create(0, spec);
        Ok(Events { subscription, large: None })
    }
}

/// As in etcd, the error of an inner call reaches the client with its text but with the code
/// Unknown. A stop keeps its code, which makes clients try another member.
fn as_unknown(error: Failure) -> Failure {
    if error.is(Error::Stopped) {
        return error;
    }
    failure(Code::Unknown, error.message().to_owned())
}

/// Returns the key of a session. A negative lease ID keeps its sign.
pub(super) fn session_key(prefix: &Bytes, lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let mut key = prefix.to_vec();
    key.extend_from_slice(format!("{sign}{:x}", lease.unsigned_abs()).as_bytes());
    key.into()
}

/// Returns the prefix of a name's keys.
pub(super) fn prefix_of(name: &Bytes) -> Bytes {
    let mut prefix = name.to_vec();
    prefix.push(b'/');
    prefix.into()
}

/// Returns a request for the oldest key under a prefix.
pub(super) fn first_created(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        limit: 1,
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..Default::default()
    }
}

pub(super) fn get(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..Default::default() }
}

/// Returns the first key-value of a response.
pub(super) fn first(response: &RangeResponse) -> Option<KeyValue> {
    let raw = response.kvs.first()?;
    Some(raw.decode().expect("stored key-values are valid"))
}

/// Returns a comparison that holds if the key was created at `revision`. A missing key has the
/// revision 0.
pub(super) fn created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Default::default()
    }
}

pub(super) fn put_op(key: &Bytes, value: Bytes, lease: i64) -> RequestOp {
    let put = PutRequest { key: key.clone(), value, lease, ..Default::default() };
    RequestOp { request: Some(Op::RequestPut(put)) }
}

pub(super) fn range_op(range: RangeRequest) -> RequestOp {
    RequestOp { request: Some(Op::RequestRange(range)) }
}

/// Returns a transaction that deletes a key, unless it was deleted since its creation at `created`.
pub(super) fn release(key: &Bytes, created: i64) -> TxnRequest {
    let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
    TxnRequest {
        compare: vec![created_at(key, created)],
        success: vec![RequestOp { request: Some(Op::RequestDeleteRange(delete)) }],
        failure: Vec::new(),
    }
}

/// A key that waits in the queue of a name. It is withdrawn if its request fails, times out or is cancelled.
pub(super) struct Contender {
    /// The session, until the wait is over.
    session: Option<Session>,
    prefix: Bytes,
    key: Bytes,
    created: i64,
}

impl Contender {
    /// Takes charge of `key`, which was created at the revision `created`.
    pub(super) fn new(session: &Session, prefix: Bytes, key: &Bytes, created: i64) -> Contender {
        Contender { session: Some(session.clone()), prefix, key: key.clone(), created }
    }

    /// Waits until all older keys are deleted, and returns the header of the read that then found the key.
    /// Returns `None` if the key has lost its place, even if it was created again.
    pub(super) async fn wait(mut self) -> Result<Option<ResponseHeader>> {
        let session = self.session.as_ref().expect("a contender waits only once");
        session.wait_deletes(&self.prefix, self.created - 1).await?;
        let own = session.range(get(&self.key)).await?;
        self.session = None;
        let has_place = first(&own).is_some_and(|own| own.create_revision == self.created);
        Ok(own.header.filter(|_| has_place))
    }

    /// Returns a transaction that deletes the key unless it is the oldest. All calls with one lease share
    /// the key, so another call, on any member, may have reported by then that the oldest key has won.
    fn withdrawal(&self) -> TxnRequest {
        let is_oldest = Compare {
            result: CompareResult::Greater as i32,
            range_end: prefix_end(&self.prefix),
            ..created_at(&self.prefix, self.created - 1)
        };
        let request = Some(Op::RequestTxn(release(&self.key, self.created)));
        TxnRequest {
            compare: vec![is_oldest],
            success: vec![],
            failure: vec![RequestOp { request }],
        }
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        let Some(session) = self.session.take() else { return };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let withdrawal = self.withdrawal();
        runtime.spawn(async move {
            if let Err(error) = session.txn(withdrawal).await {
                tracing::debug!(
                    error = error.message(),
                    "failed to delete the key of an abandoned lock or campaign; \
                    it will expire with its lease"
                );
            }
        });
    }
}

/// The events of one watcher that the member has created for a session.
pub(super) struct Events {
    subscription: Subscription,
    /// The rest of a large revision, with the revision of its header.
    large: Option<(i64, Pieces)>,
}

impl Events {
    /// Returns the next events, with the revision of their header.
    pub(super) async fn next(&mut self) -> Result<(i64, Arc<[Event]>)> {
        let lost = || failure(Code::Unknown, "lost watcher waiting for delete");
        let status = self.subscription.commands.member.status.clone();
        loop {
            if let Some((revision, pieces)) = self.large.take().filter(|(_, it)| !it.is_done()) {
                let (events, pieces) = large::read(&status, pieces, None).await?;
                self.large = Some((revision, pieces));
                return Ok((revision, events.into()));
            }
            let item = tokio::select! {
                item = poll_fn(|cx| self.subscription.poll_item(cx)) => item.ok_or_else(lost)?,
                () = status.progress.wait_stopping() => return Err(Error::Stopped.into()),
            };
            if let Item::Delivery(delivery) = &item {
                let metrics = &self.subscription.commands.member.observers().metrics;
                metrics.events_taken.inc_by(delivery.count() as u64);
            }
            match item {
                Item::Delivery(Delivery::Events { header_revision, events, .. }) => {
                    return Ok((header_revision, events));
                }
                Item::Delivery(Delivery::Large { events, .. }) => {
                    self.large = Some((events.header_revision, Pieces::new(&events)));
                }
                Item::Delivery(Delivery::Compacted { .. }) => {
                    return Err(as_unknown(Error::Compacted.into()));
                }
                Item::Corrupt => return Err(Error::Corrupt.into()),
                Item::Delivery(Delivery::Progress { .. }) | Item::Reply(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_named_as_etcd_names_them() {
        let prefix = prefix_of(&"name".into());
        assert_eq!(session_key(&prefix, 0x3916_a1fd_4ca0_db03), "name/3916a1fd4ca0db03");
        assert_eq!(session_key(&prefix, -5), "name/-5");
        assert_eq!(session_key(&prefix, i64::MIN), "name/-8000000000000000");
        assert_eq!(session_key(&prefix_of(&Bytes::new()), 1), "/1");
    }
}
