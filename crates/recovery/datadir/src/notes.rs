//! Small JSON files ("notes") through which a member and the tools communicate. A repair that
//! renames `member` moves the notes in it too.

use std::{
    fs,
    io::{ErrorKind, Read},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use anyhow::{Context, Result};
use repair::{
    readers::log::named_members,
    reports::Peer,
    rules::{fence::Fence, plan::Order},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use vfs::{Fs, OpenMode, Replacement, os::OsFs};

use crate::place::{At, DataDir, sync, with_suffix};

/// A value that is stored as a JSON file in the data dir.
pub trait Note: Serialize + DeserializeOwned {
    /// The path, relative to the data dir.
    const PATH: &str;
    /// Decides who may read the file.
    const MODE: OpenMode = OpenMode::CreateReadable;
}

/// The last membership that included this member. It is used when the backend is locked or corrupt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster(pub Vec<Peer>);

impl Note for Roster {
    const PATH: &str = "member/oxetcd.members";
}

/// The marker of a member whose cluster was recovered without it. The member does not start on this
/// data again.
impl Note for Fence {
    const PATH: &str = "member/oxetcd.superseded";
}

/// A running survivor reads its recovery order from this file, so starting a recovery requires
/// write access to its data dir.
impl Note for Order {
    const PATH: &str = "member/oxetcd.recover";
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecoveryFailure(pub String);

impl Note for RecoveryFailure {
    const PATH: &str = "member/oxetcd.recover-failed";
}

impl DataDir {
    pub fn path_of<N: Note>(&self) -> PathBuf {
        self.root().join(N::PATH)
    }

    pub fn read<N: Note>(&self) -> Result<Option<N>> {
        read_json(&self.path_of::<N>())
    }

    /// Returns the roster. It is only a hint, so a missing or corrupt file counts as empty.
    pub fn roster(&self) -> Vec<Peer> {
        self.read::<Roster>().ok().flatten().unwrap_or_default().0
    }

    /// Returns the members that a tool can ask. The roster follows the membership with a delay, so
    /// the WAL completes one that has no peer yet.
    pub fn known_members(&self) -> Vec<Peer> {
        let mut known = self.roster();
        if known.len() <= 1 {
            let mut named = named_members(&OsFs, self.wal(), &self.snap()).unwrap_or_default();
            named.retain(|peer| known.iter().all(|it| it.id != peer.id));
            known.extend(named);
        }
        known
    }

    /// Returns whether the WAL is outside `member` and no member is known to have run in the data
    /// dir. A mismatch between the two may then be an unmounted volume or a restore, and not
    /// corruption.
    pub fn may_have_foreign_wal(&self) -> bool {
        !self.wal().starts_with(self.member()) && !self.path_of::<Roster>().exists()
    }

    /// Writes a note durably and atomically.
    pub fn write<N: Note>(&self, note: &N) -> Result<()> {
        let path = self.path_of::<N>();
        let _parent = self.act_in_parent_of(&path)?;
        write_note(&path, note)
    }

    /// Removes a note durably, if it exists.
    pub fn remove<N: Note>(&self) -> Result<()> {
        let path = self.path_of::<N>();
        let _parent = self.act_in_parent_of(&path)?;
        match OsFs.remove(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => {
                removed.at("remove", &path).and_then(|()| path.parent().map_or(Ok(()), sync))
            }
        }
    }
}

const NOTE_BYTES_MAX: u64 = 16 << 20;

/// Reads a JSON file, if it exists. A link is refused, and a pipe does not block.
pub(crate) fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let file = match fs::File::options().read(true).custom_flags(flags).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file.at("read", path)?,
    };
    let mut json = Vec::new();
    file.take(NOTE_BYTES_MAX).read_to_end(&mut json).at("read", path)?;
    serde_json::from_slice(&json).with_context(|| format!("read {}", path.display()))
}

/// Replaces a note durably and atomically. Each call has its own temporary file, because several
/// threads and `etcdutl` may write the same note at once.
pub(crate) fn write_note<N: Note>(path: &Path, note: &N) -> Result<()> {
    static WRITES: AtomicU64 = AtomicU64::new(0);
    let suffix = format!("{}-{}.tmp", std::process::id(), WRITES.fetch_add(1, Ordering::Relaxed));
    Replacement::write(&OsFs, with_suffix(path, &suffix), N::MODE, &serde_json::to_vec(note)?)
        .and_then(|new| new.rename(path))
        .at("write", path)?;
    path.parent().map_or(Ok(()), sync)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_separate_wal_may_be_foreign_until_a_member_has_run_in_the_data_dir() {
        let top = tempfile::tempdir().unwrap();
        let root = top.path().join("data");
        let wal = top.path().join("wal");
        let dir = DataDir::new(&root, Some(&wal));
        assert!(dir.may_have_foreign_wal() && !DataDir::new(&root, None).may_have_foreign_wal());
        fs::create_dir_all(dir.store()).unwrap();
        assert!(dir.may_have_foreign_wal(), "a refused start leaves an empty backend");
        dir.write(&Roster::default()).unwrap();
        assert!(!dir.may_have_foreign_wal());
    }

    #[test]
    fn concurrent_writers_each_leave_a_complete_note() {
        let top = tempfile::tempdir().unwrap();
        let dir = &DataDir::new(top.path(), None);
        fs::create_dir(dir.member()).unwrap();
        std::thread::scope(|scope| {
            for by in (1..=4).map(api::ids::ClusterId) {
                scope.spawn(move || {
                    for _ in 0..20 {
                        dir.write(&Fence { by, ..Fence::default() }).unwrap();
                        assert!(dir.read::<Fence>().unwrap().is_some());
                    }
                });
            }
        });
        assert_eq!(fs::read_dir(dir.member()).unwrap().count(), 1);
    }
}
