//! The operations of the v2 store, with etcd's rules, errors and counters.

pub(super) mod rows;
pub(super) mod save;

use std::{collections::BTreeMap, sync::Arc};

use self::rows::Stored;
use crate::{
    Action, Code, Counts, Error, Event, NodeView, Sink, Stats, WatcherId,
    history::History,
    hub::Hub,
    path,
    stats::Gets,
    tree::{Content, NodeId, Tree},
};

/// When a node is created, an expiration before the year 2000 means that it never expires.
const EXPIRE_MIN: i64 = 946_684_800 * crate::text::SECOND_NS;

const READ_ONLY: [&str; 3] = ["/", "/0", "/1"];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ttl {
    /// When the node expires, or `None` for never.
    pub expire: Option<i64>,
    /// Whether to renew only the TTL, without changing the value or notifying watchers.
    pub refresh: bool,
    /// The current time, from which responses compute the remaining TTL.
    pub now: i64,
}

/// The condition of a compare operation. An empty value or an index of 0 matches anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compare<'a> {
    pub value: &'a str,
    /// The node's modified index.
    pub index: u64,
}

#[derive(Debug)]
pub struct Store {
    tree: Tree,
    index: u64,
    history: History,
    hub: Hub,
    stats: Stats,
    gets: Gets,
    stored: Stored,
}

type EventResult = Result<Arc<Event>, Error>;

impl Default for Store {
    fn default() -> Store {
        Store::new()
    }
}

impl Store {
    pub fn new() -> Store {
        Store {
            tree: Tree::new(),
            index: 0,
            history: History::default(),
            hub: Hub::default(),
            stats: Stats::default(),
            gets: Gets::default(),
            stored: Stored::default(),
        }
    }

    /// Returns the number of changes so far.
    pub fn index(&self) -> u64 {
        self.index
    }

    pub fn stats(&self) -> Stats {
        let mut stats = self.stats.clone();
        self.gets.fill(&mut stats);
        stats.watchers = self.hub.len() as u64;
        stats
    }

    pub fn counts(&self) -> Counts {
        let s = &self.stats;
        Counts {
            reads: self.gets.reads(),
            writes: [
                ("set", s.set_success, s.set_fail),
                ("create", s.create_success, s.create_fail),
                ("update", s.update_success, s.update_fail),
                ("delete", s.delete_success, s.delete_fail),
                ("compareAndSwap", s.compare_and_swap_success, s.compare_and_swap_fail),
                ("compareAndDelete", s.compare_and_delete_success, s.compare_and_delete_fail),
            ],
            expired: s.expire_count,
            watch_requests: self.hub.requests,
            watchers: self.hub.len() as u64,
        }
    }

    pub fn watchers(&self) -> usize {
        self.hub.len()
    }

    pub fn has_ttl(&self) -> bool {
        self.tree.has_ttl()
    }

    /// Reads a node. For a directory, the result includes its children.
    pub fn get(&self, at: &str, recursive: bool, now: i64) -> EventResult {
        let at = path::clean(at);
        let found = self.find(&at);
        self.gets.count(found.is_ok(), recursive);
        let id = found?;
        let view = self.tree.view(id, at, now);
        let below = if view.dir { self.tree.below(id, recursive, now) } else { Vec::new() };
        let event = Event::new(Action::Get, view, self.index);
        Ok(Arc::new(Event { below, ..event }))
    }

    /// Creates a node that must not exist, and any missing parents. With `unique`, creates a child
    /// of `at` that is named after the index.
    pub fn create(
        &mut self,
        at: &str,
        dir: bool,
        value: &str,
        unique: bool,
        ttl: Ttl,
    ) -> EventResult {
        let created = self.create_node(at, dir, value, unique, false, ttl, Action::Create);
        count(&created, &mut self.stats.create_success, &mut self.stats.create_fail);
        Ok(self.record(created?))
    }

    /// Creates a node, replacing any existing file.
    pub fn set(&mut self, at: &str, dir: bool, value: &str, ttl: Ttl) -> EventResult {
        let set = self.try_set(at, dir, value, ttl);
        count(&set, &mut self.stats.set_success, &mut self.stats.set_fail);
        set
    }

    fn try_set(&mut self, at: &str, dir: bool, value: &str, ttl: Ttl) -> EventResult {
        let at = path::clean(at);
        let old = match self.find(&at) {
            Err(error) if error.code != Code::KeyNotFound || ttl.refresh => return Err(error),
            Err(_) => None,
            Ok(id) => Some(id),
        };
        let kept = old.filter(|_| ttl.refresh).map(|id| self.tree.node(id).value().to_owned());
        let value = kept.as_deref().unwrap_or(value);
        let mut event = self.create_node(&at, dir, value, false, true, ttl, Action::Set)?;
        event.refresh = ttl.refresh;
        Ok(self.record(event))
    }

