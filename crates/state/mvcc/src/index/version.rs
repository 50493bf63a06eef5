//! One version of a key.

use api::ids::{LeaseId, Revision};

/// A put, or a tombstone, whose create revision and version are 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) main: i64,
    /// The main revision that created the key.
    pub(crate) create: i64,
    /// The number of puts since the key was created.
    pub(crate) version: i64,
    pub(crate) sub: u32,
    pub(crate) deleted: bool,
}

impl Version {
    pub(crate) fn delete(revision: Revision) -> Version {
        Version { main: revision.main, create: 0, version: 0, sub: sub(revision), deleted: true }
    }

    pub(crate) fn put(revision: Revision, create: i64, version: i64) -> Version {
        Version { main: revision.main, create, version, sub: sub(revision), deleted: false }
    }

    pub(crate) fn revision(&self) -> Revision {
        Revision { main: self.main, sub: i64::from(self.sub) }
    }
}

fn sub(revision: Revision) -> u32 {
    u32::try_from(revision.sub).expect("a transaction has less than 2^32 changes")
}

/// The current version of a key, without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyMeta {
    pub create_revision: i64,
    /// The revision of the last put.
    pub modified: Revision,
    /// The number of puts since the key was created.
    pub version: i64,
    /// The key's lease, or 0 for none.
    pub lease: LeaseId,
}
