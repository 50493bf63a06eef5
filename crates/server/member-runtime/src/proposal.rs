//! A request on its way through raft: encoded, handed to the node thread, and waited for.
//!
//! It is encoded as an `InternalRaftRequest`, without making one where that costs something. One has room for
//! every kind of request and is large to move about.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use api::{
    error::Error,
    etcdserverpb::{
        DeleteRangeRequest, InternalRaftRequest, PutRequest, RequestHeader, TxnRequest,
    },
    ids::{MemberId, Term},
};
use auth::Identity;
use backend::Window;
use bytes::Bytes;
use prometheus::IntGauge;
use prost::{Message, encoding::message};

use crate::{
    clock,
    failure::Failure,
    inbox::Inbox,
    member_status::MemberStatus,
    metrics::request_name,
    observers::Observers,
    request_id::RequestIds,
    slow,
    threads::NodeEvent,
    waiters::{Ended, Wait, Waiters},
};

/// The numbers of fields of `InternalRaftRequest`.
const PUT: u32 = 4;
const DELETE_RANGE: u32 = 5;
const TXN: u32 = 6;
const HEADER: u32 = 100;

/// A request for raft, without its header.
#[derive(Debug)]
pub enum Proposal {
    /// Sets a key.
    Put(PutRequest),
    /// Deletes keys.
    DeleteRange(DeleteRangeRequest),
    /// A transaction.
    Txn(TxnRequest),
    /// Anything else.
    Other(Box<InternalRaftRequest>),
}

impl From<InternalRaftRequest> for Proposal {
    fn from(request: InternalRaftRequest) -> Proposal {
        Proposal::Other(Box::new(request))
    }
}

impl Proposal {
    /// Whether it revokes a lease.
    pub(crate) fn revokes(&self) -> bool {
        matches!(self, Proposal::Other(request) if request.lease_revoke.is_some())
    }

    /// Encodes it with its header, unless that takes more than `bytes_max`.
    pub fn encode(self, header: RequestHeader, bytes_max: usize) -> Option<Vec<u8>> {
        match self {
            Proposal::Put(put) => encode(PUT, &put, &header, bytes_max),
            Proposal::DeleteRange(delete) => encode(DELETE_RANGE, &delete, &header, bytes_max),
            Proposal::Txn(txn) => encode(TXN, &txn, &header, bytes_max),
            Proposal::Other(mut request) => {
                request.header = Some(header);
                let size = request.encoded_len();
                (size <= bytes_max).then(|| request.encode_to_vec())
            }
        }
    }
}

fn encode(
    number: u32,
    request: &impl Message,
    header: &RequestHeader,
    bytes_max: usize,
) -> Option<Vec<u8>> {
    let size = message::encoded_len(number, request) + message::encoded_len(HEADER, header);
    if size > bytes_max {
        return None;
    }
    let mut data = Vec::with_capacity(size);
    message::encode(number, request, &mut data);
    message::encode(HEADER, header, &mut data);
    Some(data)
}

/// How often waits are looked at.
const EXPIRY: Duration = Duration::from_millis(100);

/// The outcome of a proposal: the answer of apply, or the reason why there is none.
pub type Outcome = Result<apply::Response, Failure>;

/// Counts and times a request of the v3 API while its caller waits.
struct Pending<'a> {
    gauge: &'a IntGauge,
    name: &'static str,
    began: Instant,
}

impl<'a> Pending<'a> {
    fn new(gauge: &'a IntGauge, name: &'static str) -> Pending<'a> {
        gauge.inc();
        Pending { gauge, name, began: Instant::now() }
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.gauge.dec();
    }
}

/// A request under way through raft.
pub(crate) struct Sent<'a> {
    wait: Wait<'a, Outcome>,
    began_ms: u64,
    had_leader: bool,
    pending: Option<Pending<'a>>,
}

/// The port that takes requests through raft.
pub struct Proposer {
    status: Arc<MemberStatus>,
    observers: Arc<Observers>,
    ids: RequestIds,
    waiters: Waiters<Outcome>,
    node: Inbox<NodeEvent>,
    /// Read for its size alone: proposals are refused while the store is far behind.
    window: Arc<Window>,
}