    /// Updates the value and TTL of an existing node. A directory has only a TTL.
    pub fn update(&mut self, at: &str, value: &str, ttl: Ttl) -> EventResult {
        let at = path::clean(at);
        if let Err(error) = self.check_writable(&at) {
            // etcd counts this error as a success.
            self.stats.update_success += 1;
            return Err(error);
        }
        let id = self.find(&at).inspect_err(|_| self.stats.update_fail += 1)?;
        self.stats.update_success += 1;
        let is_dir = self.tree.node(id).is_dir();
        if is_dir && !value.is_empty() {
            return Err(self.error(Code::NotFile, at));
        }
        Ok(self.modify(id, at, value, ttl, Action::Update))
    }

    pub fn compare_and_swap(
        &mut self,
        at: &str,
        compare: Compare<'_>,
        value: &str,
        ttl: Ttl,
    ) -> EventResult {
        let at = path::clean(at);
        if let Err(error) = self.check_writable(&at) {
            self.stats.compare_and_swap_success += 1;
            return Err(error);
        }
        let checked = self.find_file(&at).and_then(|id| self.check(id, compare).map(|()| id));
        let stats = &mut self.stats;
        count(&checked, &mut stats.compare_and_swap_success, &mut stats.compare_and_swap_fail);
        Ok(self.modify(checked?, at, value, ttl, Action::CompareAndSwap))
    }

    /// Removes a file. With `dir` it also removes an empty directory, and with `recursive` any
    /// directory.
    pub fn delete(&mut self, at: &str, dir: bool, recursive: bool, now: i64) -> EventResult {
        let at = path::clean(at);
        if let Err(error) = self.check_writable(&at) {
            self.stats.delete_success += 1;
            return Err(error);
        }
        let checked = self.find(&at).and_then(|id| {
            let allowed = self.tree.check_remove(id, dir || recursive, recursive);
            allowed.map(|()| id).map_err(|(code, cause)| self.error(code, cause))
        });
        count(&checked, &mut self.stats.delete_success, &mut self.stats.delete_fail);
        Ok(self.remove(checked?, at, Action::Delete, now))
    }

    pub fn compare_and_delete(&mut self, at: &str, compare: Compare<'_>, now: i64) -> EventResult {
        let at = path::clean(at);
        let id = self.find(&at).inspect_err(|_| self.stats.compare_and_delete_fail += 1)?;
        self.stats.compare_and_delete_success += 1;
        if self.tree.node(id).is_dir() {
            return Err(self.error(Code::NotFile, at));
        }
        self.check(id, compare)?;
        Ok(self.remove(id, at, Action::CompareAndDelete, now))
    }

    /// Removes every node that has expired at `cutoff`.
    pub fn expire(&mut self, cutoff: i64, now: i64) {
        while let Some(id) = self.tree.expired(cutoff) {
            let at = self.tree.path(id);
            self.remove(id, at, Action::Expire, now);
            self.stats.expire_count += 1;
        }
    }

    /// Records a change under `/0`, whose nodes are not stored here.
    pub fn outside(&mut self, action: Action, key: &str) {
        match action {
            Action::Create => self.stats.create_success += 1,
            Action::Set => self.stats.set_success += 1,
            Action::Update => self.stats.update_success += 1,
            Action::Delete => self.stats.delete_success += 1,
            _ => {}
        }
        self.index += 1;
        let node = NodeView {
            key: key.to_owned(),
            modified_index: self.index,
            created_index: self.index,
            ..NodeView::default()
        };
        self.history.add(Arc::new(Event::new(action, node, self.index)));
    }

    /// Watches a node, and with `recursive` its descendants, from index `since` (0 means the next
    /// change). If the history has a matching event, sends it to `sink` and returns `None`.
    /// Otherwise adds a watcher, which ends after its first event unless `stream` is set.
    pub fn watch(
        &mut self,
        at: &str,
        recursive: bool,
        stream: bool,
        since: u64,
        sink: Box<dyn Sink>,
    ) -> Result<Option<WatcherId>, Error> {
        let at = path::clean(at);
        self.hub.requests += 1;
        let since = if since == 0 { self.index + 1 } else { since };
        if let Some(event) = self.history.scan(&at, recursive, since, self.index)? {
            sink.send(event);
            return Ok(None);
        }
        Ok(Some(self.hub.add(at, recursive, stream, since, sink)))
    }

    pub fn unwatch(&mut self, id: WatcherId) {
        self.hub.remove(id);
    }

    /// Takes over the watchers of the store that this one replaces.
    pub fn adopt_watchers(&mut self, old: &mut Store) {
        self.hub = std::mem::take(&mut old.hub);
    }

    fn error(&self, code: Code, cause: impl Into<String>) -> Error {
        Error::new(code, cause, self.index)
    }

