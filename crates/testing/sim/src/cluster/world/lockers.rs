//! Clients that increment a counter under a lock, following etcd's lock recipe: a lease, a key with
//! that lease, and writes that are conditional on the key. Jepsen's report on etcd 3.4.3 describes
//! the failures without that condition.
//!
//! The checks are that a client's key exists at the moment when it acquires the lock, and that no
//! increment is lost.

use api::etcdserverpb::{
    Compare, InternalRaftRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
    RequestOp, TxnRequest, compare::TargetUnion, request_op::Request,
};
use apply::Response;
use bytes::Bytes;
use mutants::{Mutant, is_on};
use rand::RngExt;

use super::{Event, World, reads::Waiter};
use crate::{
    cluster::{
        client::{COUNT, Claim, LOCK, Locker, Step},
        history::{Call, Caller, Reply},
    },
    verdict::RunError,
};

impl World {
    pub(super) fn locker_acts(&mut self, client: usize, member: u64) -> Result<(), RunError> {
        let Some(locker) = &mut self.clients[client].locker else { return Ok(()) };
        if let Step::Grant = locker.step {
            self.next_lease += 1;
            locker.lease = self.next_lease;
        }
        let key = locker.key();
        let locker = locker.clone();
        let lease = locker.lease;
        let mut request = InternalRaftRequest::default();
        match locker.step {
            Step::Grant => {
                let ttl = self.rng.random_range(2..5);
                request.lease_grant = Some(LeaseGrantRequest { id: lease, ttl });
            }
            Step::Queue => {
                request.put = Some(PutRequest { key, lease, ..PutRequest::default() });
            }
            Step::Wait(created) => {
                let range = RangeRequest {
                    key: Bytes::from_static(LOCK),
                    range_end: api::range::prefix_end(LOCK),
                    max_create_revision: created - 1,
                    limit: 1,
                    keys_only: true,
                    ..RangeRequest::default()
                };
                return self.locker_reads(client, member, range);
            }
            Step::Check(_) => {
                let range = RangeRequest { key, ..RangeRequest::default() };
                return self.locker_reads(client, member, range);
            }
            Step::Read(_) => {
                let range =
                    RangeRequest { key: Bytes::from_static(COUNT), ..RangeRequest::default() };
                return self.locker_reads(client, member, range);
            }
            Step::Write(created, before) => {
                let value = (before + 1).to_string().into();
                let put =
                    PutRequest { key: Bytes::from_static(COUNT), value, ..PutRequest::default() };
                let guard = Compare {
                    target: 1,
                    key,
                    target_union: Some(TargetUnion::CreateRevision(created)),
                    ..Compare::default()
                };
                let guarded = !is_on(Mutant::LockNotFenced);
                request.txn = Some(TxnRequest {
                    compare: if guarded { vec![guard] } else { Vec::new() },
                    success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
                    failure: Vec::new(),
                });
            }
            Step::Revoke => request.lease_revoke = Some(LeaseRevokeRequest { id: lease }),
        }
        let operation = self.begin_change(client, member, request, Caller::default())?;
        if let Step::Write(_, before) = locker.step {
            self.history.claim(operation, Claim::Counted { before });
        }
        Ok(())
    }

    fn locker_reads(
        &mut self,
        client: usize,
        member: u64,
        range: RangeRequest,
    ) -> Result<(), RunError> {
        let operation = self.begin(client, Call::Read(range), Caller::default());
        self.await_round(member, Waiter::Read(operation))
    }

    /// Advances a locker after a response. It starts over after any unexpected response.
    pub(super) fn advance_locker(&mut self, client: usize, operation: usize, reply: &Reply) {
        let Some(locker) = self.clients[client].locker.clone() else { return };
        let key = locker.key();
        let mut claim = None;
        let mut acquire = |created| {
            claim = Some(Claim::Holds { key: key.clone(), created });
            Step::Read(created)
        };
        let step = match (&locker.step, reply) {
            (Step::Grant, Reply::Changed(response)) if response.is_ok() => Step::Queue,
            (Step::Queue, Reply::Changed(response)) => match &**response {
                Ok(Response::Put(put)) => {
                    Step::Wait(put.header.as_ref().map_or(0, |header| header.revision))
                }
                _ => Step::Grant,
            },
            (Step::Wait(created), Reply::Read { response: Ok(response), .. }) => {
                match (response.kvs.is_empty(), is_on(Mutant::LockNotChecked)) {
                    (false, _) => Step::Wait(*created),
                    (true, false) => Step::Check(*created),
                    (true, true) => acquire(*created),
                }
            }
            (Step::Check(created), Reply::Read { response: Ok(response), .. }) => {
                let own = response.kvs.first().and_then(|kv| kv.decode().ok());
                match own.is_some_and(|own| own.create_revision == *created) {
                    true => acquire(*created),
                    false => Step::Grant,
                }
            }
            (Step::Read(created), Reply::Read { response: Ok(response), .. }) => {
                let count = response.kvs.first().and_then(|kv| kv.decode().ok());
                let count = count.and_then(|kv| String::from_utf8(kv.value.to_vec()).ok());
                Step::Write(*created, count.and_then(|text| text.parse().ok()).unwrap_or(0))
            }
            (Step::Write(..), Reply::Changed(_)) => Step::Revoke,
            _ => Step::Grant,
        };
        let works = matches!(step, Step::Write(..));
        self.clients[client].locker = Some(Locker { step, ..locker });
        if let Some(claim) = claim {
            self.history.claim(operation, claim);
        }
        let pause = match works {
            true => self.rng.random_range(1_000..3_000_000),
            false => self.rng.random_range(1_000..100_000),
        };
        self.after(pause, Event::Client(client));
    }
}
