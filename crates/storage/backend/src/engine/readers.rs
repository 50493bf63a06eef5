//! Keeps LMDB's reader table in memory.
//!
//! Every read transaction writes to that table through a memory map. If it were on a full file
//! system that copies on write, a read would raise SIGBUS. LMDB derives the table's path from that
//! of the data, so the data is opened through a link in `/dev/shm`. The link and the table are
//! unlinked at once.

use std::{
    fs::{self, File, Permissions},
    io::Write,
    os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink},
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use heed::EnvFlags;
use rustix::{
    fs::{FlockOperation, fcntl_lock},
    io::Errno,
};

use crate::Error;

const TABLE_NAME: &str = "lock.mdb";
/// The table that LMDB's tools use for a file named `db`.
pub(crate) const DB_TABLE_NAME: &str = "db-lock";
/// The size of a reader's slot. The table's header adds at least two more.
const SLOT_BYTES: usize = 64;

/// Whether `/dev/shm` has been unusable, so that a table is on the disk.
pub(super) static IS_ON_DISK: AtomicBool = AtomicBool::new(false);

/// Calls `open` with a path and flags with which LMDB finds the file `data` and a new reader table.
pub(super) fn with_table<T>(
    data: &Path,
    readers: u32,
    open: impl Fn(&Path, EnvFlags) -> heed::Result<T>,
) -> heed::Result<T> {
    with_table_in_memory(data, readers, &open).or_else(|_| with_table_on_disk(data, readers, &open))
}

fn with_table_in_memory<T>(
    data: &Path,
    readers: u32,
    open: impl Fn(&Path, EnvFlags) -> heed::Result<T>,
) -> heed::Result<T> {
    let dir = tempfile::Builder::new()
        .prefix("oxetcd-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in("/dev/shm")?;
    let link = dir.path().join(super::DATA_NAME);
    symlink(std::path::absolute(data)?, &link)?;
    allocate(&dir.path().join(TABLE_NAME), readers)?;

    let opened = open(dir.path(), EnvFlags::empty())?;
    // If systemd's `RemoveIPC` has just removed the link, LMDB has created a file in memory.
    fs::read_link(&link)?;
    Ok(opened)
}

fn with_table_on_disk<T>(
    data: &Path,
    readers: u32,
    open: impl Fn(&Path, EnvFlags) -> heed::Result<T>,
) -> heed::Result<T> {
    let mut table = data.as_os_str().to_owned();
    table.push("-lock");
    let _usually_missing = fs::remove_file(&table);

    let allocated = allocate(Path::new(&table), readers);
    let opened = allocated.and_then(|()| open(data, EnvFlags::NO_SUB_DIR));
    let _removed_next_time = fs::remove_file(&table);
    opened.inspect(|_| IS_ON_DISK.store(true, Ordering::Relaxed))
}

/// Writes an empty table, so that a lack of space is an error now instead of a signal later.
fn allocate(table: &Path, readers: u32) -> heed::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(table)?;
    Ok(file.write_all(&vec![0; (readers as usize + 2) * SLOT_BYTES])?)
}

/// Keeps LMDB's own tools out of the file `data` while the result lives, because commits would not
/// see their read transactions. They fail on a table that is in use and empty.
pub(super) fn exclude_others(data: &Path) -> Result<Option<File>, Error> {
    let dir = super::place::home_of(data);
    let name = if data.ends_with(super::DB_NAME) { DB_TABLE_NAME } else { TABLE_NAME };
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false).mode(0o600);
    // A member must start even without this protection, as on a full disk.
    let Ok(table) = options.custom_flags(libc::O_NOFOLLOW).open(dir.join(name)) else {
        return Ok(None);
    };
    match fcntl_lock(&table, FlockOperation::NonBlockingLockExclusive) {
        Err(Errno::AGAIN | Errno::ACCESS) => return Err(Error::Locked(dir.to_owned())),
        Ok(()) if table.set_len(0).is_ok() => {
            let _otherwise_they_wait = fcntl_lock(&table, FlockOperation::NonBlockingLockShared);
        }
        _ => {}
    }
    Ok(Some(table))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_is_on_the_disk_even_if_the_link_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let create = |path: &Path, flags: EnvFlags| -> heed::Result<()> {
            let mut path = path.to_owned();
            if flags.is_empty() {
                path.push(crate::engine::DATA_NAME);
                fs::remove_file(&path)?;
            }
            Ok(fs::write(path, "rows")?)
        };
        with_table(&data, 1, create).unwrap();
        assert_eq!(fs::read(data).unwrap(), b"rows");
    }
}
