//! A reference model of the API: a small state machine that defines the correct response to every
//! request. The simulator and the fuzz targets compare the product with it.
//!
//! This module must not use the product's state crates (`mvcc`, `lease`, `watch`, `auth`, `apply`
//! and so on), because it is their independent reference: shared code would share their bugs. It
//! uses only the types of `api`.
//!
//! Start with [`Model::apply`]. The model favours simplicity over speed. It keeps every version of
//! every key, and a compaction only forbids reading the older ones. It has no members, Raft or
//! disks, and describes the cluster as a client sees it. The caller passes in the time, in
//! milliseconds.
//!
//! Source: `docs/internals/spec/grpc.md`, sections 4 (keys), 5 (watch), 6 (leases) and 9 (users and
//! roles).

mod alarm;
mod auth;
mod keyspace;
mod lease;
mod txn;
mod watch;

use api::{
    error::Error,
    etcdserverpb::{
        CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, InternalRaftRequest,
        LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, PutRequest, PutResponse,
        RangeRequest, RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
    },
};

pub use alarm::space_cost;
pub use auth::{Auth, Caller};
pub use keyspace::{Change, Keyspace};
pub use lease::Leases;
pub use watch::{Watched, expected_events};

#[derive(Clone, Debug, Default)]
pub struct Model {
    pub keys: Keyspace,
    pub leases: Leases,
    pub auth: Auth,
    no_space: alarm::NoSpace,
}

/// The expected response to a request. Headers contain only the revision.
#[derive(Clone, Debug, PartialEq)]
pub enum Expected {
    Range(RangeResponse),
    Put(PutResponse),
    DeleteRange(DeleteRangeResponse),
    Txn(TxnResponse),
    /// The revision after the compaction was accepted.
    Compaction(i64),
    LeaseGrant(LeaseGrantResponse),
    /// The revision after the revoke.
    LeaseRevoke(i64),
    /// The revision of the key space after a change of users, roles or permissions.
    AuthChange(i64),
    /// The model does not know the response.
    Nothing,
}

impl Model {
    /// Returns an empty model at revision 1.
    pub fn new() -> Model {
        Model::default()
    }

    /// Applies a request atomically at the time `now_ms`. After an error, nothing has changed.
    pub fn apply(&mut self, request: &InternalRaftRequest, now_ms: u64) -> Result<Expected, Error> {
        self.no_space.admit(request)?;
        self.auth.admit(&caller(request), request, &self.keys)?;
        if auth::is_change(request) {
            self.auth.change(request).map(|()| Expected::AuthChange(self.keys.revision))
        } else if let Some(range) = &request.range {
            self.range(range).map(Expected::Range)
        } else if let Some(put) = &request.put {
            self.put(put).map(Expected::Put)
        } else if let Some(delete) = &request.delete_range {
            Ok(Expected::DeleteRange(self.delete_range(delete)))
        } else if let Some(txn) = &request.txn {
            self.txn(txn).map(Expected::Txn)
        } else if let Some(compaction) = &request.compaction {
            self.compact(compaction).map(Expected::Compaction)
        } else if let Some(grant) = &request.lease_grant {
            self.lease_grant(grant, now_ms).map(Expected::LeaseGrant)
        } else if let Some(revoke) = &request.lease_revoke {
            self.lease_revoke(revoke).map(Expected::LeaseRevoke)
        } else {
            request.alarm.iter().for_each(|alarm| self.no_space.change(alarm));
            Ok(Expected::Nothing)
        }
    }

    /// Records the renewal of a lease, and returns whether the lease exists.
    pub fn renewed(&mut self, lease: i64, now_ms: u64) -> bool {
        self.leases.renewed(lease, now_ms)
    }

    /// Reads keys at the current revision or at a past one.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        self.keys.check_readable(request.revision)?;
        Ok(self.keys.range(request))
    }

    fn put(&mut self, request: &PutRequest) -> Result<PutResponse, Error> {
        self.check_put(request, &self.keys)?;
        let mut keys = self.begin();
        let response = keys.put(request);
        self.keys = keys.end();
        Ok(response)
    }

    /// Begins a transaction, which owns the key space until it ends.
    fn begin(&mut self) -> keyspace::Transaction {
        std::mem::take(&mut self.keys).begin()
    }

    /// Checks that the put's lease exists, and that the key exists if its value or lease is to be
    /// kept.
    fn check_put(&self, request: &PutRequest, keys: &Keyspace) -> Result<(), Error> {
        if request.lease != 0 && !self.leases.exists(request.lease) {
            return Err(Error::LeaseNotFound);
        }
        let keeps = request.ignore_value || request.ignore_lease;
        if keeps && keys.get(&request.key).is_none() {
            return Err(Error::KeyNotFound);
        }
        Ok(())
    }

    fn delete_range(&mut self, request: &DeleteRangeRequest) -> DeleteRangeResponse {
        let mut keys = self.begin();
        let response = keys.delete_range(request);
        self.keys = keys.end();
        response
    }

    fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse, Error> {
        let plan = txn::plan(request, &self.keys);
        txn::check(&plan, self)?;
        let mut keys = self.begin();
        let mut response = txn::run(&plan, &mut keys);
        response.header = header(keys.revision());
        self.keys = keys.end();
        Ok(response)
    }

    fn compact(&mut self, request: &CompactionRequest) -> Result<i64, Error> {
        self.keys.compact(request.revision)?;
        Ok(self.keys.revision)
    }

    fn lease_grant(
        &mut self,
        request: &LeaseGrantRequest,
        now_ms: u64,
    ) -> Result<LeaseGrantResponse, Error> {
        let ttl = self.leases.grant(request.id, request.ttl, now_ms)?;
        let header = header(self.keys.revision);
        Ok(LeaseGrantResponse { header, id: request.id, ttl, error: String::new() })
    }

    /// Removes a lease, and deletes its keys in order at one revision.
    fn lease_revoke(&mut self, request: &LeaseRevokeRequest) -> Result<i64, Error> {
        self.leases.revoke(request.id)?;
        let attached = self.keys.attached_to(request.id);
        let mut keys = self.begin();
        for key in attached {
            keys.delete_range(&DeleteRangeRequest { key, ..DeleteRangeRequest::default() });
        }
        self.keys = keys.end();
        Ok(self.keys.revision)
    }
}

/// Returns the identity in the header of a request.
fn caller(request: &InternalRaftRequest) -> Caller {
    let header = request.header.as_ref();
    header.map_or_else(Caller::default, |header| Caller {
        user: header.username.clone(),
        revision: header.auth_revision,
    })
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

#[cfg(test)]
mod tests;
