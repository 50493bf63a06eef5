//! Logs that a release before this one wrote: members of today start on them, and apply them to an
//! empty store.
//!
//! They are the files of three members at commit 30cf536, after seven seconds with changes of all
//! kinds, killed processes and changes of leaders; none has a snapshot. The zeros behind the last record
//! are left out here.

use std::path::Path;

use vfs::{Fs, OpenMode};

use super::{
    disk::Disk,
    member::{snap_dir, wal_dir},
};

const LOGS: [&[u8]; 3] =
    [include_bytes!("older/1.wal"), include_bytes!("older/2.wal"), include_bytes!("older/3.wal")];
const NAME: &str = "0000000000000000-0000000000000000.wal";
/// The segment's length.
const LENGTH: u64 = 64 << 10;

/// Requests in these logs have ids below this one.
pub(super) const NEXT_ID: u64 = 1_000;

/// Puts the log of this member on its empty disk.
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
