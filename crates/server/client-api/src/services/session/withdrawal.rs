//! Deletes the key of a Lock or Campaign call that has failed or was cancelled.
//!
//! The deletion compares the revision at which this call wrote the key. A repeated call writes the
//! key again, so the two may be applied in either order, and the deletion may be repeated until it
//! succeeds.
//!
//! A member that runs etcd adopts the key without writing it. Unless no member can have run etcd
//! since the call began, the key is therefore deleted only where etcd deletes it too, after a wait,
//! and only while an older key shows that no retry has won with it.

use std::time::Duration;

use api::{
    error::Error,
    etcdserverpb::{
        Compare, RangeRequest, RequestOp, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request as Op,
    },
    range::prefix_end,
};
use bytes::Bytes;
use member_runtime::{
    auth::Caller,
    common::RpcError,
    peers::contenders::{Ticket, Write},
    proposals::Receipt,
    status::StopDelay,
};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep},
};

use super::{Entry, Place, Session, created_at, first, get, release};
use crate::services::{Result, kv};

/// A write that no key has had, so that deleting it changes nothing.
const NOWHERE: Write = Write { created: -1, written: -1, version: -1 };

/// The errors of a write that may still be applied.
const TIMEOUTS: [Error; 3] =
    [Error::Timeout, Error::TimeoutDueToLeaderFail, Error::TimeoutDueToConnectionLost];

/// The errors of a user who may no longer delete the key. A call that began while authentication
/// was disabled has no user, or an unchecked token.
const REFUSALS: [Error; 4] =
    [Error::PermissionDenied, Error::UserEmpty, Error::InvalidAuthToken, Error::AuthOldRevision];

pub(super) struct Withdrawal {
    pub(super) session: Session,
    pub(super) prefix: Bytes,
    pub(super) key: Bytes,
    pub(super) entry: Entry,
    /// Whether the call has seen the result of `entry`.
    pub(super) has_waited: bool,
    /// Has the result of `entry`, if that is applied after it has timed out.
    pub(super) receipt: Receipt,
    pub(super) ticket: Ticket,
    pub(super) _delay: StopDelay,
}

impl Withdrawal {
    pub(super) fn start(self) -> JoinHandle<()> {
        let tasks = self.session.member.tasks().clone();
        tasks.spawn(executor::guard_task(async move {
            if let Err(error) = self.run().await {
                tracing::debug!(
                    error = error.message(),
                    "failed to delete the key of an abandoned lock or campaign; \
                    it will expire with its lease"
                );
            }
        }))
    }

    async fn run(&self) -> Result<()> {
        let member = &self.session.member;
        let (place, is_in_time) = match self.entry.clone().await {
            Ok(place) => (place, true),
            Err(error) if TIMEOUTS.iter().any(|timeout| error.is(*timeout)) => {
                // Once a later write has been applied, this one has been too, or it was lost.
                self.delete_eventually(NOWHERE, Duration::ZERO).await?;
                let Some(Ok(applied)) = self.receipt.take() else { return Ok(()) };
                (Place::of(kv::late_txn(member, applied).await?), false)
            }
            Err(_) => return Ok(()),
        };

        // An earlier writer with this lease may hold the name if the key is the oldest, and may be
        // this call's own retry if the write was late.
        let Place { created, written, version, is_oldest, .. } = place;
        let own = Write { created, written, version };
        let is_own_to_delete = is_in_time && (version == 1 || !is_oldest);
        let abandoned = self.ticket.fail(own);
        let mut prompt = member.limits().request_timeout;
        if !self.rules_out_etcd().await {
            if self.has_waited {
                let _best_effort = self.delete_if_behind(own).await;
            }
            prompt = Duration::ZERO;
        }

        if is_own_to_delete {
            self.delete_eventually(own, prompt).await?;
        }
        match abandoned.filter(|last| !is_own_to_delete || *last != own) {
            Some(last) => self.delete_eventually(last, Duration::ZERO).await,
            None => Ok(()),
        }
    }

