//! One upstream watch and its watchers: who may join it, and how a response reaches them.

use std::sync::Arc;

use api::etcdserverpb::{ResponseHeader, WatchResponse};
use client::watch::ProgressHandle;
use tokio::task::JoinHandle;

use crate::grpc::{
    progress::Position,
    receiver::{Outlet, Receiver, Shared},
};

/// A broadcast begins in one of the first two states, and runs from its first upstream response on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Its watchers are new. They will get the upstream watch's `created` response.
    Creating,
    /// It continues for a slow watcher, which must not get a second `created` response.
    Resuming,
    Running,
    /// It waits until its only watcher has room for a response, and then runs again.
    Blocked,
}

/// One upstream watch and its watchers.
pub(super) struct Broadcast {
    pub(super) number: u64,
    pub(super) state: State,
    /// The first revision that has not been sent, or 0 to start at the current one.
    pub(super) next_revision: i64,
    /// The header of the last upstream response.
    header: ResponseHeader,
    pub(super) receivers: Vec<Receiver>,
    /// Requests progress from the member; `None` until the watch is established.
    pub(super) progress: Option<ProgressHandle>,
    pub(super) task: JoinHandle<()>,
}

/// What has become of an upstream response.
pub(super) enum Delivery {
    /// It was the `created` response of a broadcast that resumes, which no watcher needs.
    Skipped,
    /// It is queued for the watchers, except for the slow ones. Those have left the broadcast.
    Queued { slow: Vec<Receiver> },
    /// The only watcher has no room, so the caller must wait to send this.
    Blocked(Arc<Outlet>, Box<WatchResponse>),
}

impl Broadcast {
    pub(super) fn new(number: u64, state: State, first: Receiver, task: JoinHandle<()>) -> Self {
        Broadcast {
            number,
            state,
            next_revision: first.next_revision,
            header: ResponseHeader::default(),
            receivers: vec![first],
            progress: None,
            task,
        }
    }

    /// Returns the number of watchers that would otherwise need an upstream watch of their own.
    pub(super) fn coalesced(&self) -> usize {
        self.receivers.len().saturating_sub(1)
    }

    /// Returns whether a new watcher that starts at `revision` can join without missing an event.
    pub(super) fn accepts(&self, revision: i64) -> bool {
        let is_open = match self.state {
            State::Creating | State::Running => true,
            State::Resuming | State::Blocked => false,
        };
        // It is not known yet where a watch from the current revision starts.
        let may_be_ahead = self.next_revision == 0 && revision != 0;
        is_open && self.next_revision <= revision && !may_be_ahead
    }

    /// Adds a new watcher that the broadcast accepts.
    pub(super) fn join(&mut self, mut receiver: Receiver) {
        // The upstream watch's own `created` response has passed.
        if self.state == State::Running {
            let created = WatchResponse {
                header: Some(self.header),
                watch_id: receiver.watch_id,
                created: true,
                ..WatchResponse::default()
            };
            if receiver.outlet.try_send(created).is_err() {
                receiver.outlet.overrun.notify_one();
                return;
            }
            receiver.header = Some(self.header);
        }
        self.receivers.push(receiver);
    }

    /// Returns how far the watcher `at` has come, unless a response for it is not in its queue yet.
    pub(super) fn position_of(&self, at: usize) -> Option<Position> {
        let receiver = &self.receivers[at];
        (self.state != State::Blocked).then(|| Position {
            passed: receiver.reported.max(receiver.next_revision - 1),
            complete: receiver.next_revision.max(self.next_revision) - 1,
            store: self.header.revision,
        })
    }

    /// Passes an upstream response to the watchers.
    pub(super) fn deliver(&mut self, shared: &Shared) -> Delivery {
        self.advance(shared);
        let previous = std::mem::replace(&mut self.state, State::Running);
        if previous == State::Resuming && shared.created && !shared.canceled {
            return Delivery::Skipped;
        }
        match self.receivers.len() {
            1 => self.deliver_to_one(shared),
            _ => self.deliver_to_many(shared),
        }
    }

    fn advance(&mut self, shared: &Shared) {
        // etcd's header can be ahead of a watch that is catching up, so only the last event shows
        // how far it has come.
        if let Some((last, _)) = shared.events.last() {
            self.next_revision = last + 1;
        } else if self.next_revision == 0 || shared.is_progress() {
            self.next_revision = shared.header.revision + 1;
        }
        if !shared.canceled {
            self.header = shared.header;
        }
    }

    /// An only watcher delays nobody, so the broadcast may wait for it.
    fn deliver_to_one(&mut self, shared: &Shared) -> Delivery {
        let receiver = &mut self.receivers[0];
        let Err(unsent) = offer(receiver, shared) else {
            return Delivery::Queued { slow: Vec::new() };
        };
        receiver.header = unsent.response.header;
        receiver.next_revision = unsent.next_revision;
        self.state = State::Blocked;
        Delivery::Blocked(receiver.outlet.clone(), unsent.response)
    }

