//! Connects the request path to the accounting of usage and the audit log.

use api::ids::LeaseId;
use apply::Response;

use super::{
    audit::subjects::{self, key_use},
    observers::Observers,
};
use crate::admission::{
    Proposal,
    calls::{self, Consumer, Record},
};

impl Consumer for Observers {
    fn finished(&self, call: &Record) {
        self.usage.finished(call);
        self.audit.finished(call);
    }

    fn streamed(&self, call: &Record, bytes_in: u64, bytes_out: u64) {
        self.usage.streamed(call, bytes_in, bytes_out);
    }
}

impl Observers {
    /// Adds the keys, users or other things that a request names to its audit record.
    pub(crate) fn note_subjects(&self, proposal: &Proposal) {
        self.audit.note(|details| match proposal {
            Proposal::Put(put) => details.keys.push(subjects::of_put(put)),
            Proposal::DeleteRange(it) => {
                details.keys.push(key_use("delete", &it.key, &it.range_end))
            }
            Proposal::Txn(txn) => subjects::of_txn(txn, &[], &mut details.keys),
            Proposal::Other(request) => subjects::of_other(request, details),
        });
    }

    /// Attributes the result of a proposal to the client of the current call.
    pub(crate) fn applied(&self, response: &Response) {
        if let Response::LeaseGrant(it) = response {
            calls::note(|call| self.usage.granted(&call.client().name, LeaseId(it.id)));
        }
        self.audit.responded(response);
    }
}
