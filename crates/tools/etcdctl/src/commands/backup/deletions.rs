//! Finds the writes in a backup with which the deletions of Kubernetes objects began.
//!
//! Kubernetes first marks an object that has finalizers or a grace period, and deletes its key
//! later. An object that is restored with that mark is deleted again, so a useful restore point
//! precedes the mark.
//!
//! The backup is read in periods that reach from one full backup to the next, newest first, so a
//! recent deletion is found without reading older objects.

use std::collections::{BTreeMap, HashMap};

use api::{event::EventKind, ids::RaftIndex, kv::KeyValue};
use backup::{
    catalog::Catalog,
    names::{FullBackup, Timeline},
    plan::{Moment, Point, Selection, Target},
    replay::Change,
};
use bytes::Bytes;
use go_flags::exit::Failure;
use key_copy::{list, object::Object, source::Source};
use restore::{Fetch, State};

use crate::source::below;

/// How far [`Search::last`] looks beyond the period in which it starts.
const REACH_MS: u64 = 24 * 60 * 60 * 1000;
/// The number of revisions that [`advice`] suggests.
const SUGGESTIONS_MAX: usize = 3;

/// An object that exists and is not marked for deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Active {
    pub(super) create_revision: i64,
    pub(super) uid: Option<String>,
    /// If this is false, the object may have a mark that cannot be seen.
    pub(super) is_readable: bool,
}

impl Active {
    fn of(kv: KeyValue) -> Option<Active> {
        let object = Object::of(&kv);
        (!object.is_terminating()).then(|| Active {
            create_revision: kv.create_revision,
            uid: object.uid().map(str::to_owned),
            is_readable: object.is_readable(),
        })
    }
}

/// The write that marked an object for deletion, or deleted one that had no mark.
#[derive(Clone, Debug)]
pub(super) struct Deletion {
    pub(super) key: Bytes,
    pub(super) at: Point,
    /// The object before the write.
    pub(super) object: Active,
}

/// What happened to the selected keys in one period.
pub(super) struct Period {
    /// The deletions. Those of one key are in chronological order.
    pub(super) deletions: Vec<Deletion>,
    /// Whether each key held an active object at the start, and at the end.
    pub(super) is_active: HashMap<Bytes, [bool; 2]>,
    pub(super) end: Point,
}

/// A search for the deletions of some keys. It reads each period at most once.
pub(super) struct Search<'a> {
    fetch: &'a Fetch,
    pub(super) catalog: Catalog,
    /// The timeline, full backup and last entry of each period, newest first.
    bounds: Vec<(Timeline, FullBackup, RaftIndex)>,
    periods: HashMap<usize, Period>,
    keys: Vec<Bytes>,
    selects: &'a dyn Fn(&[u8]) -> bool,
}

