//! Queries on the versions of one key, for reads, hashes and compactions.

use api::ids::{LeaseId, Revision};
use mutants::{Mutant, is_on};

use super::{
    chunk::Entry,
    version::{KeyMeta, Version},
};

impl Entry<'_> {
    /// Returns all versions in ascending order.
    pub(crate) fn versions(&self) -> impl Iterator<Item = Version> {
        let older = self.older().into_iter().flat_map(|older| older.since(Revision::default()));
        older.chain([self.head()])
    }

    /// Returns the versions up to main revision `main`, newest first.
    pub(crate) fn versions_through(&self, main: i64) -> impl Iterator<Item = Version> {
        let mut end = end_of(main);
        std::iter::from_fn(move || self.last_before(end).inspect(|it| end = it.revision()))
    }

    /// Returns the newest version below `end`, which can be a tombstone.
    #[inline]
    pub(super) fn last_before(&self, end: Revision) -> Option<Version> {
        let head = self.head();
        if head.revision() < end { Some(head) } else { self.older()?.last_before(end) }
    }

    /// Returns the first version at or after main revision `main`.
    #[inline]
    pub(crate) fn version_from(&self, main: i64) -> Option<Version> {
        (self.main() >= main).then(|| {
            let start = Revision { main, sub: 0 };
            self.older().and_then(|older| older.since(start).next()).unwrap_or_else(|| self.head())
        })
    }

    /// Whether a compaction may find something to remove.
    #[inline]
    pub(super) fn is_stale(&self) -> bool {
        self.has_older() || self.is_deleted()
    }

    /// Returns the newest version, unless the key is deleted.
    pub(crate) fn current(&self) -> Option<KeyMeta> {
        let head = self.head();
        (!head.deleted).then(|| KeyMeta {
            create_revision: head.create,
            modified: head.revision(),
            version: head.version,
            lease: LeaseId(self.lease()),
        })
    }

    /// Returns the newest version at main revision `main`, unless the key did not exist then.
    #[inline]
    pub(crate) fn at(&self, main: i64) -> Option<Version> {
        self.version_before(end_of(main))
    }

    /// Whether [`Entry::at`] finds a version.
    #[inline]
    pub(super) fn exists_at(&self, main: i64) -> bool {
        if self.has_older() && self.main() > main {
            return self.at(main).is_some();
        }
        (self.main() <= main) & !self.is_deleted()
    }

    /// Whether the key was deleted in main revision `main`, even if it was then put again.
    pub(crate) fn is_deleted_in(&self, main: i64) -> bool {
        let newest = self.versions_through(main);
        newest.take_while(|version| version.main == main).any(|version| version.deleted)
    }

    /// Returns the version that etcd's hash treats as the newest at main revision `main`. etcd
    /// ignores a put that follows a delete of the key in the same transaction.
    pub(crate) fn hashed_at(&self, main: i64) -> Option<Version> {
        self.at(main).filter(|version| version.main < main || !self.is_deleted_in(main))
    }

    pub(crate) fn before(&self, revision: Revision) -> Option<Revision> {
        self.version_before(revision).map(|version| version.revision())
    }

    /// Returns the version just before `revision`, unless it is compacted or a tombstone.
    #[inline]
    pub(crate) fn version_before(&self, revision: Revision) -> Option<Version> {
        self.last_before(revision).filter(|version| !version.deleted)
    }

    /// Returns the revision of the previous value that a watcher gets with the change at
    /// `revision`. As in etcd, that is the version from before the transaction. Returns `None` if
    /// there was none, or if the change creates the key.
    pub(crate) fn replaced_by(&self, revision: Revision) -> Option<Revision> {
        let before = self.before(revision)?;
        if before.main < revision.main {
            return Some(before);
        }
        self.before(Revision { main: revision.main, sub: 0 })
    }

    /// Returns the revision below which a compaction at `main` removes this key's versions, or
    /// `None` if the key is not affected.
    #[inline]
    pub(crate) fn kept_from(&self, main: i64) -> Option<Revision> {
        if !self.is_stale() {
            return None;
        }

        let newest = self.last_before(end_of(main))?;
        let mutant = if self.main() <= main { Mutant::LastDeleteLost } else { Mutant::DeleteLost };
        let is_removed = newest.deleted && (newest.main < main || is_on(mutant));
        Some(if is_removed { end_of(newest.main) } else { newest.revision() })
    }
}