/// Ends the waits whose time is up, for ever.
pub async fn expire_waits(proposer: Arc<Proposer>) {
    let mut ticks = tokio::time::interval(EXPIRY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        proposer.waiters.expire(proposer.status.clock().now_ms());
    }
}

impl Proposer {
    /// A port with an empty inbox for the node thread.
    pub(crate) fn new(
        status: Arc<MemberStatus>,
        observers: Arc<Observers>,
        window: Arc<Window>,
    ) -> Proposer {
        let ids = RequestIds::new(status.member(), clock::unix_ms());
        let node = Inbox::new(status.limits().node_inbox_max);
        Proposer { status, observers, ids, waiters: Waiters::new(), node, window }
    }

    /// The state of the member that proposes.
    pub fn status(&self) -> &Arc<MemberStatus> {
        &self.status
    }

    /// The inbox of the node thread.
    pub(crate) fn node(&self) -> &Inbox<NodeEvent> {
        &self.node
    }

    /// The requests that wait for their outcome.
    pub(crate) fn waiters(&self) -> &Waiters<Outcome> {
        &self.waiters
    }

    /// Returns a number that no other request of the cluster has.
    pub fn next_id(&self) -> u64 {
        self.ids.next()
    }

    /// Takes a request through raft and returns what applying it answered
    /// (`docs/internals/spec/raft-server.md`, section 4): backpressure, size, propose, wait.
    pub fn propose(
        &self,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Outcome> + Send + '_ {
        // Not within the future: see `Proposal`.
        let proposal = Proposal::from(request);
        async move {
            self.check_pressure()?;
            self.propose_for(Identity::nobody(), proposal).await
        }
    }

    /// Proposes a request of `who`. The caller has checked the pressure.
    pub(crate) async fn propose_for(&self, who: Identity, proposal: Proposal) -> Outcome {
        let sent = self.send(who, proposal, None)?;
        self.outcome(sent).await
    }

    /// Proposes a request that only the leader of a term may propose.
    pub(crate) async fn propose_in(
        &self,
        who: Identity,
        proposal: Proposal,
        as_leader_of: Term,
    ) -> Outcome {
        let sent = self.send(who, proposal, Some(as_leader_of))?;
        self.outcome(sent).await
    }

