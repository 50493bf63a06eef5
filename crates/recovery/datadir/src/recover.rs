//! Builds the directories of a recovered cluster's first member, and those of a replacement member.

use std::{fs, io, os::unix::fs::OpenOptionsExt, path::Path, sync::Arc};

use anyhow::{Result, bail, ensure};
use api::{ids::ClusterId, walpb::Metadata};
use backend::{
    Backend,
    engine::{DATA_NAME, LmdbBackend, LmdbOptions, STORE_NAME},
};
use repair::{
    readers::log::Log,
    reports::{Fault, MemberReport},
    rules::{
        fence::Fence,
        plan::Order,
        recreate::{NewLog, recreate},
    },
};
use serde::{Deserialize, Serialize};
use vfs::os::{OsFs, renames_open_files};

use crate::{
    examine::{drop_corrupt_pages, examine, open_checked},
    notes::{Note, Roster, write_note},
    place::{At, Held},
    preflight::Repair,
    record::inode,
    swap::{Staged, wal_options},
};

/// The corrupt rows that a recovery has dropped or rebuilt, with one sentence for each.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DroppedRows(pub Vec<String>);

impl Note for DroppedRows {
    const PATH: &str = "member/oxetcd.dropped-rows";
}

fn intact(report: MemberReport) -> Result<MemberReport> {
    match &report.fault {
        Some(fault) => bail!("cannot recover from the surviving member: {fault}"),
        None => Ok(report),
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut source = fs::File::options().read(true).custom_flags(libc::O_NOFOLLOW).open(from)?;
    let mut target = fs::File::options().write(true).create_new(true).mode(0o600).open(to)?;
    io::copy(&mut source, &mut target)?;
    target.sync_all()
}

/// The verified directories of a recovered member, which have not replaced the old ones yet. The
/// data dir must stay held for as long as this lives.
pub struct Recovered {
    staged: Staged,
    report: MemberReport,
    stopped: Option<vfs::os::Lockable>,
}

impl Recovered {
    /// Replaces the old directories. Returns the Raft state of the new member, and where the old
    /// data is.
    pub fn commit(self) -> Result<(MemberReport, String)> {
        let dir = self.staged.0.clone();
        let old = inode(&dir.member());
        let _stopped = renames_open_files(&self.staged.snap()).then_some(self.stopped);
        let aside = self.staged.swap("before-recovery")?;
        // Old data that is put back must not serve its lower revisions. The recovery is complete
        // without the mark.
        let mut entries = fs::read_dir(dir.root()).into_iter().flatten().flatten();
        let moved = entries.find(|entry| inode(&entry.path()) == old);
        if let Some((moved, name)) = moved.zip(Path::new(Fence::PATH).file_name()) {
            let _ = write_note(&moved.path().join(name), &Fence::of(&self.report));
        }
        Ok((self.report, aside))
    }
}

impl Held {
    /// Returns the peer URLs of the members that the recoveries of a stopped member's cluster have
    /// left behind. They are only a hint, so an unreadable backend has none.
    pub fn former_urls(&self, cluster: ClusterId) -> Vec<String> {
        let backend = open_checked(&self.dir.store()).ok();
        let all =
            backend.and_then(|it| repair::readers::record::load(&*it.read().ok()?, cluster).ok());
        repair::rules::fence::former_urls(&all.unwrap_or_default()).cloned().collect()
    }

    /// Performs a recovery on a copy of the backend, which is read in full before and after.
    pub fn recover(&self, order: &Order) -> Result<Recovered> {
        let stopped = self.lock_backend()?;
        ensure!(
            order.overrule.is_some() || !self.dir.path_of::<Fence>().exists(),
            "the recovery was cancelled, because another member has recovered the cluster"
        );

        let staged = self.prepare(Repair::Recover)?;
        let snap = staged.snap();
        let wal = staged.wal();
        let store = snap.join(STORE_NAME);
        fs::create_dir(&store).at("mkdir", &store)?;
        let data = store.join(DATA_NAME);
        copy(&self.dir.backend_file(), &data).at("copy the backend to", &data)?;

        let mut old = examine(self.dir.wal(), &snap)?;
        if let Some(Fault::Rows(rows)) = old.fault.as_ref().filter(|_| !order.drop_corrupt_rows) {
            let refusal = format!("cannot recover from the surviving member because {rows}");
            let salvage = self.dir.command("recover --drop-corrupt-rows");
            bail!(self.dir.without_backend(refusal, Some(&salvage)));
        }
        if order.drop_corrupt_rows && matches!(old.fault, Some(Fault::Rows(_) | Fault::Files(_))) {
            let pages = drop_corrupt_pages(&store)?;
            let backend = open_checked(&store)?;
            let salvage = repair::readers::salvage::survey(&backend)?;
            backend.commit(&salvage.ops)?;
            drop(backend);
            staged.write(&DroppedRows(pages.into_iter().chain(salvage.rows).collect()))?;
            old = examine(self.dir.wal(), &snap)?;
        }
        let old = intact(old)?;
        ensure!(
            (old.cluster, old.member) == (order.cluster, order.survivor.id),
            "the recovery plan is for another member: run `{}` again",
            self.dir.command("recover")
        );

        let log = Log::read(&OsFs, self.dir.wal())?;
        let backend = Arc::new(LmdbBackend::open(&store, LmdbOptions::default())?);
        repair::readers::tail::check(&*backend, &log)?;
        let new =
            NewLog { fs: Arc::new(OsFs), wal_dir: &wal, snap_dir: &snap, options: wal_options() };
        let wal_parent = self.dir.act_in_parent_of(&wal)?;
        recreate(order, &log, backend, new)?;
        drop(wal_parent);
        let report = intact(examine(&wal, &snap)?)?;
        Ok(Recovered { staged, report, stopped })
    }
}

impl Staged {
    /// Replaces the member with a new one that has these IDs and an empty WAL. Returns where the
    /// old data is, or an empty string if there was none.
    pub fn replace_with_empty(
        self,
        ids: &Metadata,
        roster: &Roster,
        label: &str,
    ) -> Result<String> {
        let hold = || backend::engine::hold(&self.0.store());
        let stopped = self.0.has_backend().then(hold).transpose()?;
        self.create_wal(ids)?.close()?;
        self.write(roster)?;
        let _stopped = renames_open_files(&self.snap()).then_some(stopped);
        self.swap(label)
    }
}

#[cfg(test)]
mod tests {
    use backend::{Bucket, Op};
    use repair::readers::salvage::{Error, survey};

    use super::*;

    #[test]
    fn a_corrupt_row_is_offered_for_dropping_only_if_a_deletion_finds_it() {
        // The name becomes `bob-usar`, which is in order, or `job-user`, which is not.
        for (at, bit, is_dropped) in [(6, 4, true), (0, 8, false)] {
            let dir = tempfile::tempdir().unwrap();
            let open = || LmdbBackend::open(dir.path(), LmdbOptions::default()).unwrap();
            let user = |name: &'static str| Op::Put {
                bucket: Bucket::AuthUsers,
                key: name.into(),
                value: "value".into(),
            };
            open().commit(&["alice", "bob-user", "carol", "dave", "root"].map(user)).unwrap();

            let path = dir.path().join(DATA_NAME);
            let mut file = fs::read(&path).unwrap();
            let name = file.windows(8).position(|bytes| bytes == b"bob-user").unwrap();
            file[name + at] ^= bit;
            fs::write(&path, file).unwrap();

            let backend = open();
            match survey(&backend) {
                Ok(salvage) if is_dropped => {
                    backend.commit(&salvage.ops).unwrap();
                    assert_eq!(salvage.rows.len(), 1);
                    assert!(survey(&backend).unwrap().rows.is_empty());
                }
                Err(Error::Essential(_)) if !is_dropped => {}
                other => panic!("{other:?}"),
            }
        }
    }
}
