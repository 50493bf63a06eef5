//! The [`Reader`], which makes reads linearizable. Reads wait here, and [`rounds`] serves them.

mod rounds;

use std::{sync::Arc, time::Duration};

use api::ids::RaftIndex;
use executor::ThreadQueue;
use member_core::reads::{HURRY_MS, Limits, Reads};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::{
    common::{Inbox, NodeEvent, RequestIds, RpcError, clock},
    status::MemberStatus,
    telemetry::Observers,
};

/// How long a ReadIndex request waits for its response before it is sent again with a new ID.
const RETRY: Duration = Duration::from_millis(500);

/// A waiting read, and the thread that runs its task.
type Waiter = (Option<Arc<ThreadQueue>>, oneshot::Sender<Result<(), RpcError>>);

/// What other threads tell the task that runs the rounds.
enum Notice {
    /// Raft has confirmed this index for the ReadIndex request with this ID.
    Confirmed(u64, RaftIndex),
    /// A read has arrived, and may begin a round.
    Joined,
}

/// Queues linearizable reads, and passes Raft's read indexes to the task that runs their rounds.
pub struct Reader {
    status: Arc<MemberStatus>,
    observers: Arc<Observers>,
    node_inbox: Arc<Inbox<NodeEvent>>,
    /// The IDs of ReadIndex requests.
    ids: RequestIds,
    reads: Mutex<Reads<Waiter>>,
    notices: Mutex<Option<mpsc::UnboundedSender<Notice>>>,
}

impl Reader {
    /// Creates a reader whose rounds time out after the request timeout.
    pub(crate) fn new(
        status: Arc<MemberStatus>,
        observers: Arc<Observers>,
        node_inbox: Arc<Inbox<NodeEvent>>,
    ) -> Reader {
        let ids = RequestIds::new(status.member, clock::unix_ms());
        let timeout = status.limits.request_timeout;
        let timeout_ms = timeout.as_millis() as u64;
        let retry_ms = RETRY.as_millis() as u64;
        let reads = Mutex::new(Reads::new(Limits { timeout_ms, retry_ms, hurry_ms: HURRY_MS }));
        Reader { status, observers, node_inbox, ids, reads, notices: Mutex::new(None) }
    }

    /// Delivers Raft's response to the request `id`: reads are linearizable once `index` is
    /// applied.
    pub(crate) fn confirm(&self, id: u64, index: RaftIndex) {
        self.notify(Notice::Confirmed(id, index));
    }

    fn notify(&self, notice: Notice) {
        if let Some(notices) = &*self.notices.lock() {
            let _is_idle = notices.send(notice);
        }
    }
}