    /// Registers a wait for the request `id`, for as long as a request may take.
    pub(crate) fn wait_for(&self, id: u64) -> Sent<'_> {
        let began_ms = self.status.clock().now_ms();
        let limit_ms = self.status.limits().request_timeout.as_millis() as u64;
        let had_leader = self.status.progress().leader() != MemberId(0);
        Sent {
            wait: self.waiters.register(id, began_ms + limit_ms),
            began_ms,
            had_leader,
            pending: None,
        }
    }

    /// Encodes and counts a request, and hands it to the node thread.
    fn send(
        &self,
        who: Identity,
        proposal: Proposal,
        as_leader_of: Option<Term>,
    ) -> Result<Sent<'_>, Failure> {
        let id = self.next_id();
        let header = RequestHeader { id, username: who.user, auth_revision: who.revision };
        let data = proposal.encode(header, self.status.limits().request_bytes_max);
        let data = Bytes::from(data.ok_or(Error::RequestTooLarge)?);
        // Counted before the push, and until this is dropped, by its client maybe.
        let pending =
            Pending::new(&self.observers.metrics().proposals_pending, request_name::of(&data));
        slow::asks(|| slow::Asked::Proposal(data.clone()));
        diagnostics::trace::event("Send raft proposal");
        Ok(Sent { pending: Some(pending), ..self.send_entry(id, data, as_leader_of)? })
    }

    /// Hands the encoded request `id` to the node thread, unless its inbox is full.
    pub(crate) fn send_entry(
        &self,
        id: u64,
        data: Bytes,
        as_leader_of: Option<Term>,
    ) -> Result<Sent<'_>, Failure> {
        let (sent, size) = (self.wait_for(id), data.len());
        self.status.progress().add_unsynced(size);
        if self.node.push(NodeEvent::Propose { id, data, as_leader_of }).is_err() {
            self.status.progress().remove_unsynced(size);
            return Err(Error::TooManyRequests.into());
        }
        Ok(sent)
    }

    /// Waits until a request is applied, its time is up or the member stops.
    pub(crate) async fn outcome(&self, mut sent: Sent<'_>) -> Outcome {
        let ended = sent.wait.result().await;
        if let Some(Pending { name, began, .. }) = &sent.pending {
            let answered = matches!(ended, Ended::Answered(_));
            self.observers.metrics().observe_request(name, answered, began.elapsed());
        }
        match ended {
            Ended::Answered(outcome) => {
                diagnostics::trace::event("Receive raft result");
                outcome
            }
            Ended::Dropped => Err(Error::Stopped.into()),
            Ended::Expired => {
                self.observers.metrics().proposals_failed.inc();
                let failure = self.timed_out(sent.began_ms, sent.had_leader);
                diagnostics::trace::failed(failure.message());
                Err(failure)
            }
        }
    }

    /// Refuses work while apply, the log or the storage thread is behind.
    pub(crate) fn check_pressure(&self) -> Result<(), Failure> {
        self.check_gap(self.status.limits().apply_gap_max)
    }

    /// Checks the pressure for one request. With the gate PriorityRequest, revocations pass for longer.
    pub(crate) fn check_pressure_on(&self, proposal: &Proposal) -> Result<(), Failure> {
        let goes_first = self.status.limits().priority_requests && proposal.revokes();
        let factor = if goes_first { 2 } else { 1 };
        self.check_gap(self.status.limits().apply_gap_max * factor)
    }

    fn check_gap(&self, apply_gap_max: u64) -> Result<(), Failure> {
        if self.status.progress().stopping() {
            return Err(Error::Stopped.into());
        }
        let behind =
            self.status.progress().committed().0.saturating_sub(self.status.progress().applied().0);
        let unflushed = self.window.pending_bytes() > self.status.limits().window_bytes_max;
        let unsynced = self.status.progress().unsynced() > self.status.limits().unsynced_bytes_max;
        if behind > apply_gap_max || unflushed || unsynced {
            return Err(Error::TooManyRequests.into());
        }
        Ok(())
    }

    /// The failure of a proposal whose time has passed (`docs/internals/spec/raft-server.md`, section 2). One
    /// that never met a leader has not been proposed at all.
    fn timed_out(&self, began_ms: u64, had_leader: bool) -> Failure {
        if !had_leader && self.status.progress().leader() == MemberId(0) {
            return Failure::DEADLINE;
        }
        let grace_ms = 2 * self.status.limits().election_timeout.as_millis() as u64;
        let since = self.status.progress().leader_since_ms();
        if since != 0 && began_ms < since && since - began_ms < grace_ms {
            return Error::TimeoutDueToLeaderFail.into();
        }
        if self.status.progress().leader() != MemberId(0) && self.status.was_cut_off_since(began_ms)
        {
            return Error::TimeoutDueToConnectionLost.into();
        }
        Error::Timeout.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposals_are_encoded_as_the_message_that_they_are() {
        let header = RequestHeader { id: 7 << 50, username: "who".into(), auth_revision: 3 };
        let put = PutRequest { key: "k".into(), value: "v".into(), lease: 5, ..Default::default() };
        let delete = DeleteRangeRequest { key: "k".into(), prev_kv: true, ..Default::default() };
        let txn = TxnRequest::default();
        let whole = InternalRaftRequest { header: Some(header.clone()), ..Default::default() };
        let pairs = [
            (Proposal::Put(put.clone()), InternalRaftRequest { put: Some(put), ..whole.clone() }),
            (
                Proposal::DeleteRange(delete.clone()),
                InternalRaftRequest { delete_range: Some(delete), ..whole.clone() },
            ),
            (Proposal::Txn(txn.clone()), InternalRaftRequest { txn: Some(txn), ..whole.clone() }),
            (Proposal::from(InternalRaftRequest::default()), whole),
        ];
        for (proposal, request) in pairs {
            let bytes = request.encode_to_vec();
            assert_eq!(proposal.encode(header.clone(), bytes.len()), Some(bytes));
        }
        let large = Proposal::Put(PutRequest { value: vec![0; 90].into(), ..Default::default() });
        assert_eq!(large.encode(header, 90), None);
    }
}
