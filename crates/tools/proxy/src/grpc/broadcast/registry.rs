//! Finds the broadcasts of a range, and merges those that have caught up with each other.

use std::collections::HashMap;

use tokio::task::JoinHandle;

use super::{
    WatchedRange,
    state::{Broadcast, State},
};
use crate::grpc::receiver::Receiver;

/// A broadcast with this many watchers is never merged into another.
const POPULAR: usize = 5;

/// All broadcasts. Each is identified by its range and its number.
#[derive(Default)]
pub(super) struct Registry {
    last_number: u64,
    by_range: HashMap<WatchedRange, Vec<Broadcast>>,
}

impl Registry {
    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn insert(&mut self, watched: &WatchedRange, broadcast: Broadcast) {
        self.by_range.entry(watched.clone()).or_default().push(broadcast);
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Broadcast> {
        self.by_range.values().flatten()
    }

    pub(super) fn find(&mut self, watched: &WatchedRange, number: u64) -> Option<&mut Broadcast> {
        self.by_range.get_mut(watched)?.iter_mut().find(|broadcast| broadcast.number == number)
    }

    /// Finds a broadcast for a new watcher that starts at `revision`.
    pub(super) fn joinable(
        &mut self,
        watched: &WatchedRange,
        revision: i64,
    ) -> Option<&mut Broadcast> {
        self.by_range.get_mut(watched)?.iter_mut().find(|broadcast| broadcast.accepts(revision))
    }

    /// Finds the broadcast of a watcher, and the watcher's index among its receivers.
    pub(super) fn locate(
        &mut self,
        watched: &WatchedRange,
        stream: u64,
        id: i64,
    ) -> Option<(&mut Broadcast, usize)> {
        let is_it = |it: &Receiver| it.outlet.stream == stream && it.watch_id == id;
        self.by_range.get_mut(watched)?.iter_mut().find_map(|broadcast| {
            let at = broadcast.receivers.iter().position(is_it)?;
            Some((broadcast, at))
        })
    }

    pub(super) fn remove(&mut self, watched: &WatchedRange, number: u64) -> Option<Broadcast> {
        let all = self.by_range.get_mut(watched)?;
        let at = all.iter().position(|broadcast| broadcast.number == number)?;
        let removed = all.swap_remove(at);
        if all.is_empty() {
            self.by_range.remove(watched);
        }
        Some(removed)
    }

    /// Removes a watcher. If it was the last of its broadcast, this removes the broadcast too, and
    /// returns its task.
    pub(super) fn remove_watcher(
        &mut self,
        watched: &WatchedRange,
        stream: u64,
        id: i64,
    ) -> Option<(Receiver, Option<JoinHandle<()>>)> {
        let (broadcast, at) = self.locate(watched, stream, id)?;
        let receiver = broadcast.receivers.swap_remove(at);
        if !broadcast.receivers.is_empty() {
            return Some((receiver, None));
        }
        let number = broadcast.number;
        Some((receiver, self.remove(watched, number).map(|broadcast| broadcast.task)))
    }

    /// Moves the watchers of a broadcast to another that is not ahead of it, if there is one.
    /// Returns whether it did, which ends the broadcast.
    pub(super) fn merge(&mut self, watched: &WatchedRange, number: u64) -> bool {
        let Some(target) = self.merge_target(watched, number) else { return false };
        let merged = self.remove(watched, number).expect("a broadcast with a target exists");
        let target = self.find(watched, target).expect("the target is another broadcast");
        target.receivers.extend(merged.receivers);
        true
    }

    fn merge_target(&self, watched: &WatchedRange, number: u64) -> Option<u64> {
        let all = self.by_range.get(watched)?;
        let own = all.iter().find(|broadcast| broadcast.number == number)?;
        if own.receivers.len() >= POPULAR {
            return None;
        }
        let target = all.iter().find(|other| {
            other.number != number
                && other.state == State::Running
                && other.next_revision <= own.next_revision
        })?;
        Some(target.number)
    }
}
