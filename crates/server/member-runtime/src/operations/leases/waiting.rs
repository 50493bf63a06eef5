//! Collects the renewals of all streams that wait to be forwarded to the leader.

use std::sync::Arc;

use api::ids::{LeaseId, MemberId, Term};
use executor::ThreadQueue;
use member_core::renewals::Renewed;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::peers::client::lease::RENEWALS_MAX;

#[derive(Default)]
pub struct Waiting(Mutex<State>);

#[derive(Default)]
struct State {
    parts: Vec<Part>,
    /// Whether a task is sending them.
    sending: bool,
    /// The leader and term for which renewals must be sent one at a time.
    single: Option<(MemberId, Term)>,
}

/// The waiting renewals of one stream.
pub(super) struct Part {
    pub(super) ids: Vec<LeaseId>,
    pub(super) home: Option<Arc<ThreadQueue>>,
    pub(super) reply: oneshot::Sender<Option<Vec<Renewed>>>,
}

impl Waiting {
    /// Adds renewals. Returns the receiver for their results, and whether the caller must start the
    /// sending task.
    pub(super) fn add(&self, ids: Vec<LeaseId>) -> (oneshot::Receiver<Option<Vec<Renewed>>>, bool) {
        let (reply, result) = oneshot::channel();
        let mut state = self.0.lock();
        state.parts.push(Part { ids, home: ThreadQueue::current(), reply });
        (result, !std::mem::replace(&mut state.sending, true))
    }

    /// Takes the parts that fit into one request. If there are none, the sending task must exit.
    pub(super) fn take(&self) -> Vec<Part> {
        let mut state = self.0.lock();
        let mut capacity = RENEWALS_MAX;
        let fit = state.parts.iter().take_while(|part| {
            let fits = part.ids.len() <= capacity;
            capacity = capacity.saturating_sub(part.ids.len());
            fits
        });
        let fit = fit.count();
        state.sending = fit > 0;
        state.parts.drain(..fit).collect()
    }

    /// Returns whether this leader accepts only one renewal per request in this term.
    pub(super) fn is_single(&self, leader: MemberId, term: Term) -> bool {
        self.0.lock().single == Some((leader, term))
    }

    pub(super) fn set_single(&self, leader: MemberId, term: Term) {
        self.0.lock().single = Some((leader, term));
    }
}
