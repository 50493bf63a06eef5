//! The format number of a backend, which is kept among the engine's own records.
//!
//! Format 1 had no checksums and no format number, and is refused. A backend that was converted
//! from it to format 2 records the last revision without a checksum. Such rows are still read,
//! until they are compacted. Format 3 adds values in pieces and format 4 compressed values. A
//! backend gets these numbers with its first such value.

use heed::{Database, RwTxn, types::Bytes};

use super::DataFile;
use crate::{Error, engine::error::engine};

/// The format of a new backend.
pub(super) const FORMAT: u8 = 2;
/// The format of a backend that has ever stored a value in pieces.
pub(in crate::engine) const FORMAT_WITH_PIECES: u8 = 3;
/// The format of a backend that has ever stored a compressed value.
pub(in crate::engine) const FORMAT_COMPRESSED: u8 = 4;
pub(in crate::engine) const FORMAT_KEY: &[u8] = b"format";

/// Raises the format number to at least `format`, so that a release without it refuses the file.
pub(super) fn raise(
    state: Database<'_, Bytes, Bytes>,
    txn: &mut RwTxn<'_>,
    format: u8,
) -> Result<(), heed::Error> {
    if state.get(txn, FORMAT_KEY)? < Some(&[format]) {
        state.put(txn, FORMAT_KEY, &[format])?;
    }
    Ok(())
}

/// Refuses a format that this version cannot read.
pub(super) fn check_number(format: &[u8]) -> Result<(), Error> {
    match format {
        [FORMAT..=FORMAT_COMPRESSED] => Ok(()),
        other => Err(Error::Engine(format!(
            "the backend has format {other:?}, but this release supports only formats up to \
             {FORMAT_COMPRESSED}; run the release that wrote it, or remove the member and add it \
             again with an empty data directory"
        ))),
    }
}

/// Gives a new backend its format number, and refuses a format that this version cannot read.
pub(super) fn check(backend: &DataFile) -> Result<(), Error> {
    let map = backend.map()?;
    let txn = backend.read_txn(&map)?;
    if let Some(format) = backend.state.get(&txn, FORMAT_KEY).map_err(engine)? {
        return check_number(format);
    }

    for bucket in backend.generations.iter().flatten() {
        if !bucket.is_empty(&txn).map_err(engine)? {
            let text = "the backend has format 1, which has no checksums and is no longer \
                        supported; start the member once with a build of commit 60551bf, which \
                        upgrades it, or remove the member and add it again with an empty data \
                        directory";
            return Err(Error::Engine(text.to_owned()));
        }
    }

    drop(txn);
    drop(map);
    backend.write(|txn| backend.state.put(txn, FORMAT_KEY, &[FORMAT]))
}
