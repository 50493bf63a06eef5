//! Connects the request path to the accounting of usage, the prefix quotas and the audit log.

use api::{
    etcdserverpb::{ResponseHeader, TxnResponse, response_op::Response as OpResponse},
    ids::LeaseId,
};
use apply::{Response, Shared};
use bytes::Bytes;

use crate::{
    audit::subjects::{self, key_use},
    calls::{self, Consumer, Record},
    failure::Failure,
    observers::Observers,
    proposal::Proposal,
    usage::Reserved,
};

impl Consumer for Observers {
    fn finished(&self, call: &Record) {
        self.usage().finished(call);
        self.audit().finished(call);
    }

    fn streamed(&self, call: &Record, bytes_in: u64, bytes_out: u64) {
        self.usage().streamed(call, bytes_in, bytes_out);
    }
}

impl Observers {
    /// Adds the keys, users or other things that a request names to its audit record.
    pub(crate) fn note_subjects(&self, proposal: &Proposal) {
        self.audit().note(|details| match proposal {
            Proposal::Put(put) => details.keys.push(key_use("put", &put.key, &Bytes::new())),
            Proposal::DeleteRange(it) => {
                details.keys.push(key_use("delete", &it.key, &it.range_end))
            }
            Proposal::Txn(txn) => subjects::of_txn(txn, None, &mut details.keys),
            Proposal::Other(request) => subjects::of_other(request, details),
        });
    }

    /// Notes what a request names. Rejects it if it would exceed a prefix quota, or if it must be
    /// audited and cannot be. Keep the result until the request has been applied.
    pub(crate) fn proposing(
        &self,
        shared: &Shared,
        proposal: &Proposal,
        permit: impl FnOnce(&[u8]) -> Result<(), Failure>,
    ) -> Result<Option<Box<Reserved<'_>>>, Failure> {
        self.note_subjects(proposal);
        self.audit().admit_proposal()?;
        let reserved = self.usage().admit(shared, proposal, permit)?;
        self.audit().note(|details| details.is_proposed = true);
        Ok(reserved)
    }

    /// Attributes the result of a proposal to the client of the current call.
    pub(crate) fn applied(&self, response: &Response) {
        let revision = |header: Option<ResponseHeader>| header.map_or(0, |header| header.revision);
        let (method, revision, (puts, deleted), succeeded) = match response {
            Response::Put(it) => ("KV/Put", revision(it.header), (1, 0), None),
            Response::DeleteRange(it) => {
                ("KV/DeleteRange", revision(it.header), (0, it.deleted), None)
            }
            Response::Txn(it) => ("KV/Txn", revision(it.header), changes(it), Some(it.succeeded)),
            Response::LeaseRevoke(it) => ("", revision(it.header), (0, 0), None),
            Response::LeaseGrant(it) => {
                calls::note(|call| self.usage().granted(call.client().name(), LeaseId(it.id)));
                return;
            }
            _ => return,
        };
        if puts + deleted > 0 {
            calls::note(|call| self.usage().wrote(call.client().name(), method, revision));
        }
        self.audit().note(|details| {
            (details.revision, details.succeeded) = (revision, succeeded);
            details.deleted += deleted;
        });
    }
}

/// Returns how many keys a transaction has put, and how many it has deleted.
fn changes(txn: &TxnResponse) -> (i64, i64) {
    let each = txn.responses.iter().map(|op| match &op.response {
        Some(OpResponse::ResponsePut(_)) => (1, 0),
        Some(OpResponse::ResponseDeleteRange(it)) => (0, it.deleted),
        Some(OpResponse::ResponseTxn(it)) => changes(it),
        Some(OpResponse::ResponseRange(_)) | None => (0, 0),
    });
    each.fold((0, 0), |sum, more| (sum.0 + more.0, sum.1 + more.1))
}
