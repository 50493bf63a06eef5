//! Sends clients to other members while this one is cut off from its leader
//! (`--redirect-clients`).
//!
//! A call or a stream ends with [`RpcError::REDIRECT`], after which etcd's Go client and ours try
//! their next endpoint, even for a write. A unary call is therefore refused only before its service
//! function has started. `member_core::redirect` recognizes clients that have nowhere else to go.
//!
//! Keep-alive streams are never redirected. The watch with which a client waits for a lock cannot
//! move with them, so it would get the lock without learning of that, and keep it.

mod watchers;

use std::{
    any::Any,
    hash::{BuildHasher as _, Hash, RandomState},
    sync::Arc,
    time::Duration,
};

use api::{
    error::Error,
    etcdserverpb::{MemberListRequest, RangeRequest, TxnRequest},
    method::Method,
};
use http::HeaderMap;
use member_core::redirect::{Attempt, Returns};
use member_runtime::{calls::Connection, common::RpcError, handle::Handle};
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;

use crate::http::grpc::requires_leader;

/// What a listener remembers of its refusals.
pub(crate) struct Redirects {
    member: Handle,
    returns: Mutex<Returns>,
    hasher: RandomState,
    began: Instant,
}

/// A call that its client would repeat on another member.
pub(crate) struct Redirect {
    shared: Arc<Redirects>,
    connection: Arc<Connection>,
    method: Method,
    timeout: Option<Duration>,
    pub(crate) requires_leader: bool,
    pub(crate) watchers: Mutex<watchers::Watchers>,
}

impl Redirects {
    pub(crate) fn new(member: &Handle) -> Arc<Redirects> {
        Arc::new(Redirects {
            member: member.clone(),
            returns: Mutex::default(),
            hasher: RandomState::new(),
            began: Instant::now(),
        })
    }

    /// Returns `None` for a call that is never redirected, such as a unary one on a healthy member.
    pub(crate) fn consider(
        self: &Arc<Self>,
        method: Method,
        headers: &HeaderMap,
        connection: &Arc<Connection>,
    ) -> Option<Arc<Redirect>> {
        let member = &self.member;
        let is_affected = match method {
            // The Go client logs in before it reopens a stream, which it cannot do on this member.
            Method::Watch => {
                !headers.contains_key("token") && !headers.contains_key("authorization")
            }
            _ => member.progress().is_cut_off() && may_need_leader(method),
        };
        // Other libraries do not send their version, and would report the refusal as an error.
        let is_candidate = is_affected
            && member.limits().redirects_clients
            && headers.contains_key("client-api-version")
            && !headers.contains_key("oxetcd-no-redirect")
            && !member.status.is_learner();

        is_candidate.then(|| {
            Arc::new(Redirect {
                shared: self.clone(),
                connection: connection.clone(),
                method,
                timeout: http_stack::grpc::deadline(headers),
                requires_leader: requires_leader(headers),
                watchers: Mutex::default(),
            })
        })
    }
}

impl Redirect {
    /// Refuses a unary call that would wait for the leader. If it stays, it is checked for the
    /// leader that it requires.
    pub(crate) fn check_call<M: Message + Any>(&self, request: &M) -> Result<(), RpcError> {
        if !is_local(request) {
            self.check_attempt(request)?;
        }
        if self.requires_leader && self.member().progress().lateness().is_leaderless {
            return Err(Error::NoLeader.into());
        }
        Ok(())
    }

    fn check_attempt(&self, request: &impl Message) -> Result<(), RpcError> {
        let attempt = Attempt {
            connection: self.connection.id,
            fingerprint: self.fingerprint(request.encode_to_vec()),
            timeout_us: self.timeout.map(|it| it.as_micros().try_into().unwrap_or(u64::MAX)),
        };
        let wait_ms = self.member().limits().request_timeout.as_millis() as u64;
        self.refuse_if(|returns, now_ms| returns.refuses_call(now_ms, attempt, wait_ms))
    }