impl<'a> Search<'a> {
    /// Prepares a search for `keys`, and for the other keys that `selects` accepts.
    pub(super) fn new(
        fetch: &'a Fetch,
        selection: &Selection,
        keys: Vec<Bytes>,
        selects: &'a dyn Fn(&[u8]) -> bool,
    ) -> Result<Search<'a>, Failure> {
        let catalog = fetch.catalog()?;
        let mut bounds = Vec::new();
        for span in catalog.spans_of(&catalog.timelines(selection).map_err(Failure::error)?) {
            let ends = span.full_backups.iter().skip(1).map(|(full, _)| full.index);
            let parts = span.full_backups.iter().zip(ends.chain([span.plan.end()]));
            bounds.extend(parts.map(|((full, _), end)| (span.plan.timeline, *full, end)));
        }
        bounds.reverse();
        Ok(Search { fetch, catalog, bounds, periods: HashMap::new(), keys, selects })
    }

    pub(super) fn period_count(&self) -> usize {
        self.bounds.len()
    }

    /// Restores the state before a deletion in the period `number`.
    pub(super) fn state_before(&self, number: usize, of: &Deletion) -> Result<State, Failure> {
        self.replay(number, RaftIndex(of.at.index.0 - 1), &mut |_| {})
    }

    /// Returns the last deletion of a key up to a revision, if it is within reach.
    pub(super) fn last(&mut self, key: &[u8], revision: i64) -> Result<Option<Deletion>, Failure> {
        let first = self.bounds.iter().find(|(_, full, _)| full.revision < revision);
        let since_ms = first.map_or(0, |(_, full, _)| full.time_ms.saturating_sub(REACH_MS));
        for number in self.numbers(since_ms, revision) {
            let mut deletions = self.period(number)?.deletions.iter();
            if let Some(found) = deletions.rfind(|of| of.key == key && of.at.revision <= revision) {
                return Ok(Some(found.clone()));
            }
        }
        Ok(None)
    }

    /// Returns the deletions from a time up to a revision, oldest first.
    pub(super) fn since(&mut self, time_ms: u64, revision: i64) -> Result<Vec<Deletion>, Failure> {
        // Consecutive timelines can overlap.
        let mut found = BTreeMap::new();
        for number in self.numbers(time_ms, revision) {
            let deletions = self.period(number)?.deletions.iter();
            let within =
                deletions.filter(|of| of.at.time_ms >= time_ms && of.at.revision <= revision);
            found.extend(within.map(|of| ((of.at.revision, of.key.clone()), of.clone())));
        }
        Ok(found.into_values().collect())
    }

    /// Explains how to select a state in which these objects were not marked for deletion yet.
    pub(super) fn before_marks(&mut self, marked: &[&KeyValue]) -> String {
        let mut found = Vec::new();
        let mut others = Vec::new();
        let mut why = String::new();
        for kv in marked {
            match why.is_empty().then(|| self.last(&kv.key, kv.mod_revision)) {
                Some(Ok(Some(deletion))) => found.push(deletion),
                Some(Err(failure)) => {
                    why = format!(" ({failure})");
                    others.push(&kv.key);
                }
                Some(Ok(None)) | None => others.push(&kv.key),
            }
        }
        let mut text = advice(found, "run the command again and select");
        if !others.is_empty() {
            text += &format!(
                "\nNo state before the deletion of these objects was found{why}:{}",
                list(&others)
            );
        }
        text
    }

    /// Returns a period. The newest has the number 0.
    pub(super) fn period(&mut self, number: usize) -> Result<&Period, Failure> {
        if !self.periods.contains_key(&number) {
            let period = self.read(number)?;
            self.periods.insert(number, period);
        }
        Ok(&self.periods[&number])
    }

    /// Returns the periods that have writes from a time up to a revision, newest first.
    fn numbers(&self, since_ms: u64, revision: i64) -> Vec<usize> {
        let oldest = self.bounds.iter().position(|(_, full, _)| full.time_ms < since_ms);
        let numbers = 0..oldest.map_or(self.bounds.len(), |number| number + 1);
        numbers.filter(|number| self.bounds[*number].1.revision < revision).collect()
    }

    fn replay(
        &self,
        number: usize,
        index: RaftIndex,
        observe: &mut dyn FnMut(&Change<'_>),
    ) -> Result<State, Failure> {
        let (timeline, full, _) = self.bounds[number];
        let plan =
            self.catalog.timelines[&timeline].plan_from(timeline, full, Target::Index(index));
        Ok(State::observed(self.fetch, &plan, observe)?)
    }

    fn read(&self, number: usize) -> Result<Period, Failure> {
        let (timeline, full, end) = self.bounds[number];
        let mut versions: BTreeMap<Bytes, Vec<(Point, Option<Active>)>> =
            self.keys.iter().map(|key| (key.clone(), Vec::new())).collect();
        let mut observe = |change: &Change<'_>| {
            let Change { index, revision, time_ms, .. } = *change;
            for event in change.events.iter().filter(|_| index > full.index) {
                if !versions.contains_key(&event.key) && !(self.selects)(&event.key) {
                    continue;
                }
                let kv = (event.kind == EventKind::Put).then(|| event.kv.decode().ok()).flatten();
                let object = kv.and_then(Active::of);
                let list = versions.entry(Bytes::copy_from_slice(&event.key)).or_default();
                if list.last().is_none_or(|(_, last)| *last != object) {
                    list.push((Point { timeline, index, revision, time_ms }, object));
                }
            }
        };
        let mut state = self.replay(number, end, &mut observe)?;
        let revision = state.progress.revision;
        let time_ms = state.progress.time_ms;
        // Without changes, the keys were the same at the start.
        if versions.values().any(|list| !list.is_empty()) {
            drop(state);
            state = self.replay(number, full.index, &mut |_| {})?;
        }
        let start = Source::stored(state.keys(&below(b""))?);
        let mut deletions = Vec::new();
        let mut is_active = HashMap::new();
        for (key, list) in versions {
            let mut current = start.get(&key)?.and_then(Active::of);
            let was_active = current.is_some();
            for (at, next) in list {
                if let (Some(object), None) = (current, &next) {
                    deletions.push(Deletion { key: key.clone(), at, object });
                }
                current = next;
            }
            is_active.insert(key, [was_active, current.is_some()]);
        }
        Ok(Period { deletions, is_active, end: Point { timeline, index: end, revision, time_ms } })
    }
}

/// Lists deleted objects below the revisions that have them, each on a new line. One revision is
/// enough unless an object was created after the deletion of another.
pub(super) fn advice(mut deletions: Vec<Deletion>, verb: &str) -> String {
    deletions.sort_by_key(|of| of.at.revision);
    let mut text = String::new();
    for _ in 0..SUGGESTIONS_MAX {
        let Some(first) = deletions.first().map(|of| of.at) else { break };
        let existing = deletions.extract_if(.., |of| of.object.create_revision < first.revision);
        let keys: Vec<_> = existing.map(|of| of.key).collect();
        text += &format!(
            "\nTo restore the state before {}, {verb} --revision {}:{}",
            Moment(first.time_ms),
            first.revision - 1,
            list(&keys)
        );
    }
    if !deletions.is_empty() {
        text += &format!("\n{} more objects were created and deleted after that.", deletions.len());
    }
    text
}
