//! Limits how long a response that is read while it is sent may delay a compaction.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use api::error::Code;
use mvcc::{Pin, Store};
use tokio::sync::oneshot;

use crate::{
    calls::{Connection, Limit},
    failure::Failure,
};

/// A response that delays a compaction is aborted if its client reads nothing for this long.
const STALL: Duration = Duration::from_secs(10);
/// The longest time for which a response may delay a compaction, or wait for the memory of a page.
pub(super) const DELAY_MAX: Duration = Duration::from_secs(300);

/// Resolves when the response must give up `pin`. Its sender sets `progress` whenever the client reads.
pub(super) async fn overdue(
    store: &Store,
    pin: &Pin,
    progress: &AtomicBool,
    connection: Option<&Connection>,
) -> Failure {
    let mut delay = Duration::ZERO;
    loop {
        tokio::time::sleep(STALL).await;
        let is_stalled = !progress.swap(false, Relaxed);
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
    progress: Arc<AtomicBool>,
    _stop: oneshot::Sender<()>,
}

impl TimedPin {
    /// Holds `pin` for a response on `connection`.
    pub fn new(store: Arc<Store>, pin: Pin, connection: Arc<Connection>) -> TimedPin {
        let (pin, progress) = (Arc::new(pin), Arc::new(AtomicBool::new(true)));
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
        self.progress.store(true, Relaxed);
        self.pin.upgrade()
    }
}
