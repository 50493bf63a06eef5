//! The record that says which Raft log a backend has applied, so that a start can recognize a WAL
//! of another history.
//!
//! It belongs to no bucket, so hashes, snapshots and the logical size leave it out. It is optional,
//! and repeats the consistent index and term. A writer that changes those without renewing the
//! record makes it stale, and it is then ignored. An installed snapshot and a recovery do that, and
//! so does a writer that does not know the record.

use api::{
    ids::{ClusterId, RaftIndex, Term},
    raftpb::Entry,
};
use bytes::{Buf, BufMut};
use mutants::{Mutant, is_on};

use crate::{Error, ReadTx, crc, schema::read_consistent};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Provenance {
    /// The consistent index and term of the same commit.
    pub applied: (RaftIndex, Term),
    pub cluster: ClusterId,
    /// The last applied entry that has data, if the writer has applied one itself.
    pub entry: Option<Fingerprint>,
}

/// Identifies an entry with data. Requests have unique IDs, so equal ones are the same request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    pub index: RaftIndex,
    /// The CRC-32C of the data.
    pub crc: u32,
}

impl Fingerprint {
    pub fn of(entry: &Entry) -> Fingerprint {
        Fingerprint { index: RaftIndex(entry.index), crc: crc::append(0, &entry.data) }
    }
}

impl Provenance {
    /// Returns `None` if the record is missing, corrupt or stale.
    pub fn read(tx: &dyn ReadTx) -> Result<Option<Provenance>, Error> {
        let applied = read_consistent(tx)?;
        let is_current =
            |record: &Provenance| Some(record.applied) == applied || is_on(Mutant::StaleProvenance);
        Ok(tx.stored_provenance().filter(is_current))
    }

    /// Returns the fields in their order, as big-endian numbers.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for number in [self.applied.0.0, self.applied.1.0, self.cluster.0] {
            bytes.put_u64(number);
        }
        if let Some(entry) = self.entry {
            bytes.put_u64(entry.index.0);
            bytes.put_u32(entry.crc);
        }
        bytes
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Provenance> {
        if !matches!(bytes.len(), 24 | 36) {
            return None;
        }
        let applied = (RaftIndex(bytes.get_u64()), Term(bytes.get_u64()));
        let cluster = ClusterId(bytes.get_u64());
        let entry = (!bytes.is_empty())
            .then(|| Fingerprint { index: RaftIndex(bytes.get_u64()), crc: bytes.get_u32() });
        Some(Provenance { applied, cluster, entry })
    }
}
