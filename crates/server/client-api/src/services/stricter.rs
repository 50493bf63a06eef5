//! Reports the calls that a member refuses although the etcd release that its cluster is migrating
//! from may have served them, so that `etcdctl doctor` can name their clients.
//!
//! Most of these refusals are security fixes, which etcd made in patch releases. A data directory
//! does not tell its patch release, so each rule applies to a whole minor release.

use std::net::SocketAddr;

use api::{
    error::Error,
    etcdserverpb::{RequestOp, TxnRequest, WatchCreateRequest, request_op::Request},
    method::Method,
    range::KeyRange,
    release::Capability::{self, UncheckedCallers, UncheckedInput, UncheckedMaintenance},
};
use apply::old_release;
use auth::Identity;
use member_runtime::{
    auth::Caller,
    calls::{self, CallKind, Connection, Ends, Limit, Record},
    common::{BadInput, RpcError},
    handle::Handle,
};

use Limit::{StricterInput, StricterLogin, StricterPermission, StricterToken};

/// The methods that have become stricter, each with the capability of the lenient releases, and the
/// refusals that those did not make.
const METHODS: &[(Method, Capability, &[Limit])] = &[
    (Method::MemberList, UncheckedCallers, &[StricterLogin, StricterToken]),
    (Method::Compact, UncheckedCallers, &[StricterLogin, StricterPermission]),
    (Method::LeaseGrant, UncheckedCallers, &[StricterLogin]),
    (Method::LeaseRevoke, UncheckedCallers, &[StricterLogin]),
    (Method::LeaseKeepAlive, UncheckedCallers, &[StricterLogin, StricterToken, StricterPermission]),
    (
        Method::LeaseTimeToLive,
        UncheckedCallers,
        &[StricterLogin, StricterToken, StricterPermission],
    ),
    (Method::LeaseLeases, UncheckedCallers, &[StricterLogin, StricterToken, StricterPermission]),
    (Method::Alarm, UncheckedCallers, &[StricterLogin, StricterPermission]),
    (Method::Status, UncheckedMaintenance, &[StricterLogin, StricterToken]),
    (Method::MoveLeader, UncheckedMaintenance, &[StricterLogin, StricterToken, StricterPermission]),
    (Method::Downgrade, UncheckedMaintenance, &[StricterLogin, StricterToken, StricterPermission]),
    (Method::Range, UncheckedInput, &[StricterInput]),
    (Method::Txn, UncheckedInput, &[StricterInput]),
    (Method::RoleGrantPermission, UncheckedInput, &[StricterInput]),
    (Method::UserAdd, UncheckedInput, &[StricterInput]),
    (Method::UserChangePassword, UncheckedInput, &[StricterInput]),
];

/// Returns the kind of refusal that an error's text stands for.
fn limit_of(error: &str) -> Option<Limit> {
    match Error::from_message(error) {
        Some(Error::UserEmpty) => Some(StricterLogin),
        Some(Error::InvalidAuthToken | Error::AuthOldRevision) => Some(StricterToken),
        Some(Error::PermissionDenied) => Some(StricterPermission),
        Some(Error::InvalidSortOption | Error::InvalidAuthManagement) => Some(StricterInput),
        _ => None,
    }
}

fn report(record: &Record, limit: Limit, error: &str) {
    let error = format!("{}: {error}", calls::short_method(&record.method));
    record.connection.report_refusal(record.client(), limit, &error);
}

/// Reports a call that has ended, if its method and its error suffice to tell.
pub(crate) fn check_call(member: &Handle, record: &Record, bad_input: Option<BadInput>) {
    let Some(error) = record.error() else { return };
    let limit = match bad_input {
        Some(BadInput::LongPassword) => Some(StricterInput),
        _ => limit_of(error),
    };
    let Some(limit) = limit else { return };

    let CallKind::Grpc(method) = record.kind else { return };
    let Some((_, leniency, limits)) = METHODS.iter().find(|row| row.0 == method) else {
        return;
    };
    if limits.contains(&limit) && old_release::has(member.shared(), *leniency) {
        report(record, limit, error);
    }
}

/// Reports a gRPC client that has connected to a peer URL, where etcd 3.5 also serves clients.
pub fn check_grpc_at_peer_url(member: &Handle, remote: Option<SocketAddr>) {
    if old_release::has(member.shared(), Capability::GrpcAtPeerUrls) {
        let connection = member.clients.connect(Ends { remote, local: None }, None);
        let error = "gRPC is not served at a peer URL";
        connection.report_refusal(&connection.anonymous, Limit::StricterUrl, error);
    }
}

/// The part of a transaction whose permissions a release with [`Capability::UncheckedTxnParts`]
/// checks. It overlooks nested transactions, and the leases and previous values of puts.
pub(super) struct CheckedPart(TxnRequest);

impl CheckedPart {
    /// Returns `None` if the old release checks all of the transaction, or if nothing is checked.
    pub(super) fn of(member: &Handle, txn: &TxnRequest) -> Option<Box<CheckedPart>> {
        let differs = txn.success.iter().chain(&txn.failure).any(Self::is_overlooked);
        if !differs
            || !old_release::has(member.shared(), Capability::UncheckedTxnParts)
            || !member.shared().auth().is_enabled()
        {
            return None;
        }

        Some(Box::new(CheckedPart(TxnRequest {
            compare: txn.compare.clone(),
            success: txn.success.iter().map(Self::without_overlooked).collect(),
            failure: txn.failure.iter().map(Self::without_overlooked).collect(),
        })))
    }

    fn is_overlooked(op: &RequestOp) -> bool {
        match &op.request {
            Some(Request::RequestPut(put)) => put.prev_kv || put.lease != 0,
            other => matches!(other, Some(Request::RequestTxn(_))),
        }
    }

    fn without_overlooked(op: &RequestOp) -> RequestOp {
        let mut request = match &op.request {
            Some(Request::RequestTxn(_)) => None,
            other => other.clone(),
        };
        if let Some(Request::RequestPut(put)) = &mut request {
            put.prev_kv = false;
            put.lease = 0;
        }
        RequestOp { request }
    }

    /// Reports the current call if only the other part of its transaction was refused.
    pub(super) async fn check(&self, member: &Handle, caller: &Caller, failure: &RpcError) {
        let Some(limit @ (StricterLogin | StricterPermission)) = limit_of(failure.message()) else {
            return;
        };
        if member.auth.permitted(caller, |permit| permit.txn(&self.0)).await.is_ok() {
            calls::note(|record| report(record, limit, failure.message()));
        }
    }
}

/// Reports a watcher that is about to be refused because of its negative start revision, or because
/// it has no end and its user may read only its first key.
pub(super) fn check_watcher(
    member: &Handle,
    connection: &Connection,
    who: Option<&Identity>,
    request: &WatchCreateRequest,
) {
    let range = KeyRange::new(request.key.clone(), request.range_end.clone());
    let is_negative = request.start_revision < 0;
    if !(is_negative || matches!(range, KeyRange::From(_)))
        || !old_release::has(member.shared(), Capability::UncheckedWatchers)
    {
        return;
    }
    let client = connection.client_of(who.map_or("", |who| &who.user));
    if is_negative {
        let error = "Watch/Watch: the start revision is negative";
        return connection.report_refusal(&client, StricterInput, error);
    }
    let Some(who) = who else { return };
    let auth = member.shared().auth();
    if auth.check_read(who, &range).is_err() && auth.check_read_key(who, &request.key).is_ok() {
        let error = format!("Watch/Watch: {}", Error::PermissionDenied.message());
        connection.report_refusal(&client, StricterPermission, &error);
    }
}
