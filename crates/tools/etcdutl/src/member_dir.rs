//! Exclusive access to a member's data dir, as the user that owns it.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use api::ids::{ClusterId, MemberId};
use datadir::{Acting, DataDir, Held};
use go_flags::progress::Step;
use repair::reports::MemberReport;
use vfs::os::OsFs;
use wal::Wal;

use crate::open::Timeout;

/// The pause between two attempts to take the lock.
const RETRY: Duration = Duration::from_millis(50);

/// A data dir that is locked against other repairs. While it is held, this thread acts as the
/// directory's owner.
pub(crate) struct MemberDir<'a> {
    pub(crate) dir: &'a DataDir,
    pub(crate) held: Held,
    _owner: Acting,
}

#[derive(Clone, Copy)]
pub(crate) struct Ids {
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
}

impl MemberDir<'_> {
    /// Waits for the lock, and completes an interrupted repair.
    pub(crate) fn hold(dir: &DataDir, timeout: Timeout) -> Result<MemberDir<'_>> {
        let owner = dir.act_as_owner()?;
        let root = dir.root().display();
        let _step = Step::begin(format!("Waiting for another process to release {root}"));
        let began = Instant::now();
        loop {
            if let Some(held) = dir.try_hold()? {
                return Ok(MemberDir { dir, held, _owner: owner });
            }
            ensure!(
                timeout.is_none_or(|timeout| began.elapsed() < timeout),
                "{root} is locked by another etcdutl command, or by a member that is starting or \
                 repairing itself: wait for it with --timeout=0, or stop it"
            );
            std::thread::sleep(RETRY);
        }
    }

    /// Fails if the member is running, and keeps it from opening its backend while the result
    /// lives.
    pub(crate) fn stopped(&self) -> Result<Option<vfs::os::Lockable>> {
        self.held.lock_backend().map_err(|error| match error {
            backend::Error::Locked(_) => anyhow!("{error}: stop the member first"),
            error => error.into(),
        })
    }

    /// Reads and verifies all of the member's data. Returns `None` if the member is running.
    pub(crate) fn examine(&self) -> Result<Option<MemberReport>> {
        let _step = Step::begin(format!("Verifying the data in {}", self.dir.root().display()));
        self.held.examine()
    }

    /// Returns the cluster and member IDs in the WAL.
    pub(crate) fn ids(&self) -> Result<Ids> {
        let owner = Wal::owner(&OsFs, self.dir.wal()).map_err(|error| {
            anyhow!(self.dir.without_wal(format_args!(
                "{} does not contain a valid WAL (if the member has a separate WAL directory, \
                 specify it with --wal-dir): {error}",
                self.dir.wal().display()
            )))
        })?;
        Ok(Ids { cluster: ClusterId(owner.cluster_id), member: MemberId(owner.node_id) })
    }
}
