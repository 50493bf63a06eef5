//! The format of a store, which the engine's own records say.
//!
//! Format 1 had no checksums. The first open by a release that knows format 2 seals the small buckets,
//! and notes the last revision that the two buckets by revision hold: rows up to that one stay without a
//! checksum until they are compacted or the store is replaced. Revisions only grow, so the note alone
//! says which rows are which. Format 3 adds values in pieces and format 4 compressed ones. A store gets
//! these numbers with its first such value.

use heed::{Database, PutFlags, RwTxn, types::Bytes};

use super::DataFile;
use crate::{
    Bucket, Error,
    engine::{
        error::engine,
        seal::{PLAIN_KEYS, Seals},
    },
};

/// The format of a new store.
pub(super) const FORMAT: u8 = 2;
/// The format of a store that has, or had, values in pieces.
pub(in crate::engine) const FORMAT_WITH_PIECES: u8 = 3;
/// The format of a store that has, or had, compressed values.
pub(in crate::engine) const FORMAT_COMPRESSED: u8 = 4;
/// The key of the format among the engine's records.
pub(in crate::engine) const FORMAT_KEY: &[u8] = b"format";

/// Raises the format, unless it is higher: releases that do not know it must not open the store.
pub(super) fn raise(
    state: Database<Bytes, Bytes>,
    txn: &mut RwTxn<'_>,
    format: u8,
) -> Result<(), heed::Error> {
    if state.get(txn, FORMAT_KEY)? < Some(&[format]) {
        state.put(txn, FORMAT_KEY, &[format])?;
    }
    Ok(())
}

/// Brings a store to the format of this release, or refuses one of a later release.
pub(super) fn upgrade(backend: &DataFile) -> Result<(), Error> {
    let format = {
        let txn = backend.env.read_txn().map_err(engine)?;
        backend.state.get(&txn, FORMAT_KEY).map_err(engine)?.map(<[u8]>::to_vec)
    };
    match format.as_deref() {
        Some([FORMAT..=FORMAT_COMPRESSED]) => return Ok(()),
        None => {}
        Some(other) => {
            let text = format!(
                "the backend has format {other:?}, but this release supports only formats up to \
                 {FORMAT_COMPRESSED}; run the release that wrote it, or remove the member and \
                 add it again with an empty data directory"
            );
            return Err(Error::Engine(text));
        }
    }
    backend.write(|txn| {
        let mut row = Vec::new();
        for (generation, buckets) in backend.generations.iter().enumerate() {
            let mut last: Option<Vec<u8>> = None;
            for (bucket, database) in Bucket::ALL.into_iter().zip(buckets) {
                if bucket.is_append_only() {
                    let newest = database.last(txn)?.map(|(key, _)| key.to_vec());
                    last = last.max(newest);
                } else {
                    seal_all(&backend.seals, bucket, *database, txn, &mut row)?;
                }
            }
            if let Some(last) = last {
                backend.state.put(txn, PLAIN_KEYS[generation], &last)?;
            }
        }
        backend.state.put(txn, FORMAT_KEY, &[FORMAT])
    })
}

/// Gives each row of a small bucket its checksum.
fn seal_all(
    seals: &Seals,
    bucket: Bucket,
    database: Database<Bytes, Bytes>,
    txn: &mut RwTxn<'_>,
    row: &mut Vec<u8>,
) -> Result<(), heed::Error> {
    let mut rows = Vec::new();
    for entry in database.iter(txn)? {
        let (key, value) = entry?;
        seals.seal(bucket, key, value, row);
        rows.push((key.to_vec(), row.clone()));
    }
    for (key, sealed) in rows {
        database.put_with_flags(txn, PutFlags::empty(), &key, &sealed)?;
    }
    Ok(())
}
