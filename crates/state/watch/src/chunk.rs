//! A range of revisions that is shared by all watchers that are served from it.
//!
//! The events to send are built once for each distinct selection and then shared. Each previous
//! value is looked up at most once, and only if a watcher wants it. Both caches are cleared when
//! they exceed twice the size of the largest delivery.

use std::{collections::BTreeMap, sync::Arc};

use api::{
    event::{Changes, Event, EventKind},
    ids::Revision,
    kv::RawKeyValue,
    mvccpb::{self, event::EventType},
    range::KeyRange,
};

use crate::{
    history::{History, HistoryError},
    matches::Matches,
    watcher::Watcher,
};

/// The most previous values, and about the most bytes of them, that are looked up together.
const AHEAD_VALUES: usize = 32;
const AHEAD_BYTES: usize = 32 << 10;
/// This many watchers go over all events, which costs less than sorting those by key.
const UNSORTED_SELECTIONS: usize = 4;

/// The built events for each selection of positions. See [`Chunk::build`].
type Built = BTreeMap<Vec<u32>, Option<Arc<[mvccpb::Event]>>>;

/// The limits on the events of one delivery.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    /// No further revision is added once the previous values have this size.
    pub(crate) replaced_bytes: usize,
    /// The memory limit of the events.
    pub(crate) bytes_max: usize,
}

/// The events of consecutive revisions, in order.
pub(crate) struct Chunk<'a> {
    pub(crate) history: &'a dyn History,
    /// A *position* is an index into this vector.
    pub(crate) events: Vec<&'a Event>,
    /// The positions of the events, ordered by key and then by position. It is built lazily.
    by_key: Option<Vec<u32>>,
    selections: usize,
    /// The previous values that have been looked up, by position. It is empty before the first.
    replaced: Vec<Option<Option<RawKeyValue>>>,
    /// The built events, by the revision after which they have previous values.
    built: BTreeMap<i64, Built>,
    /// The memory of the previous values and the built events.
    kept_bytes: usize,
}

