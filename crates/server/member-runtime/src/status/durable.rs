//! The last committed entry that this member's own WAL has synced. The applied state may be ahead
//! of it, but the backend and the backup must not be.

use std::time::Duration;

use api::ids::RaftIndex;
use member_core::apply::At;
use parking_lot::{Condvar, Mutex};

#[derive(Default)]
pub(crate) struct Durable {
    at: Mutex<At>,
    advanced: Condvar,
}

impl Durable {
    pub(super) fn new(at: At) -> Durable {
        Durable { at: Mutex::new(at), advanced: Condvar::new() }
    }

    pub(crate) fn get(&self) -> At {
        *self.at.lock()
    }

    pub(crate) fn advance(&self, to: At) {
        let mut at = self.at.lock();
        *at = to.max(*at);
        self.advanced.notify_all();
    }

    /// Blocks for up to `limit` until the entry `index` is durable, and returns whether it is.
    pub(crate) fn wait(&self, index: RaftIndex, limit: Duration) -> bool {
        let mut at = self.at.lock();
        self.advanced.wait_while_for(&mut at, |at| at.0 < index, limit);
        at.0 >= index
    }
}
