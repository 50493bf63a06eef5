//! `.snap` files: a raft snapshot with its checksum, named by term and index.
//!
//! ```text
//! %016x-%016x.snap = term, index:   08 <crc> 12 <size> <data>
//! crc = CRC-32C of data, data = raftpb.Snapshot, with its zero fields as etcd 3.5 writes them
//! ```
//!
//! The payload, which is the v2 store as JSON, is opaque to this module.

use std::{io, path::Path};

use api::{
    ids::{RaftIndex, Term},
    raftpb::Snapshot,
    snappb,
};
use prost::{Message, encoding::encode_varint};
use vfs::{Fs, OpenMode};

use crate::record::{conf_state_bytes, field};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No readable file matches.
    #[error("snap: no available snapshot")]
    NoSnapshot,
    #[error("snap: empty snapshot")]
    EmptySnapshot,
    #[error("snap: crc mismatch")]
    CrcMismatch,
    #[error("snap: invalid snapshot: {0}")]
    Invalid(prost::DecodeError),
    #[error("snap: {0}")]
    Io(io::Error),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::Io(error)
    }
}

impl Error {
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Error::Io(source) if crate::error::is_full(source))
    }

    /// Whether the file was refused, because the member's directories are no longer at their paths.
    pub fn is_displaced(&self) -> bool {
        matches!(self, Error::Io(source) if crate::error::is_displaced(source))
    }
}

pub fn name(term: Term, index: RaftIndex) -> String {
    format!("{:016x}-{:016x}.snap", term.0, index.0)
}

pub fn encode(snapshot: &Snapshot) -> Vec<u8> {
    let metadata = snapshot.metadata.clone().unwrap_or_default();
    let conf_state = conf_state_bytes(&metadata.conf_state.unwrap_or_default());
    let mut described = Vec::new();
    block(&mut described, 1, &conf_state);
    field(&mut described, 2, metadata.index);
    field(&mut described, 3, metadata.term);
    let mut data = Vec::with_capacity(snapshot.data.len() + described.len() + 16);
    if !snapshot.data.is_empty() {
        block(&mut data, 1, &snapshot.data);
    }
    block(&mut data, 2, &described);
    let mut out = Vec::with_capacity(data.len() + 16);
    field(&mut out, 1, u64::from(crc32c::crc32c(&data)));
    block(&mut out, 2, &data);
    out
}

/// Encodes a length-delimited field.
fn block(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag << 3 | 2);
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

pub fn decode(content: &[u8]) -> Result<Snapshot, Error> {
    let framed = snappb::Snapshot::decode(content).map_err(Error::Invalid)?;
    if framed.data.is_empty() || framed.crc == 0 {
        return Err(Error::EmptySnapshot);
    }
    if crc32c::crc32c(&framed.data) != framed.crc {
        return Err(Error::CrcMismatch);
    }
    Snapshot::decode(framed.data).map_err(Error::Invalid)
}

/// Durably writes a snapshot to its file. After a failure, the partial file is removed.
pub fn save(fs: &dyn Fs, dir: &Path, snapshot: &Snapshot) -> Result<(), Error> {
    let metadata = snapshot.metadata.as_ref().ok_or(Error::EmptySnapshot)?;
    let path = dir.join(name(Term(metadata.term), RaftIndex(metadata.index)));
    let write = || {
        let file = fs.open(&path, OpenMode::Truncate)?;
        file.write_at(&encode(snapshot), 0)?;
        file.sync_all()?;
        fs.sync_dir(dir)
    };
    write().map_err(|error| {
        // The first error is the one to report. A file that remains fails its checksum.
        let _ = fs.remove(&path);
        Error::Io(error)
    })
}

/// Returns the names of the snapshot files in a directory, newest first.
pub fn list(fs: &dyn Fs, dir: &Path) -> Result<Vec<String>, Error> {
    let mut names = fs.list(dir)?;
    names.retain(|name| name.ends_with(".snap"));
    names.reverse();
    Ok(names)
}

/// Returns the newest readable snapshot that `wanted` accepts, such as one of
/// [`crate::Wal::valid_snapshots`]. Unreadable files are renamed with the suffix `.broken`.
pub fn newest(
    fs: &dyn Fs,
    dir: &Path,
    mut wanted: impl FnMut(&Snapshot) -> bool,
) -> Result<Snapshot, Error> {
    for name in list(fs, dir)? {
        let path = dir.join(&name);
        let read = fs.read(&path).map_err(Error::Io).and_then(|content| decode(&content));
        match read {
            Ok(snapshot) if wanted(&snapshot) => return Ok(snapshot),
            Ok(_) => {}
            Err(_) => fs.rename(&path, &dir.join(format!("{name}.broken")))?,
        }
    }
    Err(Error::NoSnapshot)
}

#[cfg(test)]
mod tests;