impl<'a> Chunk<'a> {
    pub(crate) fn new(changes: &'a [Changes], history: &'a dyn History) -> Chunk<'a> {
        Chunk {
            history,
            events: changes.iter().flat_map(|change| change.events.iter()).collect(),
            by_key: None,
            selections: 0,
            replaced: Vec::new(),
            built: BTreeMap::new(),
            kept_bytes: 0,
        }
    }

    pub(crate) fn revision(&self, position: u32) -> i64 {
        self.events[position as usize].revision.main
    }

    /// Converts positions that all belong to one revision.
    pub(crate) fn matches(&self, positions: &[u32]) -> Matches {
        let mut matches = Matches::new(self.revision(positions[0]));
        for position in positions {
            matches.add(self.events[*position as usize].revision.sub);
        }
        matches
    }

    /// Returns the sorted positions of the events that match a watcher, from its cursor on.
    pub(crate) fn select(&mut self, watcher: &Watcher) -> Vec<u32> {
        let events = &self.events;
        let range = &watcher.spec.range;
        let wanted = |at: &u32| {
            let event = events[*at as usize];
            event.revision.main >= watcher.cursor && watcher.spec.admits(event)
        };
        self.selections += 1;
        if self.selections <= UNSORTED_SELECTIONS {
            let in_range = |at: &u32| range.contains(&events[*at as usize].key);
            return (0..events.len() as u32).filter(in_range).filter(wanted).collect();
        }

        let by_key = self.by_key.get_or_insert_with(|| {
            let mut order: Vec<u32> = (0..events.len() as u32).collect();
            order.sort_by_key(|position| &events[*position as usize].key);
            order
        });
        let below = |key: &[u8]| by_key.partition_point(|at| events[*at as usize].key < key);
        let from = below(range.start());
        let to = match range {
            KeyRange::Single(key) => {
                from + by_key[from..].partition_point(|at| events[*at as usize].key == key)
            }
            KeyRange::Span(_, end) => below(end).max(from),
            KeyRange::From(_) => by_key.len(),
        };
        let mut positions: Vec<u32> = by_key[from..to].iter().copied().filter(wanted).collect();
        positions.sort_unstable();
        positions
    }

    /// Builds the events at these positions in their wire form, for as many whole revisions as
    /// `sizes` allow. Returns `None` if the first revision alone is too large, or has a previous
    /// value that cannot be read. The stream then reads that revision itself, and reports any error
    /// to its client.
    pub(crate) fn build(
        &mut self,
        positions: &[u32],
        watcher: &Watcher,
        sizes: Sizes,
    ) -> Option<Arc<[mvccpb::Event]>> {
        let after = if watcher.spec.prev_kv {
            watcher.compacted.max(self.revision(0) - 1)
        } else {
            i64::MAX
        };
        if let Some(built) = self.built.get(&after).and_then(|known| known.get(positions)) {
            return built.clone();
        }

        if self.kept_bytes / 2 > sizes.bytes_max {
            (self.replaced, self.built, self.kept_bytes) = Default::default();
        }
        let (built, bytes) = self.build_whole_revisions(positions, after, sizes);

        let built = (!built.is_empty()).then(|| Arc::from(built));
        self.kept_bytes += bytes + size_of_val(positions);
        self.built.entry(after).or_default().insert(positions.to_vec(), built.clone());
        built
    }

    /// Builds events with previous values after the revision `after`. Also returns the memory of
    /// all that it has looked at, including those of a revision that did not fit.
    fn build_whole_revisions(
        &mut self,
        positions: &[u32],
        after: i64,
        sizes: Sizes,
    ) -> (Vec<mvccpb::Event>, usize) {
        let most = sizes.bytes_max / size_of::<mvccpb::Event>();
        let mut built = Vec::with_capacity(positions.len().min(most));
        let mut bytes = 0;
        let mut replaced_bytes = 0;
        // The number of events in the revisions before the current one.
        let mut whole = 0;

        for (at, position) in positions.iter().enumerate() {
            let event = self.events[*position as usize];
            if event.revision.main != self.revision(positions[whole]) {
                if replaced_bytes >= sizes.replaced_bytes {
                    break;
                }
                whole = at;
            }

            let is_wanted = event.revision.main > after;
            let prev_kv = if is_wanted { self.replaced(&positions[at..]) } else { Ok(None) };
            let Ok(prev_kv) = prev_kv else {
                built.truncate(whole);
                break;
            };
            replaced_bytes += prev_kv.as_ref().map_or(0, |kv| kv.0.len());

            let event = wire_form(event, prev_kv);
            bytes += memory_of(&event);
            if bytes > sizes.bytes_max {
                built.truncate(whole);
                break;
            }
            built.push(event);
        }
        (built, bytes)
    }

    /// Whether the previous value of an event has been looked up.
    pub(crate) fn has_replaced(&self, position: u32) -> bool {
        matches!(self.replaced.get(position as usize), Some(Some(_)))
    }

    /// Returns the previous value of the event at the first position. If that has to be looked up,
    /// so are those of the next few.
    fn replaced(&mut self, positions: &[u32]) -> Result<Option<RawKeyValue>, HistoryError> {
        if !self.has_replaced(positions[0]) {
            if self.events[positions[0] as usize].prev.is_none() {
                return Ok(None);
            }
            let unknown = positions.iter().take(AHEAD_VALUES).filter(|at| !self.has_replaced(**at));
            let prev =
                |at: &u32| Some((*at, replaced_by(self.events[*at as usize], self.history)?));
            let (unknown, revisions): (Vec<_>, Vec<_>) = unknown.filter_map(prev).unzip();
            if unknown.first() != positions.first() {
                return Ok(None);
            }

            self.replaced.resize(self.events.len(), None);
            for (at, value) in unknown.iter().zip(self.history.values(&revisions, AHEAD_BYTES)?) {
                self.replaced[*at as usize] = Some(value);
            }
        }
        Ok(self.replaced[positions[0] as usize].clone().expect("the first value is returned"))
    }
}

/// Returns the revision of the value that an event replaced. As in etcd, it belongs to the
/// preceding revision, and is omitted if that one is gone.
pub(crate) fn replaced_by(event: &Event, history: &dyn History) -> Option<Revision> {
    event.prev.filter(|_| event.revision.main > history.oldest_revision())
}

pub(crate) fn wire_form(event: &Event, prev_kv: Option<RawKeyValue>) -> mvccpb::Event {
    let kind = match event.kind {
        EventKind::Put => EventType::Put,
        EventKind::Delete => EventType::Delete,
    };
    mvccpb::Event { r#type: kind as i32, kv: Some(event.kv.clone()), prev_kv }
}

/// Returns the memory that an event takes in that form.
pub(crate) fn memory_of(event: &mvccpb::Event) -> usize {
    let kvs = event.kv.iter().chain(&event.prev_kv);
    size_of::<mvccpb::Event>() + kvs.map(|kv| kv.0.len()).sum::<usize>()
}
