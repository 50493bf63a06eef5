//! Bucket `meta`: the consistent index, the compaction revisions and the storage version.

use std::ops::ControlFlow;

use api::{
    ids::{RaftIndex, Revision, Term},
    release,
    version::{Syntax, Version},
};
use bytes::Bytes;

use super::{corrupt, decode_u64, key::RevisionKey, put};
use crate::{Bucket, Error, Op, ReadTx, to_bytes};

pub(crate) const CONSISTENT_INDEX: &str = "consistent_index";
const TERM: &str = "term";
const CONF_STATE: &str = "confState";
const SCHEDULED_COMPACT: &str = "scheduledCompactRev";
const FINISHED_COMPACT: &str = "finishedCompactRev";
const STORAGE_VERSION: &str = "storageVersion";

/// Whether a key of this bucket is left out of [`crate::hash_all`].
pub(crate) fn differs_between_members(key: &[u8]) -> bool {
    [CONSISTENT_INDEX, TERM, STORAGE_VERSION].iter().any(|name| name.as_bytes() == key)
}

/// Records the last applied entry. Only [`crate::Window`] and an import write it.
pub fn put_consistent(index: RaftIndex, term: Term) -> [Op; 2] {
    let number = |value: u64| Bytes::copy_from_slice(&value.to_be_bytes());
    [put(Bucket::Meta, CONSISTENT_INDEX, number(index.0)), put(Bucket::Meta, TERM, number(term.0))]
}

/// Returns the last applied entry, or `None` in a new backend. The term is 0 if etcd before 3.5
/// wrote the index.
pub fn read_consistent(tx: &dyn ReadTx) -> Result<Option<(RaftIndex, Term)>, Error> {
    let number = |key: &str| {
        let value = tx.get(Bucket::Meta, key.as_bytes())?;
        value.map(|value| decode_u64(Bucket::Meta, &value)).transpose()
    };
    let Some(index) = number(CONSISTENT_INDEX)? else {
        // Callers replace a new backend, so the row must not merely have a corrupt name. A scan
        // verifies the checksums.
        tx.scan(Bucket::Meta, b"", &mut |_, _| ControlFlow::Continue(()))?;
        return Ok(None);
    };
    Ok(Some((RaftIndex(index), Term(number(TERM)?.unwrap_or(0)))))
}

pub fn put_conf_state(json: Bytes) -> Op {
    put(Bucket::Meta, CONF_STATE, json)
}

pub fn read_conf_state(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Meta, CONF_STATE.as_bytes())?.map(to_bytes))
}

/// Records that a compaction up to `main` has started.
pub fn put_scheduled_compact(main: i64) -> Op {
    put(Bucket::Meta, SCHEDULED_COMPACT, mark(main))
}

/// Records that a compaction up to `main` has finished.
pub fn put_finished_compact(main: i64) -> Op {
    put(Bucket::Meta, FINISHED_COMPACT, mark(main))
}

pub fn read_scheduled_compact(tx: &dyn ReadTx) -> Result<Option<i64>, Error> {
    read_mark(tx, SCHEDULED_COMPACT)
}

pub fn read_finished_compact(tx: &dyn ReadTx) -> Result<Option<i64>, Error> {
    read_mark(tx, FINISHED_COMPACT)
}

fn mark(main: i64) -> Bytes {
    RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes()
}

fn read_mark(tx: &dyn ReadTx, name: &str) -> Result<Option<i64>, Error> {
    let Some(value) = tx.get(Bucket::Meta, name.as_bytes())? else { return Ok(None) };
    let (revision, _) = super::key::decode(&value)
        .ok_or_else(|| corrupt(Bucket::Meta, "the compaction revision is invalid"))?;
    Ok(Some(revision.main))
}

/// Stores the storage version, such as `3.7.0`.
pub fn put_storage_version(version: &str) -> Op {
    put(Bucket::Meta, STORAGE_VERSION, version.to_owned())
}

/// Deletes the storage version, which etcd before 3.6 does not have.
pub fn delete_storage_version() -> Op {
    Op::Delete { bucket: Bucket::Meta, key: Bytes::from_static(STORAGE_VERSION.as_bytes()) }
}

/// Rejects a backend of a later minor release, whose schema may differ.
pub fn check_storage_version(tx: &dyn ReadTx) -> Result<(), Error> {
    let Some(recorded) = read_storage_version(tx)? else { return Ok(()) };
    match Version::parse_as(&recorded, Syntax::Schema).ok() {
        Some(version) if version <= release::NEWEST_CLUSTER => Ok(()),
        Some(_) => Err(Error::Newer(recorded)),
        None => Err(corrupt(Bucket::Meta, "storage version is not a valid version")),
    }
}

/// Returns `None` for a backend from before 3.6.
pub fn read_storage_version(tx: &dyn ReadTx) -> Result<Option<String>, Error> {
    let Some(value) = tx.get(Bucket::Meta, STORAGE_VERSION.as_bytes())? else { return Ok(None) };
    match String::from_utf8(value.into_owned()) {
        Ok(version) => Ok(Some(version)),
        Err(_) => Err(corrupt(Bucket::Meta, "storage version is not UTF-8")),
    }
}
