//! Bounds the changes that are queued between the state machine and the watch thread.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use api::event::Changes;

use super::WatchCommand;
use crate::inbox::Inbox;

/// While there is no watch stream, the watch thread is woken only when more than this many bytes are
/// queued.
const LAZY_BYTES_MAX: usize = 256 << 10;

/// Counts the bytes of changes that the watch thread has not taken yet.
#[derive(Default)]
pub(crate) struct Backlog {
    bytes: AtomicUsize,
    lagged: AtomicBool,
}

fn bytes_of(changes: &[Changes]) -> usize {
    let events = changes.iter().flat_map(|changes| changes.events.iter());
    events.map(|event| event.kv.0.len() + size_of::<api::event::Event>()).sum()
}

impl Backlog {
    /// Queues changes for the watch thread. If more than `bytes_max` are already queued, it drops them
    /// and sends a single [`WatchCommand::Lagged`] instead.
    pub(crate) fn hand_over(
        &self,
        inbox: &Inbox<WatchCommand>,
        changes: Vec<Changes>,
        bytes_max: usize,
    ) {
        let bytes = bytes_of(&changes);
        let before = self.bytes.load(Ordering::SeqCst);
        if before <= bytes_max {
            self.bytes.fetch_add(bytes, Ordering::SeqCst);
            let changed = WatchCommand::Changed(changes);
            if before + bytes > LAZY_BYTES_MAX {
                inbox.push_always(changed);
            } else {
                inbox.push_lazily(changed);
            }
        } else if !self.lagged.swap(true, Ordering::SeqCst) {
            inbox.push_always(WatchCommand::Lagged);
        }
    }

    /// Records that the watch thread has taken these changes.
    pub(super) fn taken(&self, changes: &[Changes]) {
        self.bytes.fetch_sub(bytes_of(changes), Ordering::SeqCst);
    }

    /// Allows the next overflow to be reported again.
    pub(super) fn caught_up(&self) {
        self.lagged.store(false, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use api::{
        event::{Event, EventKind},
        ids::Revision,
        kv::RawKeyValue,
    };

    use super::*;

    fn changes(bytes: usize) -> Vec<Changes> {
        let event = Event {
            kind: EventKind::Put,
            key: "k".into(),
            kv: RawKeyValue(vec![0; bytes].into()),
            revision: Revision { main: 2, sub: 0 },
            prev: None,
        };
        vec![Changes { revision: 2, events: [event].into() }]
    }

    #[test]
    fn small_changes_do_not_wake_an_idle_watch_thread() {
        let (inbox, backlog) = (Inbox::new(usize::MAX), Backlog::default());
        inbox.set_eager(false);
        for _ in 0..3 {
            backlog.hand_over(&inbox, changes(1 << 10), usize::MAX);
        }
        assert!(!inbox.is_woken());
        backlog.hand_over(&inbox, changes(LAZY_BYTES_MAX), usize::MAX);
        assert!(inbox.is_woken());
        let mut batch = Vec::new();
        inbox.drain(None, &mut batch);
        assert_eq!(batch.len(), 4);
        inbox.set_eager(true);
        backlog.hand_over(&inbox, changes(1), usize::MAX);
        assert!(inbox.is_woken());
    }
}
