//! The member's cached listing of the backup.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use api::ids::RaftIndex;

use super::schedule::Scope;
use crate::{
    catalog::{Catalog, Contents},
    names::{FullBackup, Object, Segment, Timeline},
};

/// The objects as last listed. A listing replaces the names in its scope.
#[derive(Debug, Default)]
pub(super) struct Listing {
    objects: BTreeMap<String, u64>,
    /// The listed objects, without the corrupt segments.
    pub(super) catalog: Catalog,
    /// Listed segments that were found to be corrupt, with the reason.
    pub(super) corrupt: BTreeMap<(Timeline, Segment), String>,
}

impl Listing {
    pub(super) fn update(&mut self, scope: &Scope, listed: Vec<(String, u64)>) {
        self.objects.retain(|name, _| !scope.contains(name));
        self.objects.extend(listed);
        self.catalog = self.unfiltered();
        let Listing { catalog, corrupt, .. } = self;
        corrupt.retain(|(timeline, segment), _| take(catalog, *timeline, segment));
    }

    pub(super) fn contents(&self, timeline: Timeline) -> Option<&Contents> {
        self.catalog.timelines.get(&timeline)
    }

    pub(super) fn newest_full_backup(&self, timeline: Timeline) -> Option<FullBackup> {
        self.contents(timeline)?.full_backups.keys().next_back().copied()
    }

    /// The segments that end with an entry or after it. Corrupt ones are included, because other
    /// members compare only their names.
    pub(super) fn reaching(
        &self,
        timeline: Timeline,
        index: RaftIndex,
    ) -> impl Iterator<Item = &Segment> {
        let intact = self.contents(timeline).into_iter().flat_map(|it| it.segments.keys());
        let corrupt = self.corrupt.keys().filter(move |(of, _)| *of == timeline).map(|(_, it)| it);
        intact.chain(corrupt).filter(move |it| index <= it.last)
    }

    /// The listed objects, including corrupt segments.
    pub(super) fn unfiltered(&self) -> Catalog {
        Catalog::read(self.objects.iter().map(|(name, bytes)| (name, *bytes)))
    }

    /// Records a corrupt segment; false if it is known or no longer listed.
    pub(super) fn found_corrupt(
        &mut self,
        timeline: Timeline,
        segment: Segment,
        why: &str,
    ) -> bool {
        take(&mut self.catalog, timeline, &segment)
            && self.corrupt.insert((timeline, segment), why.to_owned()).is_none()
    }

    pub(super) fn deleted(&mut self, name: &str) {
        self.objects.remove(name);
        if let Some(Object::Segment(timeline, segment)) = Object::parse(name) {
            take(&mut self.catalog, timeline, &segment);
            self.corrupt.remove(&(timeline, segment));
        }
    }

    /// The segments of a timeline, split into those that a restore uses and those that others
    /// cover.
    pub(super) fn layers(&self, timeline: Timeline) -> Layers {
        let segments = self.catalog.timelines.get(&timeline).map(|contents| &contents.segments);
        let mut sorted: Vec<(Segment, u64)> =
            segments.into_iter().flatten().map(|(segment, bytes)| (*segment, *bytes)).collect();
        // Of two with the same entries, the one with later timestamps covers the other.
        sorted.sort_by(|(a, _), (b, _)| {
            a.first.0.cmp(&b.first.0).then_with(|| Reverse((a.last, a)).cmp(&Reverse((b.last, b))))
        });
        let mut layers = Layers::default();
        for (segment, bytes) in sorted {
            match layers.outer.last() {
                Some((outer, _)) if outer.covers(&segment) => {
                    layers.covering.insert(*outer);
                    layers.covered.push((segment, *outer));
                }
                _ => layers.outer.push((segment, bytes)),
            }
        }
        layers
    }
}

#[derive(Debug, Default)]
pub(super) struct Layers {
    /// The segments that no other covers, in order, with their sizes.
    pub(super) outer: Vec<(Segment, u64)>,
    /// Those of them that cover others.
    pub(super) covering: BTreeSet<Segment>,
    /// The other segments, each with the one that covers it.
    pub(super) covered: Vec<(Segment, Segment)>,
}

/// Removes a segment from a catalog, and returns whether it was there.
fn take(catalog: &mut Catalog, timeline: Timeline, segment: &Segment) -> bool {
    let contents = catalog.timelines.get_mut(&timeline);
    contents.is_some_and(|contents| contents.segments.remove(segment).is_some())
}