    /// Returns whether no member can have run etcd since the call began.
    async fn rules_out_etcd(&self) -> bool {
        let ticket = &self.ticket;
        ticket.is_unmixed() && self.session.member.survey_peers().await && ticket.is_unmixed()
    }

    /// Repeats a deletion until it succeeds or the key is gone. It gives up if another member may
    /// have run etcd, and after the time `prompt` also if this one is stopping.
    async fn delete_eventually(&self, write: Write, prompt: Duration) -> Result<()> {
        let member = &self.session.member;
        let progress = member.progress();
        let late_at = Instant::now() + prompt;
        let mut pause = member.limits().heartbeat;
        let mut error = RpcError::from(Error::Timeout);

        loop {
            let is_late = Instant::now() >= late_at;
            if !self.ticket.is_unmixed() {
                return Err(error);
            }
            let result = match is_late && write != NOWHERE {
                true => self.delete_late(write).await,
                false => self.delete(write).await,
            };
            let Err(failure) = result else { return Ok(()) };
            if write != NOWHERE && self.is_gone(write).await {
                return Ok(());
            }
            error = failure;

            if !progress.stopping() {
                let ready = async {
                    sleep(pause).await;
                    progress.wait_leader(|leader| leader.0 != 0).await;
                };
                progress.runs_after(ready).await;
                pause = (2 * pause).min(member.limits().request_timeout);
            } else if Instant::now() < late_at
                && !progress.refuses_proposals()
                && member.status.has_leader().await
            {
                sleep(member.limits().heartbeat).await;
            } else {
                return Err(error);
            }
        }
    }

    /// Returns whether this member has applied a deletion of the key, as when its lease expires.
    async fn is_gone(&self, write: Write) -> bool {
        let found = self.session.range(RangeRequest { serializable: true, ..get(&self.key) }).await;
        found.is_ok_and(|it| first(&it).is_none_or(|kv| kv.create_revision != write.created))
    }

    /// Catches up before it deletes the key, because a member that runs etcd may have joined.
    async fn delete_late(&self, write: Write) -> Result<()> {
        self.delete(NOWHERE).await?;
        if !self.rules_out_etcd().await {
            return Err(Error::Timeout.into());
        }
        self.delete(write).await
    }

    /// Deletes the key, unless it has changed since `write`.
    async fn delete(&self, write: Write) -> Result<()> {
        self.propose(self.deletion(write)).await
    }

    /// Like [`Self::delete`], but only if there is an older key.
    async fn delete_if_behind(&self, write: Write) -> Result<()> {
        let is_oldest = Compare {
            result: CompareResult::Greater as i32,
            range_end: prefix_end(&self.prefix),
            ..created_at(&self.prefix, write.created - 1)
        };
        let failure = vec![RequestOp { request: Some(Op::RequestTxn(self.deletion(write))) }];
        self.propose(TxnRequest { compare: vec![is_oldest], success: Vec::new(), failure }).await
    }

    fn deletion(&self, write: Write) -> TxnRequest {
        let mut txn = release(&self.key, write.created);
        txn.compare.push(Compare {
            target: CompareTarget::Mod as i32,
            target_union: Some(TargetUnion::ModRevision(write.written)),
            ..created_at(&self.key, write.created)
        });
        txn
    }

    /// If the user may no longer delete the key, the member does it as root, as it would when the
    /// lease expires.
    async fn propose(&self, txn: TxnRequest) -> Result<()> {
        let Session { member, caller } = &self.session;
        match kv::txn(member, caller, txn.clone()).await.map(drop) {
            Err(error) if REFUSALS.iter().any(|refusal| error.is(*refusal)) => {}
            result => return result,
        }
        let root = Caller::default().acting_as(auth::ROOT_USER);
        Session::new(member, &root).txn(txn).await.map(drop)
    }
}
