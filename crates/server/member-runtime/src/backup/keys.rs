//! The encryption key file, which is read again while the member runs so that keys can be rotated.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use aws_lc_rs::digest::{SHA256, digest};
use object_storage::{Error, envelope::Keys};

const RELOAD: Duration = Duration::from_secs(2);

/// `--backup-encryption-key`.
pub(super) struct KeyFile {
    path: Option<PathBuf>,
    read_at: Instant,
}

impl KeyFile {
    pub(super) fn new(path: Option<PathBuf>) -> KeyFile {
        KeyFile { path, read_at: Instant::now() }
    }

    pub(super) fn read(&self) -> Result<Keys, Error> {
        Ok(self.path.as_deref().map(Keys::read).transpose()?.unwrap_or_default())
    }

    /// Reads the file if that is due, or `at_once`.
    pub(super) fn reload(&mut self, at_once: bool) -> Option<Result<Keys, Error>> {
        (self.path.is_some() && (at_once || self.read_at.elapsed() >= RELOAD)).then(|| {
            self.read_at = Instant::now();
            self.read()
        })
    }
}

/// Identifies a set of recipients in the marker of a timeline: the first 8 bytes of the SHA-256 of
/// the sorted public keys, joined by newlines. It is 0 without encryption.
pub(super) fn fingerprint(keys: &Keys) -> u64 {
    let sum = digest(&SHA256, keys.recipients().join("\n").as_bytes());
    let first = sum.as_ref().first_chunk().filter(|_| keys.encrypt());
    first.map_or(0, |bytes| u64::from_be_bytes(*bytes))
}
