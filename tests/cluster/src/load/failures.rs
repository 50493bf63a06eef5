//! Collects the errors that the clients of a load receive, so that the ledger can judge them.

use std::{
    sync::{MutexGuard, atomic::Ordering},
    time::{Duration, SystemTime},
};

use tonic::Status;

use super::{Load, Shared};
use crate::{
    history::operations::{Consistency, Request, Step},
    ledger::{
        Allowance, Cause, Claim, Ledger,
        errors::{Failed, Needs, REDIRECT},
    },
};

/// A list that takes this long is slow.
const SLOW_LIST: Duration = Duration::from_secs(1);

impl Load {
    /// Enters the requests of a load that has stopped into the ledger of its cluster.
    pub(crate) fn report_to(self, ledger: &Ledger) {
        let (completed, pending) = self.counts();
        ledger.checked(Claim::Requests, completed as usize);
        ledger.checked(Claim::Compaction, self.shared.compacted.load(Ordering::Relaxed) as usize);
        ledger.excuse_many(Allowance::UnansweredWrite, pending as usize);
        for has_struck in self.shared.slow_clients.lock().expect("no client panics").iter() {
            ledger.note(match has_struck {
                true => "a slow client held back a response",
                false => "a slow client had nothing to strike",
            });
        }

        for failed in self.shared.failures().iter() {
            // Clients also try the slots that have no member.
            if !(never_sent(&failed.status)
                && ledger.affects(Cause::Vacant, failed.slot, &failed.time))
            {
                ledger.judge(failed);
            }
        }
    }
}

impl Shared {
    /// Records the error of a request that was sent at the moment `invoked`.
    pub(super) fn failed(&self, slot: usize, needs: Needs, invoked: u64, status: &Status) {
        let time = self.clock.system_time(invoked)..SystemTime::now();
        self.failures().push(Failed { slot, needs, time, status: status.clone() });
    }

    fn failures(&self) -> MutexGuard<'_, Vec<Failed>> {
        self.failures.lock().expect("a client of the load does not panic")
    }
}

/// Returns what a request that has failed after `elapsed` may have lacked.
pub(super) fn needs(request: &Request, elapsed: Duration) -> Needs {
    let names_revision = matches!(request.consistency, Consistency::At(_));
    let of_step = |step: &Step| match step {
        Step::Range { .. } if names_revision => Some(Needs::Revision),
        Step::Range { end, .. } => {
            (elapsed >= SLOW_LIST && !end.is_empty()).then_some(Needs::Retention)
        }
        Step::Put { lease, .. } => (*lease != 0).then_some(Needs::Lease),
        Step::Delete { .. } => None,
    };
    request.success.iter().chain(&request.failure).find_map(of_step).unwrap_or(Needs::Nothing)
}

/// Returns the status of a failed call. Any other error means that its response was malformed,
/// which nothing excuses.
pub(super) fn status_of(error: anyhow::Error) -> Status {
    let malformed = |error| Status::internal(format!("the response cannot be read: {error:#}"));
    error.downcast::<Status>().unwrap_or_else(malformed)
}

/// Returns whether an error proves that the request has not taken effect, and never will.
pub(super) fn refused_for_certain(status: &Status) -> bool {
    const BEFORE_PROPOSAL: &[&str] = &[
        "etcdserver: too many requests",
        "etcdserver: no leader",
        REDIRECT,
        "etcdserver: not capable",
        "etcdserver: rpc not supported for learner",
        "etcdserver: request is too large",
        // These were rejected when they were applied.
        "etcdserver: requested lease not found",
        "etcdserver: mvcc: required revision has been compacted",
        "etcdserver: mvcc: required revision is a future revision",
    ];
    BEFORE_PROPOSAL.contains(&status.message()) || never_sent(status)
}

/// Returns whether the request failed because no connection could be opened.
fn never_sent(status: &Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}
