//! Checks the sender's permissions for a request (`docs/internals/spec/grpc.md`, section 9).
//!
//! A request is checked completely before any of it runs. That includes both branches of a
//! transaction and everything nested in them. Proposed requests are checked when they are applied.
//! Services use the same functions for requests that bypass Raft.

use std::collections::BTreeSet;

use api::{
    etcdserverpb::{
        DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
        request_op::Request,
    },
    ids::LeaseId,
    range::KeyRange,
};
use auth::{AuthStore, Error, Identity};
use lease::Lessor;
use parking_lot::Mutex;

/// Checks the requests of one sender.
pub struct Permit<'a> {
    pub auth: &'a AuthStore,
    /// The lessor, which knows the keys that a lease would delete.
    pub lessor: &'a Mutex<Lessor>,
    /// The sender.
    pub who: &'a Identity,
}

impl Permit<'_> {
    /// Checks a request that is being applied.
    pub(crate) fn check(&self, request: &InternalRaftRequest) -> Result<(), Error> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        if needs_admin(request) {
            return self.auth.check_admin(self.who);
        }
        if let Some(range) = &request.range {
            self.range(range)
        } else if let Some(put) = &request.put {
            self.put(put, true)
        } else if let Some(delete) = &request.delete_range {
            self.delete(delete)
        } else if let Some(txn) = &request.txn {
            self.txn(txn)
        } else if let Some(revoke) = &request.lease_revoke {
            self.write_lease(LeaseId(revoke.id))
        } else if let Some(get) = &request.auth_user_get {
            self.auth.check_see_user(self.who, &get.name)
        } else if let Some(get) = &request.auth_role_get {
            self.auth.check_see_role(self.who, &get.role)
        } else {
            Ok(())
        }
    }

    pub fn range(&self, request: &RangeRequest) -> Result<(), Error> {
        self.read(&request.key, &request.range_end)
    }

    /// Comparisons need read permission, and each operation needs its usual permissions.
    pub fn txn(&self, request: &TxnRequest) -> Result<(), Error> {
        self.nested_txn(request, &mut BTreeSet::new())
    }

    /// `leases` holds the leases whose keys have been checked, because many puts may name a large
    /// one.
    fn nested_txn(&self, request: &TxnRequest, leases: &mut BTreeSet<i64>) -> Result<(), Error> {
        for compare in &request.compare {
            self.read(&compare.key, &compare.range_end)?;
        }
        let mut ops = request.success.iter().chain(&request.failure);
        ops.try_for_each(|op| self.op(op, leases))
    }

    fn op(&self, op: &RequestOp, leases: &mut BTreeSet<i64>) -> Result<(), Error> {
        match &op.request {
            Some(Request::RequestRange(range)) => self.range(range),
            Some(Request::RequestPut(put)) => {
                self.put(put, put.lease != 0 && leases.insert(put.lease))
            }
            Some(Request::RequestDeleteRange(delete)) => self.delete(delete),
            Some(Request::RequestTxn(txn)) => self.nested_txn(txn, leases),
            None => Ok(()),
        }
    }

    /// Attaching a key to a lease needs write permission for all the lease's keys. `prev_kv` needs
    /// read permission.
    fn put(&self, request: &PutRequest, is_new_lease: bool) -> Result<(), Error> {
        self.auth.check_write_key(self.who, &request.key)?;
        if is_new_lease {
            self.write_lease(LeaseId(request.lease))?;
        }
        if request.prev_kv {
            self.auth.check_read_key(self.who, &request.key)?;
        }
        Ok(())
    }

    fn delete(&self, request: &DeleteRangeRequest) -> Result<(), Error> {
        let range = KeyRange::new(request.key.clone(), request.range_end.clone());
        self.auth.check_write(self.who, &range)?;
        if request.prev_kv {
            self.auth.check_read(self.who, &range)?;
        }
        Ok(())
    }

    fn read(&self, key: &bytes::Bytes, range_end: &bytes::Bytes) -> Result<(), Error> {
        self.auth.check_read(self.who, &KeyRange::new(key.clone(), range_end.clone()))
    }

    /// Revoking or renewing a lease needs write permission for each of its keys. A lease that has
    /// no keys or does not exist needs none.
    pub fn write_lease(&self, id: LeaseId) -> Result<(), Error> {
        self.each_key(id, |key| self.auth.check_write_key(self.who, key))
    }

    /// Listing a lease's keys needs read permission for each of them.
    pub fn read_lease(&self, id: LeaseId) -> Result<(), Error> {
        self.each_key(id, |key| self.auth.check_read_key(self.who, key))
    }

    /// Administrators always pass, even if their auth revision is outdated.
    fn each_key(
        &self,
        id: LeaseId,
        check: impl Fn(&[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if id == LeaseId(0) || self.auth.check_admin(self.who).is_ok() {
            return Ok(());
        }
        self.lessor.lock().each_key(id).try_for_each(check)
    }
}

/// Whether a request needs the root role. Requests that members propose themselves have no sender.
fn needs_admin(request: &InternalRaftRequest) -> bool {
    crate::auth::is_change(request)
        || request.auth_user_list.is_some()
        || request.auth_role_list.is_some()
}
