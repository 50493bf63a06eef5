//! One version of a key.

use api::ids::{LeaseId, Revision};

/// One version of a key: a put, or a delete with zero create revision and version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// Main revision of the change.
    pub(crate) main: i64,
    /// Main revision of the put that began the generation.
    pub(crate) create: i64,
    /// Count of puts in the generation.
    pub(crate) version: i64,
    /// Sub revision of the change.
    pub(crate) sub: u32,
    /// Whether the change was a delete.
    pub(crate) deleted: bool,
}

impl Version {
    /// A delete.
    pub(crate) fn delete(revision: Revision) -> Version {
        Version { main: revision.main, create: 0, version: 0, sub: sub(revision), deleted: true }
    }

    /// A put.
    pub(crate) fn put(revision: Revision, create: i64, version: i64) -> Version {
        Version { main: revision.main, create, version, sub: sub(revision), deleted: false }
    }

    /// Where the change stands.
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
    /// Main revision of the put that began this generation of the key.
    pub create_revision: i64,
    /// Where the last put stands.
    pub modified: Revision,
    /// Count of puts in this generation.
    pub version: i64,
    /// The lease that the key is attached to; 0 for none.
    pub lease: LeaseId,
}
