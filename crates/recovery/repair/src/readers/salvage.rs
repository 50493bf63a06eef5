//! Makes a backend with corrupt rows usable for a recovery, at the cost of those rows.
//!
//! Each revision has two rows, the key-value and its record in the revision index, so one of them
//! usually identifies or rebuilds the other. A key whose current value is corrupt is deleted,
//! because dropping only the row would bring back its previous value.

use std::collections::{BTreeMap, BTreeSet};

use api::kv::KeyValue;
use backend::{
    Backend, Bucket, CorruptRow, Op, ReadTx,
    schema::{auth, key, meta, revision},
    scrub::{self, Row},
    snapshot::key_value,
};
use bytes::Bytes;
use prost::Message;

/// The changes that remove all corrupt rows.
#[derive(Debug, Default)]
pub struct Salvage {
    /// The changes, to be committed to a copy of the backend.
    pub ops: Vec<Op>,
    /// One sentence for each row, which names it and what is lost.
    pub rows: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster depends on the row, or the extent of the corruption is unknown.
    #[error("the corrupt data at {0} cannot be dropped")]
    Essential(CorruptRow),
    #[error(transparent)]
    Backend(#[from] backend::Error),
}

/// Reads every row, and plans how to drop or rebuild the corrupt ones. It changes nothing.
pub fn survey(backend: &dyn Backend) -> Result<Salvage, Error> {
    let mut corrupt = BTreeSet::new();
    let mut counts = BTreeMap::new();
    for bucket in Bucket::ALL {
        let mut intact = 0;
        let found = scan(backend, bucket, &mut |_, _| intact += 1)?;
        counts.insert(bucket, intact + found.len());
        corrupt.extend(found);
    }

    // A key that corruption has raised hides the rows up to it, and may name an intact revision.
    if counts[&Bucket::Key] != counts[&Bucket::Revision]
        && let Some(row) =
            corrupt.iter().find(|it| matches!(it.bucket, Bucket::Key | Bucket::Revision))
    {
        return Err(Error::Essential(row.clone()));
    }

    let mut salvage = Salvage::default();
    let mut lost = BTreeMap::new();
    for row in &corrupt {
        if let Some(name) = salvage.drop_or_rebuild(backend, row, &corrupt)? {
            lost.insert(row, name);
        }
    }

    // Whether a lost value was the current one shows only once the revision index is complete.
    let newest = newest_rows(backend, lost.values(), &salvage.ops)?;
    for (row, name) in &lost {
        salvage.give_up_value(row, name, newest[name] == row.key)?;
    }
    Ok(salvage)
}

/// Compares the readable key-values of a corrupt backend with a copy that has applied at least the
/// same entries. Returns how many are equal, or the first one that the copy lacks or has changed.
pub fn compare(
    corrupt: &dyn Backend,
    copy: &dyn Backend,
) -> Result<Result<u64, CorruptRow>, backend::Error> {
    let view = copy.read()?;
    let compacted = meta::read_scheduled_compact(&*view)?.unwrap_or(0);
    let mut equal = 0;
    let mut different = None;
    // The rows after an unreadable page are not counted.
    let _ = scan(corrupt, Bucket::Key, &mut |stored, value| match view.get(Bucket::Key, stored) {
        Ok(Some(other)) if *other == *value => equal += 1,
        Ok(None) if key::decode(stored).is_some_and(|(at, _)| at.main <= compacted) => {}
        _ if different.is_some() => {}
        _ => different = Some(CorruptRow { bucket: Bucket::Key, key: stored.to_vec() }),
    });
    Ok(different.map_or(Ok(equal), Err))
}

impl Salvage {
    /// Plans the repair of one of the `corrupt` rows. For the value of a known key, it returns that
    /// key instead.
    fn drop_or_rebuild(
        &mut self,
        backend: &dyn Backend,
        row: &CorruptRow,
        corrupt: &BTreeSet<CorruptRow>,
    ) -> Result<Option<Vec<u8>>, Error> {
        // If corruption has moved the row's key out of order, a deletion would miss the row as this
        // search does, or hit an intact one.
        match backend.read()?.get(row.bucket, &row.key) {
            Ok(_) => return Err(Error::Essential(row.clone())),
            Err(error) if error.is_corruption() => {}
            Err(error) => return Err(error.into()),
        }

        let stored = Bytes::from(row.key.clone());
        let delete = Op::Delete { bucket: row.bucket, key: stored.clone() };
        let other = match row.bucket {
            Bucket::Key => Bucket::Revision,
            Bucket::Revision => Bucket::Key,
            _ if is_dispensable(&*backend.read()?, row) => {
                self.add(row, "dropped", [delete]);
                return Ok(None);
            }
            _ => return Err(Error::Essential(row.clone())),
        };
        if corrupt.contains(&CorruptRow { bucket: other, key: row.key.clone() }) {
            let outcome = "dropped; its key is unknown, and may return to its previous value";
            self.add(row, outcome, [delete]);
            return Ok(None);
        }

        // If the revision's other row is not found, this row's key is corrupt.
        let unknown = || Error::Essential(row.clone());
        let partner = backend.read()?.get(other, &stored)?.map(backend::to_bytes);
        let partner = partner.ok_or_else(unknown)?;
        if row.bucket == Bucket::Key {
            return Ok(Some(revision::decode(&partner).ok_or_else(unknown)?.key.to_vec()));
        }

        let (_, _, kv) = key_value(&stored, &partner)?;
        let KeyValue { create_revision, version, lease, .. } = kv;
        let record = revision::Record { key: &kv.key, create_revision, version, lease };
        self.add(row, "rebuilt without loss", [revision::put(&stored, &record)]);
        Ok(None)
    }

