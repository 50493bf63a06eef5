//! The most recent events, for watchers that start at an earlier index.

use std::{collections::VecDeque, sync::Arc};

use crate::{Action, Code, Error, Event};

pub const HISTORY_MAX: usize = 1000;

/// Events in index order, without gaps.
#[derive(Debug, Default)]
pub(crate) struct History {
    events: VecDeque<Arc<Event>>,
}

impl History {
    /// Adds the next event, and evicts the oldest if the history is full.
    pub(crate) fn add(&mut self, event: Arc<Event>) {
        if self.events.len() == HISTORY_MAX {
            self.events.pop_front();
        }
        self.events.push_back(event);
    }

    /// Returns the index of the first event, or 0 if there is none.
    pub(crate) fn start(&self) -> u64 {
        self.events.front().map_or(0, |event| event.index())
    }

    /// Returns the index of the last event, or 0 if there is none.
    pub(crate) fn last(&self) -> u64 {
        self.events.back().map_or(0, |event| event.index())
    }

    pub(crate) fn from(&self, index: u64) -> impl Iterator<Item = &Arc<Event>> {
        let first = self.events.partition_point(|event| event.index() < index);
        self.events.range(first..)
    }

    /// Returns the first event at or after `index` that matches a watcher of `key`, if there is one
    /// yet.
    pub(crate) fn scan(
        &self,
        key: &str,
        recursive: bool,
        index: u64,
        store_index: u64,
    ) -> Result<Option<&Arc<Event>>, Error> {
        let start = self.start();
        if index < start {
            let cause = format!("the requested history has been cleared [{start}/{index}]");
            return Err(Error::new(Code::EventIndexCleared, cause, store_index));
        }
        Ok(self.from(index).find(|event| !event.refresh && is_match(event, key, recursive)))
    }
}

fn is_match(event: &Event, key: &str, recursive: bool) -> bool {
    let changed = event.node.key.as_str();
    if changed == key {
        return true;
    }
    let below = changed.strip_prefix(key);
    if recursive && below.is_some_and(|below| key.ends_with('/') || below.starts_with('/')) {
        return true;
    }
    let is_removal = matches!(event.action, Action::Delete | Action::Expire);
    // Like etcd, this also matches a directory whose path is only a string prefix of `key`.
    is_removal && event.prev.as_ref().is_some_and(|prev| prev.dir && key.starts_with(&prev.key))
}
