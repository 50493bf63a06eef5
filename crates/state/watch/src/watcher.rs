//! A watcher's options and position.
//!
//! Invariant: a watcher has been sent every matching event before its effective cursor, and none
//! after. For a waiting watcher, that is `cursor`. For a synced one, it is the later of `cursor`
//! and the revision after the hub's, so advancing the hub advances all synced watchers at once.

use api::{
    event::{Event, EventKind},
    range::KeyRange,
};

use mutants::{Mutant, is_on};

use crate::{delivery::WatcherKey, history::History, matches::Matches};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// No revision was requested, so the watcher starts after this one, which the `created`
    /// response reports.
    After(i64),
    /// The watcher starts at this revision, which may be in the past or the future.
    At(i64),
}

impl Start {
    pub fn first_revision(self) -> i64 {
        match self {
            Start::After(revision) => revision + 1,
            Start::At(revision) => revision,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatcherSpec {
    /// The watched keys. The range is never empty.
    pub range: KeyRange,
    pub start: Start,
    /// Whether events carry the value that they replaced.
    pub prev_kv: bool,
    pub filter_put: bool,
    pub filter_delete: bool,
    /// Whether the watcher gets periodic progress notifications while it is idle.
    pub progress_notify: bool,
    /// Whether the client accepts a response in fragments.
    pub fragment: bool,
}

impl WatcherSpec {
    pub(crate) fn admits(&self, event: &Event) -> bool {
        match event.kind {
            EventKind::Put => !self.filter_put,
            EventKind::Delete => !self.filter_delete,
        }
    }
}

/// A watcher's index in the hub's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Slot(pub(crate) u32);

/// How the hub serves a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// It receives live changes.
    Synced,
    /// It is queued to read history, with this ticket.
    Waiting(u64),
}

/// Whether the key index is asked for a waiting watcher's next event (see `hub/skip.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Skip {
    Possible,
    Planned,
    /// Its range has too many keys, so it reads every revision until it is synced.
    TooWide,
}

#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) key: WatcherKey,
    pub(crate) spec: WatcherSpec,
    pub(crate) state: State,
    /// The next revision to deliver. For a synced watcher, it is only a lower bound.
    pub(crate) cursor: i64,
    /// The compact revision when it was created. Older history may still exist, but not for this
    /// watcher.
    pub(crate) compacted: i64,
    /// Whether no event was delivered since the last progress tick.
    pub(crate) quiet: bool,
    pub(crate) skip: Skip,
    /// The number of its last skips in a row that have saved little reading.
    pub(crate) short_skips: u8,
    /// The bytes that it has received since it began to wait.
    pub(crate) backlog_bytes: usize,
    /// The revision for which previous values were last loaded from the disk.
    pub(crate) values_loaded: Option<i64>,
    /// Where its events are in a large revision. It may have passed that since.
    pub(crate) located: Option<Box<Located>>,
}

/// What a pass over a large revision has found for a waiting watcher.
#[derive(Debug)]
pub(crate) struct Located {
    pub(crate) matches: Matches,
    /// Whether the watcher is served from an ordinary read all the same. It is if that lists many
    /// events for it, which watchers then share.
    pub(crate) is_read_whole: bool,
}

impl Watcher {
    /// Whether the revision at its cursor can no longer be read for it.
    pub(crate) fn is_compacted(&self, history: &dyn History) -> bool {
        self.cursor < history.oldest_revision().max(self.compacted)
    }

    fn located_ahead(&self) -> Option<&Located> {
        self.located.as_deref().filter(|located| located.matches.main >= self.cursor)
    }

    /// Returns its events in a coming revision that need not be read whole for it.
    pub(crate) fn matches_ahead(&self) -> Option<&Matches> {
        self.located_ahead().filter(|it| !it.is_read_whole).map(|it| &it.matches)
    }

    /// Whether its events in the revision `main` should be located. It keeps only those of the
    /// earliest revision that it has not passed.
    pub(crate) fn needs_locating(&self, main: i64) -> bool {
        self.cursor <= main && self.located_ahead().is_none_or(|it| it.matches.main > main)
    }

    /// Returns the lowest revision that may be reported as its progress. As in etcd, that is not
    /// before its start. A watcher that is ahead of the hub has received later events, and a lower
    /// revision would make its client receive them again after reconnecting.
    pub(crate) fn reports_from(&self) -> i64 {
        let (Start::After(start) | Start::At(start)) = self.spec.start;
        start.max(self.cursor.saturating_sub(1))
    }

    /// Whether the hub's `revision` may be reported as this watcher's progress.
    pub(crate) fn may_report(&self, revision: i64) -> bool {
        let synced = self.state == State::Synced || is_on(Mutant::ProgressUnsynced);
        let reached = self.reports_from() <= revision;
        synced && (reached || is_on(Mutant::FutureProgress))
    }
}