    fn check_writable(&self, at: &str) -> Result<(), Error> {
        if READ_ONLY.contains(&at) { Err(self.error(Code::RootReadOnly, "/")) } else { Ok(()) }
    }

    fn find(&self, at: &str) -> Result<NodeId, Error> {
        self.tree.find(at).map_err(|(code, cause)| self.error(code, cause))
    }

    fn find_file(&self, at: &str) -> Result<NodeId, Error> {
        let id = self.find(at)?;
        if self.tree.node(id).is_dir() { Err(self.error(Code::NotFile, at)) } else { Ok(id) }
    }

    fn check(&self, id: NodeId, compare: Compare<'_>) -> Result<(), Error> {
        let node = self.tree.node(id);
        let Compare { value, index } = compare;
        let by_index = format!("[{index} != {}]", node.modified_index);
        let by_value = || format!("[{value} != {}]", node.value());
        let index_matches = index == 0 || index == node.modified_index;
        let value_matches = value.is_empty() || value == node.value();
        let cause = match (value_matches, index_matches) {
            (true, true) => return Ok(()),
            (true, false) => by_index,
            (false, true) => by_value(),
            (false, false) => format!("{} {by_index}", by_value()),
        };
        Err(self.error(Code::TestFailed, cause))
    }

    /// Creates a node. An existing file is replaced if `replace` is set, and is an error otherwise.
    #[allow(clippy::too_many_arguments, reason = "they are the independent options of a request")]
    fn create_node(
        &mut self,
        at: &str,
        dir: bool,
        value: &str,
        unique: bool,
        replace: bool,
        ttl: Ttl,
        action: Action,
    ) -> Result<Event, Error> {
        let next = self.index + 1;
        let at = if unique { path::join(at, &format!("{next:020}")) } else { path::clean(at) };
        self.check_writable(&at)?;
        let expire = ttl.expire.filter(|expire| *expire >= EXPIRE_MIN);

        let (above, name) = path::split(&at);
        let parent = match self.tree.make_dirs(above, next) {
            Ok(parent) => parent,
            Err((code, cause)) => {
                self.stats.set_fail += 1;
                return Err(self.error(code, cause));
            }
        };

        let mut prev = None;
        if let Some(old) = self.tree.child(parent, name) {
            if !replace {
                return Err(self.error(Code::NodeExist, at));
            }
            if self.tree.node(old).is_dir() {
                return Err(self.error(Code::NotFile, at));
            }
            prev = Some(self.tree.view(old, at.clone(), ttl.now));
            self.tree.remove(old);
        }

        let content = match dir {
            true => Content::Dir(BTreeMap::new()),
            false => Content::File(value.into()),
        };
        self.index = next;
        let id = self.tree.add(parent, name, content, next, expire);

        let mut event = Event::new(action, self.tree.view(id, at, ttl.now), next);
        event.prev = prev;
        Ok(event)
    }

    /// Sets the value and TTL. A directory keeps its modified index.
    fn modify(
        &mut self,
        id: NodeId,
        at: String,
        value: &str,
        ttl: Ttl,
        action: Action,
    ) -> Arc<Event> {
        let prev = Some(self.tree.view(id, at.clone(), ttl.now));
        self.index += 1;
        let index = self.index;
        let node = self.tree.node_mut(id);
        if let Content::File(old) = &mut node.content {
            if !ttl.refresh {
                *old = value.into();
            }
            node.modified_index = index;
        }
        self.tree.set_expire(id, ttl.expire);
        let node = NodeView { modified_index: index, ..self.tree.view(id, at, ttl.now) };
        self.record(Event { prev, refresh: ttl.refresh, ..Event::new(action, node, index) })
    }

    fn remove(&mut self, id: NodeId, at: String, action: Action, now: i64) -> Arc<Event> {
        self.index += 1;
        let prev = self.tree.view(id, at.clone(), now);
        let node = NodeView {
            key: at,
            dir: prev.dir,
            modified_index: self.index,
            created_index: prev.created_index,
            ..NodeView::default()
        };
        let mut event = Event::new(action, node, self.index);
        event.prev = Some(prev);
        let event = Arc::new(event);
        for removed in self.tree.remove(id) {
            self.hub.notify_at(&event, &removed, true);
        }
        self.record(event)
    }

    /// Adds an event to the history, and notifies watchers unless it is a refresh.
    fn record(&mut self, event: impl Into<Arc<Event>>) -> Arc<Event> {
        let event = event.into();
        self.history.add(event.clone());
        if !event.refresh {
            self.hub.notify(&event);
        }
        event
    }
}

fn count<T, E>(result: &Result<T, E>, success: &mut u64, fail: &mut u64) {
    match result {
        Ok(_) => *success += 1,
        Err(_) => *fail += 1,
    }
}

#[cfg(test)]
mod tests;
