//! The envelope of backup data: zstd compression and, if keys are configured, `age` encryption.
//! `age -d -i KEY FILE | zstd -d` opens one envelope. An object under `log/` holds several
//! envelopes, each behind a label, and must be split first: see docs/internals/backup-format.md.
//!
//! [`seal`] and [`open`] work in memory, and [`Sealer`] and [`Opener`] on streams, all with the
//! same format. Input is not trusted: it is checked to its last byte, and its size is limited.

mod keys;
mod stream;

use std::io::{Read as _, Write as _};

pub use keys::Keys;
pub use stream::{Opener, Sealer};

use crate::error::{Error, Kind};

/// The compression level of [`seal`], measured on one core with 4 MiB of typical Kubernetes writes
/// (lease renewals, events and pods):
///
/// | level | size | MB/s |
/// |---|---|---|
/// | 1 | 18.5% | 563 |
/// | 3 | 17.0% | 229 |
/// | 5 | 15.6% | 124 |
pub const LEVEL: i32 = 1;

/// Compresses data, and encrypts it if there are keys.
pub fn seal(keys: &Keys, data: impl AsRef<[u8]>) -> Vec<u8> {
    const FITS: &str = "writing to memory cannot fail";
    // Reserve enough for incompressible data, because growing would copy it several times.
    let data = data.as_ref();
    let sealed = Vec::with_capacity(data.len() + data.len() / 256 + 1024);
    let mut sealer = Sealer::new(keys, LEVEL, sealed).expect(FITS);
    sealer.write_all(data).expect(FITS);
    sealer.finish().expect(FITS)
}

/// Reverses [`seal`], and fails if the result exceeds `limit` bytes.
pub fn open(keys: &Keys, data: impl AsRef<[u8]>, limit: u64) -> Result<Vec<u8>, Error> {
    // This is enough for incompressible data, which growing would copy several times.
    let mut opened = Vec::with_capacity(data.as_ref().len());
    let mut opener = Opener::new(keys, data.as_ref(), limit)?;
    opener.read_to_end(&mut opened).map_err(stream::error)?;
    Ok(opened)
}

fn corrupt(why: &str) -> Error {
    Error::new(Kind::Corrupt, format!("the object is corrupt: {why}"))
}

#[cfg(test)]
mod tests;