    /// Refuses a new watch stream.
    pub(crate) fn check_stream(&self) -> Result<(), RpcError> {
        if !self.is_movable_watch() {
            return Ok(());
        }
        let stream = self.fingerprint(self.requires_leader);
        self.refuse_if(|returns, now_ms| returns.refuses_stream(now_ms, self.connection.id, stream))
    }

    /// Moves a watch stream that is about to be closed with `no leader`. No other open stream may
    /// move, because the other members may have compacted the revisions at which it would resume.
    pub(crate) fn check_watchers(&self) -> Result<(), RpcError> {
        if !self.is_movable_watch() || !self.watchers.lock().can_resume() {
            return Ok(());
        }
        self.refuse_if(|returns, now_ms| !returns.is_stranded(now_ms, self.connection.id))
    }

    fn is_movable_watch(&self) -> bool {
        let member = self.member();
        // A client gives up a stream that a learner rejects.
        self.method == Method::Watch
            && member.progress().is_cut_off()
            && !member.shared().membership().members().any(|it| it.is_learner)
            && !(self.requires_leader && self.is_quorum_gone())
    }

    /// Returns whether so many voters have stopped that no member can have a leader.
    fn is_quorum_gone(&self) -> bool {
        let member = self.member();
        let Some(transport) = member.status.network.transport() else { return false };
        let voters: Vec<_> = member.shared().membership().voters().map(|it| it.id).collect();
        let gone = voters.iter().filter(|id| transport.is_gone(**id)).count();
        2 * gone >= voters.len()
    }

    fn refuse_if(&self, rule: impl FnOnce(&mut Returns, u64) -> bool) -> Result<(), RpcError> {
        let member = self.member();
        if !rule(&mut self.shared.returns.lock(), self.now_ms()) {
            return Ok(());
        }
        member.observers().metrics.requests.redirects.inc();
        Err(RpcError::REDIRECT)
    }

    fn fingerprint(&self, contents: impl Hash) -> u64 {
        let sender = &self.connection.anonymous.name;
        self.shared.hasher.hash_one((sender, self.method.path(), contents))
    }

    fn now_ms(&self) -> u64 {
        self.shared.began.elapsed().as_millis() as u64
    }

    fn member(&self) -> &Handle {
        &self.shared.member
    }
}

/// Returns whether a unary method can wait for the leader, and any member can serve it. Maintenance
/// and membership changes are left out, so that an operator sees this member's own response.
fn may_need_leader(method: Method) -> bool {
    use Method::*;
    match method {
        Range | Put | DeleteRange | Txn | Compact | LeaseGrant | LeaseRevoke | LeaseTimeToLive
        | MemberList | AuthEnable | AuthDisable | AuthStatus | Authenticate | UserAdd | UserGet
        | UserList | UserDelete | UserChangePassword | UserGrantRole | UserRevokeRole | RoleAdd
        | RoleGet | RoleList | RoleDelete | RoleGrantPermission | RoleRevokePermission | Lock
        | Unlock | Campaign | Proclaim | Leader | Resign => true,
        LeaseLeases | MemberAdd | MemberRemove | MemberUpdate | MemberPromote | Alarm | Status
        | Defragment | Hash | HashKv | MoveLeader | Downgrade | HealthCheck | BackupStatus
        | TakeFullBackup | Inspect | SetAutopilot | FinalizeMigration | Top | Watchers
        | Writers | Quotas | SetQuota => false,
        // These are streams.
        RangeStream | Watch | LeaseKeepAlive | Snapshot | Observe | HealthWatch => false,
    }
}

/// Returns whether a request asks for the member's own state.
fn is_local(request: &dyn Any) -> bool {
    request.downcast_ref::<RangeRequest>().is_some_and(|range| range.serializable)
        || request.downcast_ref::<TxnRequest>().is_some_and(apply::txn::is_serializable)
        || request.downcast_ref::<MemberListRequest>().is_some_and(|list| !list.linearizable)
}
