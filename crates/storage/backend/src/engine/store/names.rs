//! Detects corruption of the names that lead to the rows, which have no checksum.
//!
//! Opening a file creates the databases that it lacks, and empties the inactive generation. Without
//! these checks, one flipped bit would therefore hide a bucket, or delete all data.

use heed::{Database, RoTxn, WithoutTls, types::Bytes};

use super::{ACTIVE, DataFile, LmdbRead, SUFFIXES, format::FORMAT_KEY, logical, long, pieces};
use crate::{
    Bucket, Error,
    engine::{error::engine, seal::PLAIN_KEYS},
};

/// The name of the database with the engine's own records.
pub(super) const STATE: &str = "engine";

/// Fails if a database is missing while another has an unknown name, or one out of order. Either
/// alone is normal, in a file of an older or a newer format.
pub(super) fn check_databases(
    main: Database<'_, Bytes, Bytes>,
    txn: &RoTxn<'_, WithoutTls>,
) -> Result<(), Error> {
    let buckets = Bucket::ALL.iter().flat_map(|it| SUFFIXES.map(|end| it.name().to_owned() + end));
    let others = long::NAMES.into_iter().chain(pieces::NAMES).chain([STATE]);
    let known: Vec<String> = buckets.chain(others.map(str::to_owned)).collect();
    let found = keys(main, txn)?;

    let is_missing = known.iter().any(|name| !found.contains(&name.as_bytes()));
    let is_unknown = found.iter().any(|name| !known.iter().any(|it| it.as_bytes() == *name));
    if is_missing && (is_unknown || !found.is_sorted_by(|one, next| one < next)) {
        return Err(Error::Corrupt { bucket: STATE, what: "the name of a bucket is invalid" });
    }
    Ok(())
}

impl DataFile {
    /// Fails if only the inactive generation has rows, unless the first replacement was
    /// interrupted. The file then has no record of the active one, not even under a corrupt name.
    pub(super) fn check_active(&self, txn: &RoTxn<'_, WithoutTls>) -> Result<(), Error> {
        let active = self.active(txn).map_err(engine)?;
        if self.has_rows(txn, active)? || !self.has_rows(txn, 1 - active)? {
            return Ok(());
        }

        let is_other = |key: &&[u8]| {
            *key == FORMAT_KEY || logical::KEYS.contains(key) || PLAIN_KEYS.contains(key)
        };
        if !keys(self.state, txn)?.iter().all(is_other) {
            let what = "the record that locates the data is invalid";
            return Err(Error::Corrupt { bucket: STATE, what });
        }
        Ok(())
    }
}

impl LmdbRead {
    /// Fails if the record of the active generation has been lost since the file was opened. That
    /// selects generation 0, in which every bucket would look empty.
    pub(super) fn check_generation(&self, bucket: Bucket) -> Result<(), Error> {
        if self.generation != 0 {
            return Ok(());
        }

        self.cursor(super::STATE, bucket, &[])?;
        if self.file.state.get(&self.txn, ACTIVE).map_err(engine)? == Some(&[0]) {
            return Ok(());
        }
        match self.file.check_active(&self.txn) {
            Err(error) if error.is_corruption() => Err(self.incomplete(bucket)),
            checked => checked,
        }
    }
}

fn keys<'t>(
    database: Database<'_, Bytes, Bytes>,
    txn: &'t RoTxn<'_, WithoutTls>,
) -> Result<Vec<&'t [u8]>, Error> {
    let rows = database.iter(txn).map_err(engine)?;
    rows.map(|row| row.map(|(key, _)| key).map_err(engine)).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::{
        Backend, Bucket,
        engine::{
            DATA_NAME, LmdbBackend,
            tests::{options, put},
        },
    };

    #[test]
    fn a_flipped_bit_in_a_name_fails_the_open_and_costs_no_data() {
        for (bytes, at, bit) in [
            (&b"members_removed"[..], 1, 4),
            (b"authUsers'", 8, 1),
            (b"engine", 5, 1),
            (b"active\x01", 2, 1),
            (b"active\x01", 6, 1),
            (b"active\x01", 6, 2),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let open = || LmdbBackend::open(dir.path(), options());
            let row = put(Bucket::AuthUsers, b"root", b"value");
            open().unwrap().replace(&mut [Ok(row)].into_iter()).unwrap();

            let path = dir.path().join(DATA_NAME);
            let intact = fs::read(&path).unwrap();
            let mut corrupt = intact.clone();
            for place in (0..intact.len()).filter(|place| intact[*place..].starts_with(bytes)) {
                corrupt[place + at] ^= bit;
            }
            fs::write(&path, &corrupt).unwrap();

            let case = format!("{} at {at}", bytes.escape_ascii());
            assert!(open().is_err_and(|error| error.is_corruption()), "{case}");
            assert!(fs::read(&path).unwrap() == corrupt, "{case}: the file has changed");
        }
    }
}