    fn give_up_value(
        &mut self,
        row: &CorruptRow,
        name: &[u8],
        is_current: bool,
    ) -> Result<(), Error> {
        let (at, is_deletion) = key::decode(&row.key).ok_or(Error::Essential(row.clone()))?;
        let shown = name.escape_ascii();
        let removed = key::delete(at, is_deletion);

        if is_deletion {
            self.add(row, "rebuilt without loss", tombstone(at, name));
        } else if is_current {
            let outcome =
                format!("the current value of key \"{shown}\" is lost, and the key is deleted");
            self.add(row, &outcome, removed.into_iter().chain(tombstone(at, name)));
        } else {
            self.add(row, &format!("an old value of key \"{shown}\" is lost"), removed);
        }
        Ok(())
    }

    fn add(&mut self, row: &CorruptRow, outcome: &str, ops: impl IntoIterator<Item = Op>) {
        self.rows.push(format!("{row}: {outcome}"));
        self.ops.extend(ops);
    }
}

/// Returns whether a cluster works without a row that is not part of the key space.
fn is_dispensable(tx: &dyn ReadTx, row: &CorruptRow) -> bool {
    match row.bucket {
        // A cluster with authentication enabled cannot be administered without the root user and
        // role. If that user is not found, this row may be it, with a corrupt name.
        Bucket::AuthUsers if matches!(tx.get(row.bucket, b"root"), Ok(None)) => {
            matches!(auth::read_enabled(tx), Ok(false))
        }
        Bucket::AuthUsers | Bucket::AuthRoles => row.key != b"root",
        Bucket::Lease | Bucket::Alarm | Bucket::Members | Bucket::Checkpoint => true,
        _ => false,
    }
}

fn tombstone(at: api::ids::Revision, name: &[u8]) -> [Op; 2] {
    let stored = key::RevisionKey::new(at, true).to_bytes();
    let kv = KeyValue { key: name.to_vec().into(), ..KeyValue::default() };
    let record = revision::Record { key: name, create_revision: 0, version: 0, lease: 0 };
    [key::put(&stored, kv.encode_to_vec().into()), revision::put(&stored, &record)]
}

/// Returns the last row of each of these keys, counting the index records that `rebuilt` restores.
fn newest_rows<'a>(
    backend: &dyn Backend,
    names: impl Iterator<Item = &'a Vec<u8>>,
    rebuilt: &[Op],
) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, Error> {
    let mut newest: BTreeMap<_, _> = names.map(|name| (name.clone(), Vec::new())).collect();
    let mut visit = |stored: &[u8], value: &[u8]| {
        let last = revision::decode(value).and_then(|record| newest.get_mut(record.key));
        if let Some(last) = last.filter(|last| last[..] < *stored) {
            *last = stored.to_vec();
        }
    };
    scan(backend, Bucket::Revision, &mut visit)?;
    for op in rebuilt {
        if let Op::Put { bucket: Bucket::Revision, key, value } = op {
            visit(key, value);
        }
    }
    Ok(newest)
}

/// Visits the intact rows of a bucket, and returns the corrupt ones if all can be dropped.
fn scan(
    backend: &dyn Backend,
    bucket: Bucket,
    visit: &mut dyn FnMut(&[u8], &[u8]),
) -> Result<Vec<CorruptRow>, Error> {
    let mut corrupt = Vec::new();
    let mut misplaced = None;
    let mut last: Vec<u8> = Vec::new();
    let tx = backend.read()?;
    let scanned = scrub::scan(&*tx, bucket, &mut |row| match row {
        Row::Intact { key, value } => {
            key.clone_into(&mut last);
            visit(key, value);
        }
        // Deleting the key of a row that is out of order would miss it, or hit an intact row.
        Row::Corrupt(row) if row.key <= last => misplaced = Some(row),
        Row::Corrupt(row) => corrupt.push(row),
    });

    match (scanned, misplaced) {
        (Ok(()), None) => Ok(corrupt),
        (Ok(()), Some(row)) | (Err(backend::Error::CorruptRow(row)), _) => {
            Err(Error::Essential(row))
        }
        (Err(error), _) => Err(error.into()),
    }
}
