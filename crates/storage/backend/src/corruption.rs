//! Tracks the rows that failed their checksum when they were read.

use std::{collections::BTreeSet, fmt};

use api::ids::Revision;
use parking_lot::Mutex;

use crate::{Bucket, Error, schema::key};

/// The most corrupt rows to remember. Further ones still fail reads, but are not reported.
const ROWS_MAX: usize = 10_000;
/// The most bytes of a key to display. A corrupt key can have any length.
const SHOWN_MAX: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CorruptRow {
    pub bucket: Bucket,
    /// The key as it was read, which may itself be corrupt. It is empty for unknown rows.
    pub key: Vec<u8>,
}

impl CorruptRow {
    /// Returns the row's revision, if its bucket is keyed by revision.
    pub fn revision(&self) -> Option<Revision> {
        let by_revision = self.bucket.is_append_only();
        by_revision.then(|| key::decode(&self.key)).flatten().map(|(revision, _)| revision)
    }
}

impl fmt::Display for CorruptRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bucket = self.bucket.name();
        match self.revision() {
            Some(Revision { main, sub }) => write!(f, "bucket {bucket}, revision {main}.{sub}"),
            None if self.key.is_empty() => write!(f, "the pages that lead to bucket {bucket}"),
            None => {
                let (shown, rest) = self.key.split_at(self.key.len().min(SHOWN_MAX));
                write!(f, "bucket {bucket}, key \"{}\"", shown.escape_ascii())?;
                if rest.is_empty() { Ok(()) } else { write!(f, " and {} bytes more", rest.len()) }
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct CorruptionLog(Mutex<Found>);

#[derive(Default)]
struct Found {
    known: BTreeSet<CorruptRow>,
    unreported: Vec<CorruptRow>,
}

impl CorruptionLog {
    /// Records a corrupt row, and returns the error for the read that found it.
    pub(crate) fn add(&self, bucket: Bucket, key: &[u8]) -> Error {
        let corruption = CorruptRow { bucket, key: key.to_vec() };
        let mut found = self.0.lock();
        if found.known.len() < ROWS_MAX && found.known.insert(corruption.clone()) {
            found.unreported.push(corruption.clone());
        }
        Error::CorruptRow(corruption)
    }

    pub(crate) fn take(&self) -> Vec<CorruptRow> {
        std::mem::take(&mut self.0.lock().unreported)
    }

    /// Clears the log after the backend's contents have been replaced.
    pub(crate) fn forget(&self) {
        *self.0.lock() = Found::default();
    }
}
