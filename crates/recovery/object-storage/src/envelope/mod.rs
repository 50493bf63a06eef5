//! The envelope of backup data: zstd compression and, if keys are configured, `age` encryption.
//! `age -d -i KEY FILE | zstd -d` opens one envelope. An object under `log/` holds several envelopes,
//! each behind a label, and must be split first: see docs/internals/backup-format.md.
//!
//! [`seal`] and [`open`] are for objects in memory, [`Sealer`] and [`Opener`] for large ones; all four
//! read and write the same. What is read may be anything: it has a limit, is checked to its last byte, and
//! never takes more memory than asked for.
//!
//! The crate `age` would bring about 90 others, most of them for passphrases, SSH keys and translated
//! messages. The part of the format that is needed here (recipients of X25519) is small: it stands in
//! `envelope/age.rs` and `envelope/payload.rs`, on the ciphers that TLS uses too.

mod age;
mod keys;
mod payload;
mod stream;

use std::io::{Read as _, Write as _};

pub use keys::Keys;
pub use stream::{Opener, Sealer};

use crate::error::{Error, Kind};

/// The level of compression of [`seal`]. 4 MiB of changes as a cluster of Kubernetes makes them (renewed
/// leases, events, pods; one core of 2026):
///
/// | level | size | MB/s |
/// |---|---|---|
/// | 1 | 18.5% | 563 |
/// | 3 | 17.0% | 229 |
/// | 5 | 15.6% | 124 |
pub const LEVEL: i32 = 1;

/// Compresses data, and encrypts it if there are keys.
pub fn seal(keys: &Keys, data: impl AsRef<[u8]>) -> Vec<u8> {
    const FITS: &str = "memory takes everything that is written to it";
    // Room for data that does not shrink, with headers and tags: growing would copy it several times.
    let data = data.as_ref();
    let sealed = Vec::with_capacity(data.len() + data.len() / 256 + 1024);
    let mut sealer = Sealer::new(keys, LEVEL, sealed).expect(FITS);
    sealer.write_all(data).expect(FITS);
    sealer.finish().expect(FITS)
}

/// Undoes [`seal`]. The result may have `limit` bytes at most.
pub fn open(keys: &Keys, data: impl AsRef<[u8]>, limit: u64) -> Result<Vec<u8>, Error> {
    let mut opened = Vec::new();
    let mut opener = Opener::new(keys, data.as_ref(), limit)?;
    opener.read_to_end(&mut opened).map_err(stream::error)?;
    Ok(opened)
}

fn damaged(why: &str) -> Error {
    Error::new(Kind::Damaged, format!("the object is corrupt: {why}"))
}

#[cfg(test)]
mod tests;
