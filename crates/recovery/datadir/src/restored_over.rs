//! Recognizes a restore that an operator has copied over a member's files.
//!
//! On etcd, `db` and the WAL are all that a member has. Here its notes and a reversible member's
//! backend survive `rm -f snap/* wal/*`, and describe a history that has ended.

use std::path::Path;

use anyhow::Result;
use api::ids::MemberId;
use backend::{
    Backend,
    engine::{self, EXPORTED_NAME, open_db},
    home::{self, DB_NAME, STORE_NAME},
    schema::read_consistent,
    snapshot,
};
use repair::readers::{log::Log, unused::FIRST_TERM};
use vfs::{Fs, os::OsFs};
use wal::Wal;

use crate::{
    Note, Record, Roster,
    db::OUTDATED_STORE,
    place::{At, DataDir},
};

impl DataDir {
    /// Returns whether `db` and the WAL are as a restore in etcd's format leaves them. A member's
    /// start replaces or renews that file.
    pub(crate) fn has_restored_database(&self) -> bool {
        let applied = || {
            let db = open_db(&self.snap().join(DB_NAME)).ok().filter(|db| db.mark().is_none())?;
            read_consistent(&*snapshot::cluster_buckets(&db).ok()?.read().ok()?).ok()?
        };
        let applied =
            self.has_database().then(applied).flatten().filter(|(_, term)| *term <= FIRST_TERM);
        applied.is_some_and(|(index, _)| self.restored_log().is_some_and(|log| log.first == index))
    }

    /// Returns the Raft log if it has nothing but the snapshot of a restore.
    fn restored_log(&self) -> Option<Log<'static>> {
        let log = Log::read(&OsFs, self.wal()).ok()?;
        (log.term == FIRST_TERM && log.first.0 > 0 && log.first == log.last.index).then_some(log)
    }

    /// Clears away what an earlier member has left beside a restore. Returns whether there was
    /// anything.
    pub fn forget_earlier_member(&self) -> Result<bool> {
        let snap = self.snap();
        let roster = self.roster();
        let has_stored = home::has_stored(&OsFs, &snap);
        if roster.is_empty() && !has_stored {
            return Ok(false);
        }

        // A restore that has written a backend has new IDs.
        let is_unknown = |id| !roster.is_empty() && roster.iter().all(|peer| peer.id != id);
        let has_new_id =
            Wal::owner(&OsFs, self.wal()).is_ok_and(|it| is_unknown(MemberId(it.node_id)));
        let is_database = self.has_restored_database();
        if !(is_database || has_new_id && self.restored_log().is_some()) {
            return Ok(false);
        }

        if has_stored && is_database {
            drop(engine::hold(&snap.join(STORE_NAME))?);
            self.supersede(STORE_NAME, OUTDATED_STORE)?;
        }
        // A founder that restores its own cluster has notes of its own, and an empty roster.
        if !roster.is_empty() {
            let exported = snap.join(EXPORTED_NAME);
            if exported.exists() {
                crate::set_aside(&exported, "outdated")?;
            }
            self.remove_notes()?;
        }
        Ok(true)
    }

    /// Removes the notes that a swap would leave behind. The roster goes last, so that the next
    /// start repeats this after a crash.
    fn remove_notes(&self) -> Result<()> {
        let member = self.member();
        let names = OsFs.list(&member).at("list", &member)?;
        let notes =
            names.iter().filter(|it| it.starts_with("oxetcd.") || it.starts_with("backup-"));
        let is_kept = |path: &Path| path.ends_with(Record::PATH) || path.ends_with(Roster::PATH);
        for path in notes.map(|name| member.join(name)).filter(|it| it.is_file() && !is_kept(it)) {
            OsFs.remove(&path).at("remove", &path)?;
        }
        OsFs.sync_dir(&member).at("sync", &member)?;
        self.remove::<Roster>()
    }
}
