//! Reads the events of past revisions, for watchers that are catching up.

use std::{ops::ControlFlow, sync::Arc};

use api::{
    event::{Changes, Event, EventKind},
    ids::Revision,
    kv::RawKeyValue,
    range::KeyRange,
};
use backend::{
    Bucket, Error, ReadTx,
    schema::key::{self, RevisionKey},
};
use bytes::Bytes;

use super::Store;
use crate::{
    ReadError,
    deletions::{self, Listing},
    index::{Bounds, Wanted},
    raw,
};

const PAGE_BYTES: usize = 64 << 10;
/// Searching the versions of a key counts as examining this many keys that have not changed.
const SEARCH_KEYS: usize = 64;
const INVALID_ROW: &str = "invalid revision or key-value pair";

/// The revision and the events of a transaction that is being read from the backend.
type Group = (i64, Vec<Event>, Listing);

/// A batch of whole transactions that is being filled up to its limits.
struct Batch<'a> {
    transactions: Vec<Changes>,
    bytes: usize,
    revisions_max: usize,
    bytes_max: usize,
    is_watched: &'a dyn Fn(&[u8]) -> bool,
    with_prev: bool,
}

impl Batch<'_> {
    fn is_full(&self) -> bool {
        self.transactions.len() >= self.revisions_max || self.bytes >= self.bytes_max
    }

    fn push(&mut self, changes: Changes) {
        self.bytes += changes.events.iter().map(|event| event.kv.0.len()).sum::<usize>();
        self.bytes += size_of::<Event>() * (changes.count() - changes.events.len());
        self.transactions.push(changes);
    }
}

impl Store {
    /// Returns the main revisions up to `through` that changed a key, newest first and at most
    /// `limit`. Only the index is read. The list ends with the version that the last compaction
    /// kept.
    pub fn revisions_of(&self, key: &[u8], through: i64, limit: usize) -> Vec<i64> {
        let through = through.min(self.revision());
        let compacted = self.compact_revision();
        let index = self.index.read();
        let Some(entry) = index.get(key) else { return Vec::new() };
        let mut revisions = Vec::new();
        for version in entry.versions_through(through.max(compacted)) {
            let is_compacted =
                through < version.main || version.deleted && version.main < compacted;
            if is_compacted || revisions.len() == limit {
                break;
            }
            if revisions.last() != Some(&version.main) {
                revisions.push(version.main);
            }
            if version.main <= compacted {
                break;
            }
        }
        revisions
    }

    /// Returns the first main revision from `from` on that changed a key of the range, or else the
    /// one after the current. Only the index is read. Returns `None` if that would cost more than
    /// examining `keys_max` keys, or if the history has been compacted or replaced.
    pub fn next_change(&self, range: &KeyRange, from: i64, keys_max: usize) -> Option<i64> {
        let generation = self.generations.now();
        let mut next = from.max(self.revision() + 1);
        let piece = self.index.read().piece(&Bounds::from(range), Wanted::All, keys_max);
        if piece.rest.is_some() {
            return None;
        }

        let mut cost = 0;
        piece.walk(|entry| {
            let version = entry.version_from(from);
            next = version.map_or(next, |version| version.main.min(next));
            cost += if version.is_some() { SEARCH_KEYS } else { 1 };
            if cost > keys_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });

        self.check_watchable(from).ok()?;
        (cost <= keys_max && !self.generations.changed_since(generation)).then_some(next)
    }

    /// Reads whole transactions from main revision `from`, oldest first, until a limit is reached.
    /// It returns at least one if there is any. Fails if `from` is below
    /// [`Store::oldest_watchable`].
    pub fn events(
        &self,
        from: i64,
        max_revisions: usize,
        max_bytes: usize,
    ) -> Result<Vec<Changes>, ReadError> {
        self.watched_events(from, max_revisions, max_bytes, &|_| true, true)
    }

    /// Returns the same revisions as [`Store::events`], but builds no events from the backend for
    /// the puts of keys that are not watched. Deletions are always kept, because their number tells
    /// the reader that a transaction is too large to be read repeatedly. Unless `with_prev` is set,
    /// events may lack their previous revisions, which cost a search in the index each.
    pub fn watched_events(
        &self,
        from: i64,
        max_revisions: usize,
        max_bytes: usize,
        is_watched: &dyn Fn(&[u8]) -> bool,
        with_prev: bool,
    ) -> Result<Vec<Changes>, ReadError> {
        loop {
            let generation = self.generations.now();
            let events = self.events_once(from, max_revisions, max_bytes, is_watched, with_prev);
            if !self.generations.changed_since(generation) {
                return events;
            }
        }
    }