/// Returns a revision that follows all changes of main revision `main`, and precedes later ones.
fn end_of(main: i64) -> Revision {
    Revision { main, sub: i64::MAX }
}

#[cfg(test)]
mod tests {
    use super::{super::chunk::Chunk, *};

    fn rev(main: i64) -> Revision {
        Revision { main, sub: 0 }
    }

    /// Returns a key with puts at 2 and 4, a delete at 6, and a put at 8.
    fn chunk() -> Chunk {
        let mut chunk = Chunk::of(b"k", Version::put(rev(2), 2, 1), 0);
        chunk.push(0, Version::put(rev(4), 2, 2), 7);
        chunk.push(0, Version::delete(rev(6)), 0);
        chunk.push(0, Version::put(rev(8), 8, 1), 9);
        chunk
    }

    #[test]
    fn reads_at_a_revision() {
        let chunk = chunk();
        let entry = chunk.entry(0);
        let at = |main| entry.at(main).map(|version| (version.main, version.version));
        let expected = [None, None, Some((2, 1)), Some((2, 1)), Some((4, 2)), Some((4, 2))];
        assert_eq!((0..6).map(at).collect::<Vec<_>>(), expected);
        assert_eq!((6..10).map(at).collect::<Vec<_>>(), [None, None, Some((8, 1)), Some((8, 1))]);
        assert_eq!(entry.before(rev(2)), None);
        assert_eq!(entry.before(rev(6)), Some(rev(4)));
        assert_eq!(entry.before(rev(8)), None);
        assert_eq!(entry.before(rev(9)), Some(rev(8)));
    }

    #[test]
    fn a_put_after_a_delete_in_one_transaction_is_not_hashed() {
        let mut chunk = Chunk::of(b"k", Version::put(rev(2), 2, 1), 0);
        chunk.push(0, Version::delete(rev(3)), 0);
        chunk.push(0, Version::put(Revision { main: 3, sub: 1 }, 3, 1), 0);
        let entry = chunk.entry(0);
        assert!(entry.is_deleted_in(3) && !entry.is_deleted_in(2) && !entry.is_deleted_in(4));
        assert_eq!(entry.at(3).map(|version| version.sub), Some(1));
        assert_eq!(entry.hashed_at(3), None);
        assert_eq!(entry.hashed_at(4).map(|version| version.sub), Some(1));
        chunk.push(0, Version::put(rev(5), 3, 2), 0);
        let entry = chunk.entry(0);
        assert!(entry.is_deleted_in(3));
        assert_eq!(entry.hashed_at(2).map(|version| version.main), Some(2));
        assert_eq!(entry.hashed_at(3), None);
    }

    #[test]
    fn compaction_keeps_the_newest_version_and_a_tombstone_at_its_revision() {
        let cases: [(i64, &[i64]); 9] = [
            (1, &[2, 4, 6, 8]),
            (2, &[2, 4, 6, 8]),
            (3, &[2, 4, 6, 8]),
            (4, &[4, 6, 8]),
            (5, &[4, 6, 8]),
            (6, &[6, 8]),
            (7, &[8]),
            (8, &[8]),
            (9, &[8]),
        ];
        for (main, kept) in cases {
            let mut chunk = chunk();
            chunk.prune(|entry| entry.kept_from(main));
            let mains: Vec<i64> = chunk.entry(0).versions().map(|version| version.main).collect();
            assert_eq!(mains, kept, "compacted at {main}");
        }
        let mut dead = Chunk::of(b"k", Version::put(rev(2), 2, 1), 0);
        dead.push(0, Version::delete(rev(3)), 0);
        assert_eq!([3, 4].map(|main| dead.clone().prune(|it| it.kept_from(main))), [1, 2]);
    }
}
