//! Keeps readers from waiting for the disk value by value, or at all.

use api::ids::Revision;
use backend::Access;

use super::Store;
use crate::Meter;

impl Store {
    /// Returns the first revision whose value would have to be read from the disk. This is only a
    /// hint.
    pub fn first_uncached(&self, revisions: impl Iterator<Item = Revision>) -> Option<Revision> {
        self.backend.first_uncached(&mut revisions.filter(|it| !self.is_in_memory(*it)))
    }

    /// Waits until the values of the first revisions have been read from the disk.
    pub fn load(&self, revisions: &[Revision]) {
        self.backend.load(revisions, Access::Lookup);
    }

    /// Returns how many of the first values are in memory. If none is, it loads some, or leaves
    /// that to the owner of a `meter` that does not wait.
    pub fn prepare(
        &self,
        revisions: impl ExactSizeIterator<Item = Revision> + Clone,
        meter: &mut Meter,
    ) -> usize {
        // A read gets past a value that was loaded for it, even if that has been evicted again.
        match self.first_uncached(revisions.clone().filter(|it| Some(*it) != meter.loaded)) {
            None => revisions.len(),
            first if first != revisions.clone().next() => {
                revisions.take_while(|it| Some(*it) != first).count()
            }
            _ if meter.never_waits => {
                meter.missing.extend(revisions);
                0
            }
            _ => self.backend.load(&Vec::from_iter(revisions), Access::Lookup),
        }
    }

    /// Iterates over `items`, and loads the value at the `revision` of each shortly before it is
    /// returned.
    pub(super) fn loading<T>(
        &self,
        items: Vec<T>,
        access: Access,
        revision: fn(&T) -> Revision,
    ) -> impl ExactSizeIterator<Item = T> {
        const BATCH: usize = 250;
        let mut items = items.into_iter();
        let mut ready = 0;
        (0..items.len()).map(move |position| {
            if position == ready {
                let next = items.as_slice().iter().take(BATCH).map(revision);
                ready += match self.first_uncached(next.clone()) {
                    first if first == next.clone().next() => {
                        self.backend.load(&Vec::from_iter(next), access)
                    }
                    // A caller that stops early must not load further and further ahead of itself.
                    first => next.take_while(|it| Some(*it) != first).count(),
                };
            }
            items.next().expect("the items were counted")
        })
    }
}