    /// Reads about `max_bytes` of one transaction's events, from the sub revision of `from`. It
    /// returns at least one if there is any. Fails if a compaction has begun to remove the
    /// revision.
    pub fn events_of(&self, from: Revision, max_bytes: usize) -> Result<Vec<Event>, ReadError> {
        loop {
            let generation = self.generations.now();
            let events = self.events_of_once(from, max_bytes);
            let events = self.check_retained(from.main).and(events);
            if !self.generations.changed_since(generation) {
                return events;
            }
        }
    }

    /// Visits all events of a transaction in order, including the unlisted ones.
    pub fn each_page(
        &self,
        changes: &Changes,
        mut visit: impl FnMut(&[Event]),
    ) -> Result<(), ReadError> {
        if changes.unlisted.is_none() {
            visit(&changes.events);
            return Ok(());
        }
        let mut next = Revision { main: changes.revision, sub: 0 };
        while let events @ [.., last] = &self.events_of(next, PAGE_BYTES)?[..] {
            next.sub = last.revision.sub + 1;
            visit(events);
        }
        Ok(())
    }

    fn events_of_once(
        &self,
        mut from: Revision,
        max_bytes: usize,
    ) -> Result<Vec<Event>, ReadError> {
        let mut events = Vec::new();
        let mut bytes = 0;
        let mut add = |event: Event| {
            bytes += size_of::<Event>() + event.kv.0.len();
            events.push(event);
            if bytes < max_bytes { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };

        // Listed events alternate with runs of deletions. The ring is not locked while a run reads
        // the index.
        let in_ring = |from| self.recent.read().at(from);
        while let Some((listed, run)) = in_ring(from) {
            let listed = listed[listed.partition_point(|event| event.revision < from)..].iter();
            let listed =
                listed.take_while(|it| run.as_ref().is_none_or(|run| it.revision < run.first));
            let is_full = listed.cloned().try_for_each(&mut add).is_break();
            match run {
                Some(run) if !is_full && run.events_from(from, &mut add).is_continue() => {
                    from.sub = run.end();
                }
                _ => return Ok(events),
            }
        }

        // The ring has evicted the transaction, possibly between two of its runs.
        let mut is_valid = true;
        let mut first = None;
        let tx = self.backend.read()?;
        tx.scan(Bucket::Key, &RevisionKey::new(from, false), &mut |stored, value| {
            let Some((revision, event)) = event(stored, value) else {
                is_valid = false;
                return ControlFlow::Break(());
            };
            first = first.or(Some(revision));
            if revision.main == from.main { add(event) } else { ControlFlow::Break(()) }
        })?;
        if !is_valid {
            return Err(Error::Corrupt { bucket: Bucket::Key.name(), what: INVALID_ROW }.into());
        }
        check_start(&*tx, from, first)?;

        self.find_replaced(&mut events);
        Ok(events)
    }

    fn events_once(
        &self,
        from: i64,
        max_revisions: usize,
        max_bytes: usize,
        is_watched: &dyn Fn(&[u8]) -> bool,
        with_prev: bool,
    ) -> Result<Vec<Changes>, ReadError> {
        self.check_watchable(from)?;
        let mut batch = Batch {
            transactions: Vec::new(),
            bytes: 0,
            revisions_max: max_revisions.max(1),
            bytes_max: max_bytes.max(1),
            is_watched,
            with_prev,
        };

        // The ring is read first, because a read transaction that is opened later has everything
        // that the ring has evicted.
        let mut next = from.max(1);
        while let Some(ring_first) = self.read_ring(next, &mut batch) {
            let replayed = self.replay(next, &mut batch)?;
            next = match mutants::is_on(mutants::Mutant::EventTwice) {
                true => ring_first,
                false => replayed.max(ring_first),
            };
            if batch.is_full() {
                break;
            }
        }

        self.recent.read().count_reads(batch.transactions.len());
        self.check_watchable(from)?;
        Ok(batch.transactions)
    }

    /// Completes a batch from the ring. If that begins after `from`, it returns the ring's first
    /// revision instead.
    fn read_ring(&self, from: i64, batch: &mut Batch<'_>) -> Option<i64> {
        let current = self.revision();
        let recent = self.recent.read();
        let first = recent.first().unwrap_or(current + 1);
        if first > from {
            return Some(first);
        }

        for changes in recent.since(from) {
            batch.push(changes.clone());
            if batch.is_full() {
                break;
            }
        }
        None
    }

    /// Reads transactions from the backend. Returns the main revision at which to continue.
    fn replay(&self, from: i64, batch: &mut Batch<'_>) -> Result<i64, ReadError> {
        let tx = self.backend.read()?;
        let start = Revision { main: from, sub: 0 };
        let mut first = None;
        let mut group: Option<Group> = None;
        let mut failure = None;
        tx.scan(Bucket::Key, &RevisionKey::new(start, false), &mut |stored, value| {
            let Some((revision, deleted)) = key::decode(stored) else {
                failure = Some(INVALID_ROW);
                return ControlFlow::Break(());
            };
            first = first.or(Some(revision));
            if let Some(group) = group.take_if(|(main, ..)| *main != revision.main) {
                batch.push(self.transaction(group, batch.with_prev));
                if batch.is_full() {
                    return ControlFlow::Break(());
                }
            }

            let (_, events, listing) =
                group.get_or_insert_with(|| (revision.main, Vec::new(), self.listing()));
            if !deleted && raw::leading_key(value).is_some_and(|key| !(batch.is_watched)(key)) {
                batch.bytes += value.len();
                return ControlFlow::Continue(());
            }

            let Some((_, event)) = event(stored, value) else {
                failure = Some(INVALID_ROW);
                return ControlFlow::Break(());
            };
            if event.kind == EventKind::Put || listing.lists(&event.key) {
                events.push(event);
            }
            ControlFlow::Continue(())
        })?;
        if let Some(what) = failure {
            return Err(Error::Corrupt { bucket: Bucket::Key.name(), what }.into());
        }
        check_start(&*tx, start, first)?;

        if let Some(group) = group {
            batch.push(self.transaction(group, batch.with_prev));
        }
        Ok(batch.transactions.last().map_or(from, |last| last.revision + 1))
    }

    /// Builds a transaction from its events, and fills in their previous revisions `with_prev`.
    fn transaction(&self, (revision, mut events, listing): Group, with_prev: bool) -> Changes {
        if events.is_empty() {
            // This takes no lock and allocates nothing.
            return Changes { revision, events: Arc::default(), unlisted: listing.unlisted };
        }
        if with_prev && !mutants::is_on(mutants::Mutant::PrevKvDropped) {
            self.find_replaced(&mut events);
        }
        Changes { revision, events: events.into(), unlisted: listing.unlisted }
    }

    fn check_watchable(&self, from: i64) -> Result<(), ReadError> {
        if from < self.oldest_watchable() { Err(ReadError::Compacted) } else { Ok(()) }
    }

    fn find_replaced(&self, events: &mut [Event]) {
        let index = self.index.read();
        for event in events {
            event.prev = index.get(&event.key).and_then(|entry| entry.replaced_by(event.revision));
        }
    }
}

/// Fails if a scan of the `key` bucket has skipped rows between `from` and its `first` one. A key
/// that corruption has lowered leads a search past itself, so no checksum reveals that.
fn check_start(tx: &dyn ReadTx, from: Revision, first: Option<Revision>) -> Result<(), Error> {
    if first == Some(from) {
        return Ok(());
    }

    let mut expected = None;
    tx.scan(Bucket::Revision, &RevisionKey::new(from, false), &mut |stored, _| {
        expected = key::decode(stored).map(|(revision, _)| revision);
        ControlFlow::Break(())
    })?;
    if expected.is_some_and(|expected| first.is_none_or(|first| expected < first)) {
        return Err(Error::Corrupt { bucket: Bucket::Key.name(), what: "a revision is missing" });
    }
    Ok(())
}

/// Decodes a row of the `key` bucket into an event without its previous revision.
fn event(stored: &[u8], value: &[u8]) -> Option<(Revision, Event)> {
    let (revision, deleted) = key::decode(stored)?;
    let raw = RawKeyValue(Bytes::copy_from_slice(value));
    let key = raw::key(&raw)?;
    let event = if deleted {
        deletions::event(&key, revision, None)
    } else {
        Event { kind: EventKind::Put, key, kv: raw, revision, prev: None }
    };
    Some((revision, event))
}
