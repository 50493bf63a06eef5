//! Attributes the changes of a write to its sender, for the history of keys and for the audit log.

use std::{sync::Arc, time::Duration};

use api::{
    etcdserverpb::{ResponseHeader, TxnResponse, response_op::Response as OpResponse},
    event::Changes,
};
use apply::{Applied, Response};
use tonic::Code;

use super::{
    Audit,
    line::{Event, Line},
    subjects,
    writes::{Write, WriteKind},
};
use crate::{
    calls::{self, CallKind, Details},
    common::Proposal,
    telemetry::usage::Usage,
};

impl Audit {
    /// Registers the sender of the request `id`, which is about to be proposed. Outside of a call,
    /// the sender is this member.
    pub(crate) fn proposed(&self, id: u64, proposal: &Proposal) {
        let (kind, lease) = match proposal {
            Proposal::Put(_) => (WriteKind::Put, None),
            Proposal::DeleteRange(_) => (WriteKind::DeleteRange, None),
            Proposal::Txn(_) => (WriteKind::Txn, None),
            Proposal::Other(request) => match &request.lease_revoke {
                Some(revoke) => (WriteKind::Revocation, Some(revoke.id)),
                None => return,
            },
        };

        let is_awaited = self.log.get().is_some();
        let of_call = calls::note(|call| {
            if is_awaited {
                call.details_mut().pending.push(id);
            }
            let client = call.client().name.clone();
            let connection = &call.connection;
            let origin = connection.anonymous.name.clone();
            let remote = connection.ends.remote;
            Write { client, origin, remote, kind, lease, is_awaited }
        });

        let write = of_call.unwrap_or_else(|| {
            let client: Arc<str> = format!("member:{}", self.member).into();
            let kind = if kind == WriteKind::Revocation { WriteKind::Expiry } else { kind };
            Write { origin: client.clone(), client, remote: None, kind, lease, is_awaited: false }
        });
        self.writes.proposed(id, write);
    }

    /// Names the writer of the revision that an entry has created. The apply thread calls this.
    pub(crate) fn applied(&self, applied: &Applied, usage: &Usage) {
        let changes = applied.changes.as_ref();
        let unreported = self.writes.applied(applied.request_id, changes, |write, changes| {
            usage.wrote(&write.client, write.kind.name(), changes.revision);
        });
        if let Some((write, changes)) = unreported.zip(changes) {
            self.record_changes(&write, changes);
        }
    }

    /// Adds the result of a proposal to the record of the current call.
    pub(crate) fn responded(&self, response: &Response) {
        let revision = |header: Option<ResponseHeader>| header.map_or(0, |header| header.revision);
        self.note(|details| {
            let (header, deleted) = match response {
                Response::Put(it) => (it.header, 0),
                Response::DeleteRange(it) => (it.header, it.deleted),
                Response::Txn(it) => {
                    subjects::keep_taken(&mut details.keys, it);
                    details.succeeded = Some(it.succeeded);
                    (it.header, deleted_by(it))
                }
                Response::LeaseRevoke(it) => (it.header, 0),
                _ => return,
            };
            details.revision = revision(header);
            details.deleted += deleted;
            let released = details.pending.pop().and_then(|id| self.writes.release(id));
            // The response to a revocation does not list its keys.
            if let Some((_, changes)) = released.filter(|(write, _)| write.lease.is_some()) {
                subjects::of_changes(&changes, details);
            }
        });
    }

    /// Records the changes of a write that no call reports, if the filters select it.
    pub(super) fn record_changes(&self, write: &Write, changes: &Changes) {
        let is_expiry = write.kind == WriteKind::Expiry;
        let Some(log) = self.log.get().filter(|log| {
            log.filter.has_method(CallKind::Grpc(write.kind.method()), false)
                && log.filter.has_client(&write.client, &write.origin)
        }) else {
            return;
        };

        let mut details = Details { is_proposed: true, ..Details::default() };
        if !is_expiry {
            details.name("request", write.kind.name());
        }
        if let Some(lease) = write.lease {
            details.name("lease", format!("{lease:x}"));
        }
        subjects::of_changes(changes, &mut details);

        if log.filter.has_keys(&details.keys) {
            log.push(&Line {
                client: &write.client,
                remote: write.remote,
                event: if is_expiry { Event::Expiry } else { Event::Applied },
                method: if is_expiry { write.kind.name() } else { "Audit/Applied" },
                keys: &details.keys,
                details: &details,
                revision: changes.revision,
                code: Code::Ok,
                error: None,
                took: Duration::ZERO,
            });
        }
    }
}

/// Returns how many keys a transaction has deleted.
fn deleted_by(txn: &TxnResponse) -> i64 {
    let each = txn.responses.iter().map(|op| match &op.response {
        Some(OpResponse::ResponseDeleteRange(it)) => it.deleted,
        Some(OpResponse::ResponseTxn(it)) => deleted_by(it),
        _ => 0,
    });
    each.sum()
}
