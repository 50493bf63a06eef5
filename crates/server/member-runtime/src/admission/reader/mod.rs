//! The port that makes reads linearizable. Readers wait here, and [`rounds`] serves them.

mod rounds;

use std::{sync::Arc, time::Duration};

use api::ids::RaftIndex;
use executor::ThreadQueue;
use member_core::reads::{HURRY_MS, Limits, Reads};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::{
    common::{Failure, Inbox, NodeEvent, RequestIds, clock},
    status::MemberStatus,
    telemetry::Observers,
};

/// How long one attempt waits for its answer before a new id is sent.
const RETRY: Duration = Duration::from_millis(500);

/// A task that waits, and the thread that it is on.
type Waiter = (Option<Arc<ThreadQueue>>, oneshot::Sender<Result<(), Failure>>);

/// An id that raft was asked under, and the index that it answered.
type Answer = (u64, RaftIndex);

/// Readers that wait, and the way of raft's answers to the task that runs their rounds.
pub struct Reader {
    status: Arc<MemberStatus>,
    observers: Arc<Observers>,
    node_inbox: Arc<Inbox<NodeEvent>>,
    /// The IDs of ReadIndex requests.
    ids: RequestIds,
    reads: Mutex<Reads<Waiter>>,
    answers: Mutex<Option<mpsc::UnboundedSender<Answer>>>,
}

impl Reader {
    /// A port without readers. A round takes at most as long as a request may.
    pub(crate) fn new(
        status: Arc<MemberStatus>,
        observers: Arc<Observers>,
        node_inbox: Arc<Inbox<NodeEvent>>,
    ) -> Reader {
        let ids = RequestIds::new(status.member(), clock::unix_ms());
        let timeout = status.limits().request_timeout;
        let (timeout_ms, retry_ms) = (timeout.as_millis() as u64, RETRY.as_millis() as u64);
        let reads = Mutex::new(Reads::new(Limits { timeout_ms, retry_ms, hurry_ms: HURRY_MS }));
        Reader { status, observers, node_inbox, ids, reads, answers: Mutex::new(None) }
    }

    /// Raft's answer to the attempt `id`: reads are linearizable from `index` on.
    pub(crate) fn answer(&self, id: u64, index: RaftIndex) {
        if let Some(answers) = &*self.answers.lock() {
            let _nobody_waits = answers.send((id, index));
        }
    }
}
