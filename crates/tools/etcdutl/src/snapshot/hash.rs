//! Verifies the SHA-256 hash that a member appends to a snapshot.

use std::path::Path;

use aws_lc_rs::digest::{self, Context, SHA256, SHA256_OUTPUT_LEN};
use backend::bbolt::{Db, Source};
use backend::engine::DbFile;
use go_flags::{exit::Failure, progress::Progress};

use crate::{exit::io, open};

const BUFFER_BYTES: usize = 1 << 20;

/// A database is a whole number of sectors, so a remainder of 32 bytes is the hash.
const SECTOR_BYTES: u64 = 512;

/// Opens the database in a snapshot file, and verifies its hash unless `skip` is set.
pub(crate) fn verified(path: &Path, skip: bool) -> Result<DbFile, Failure> {
    let file = open::file(path)?;
    let len = file.len();
    if len < SHA256_OUTPUT_LEN as u64 {
        let name = path.display();
        return Err(Failure::error(format!(
            "{name} is not a valid snapshot: it has only {len} bytes"
        )));
    }
    let has_hash = len % SECTOR_BYTES == SHA256_OUTPUT_LEN as u64;
    if !has_hash {
        return match skip {
            true => Ok(file),
            // Suggest --skip-hash-check only if the file is a complete database.
            false => Err(match Db::open(file) {
                Ok(_) => Failure::error("snapshot missing hash but --skip-hash-check=false"),
                Err(error) => Failure::error(format!(
                    "{} is truncated or not a snapshot: {error}",
                    path.display()
                )),
            }),
        };
    }
    let database = len - SHA256_OUTPUT_LEN as u64;
    if !skip {
        let read = |error| io("read", path, &error);
        let mut expected = [0; SHA256_OUTPUT_LEN];
        file.read_at(database, &mut expected).map_err(read)?;
        let actual = hash(&file, database).map_err(read)?;
        if actual.as_ref() != expected {
            let (expected, actual) = (go_bytes(&expected), go_bytes(actual.as_ref()));
            return Err(Failure::error(format!("expected sha256 {expected}, got {actual}")));
        }
    }
    Ok(file.without_last(SHA256_OUTPUT_LEN as u64))
}

fn hash(file: &DbFile, len: u64) -> std::io::Result<digest::Digest> {
    let mut progress = Progress::new("checking the hash", len);
    let mut context = Context::new(&SHA256);
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut at = 0;
    while at < len {
        let count = (len - at).min(BUFFER_BYTES as u64) as usize;
        file.read_at(at, &mut buffer[..count])?;
        context.update(&buffer[..count]);
        at += count as u64;
        progress.add(count as u64);
    }
    Ok(context.finish())
}

/// Formats bytes as Go does: `[1 2 3]`.
fn go_bytes(bytes: &[u8]) -> String {
    let numbers: Vec<String> = bytes.iter().map(u8::to_string).collect();
    format!("[{}]", numbers.join(" "))
}
