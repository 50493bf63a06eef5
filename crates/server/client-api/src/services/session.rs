//! The common part of the lock and election services, which call KV, Lease and Watch on behalf of
//! their client (`docs/internals/spec/grpc.md`, section 10).
//!
//! A session is a lease. Each contender for a name puts the key `NAME/LEASE`, and the key with the
//! lowest create revision wins. Every other contender waits for the deletion of the key just before
//! its own, so a release wakes only one of them.

mod withdrawal;

use std::{future::poll_fn, sync::Arc};

use api::{
    error::{Code, Error},
    etcdserverpb::{
        Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse,
        RequestOp, ResponseHeader, TxnRequest, TxnResponse,
        compare::{CompareResult, CompareTarget, TargetUnion},
        range_request::{SortOrder, SortTarget},
        request_op::Request as Op,
        response_op::Response as OpResponse,
    },
    kv::KeyValue,
    mvccpb::{Event, event::EventType},
    range::{KeyRange, prefix_end},
};
use apply::Permit;
use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _, Shared};
use member_runtime::{
    auth::Caller, common::RpcError, handle::Handle, proposals::Receipt, reads::Pages,
    watchers::Item,
};
use tokio::time::timeout;
use watch::{
    delivery::Delivery,
    watcher::{Start, WatcherSpec},
};

