//! Lets the thread that has an event for Raft run it, instead of waking the node thread.
//!
//! A Raft step takes a few microseconds, which is less than a wake-up costs. While the node thread sleeps,
//! a connection thread with a request, a peer's reader with a message, or the WAL thread with a finished
//! sync therefore *stands in* for it. Under load the node thread is awake, and events are queued for it
//! and batched as usual. Ticks always run on the node thread.
//!
//! Invariants:
//! - A stand-in never waits for the node or for a disk (`Consensus::is_threaded_for_peers`).
//! - It runs only while the node thread sleeps and no event is due, so it overtakes nothing.
//! - It holds none of the member's other locks.

use parking_lot::Mutex;

use super::{NodeEvent, node_loop::NodeLoop};
use crate::{handle::Handle, inbox::StandIn};

/// A stand-in also handles the events that arrive meanwhile, but returns to its own work after this many
/// steps.
const STEPS_MAX: usize = 3;

/// The node thread's state, which other threads may use while that thread sleeps.
pub(super) struct SharedNode {
    pub(super) handle: Handle,
    /// The state, or `None` once the member stops.
    pub(super) node: Mutex<Option<NodeLoop>>,
}

impl StandIn<NodeEvent> for SharedNode {
    fn try_handle(&self, event: NodeEvent) -> Result<(), NodeEvent> {
        let Some(mut node) = self.node.try_lock() else { return Err(event) };
        let node = node.as_mut().filter(|node| node.consensus.is_threaded_for_peers());
        let Some(node) = node.filter(|_| !executor::must_halt()) else { return Err(event) };
        let inbox = self.handle.node_inbox();
        let Some(earlier) = inbox.take_if_asleep() else { return Err(event) };
        // After a panic, an embedded member must be marked as failed before the lock is released.
        executor::guard(|| {
            node.run_events(&self.handle, earlier.into_iter().chain([event]));
            let mut steps = 1;
            while let Some(events) =
                inbox.take_more(steps < STEPS_MAX && node.consensus.is_threaded_for_peers())
            {
                node.run_events(&self.handle, events.into_iter());
                steps += 1;
            }
        });
        if node.consensus.node().due_in_ms().is_some() {
            inbox.push_always(NodeEvent::Paced);
        }
        Ok(())
    }
}
