//! WALs that commit 30cf536 wrote. Current members start on them, and apply them to an empty
//! backend.
//!
//! They come from three members, after seven seconds with all kinds of writes,
//! killed processes and leader changes. None has a snapshot. The files omit the zeros after the
//! last record.

use std::path::Path;

use vfs::{Fs, OpenMode};

use super::{
    disk::Disk,
    member::{snap_dir, wal_dir},
};

const LOGS: [&[u8]; 3] =
    [include_bytes!("older/1.wal"), include_bytes!("older/2.wal"), include_bytes!("older/3.wal")];
const NAME: &str = "0000000000000000-0000000000000000.wal";
const LENGTH: u64 = 64 << 10;

/// The requests in these WALs have IDs below this.
pub(super) const NEXT_ID: u64 = 1_000;

/// Writes the WAL of this member to its empty disk.
pub(super) fn write_log(member: u64, disk: &Disk) -> std::io::Result<()> {
    let fs = &disk.fs;
    fs.create_dir_all(&wal_dir())?;
    fs.create_dir_all(&snap_dir())?;
    let file = fs.open(&wal_dir().join(NAME), OpenMode::CreateNew)?;
    file.write_at(LOGS[member as usize - 1], 0)?;
    file.truncate(LENGTH)?;
    file.sync_all()?;
    ["/", "/member", "/member/wal"].iter().try_for_each(|dir| fs.sync_dir(Path::new(dir)))
}