use self::withdrawal::Withdrawal;
use super::{Result, kv, lease, watch::Subscription};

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

    /// Returns a session of the same user that outlasts the token. It may be used only after a
    /// request of `self` has succeeded, because only that shows that a JWT was not outdated.
    pub(super) async fn lasting(&self) -> Result<Session> {
        Ok(match self.member.auth.identify(&self.caller).await.map_err(as_unknown)? {
            Some(who) => Session::new(&self.member, &self.caller.acting_as(&who.user)),
            None => self.clone(),
        })
    }

    /// Returns the hash of the user's current password, unless a certificate names the user.
    pub(super) async fn password(&self) -> Result<Option<Bytes>> {
        let who = self.member.auth.identify(&self.caller).await.map_err(as_unknown)?;
        let who = who.filter(|_| self.member.auth.certified_user(&self.caller).is_none());
        let auth = self.member.shared().auth();
        Ok(who.and_then(|who| auth.user(&who.user).map(|user| user.password_hash())))
    }

    /// Makes a request. A lasting session repeats it if a change to users or roles overtook it, in
    /// which case it had no effect.
    async fn request<T, F: Future<Output = Result<T>>>(&self, send: impl Fn() -> F) -> Result<T> {
        loop {
            match send().await {
                Err(error) if error.is(Error::AuthOldRevision) && self.caller.is_established() => {}
                result => return result,
            }
        }
    }

    pub(super) async fn check(
        &self,
        rule: impl Fn(&Permit<'_>) -> Result<(), auth::Error>,
    ) -> Result<()> {
        let permitted = self.request(|| self.member.auth.permitted(&self.caller, &rule)).await;
        permitted.map(drop).map_err(as_unknown)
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
        let reply = self.request(|| kv::txn(&self.member, &self.caller, txn.clone())).await;
        reply.map_err(as_unknown)?.whole().await
    }

    pub(super) async fn range(&self, range: RangeRequest) -> Result<RangeResponse> {
        let reply = self.request(|| kv::range(&self.member, &self.caller, range.clone())).await;
        reply.map_err(as_unknown)?.whole().await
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
            if events.iter().any(is_deletion) {
                return Ok(());
            }
        }
    }

    /// Watches a range from the revision `from`.
    pub(super) async fn watch(&self, range: KeyRange, from: i64) -> Result<Events> {
        self.check(|permit| permit.auth.check_read(permit.who, &range)).await?;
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
fn as_unknown(error: RpcError) -> RpcError {
    if error.is(Error::Stopped) {
        return error;
    }
    error.with_code(Code::Unknown)
}

fn is_deletion(event: &Event) -> bool {
    event.r#type == EventType::Delete as i32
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

fn get(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..Default::default() }
}

/// Returns the first key-value of a response.
fn first(response: &RangeResponse) -> Option<KeyValue> {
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

/// Returns a put that changes only the revision and the version of a key.
fn touch_op(key: &Bytes) -> RequestOp {
    let put = PutRequest {
        key: key.clone(),
        ignore_value: true,
        ignore_lease: true,
        ..Default::default()
    };
    RequestOp { request: Some(Op::RequestPut(put)) }
}

fn range_op(range: RangeRequest) -> RequestOp {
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

/// The state of a key after a call has written it.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) header: Option<ResponseHeader>,
    pub(super) created: i64,
    written: i64,
    version: i64,
    is_oldest: bool,
}

impl Place {
    /// Reads the response to the first write of a [`Contender`].
    fn of(TxnResponse { header, responses, .. }: TxnResponse) -> Place {
        let [own, oldest] = [1, 2].map(|at| match &responses[at].response {
            Some(OpResponse::ResponseRange(range)) => first(range).expect("the key was just put"),
            other => unreachable!("a range resulted in {other:?}"),
        });
        let created = own.create_revision;
        let written = own.mod_revision;
        let is_oldest = oldest.create_revision == created;
        Place { header, created, written, version: own.version, is_oldest }
    }
}

/// The first write of a call's key. It outlives a cancelled call, because it may be applied anyway.
type Entry = Shared<BoxFuture<'static, Result<Place>>>;

/// How a wait for a name has ended.
enum Turn {
    /// Has the header of the request that found the key to be the oldest.
    Won(Place, Option<ResponseHeader>),
    /// The key was deleted, or its lease has ended.
    Lost,
    /// Another call with the same lease has written the key, and may then have withdrawn it.
    Withdrawn,
}

/// Writes a key and waits until all older ones under `prefix` are deleted. Returns `None` if the
/// key is deleted meanwhile, unless another call may have withdrawn it, in which case this one
/// joins the queue again. Without a `value`, a new key is empty and an existing one keeps its
/// value.
pub(super) async fn contend(
    mut session: Session,
    prefix: &Bytes,
    key: &Bytes,
    lease: i64,
    value: Option<Bytes>,
) -> Result<Option<(Place, Option<ResponseHeader>)>> {
    let mut is_repeated = false;
    loop {
        let contender = Contender::new(session, prefix.clone(), key, lease, value.clone()).await?;
        session = contender.session.clone();
        match contender.win().await {
            Ok(Turn::Won(place, header)) => return Ok(Some((place, header))),
            Ok(Turn::Lost) => return Ok(None),
            Ok(Turn::Withdrawn) => is_repeated = true,
            Err(error) if is_repeated && error.message() == Error::LeaseNotFound.message() => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        }
    }
}

/// One call's claim to a name. Its key is withdrawn if the call fails, times out or is cancelled.
///
/// All calls with one lease share the key, and none may delete it once another, on any member, has
/// reported success. So every call writes the key, and only the last writer may withdraw it. A call
/// that finds the key already the oldest does so only if all earlier writers are known to have
/// failed, and a winner that is not the last writer writes it again.
struct Contender {
    /// The [lasting](Session::lasting) session, for everything that follows `entry`.
    session: Session,
    prefix: Bytes,
    key: Bytes,
    entry: Entry,
    /// `None` once the call has ended.
    withdrawal: Option<Withdrawal>,
}

impl Contender {
    async fn new(
        writer: Session,
        prefix: Bytes,
        key: &Bytes,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Contender> {
        let delay = writer.member.progress().delay_stop();
        if writer.member.progress().stopping() {
            return Err(Error::Stopped.into());
        }
        let session = writer.lasting().await?;

        let put = |value| put_op(key, value, lease);
        let reads = [range_op(get(key)), range_op(first_created(&prefix))];
        let and_read = |write| [write].into_iter().chain(reads.clone()).collect();
        let txn = TxnRequest {
            compare: vec![created_at(key, 0)],
            success: and_read(put(value.clone().unwrap_or_default())),
            failure: and_read(value.map_or_else(|| touch_op(key), put)),
        };

        let receipt = Receipt::default();
        let entry = receipt.cover(async move {
            let reply = writer.request(|| kv::txn(&writer.member, &writer.caller, txn.clone()));
            reply.await?.whole().await.map(Place::of)
        });
        let entry = entry.boxed().shared();

        let key = key.clone();
        let withdrawal = Some(Withdrawal {
            session: session.clone(),
            prefix: prefix.clone(),
            key: key.clone(),
            entry: entry.clone(),
            has_waited: false,
            receipt,
            ticket: session.member.contenders.enter(&key),
            _delay: delay,
        });
        Ok(Contender { session, prefix, key, entry, withdrawal })
    }

    /// Writes the key and waits until all older ones are deleted. A key that was created again has
    /// lost its place.
    async fn win(mut self) -> Result<Turn> {
        let place = self.entry.clone().await.map_err(as_unknown)?;
        self.withdrawal.iter_mut().for_each(|withdrawal| withdrawal.has_waited = true);
        let result = self.wait_for_turn(place).await;

        // The error follows the deletion, so that the client finds no key, and so that a retry
        // through a member that runs etcd does not adopt a key that is about to be deleted.
        let withdrawal = self.withdrawal.take();
        if let Some(withdrawal) = withdrawal.filter(|_| result.is_err()) {
            let limit = self.session.member.limits().request_timeout;
            let _continues = timeout(limit, withdrawal.start()).await;
        }
        result
    }

    async fn wait_for_turn(&self, place: Place) -> Result<Turn> {
        if place.is_oldest {
            return Ok(Turn::Won(place, place.header));
        }

        self.session.wait_deletes(&self.prefix, place.created - 1).await?;
        let own = self.session.range(get(&self.key)).await?;
        // A user who could not release the name must not get it.
        self.session.check(|permit| permit.auth.check_write_key(permit.who, &self.key)).await?;
        if first(&own).is_some_and(|own| own.mod_revision == place.written) {
            return Ok(Turn::Won(place, own.header));
        }

        let compare = vec![created_at(&self.key, place.created)];
        let touch = TxnRequest { compare, success: vec![touch_op(&self.key)], failure: Vec::new() };
        let touched = self.session.txn(touch).await?;
        if touched.succeeded {
            return Ok(Turn::Won(place, touched.header));
        }
        self.find_loss(place).await
    }

    /// Finds out why the key is gone. Only its last writer withdraws it, so that has not happened
    /// if the first change after `place` is the deletion.
    async fn find_loss(&self, place: Place) -> Result<Turn> {
        let key = KeyRange::Single(self.key.clone());
        let mut changes = self.session.watch(key, place.written + 1).await?;
        match changes.next().await {
            Ok((_, events)) if events.first().is_some_and(is_deletion) => Ok(Turn::Lost),
            Err(error) if error.message() != Error::Compacted.message() => Err(error),
            _ => Ok(Turn::Withdrawn),
        }
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        if let Some(withdrawal) = self.withdrawal.take() {
            withdrawal.start();
        }
    }
}

type EventPages = Pages<(Vec<Event>, bool)>;

/// The events of one watcher that the member has created for a session.
pub(super) struct Events {
    subscription: Subscription,
    /// The rest of a large revision, with the revision of its header.
    large: Option<(i64, EventPages)>,
}

impl Events {
    /// Returns the next events, with the revision of their header.
    pub(super) async fn next(&mut self) -> Result<(i64, Arc<[Event]>)> {
        let status = self.subscription.commands.member.status.clone();

        loop {
            if let Some((revision, mut pages)) = self.large.take() {
                let (events, is_last) = pages.next().await.map_err(as_unknown)?;
                self.large = (!is_last).then_some((revision, pages));
                return Ok((revision, events.into()));
            }

            let item = tokio::select! {
                item = poll_fn(|cx| self.subscription.poll_item(cx)) => item,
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
                    let pages =
                        self.subscription.commands.member.lists.events(&status, None, &events);
                    self.large = Some((events.header_revision, pages));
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