    fn deliver_to_many(&mut self, shared: &Shared) -> Delivery {
        let mut slow = Vec::new();
        for (at, receiver) in self.receivers.iter_mut().enumerate() {
            let Err(unsent) = offer(receiver, shared) else { continue };
            if shared.created || shared.canceled {
                // Another upstream watch would not repeat this response, so the stream must close.
                receiver.outlet.overrun.notify_one();
                receiver.next_revision = unsent.next_revision;
            } else {
                slow.push(at);
            }
        }
        let slow = slow.into_iter().rev().map(|at| self.receivers.swap_remove(at)).collect();
        Delivery::Queued { slow }
    }
}

/// A response for which a watcher has no room, and the revision that the watcher needs after it.
struct Unsent {
    response: Box<WatchResponse>,
    next_revision: i64,
}

/// Queues a watcher's part of an upstream response. If its queue is full, the watcher does not
/// advance.
fn offer(receiver: &mut Receiver, shared: &Shared) -> Result<(), Unsent> {
    receiver.outlet.advanced.notify_one();
    let (response, next_revision) = receiver.filter(shared);
    if let Some(response) = response {
        let header = response.header;
        receiver
            .outlet
            .try_send(response)
            .map_err(|response| Unsent { response, next_revision })?;
        receiver.header = header;
    }
    receiver.next_revision = next_revision;
    Ok(())
}

#[cfg(test)]
mod tests {
    use api::{etcdserverpb::WatchCreateRequest, mvccpb::Event};
    use tokio::sync::mpsc;

    use super::*;
    use crate::grpc::receiver::Waiting;

    fn watcher(start_revision: i64) -> (Receiver, mpsc::Receiver<Waiting>) {
        let (outlet, queue) = Outlet::new(1);
        let request = WatchCreateRequest { start_revision, ..Default::default() };
        (Receiver::new(outlet, 7, &request), queue)
    }

    fn broadcast(state: State, first: Receiver) -> Broadcast {
        Broadcast::new(1, state, first, tokio::spawn(async {}))
    }

    fn fill(receiver: &Receiver) {
        while receiver.outlet.try_send(WatchResponse::default()).is_ok() {}
    }

    fn event_at(revision: i64) -> Shared {
        let header = ResponseHeader { revision, ..ResponseHeader::default() };
        Shared { header, events: vec![(revision, Event::default())], ..Shared::default() }
    }

    #[tokio::test]
    async fn a_watcher_joins_only_an_open_broadcast_that_is_not_ahead() {
        for (state, next_revision, wanted, accepted) in [
            (State::Running, 5, 5, true),
            (State::Running, 5, 9, true),
            (State::Running, 5, 4, false),
            (State::Running, 5, 0, false),
            (State::Creating, 0, 0, true),
            (State::Creating, 0, 5, false),
            (State::Resuming, 5, 5, false),
            (State::Blocked, 5, 5, false),
        ] {
            let broadcast = broadcast(state, watcher(next_revision).0);
            assert_eq!(broadcast.accepts(wanted), accepted, "{state:?} {next_revision} {wanted}");
        }
    }

    #[tokio::test]
    async fn every_new_watcher_is_created_once_and_a_resumed_one_never() {
        let created = Shared { created: true, events: Vec::new(), ..event_at(9) };
        let (first, first_queue) = watcher(5);
        let (early, early_queue) = watcher(5);
        let (late, late_queue) = watcher(5);
        let mut shared = broadcast(State::Creating, first);
        shared.join(early);
        shared.deliver(&created);
        shared.join(late);
        for mut queue in [first_queue, early_queue, late_queue] {
            assert!(queue.try_recv().unwrap().0.created && queue.is_empty());
        }

        let (slow, queue) = watcher(5);
        let mut resumed = broadcast(State::Resuming, slow);
        assert!(matches!(resumed.deliver(&created), Delivery::Skipped));
        assert!(resumed.state == State::Running && queue.is_empty());
    }

    #[tokio::test]
    async fn a_slow_watcher_leaves_at_its_revision_unless_it_is_alone() {
        let (fast, _fast_queue) = watcher(5);
        let (slow, _slow_queue) = watcher(5);
        fill(&slow);
        let mut shared = broadcast(State::Creating, slow);
        shared.join(fast);
        let Delivery::Queued { mut slow } = shared.deliver(&event_at(5)) else { panic!("blocked") };
        assert!(slow.len() == 1 && slow[0].next_revision == 5);
        assert!(shared.receivers.len() == 1 && shared.receivers[0].next_revision == 6);

        let mut alone = broadcast(State::Resuming, slow.remove(0));
        assert!(matches!(alone.deliver(&event_at(5)), Delivery::Blocked(..)));
        assert!(alone.state == State::Blocked && alone.position_of(0).is_none());
        assert_eq!(alone.receivers[0].next_revision, 6);
    }
}
