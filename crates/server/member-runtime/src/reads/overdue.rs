//! Limits how long a response that is read while it is sent may delay a compaction.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU8, Ordering::Relaxed},
    },
    time::Duration,
};

use api::error::Code;
use mvcc::{Pin, Store};
use tokio::sync::oneshot;

use crate::{
    calls::{Connection, Limit},
    common::Failure,
};

/// A response that delays a compaction is aborted if its client reads nothing for this long.
const STALL: Duration = Duration::from_secs(10);
/// The longest time for which a response may delay a compaction, or wait for the memory of a page.
pub(super) const DELAY_MAX: Duration = Duration::from_secs(300);

/// Distinguishes a client that does not read from one that reads or that waits for the member.
#[derive(Default)]
pub(super) struct Progress(AtomicU8);

impl Progress {
    const READ: u8 = 0;
    const IDLE: u8 = 1;
    const WAITING: u8 = 2;

    /// Notes that the client has taken a part of the response.
    pub(super) fn read(&self) {
        self.0.store(Self::READ, Relaxed);
    }

    /// Notes that the client waits for the member until its next read.
    pub(super) fn waiting(&self) {
        self.0.store(Self::WAITING, Relaxed);
    }

    /// Returns whether the client has neither read nor waited since the previous call.
    fn has_stalled(&self) -> bool {
        self.0.compare_exchange(Self::READ, Self::IDLE, Relaxed, Relaxed) == Err(Self::IDLE)
    }
}

/// Resolves when the response must give up `pin`.
pub(super) async fn overdue(
    store: &Store,
    pin: &Pin,
    progress: &Progress,
    connection: Option<&Connection>,
) -> Failure {
    let mut delay = Duration::ZERO;
    loop {
        tokio::time::sleep(STALL).await;
        let is_stalled = progress.has_stalled();
        if store.compact_revision() > pin.revision() {
            delay += STALL;
            if is_stalled || delay >= DELAY_MAX {
                break;
            }
        }
    }
    let text = "etcdserver: the response was read too slowly, and its revision has been compacted";
    let failure = Failure::new(Code::Internal, text.into());
    match connection {
        Some(connection) => connection.refuse(Limit::Stalled, failure),
        None => failure,
    }
}

/// A pin for a sender that does not run while its client does not read. A task holds the pin until this
/// is dropped or the response is overdue.
pub struct TimedPin {
    pin: Weak<Pin>,
    progress: Arc<Progress>,
    _stop: oneshot::Sender<()>,
}

impl TimedPin {
    /// Holds `pin` for a response on `connection`.
    pub fn new(store: Arc<Store>, pin: Pin, connection: Arc<Connection>) -> TimedPin {
        let (pin, progress) = (Arc::new(pin), Arc::new(Progress::default()));
        let (_stop, stopped) = oneshot::channel();
        let timed = TimedPin { pin: Arc::downgrade(&pin), progress: progress.clone(), _stop };
        executor::spawn(async move {
            tokio::select! {
                _reported = overdue(&store, &pin, &progress, Some(&connection)) => {}
                _dropped = stopped => {}
            }
        });
        timed
    }

    /// Notes progress, and returns the pin for one read unless it has been given up.
    pub fn get(&self) -> Option<Arc<Pin>> {
        self.progress.read();
        self.pin.upgrade()
    }

    /// Notes that the time until the next read is spent by the member, not by the client.
    pub fn waiting(&self) {
        self.progress.waiting();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_waits_for_the_member_has_not_stalled() {
        let progress = Progress::default();
        let periods = || [progress.has_stalled(), progress.has_stalled()];
        assert_eq!(periods(), [false, true]);
        progress.waiting();
        assert_eq!(periods(), [false, false]);
        progress.read();
        assert_eq!(periods(), [false, true]);
    }
}
