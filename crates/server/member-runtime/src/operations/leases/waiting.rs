//! Renewals that wait for the leader, of all streams of this member.

use std::sync::Arc;

use api::ids::{LeaseId, MemberId, Term};
use executor::ThreadQueue;
use member_core::renewals::Renewed;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::peers::client::lease::RENEWALS_MAX;

/// See the module.
#[derive(Default)]
pub struct Waiting(Mutex<State>);

#[derive(Default)]
struct State {
    parts: Vec<Part>,
    /// Whether somebody sends them.
    sending: bool,
    /// The leader, in its term, that takes one renewal at a time.
    single: Option<(MemberId, Term)>,
}

/// The waiting renewals of one stream.
pub(super) struct Part {
    pub(super) ids: Vec<LeaseId>,
    pub(super) home: Option<Arc<ThreadQueue>>,
    pub(super) answer: oneshot::Sender<Option<Vec<Renewed>>>,
}

impl Waiting {
    /// Adds renewals. Returns the way of their answer, and whether the caller has to have them sent.
    pub(super) fn add(&self, ids: Vec<LeaseId>) -> (oneshot::Receiver<Option<Vec<Renewed>>>, bool) {
        let (answer, answered) = oneshot::channel();
        let mut state = self.0.lock();
        state.parts.push(Part { ids, home: ThreadQueue::current(), answer });
        (answered, !std::mem::replace(&mut state.sending, true))
    }

    /// Takes parts that go together; none are left when there are none.
    pub(super) fn take(&self) -> Vec<Part> {
        let mut state = self.0.lock();
        let mut room = RENEWALS_MAX;
        let fit = state.parts.iter().take_while(|part| {
            let fits = part.ids.len() <= room;
            room = room.saturating_sub(part.ids.len());
            fits
        });
        let fit = fit.count();
        state.sending = fit > 0;
        state.parts.drain(..fit).collect()
    }

    /// Whether this leader takes one renewal at a time in this term.
    pub(super) fn is_single(&self, leader: MemberId, term: Term) -> bool {
        self.0.lock().single == Some((leader, term))
    }

    /// This leader does.
    pub(super) fn set_single(&self, leader: MemberId, term: Term) {
        self.0.lock().single = Some((leader, term));
    }
}
