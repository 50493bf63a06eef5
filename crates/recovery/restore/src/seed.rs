//! Restores the first member of a new cluster, when no operator is there to confirm anything.
//!
//! Settings outlive the occasion for which they were made. A backup that holds data therefore gives
//! way only to its own latest state, or to an earlier one that has not been restored before.

use std::path::{Path, PathBuf};

use backend::bbolt::Db;
use backup::{
    plan::{Moment, Selection, Target},
    revisions,
};
use go_flags::exit::Failure;
use membership::Membership;

use crate::{
    Fetch, NewMember, Reporter, Source, Start, State, create::NewData, fetch::file_error, now_ms,
    record::Record, snapshot,
};

/// How [`Record::cluster`] begins if a founder wrote it.
pub(crate) const REQUEST: &str = "--restore-from=";

/// The member that founds a cluster.
pub struct Founder {
    pub name: String,
    /// The new cluster, whose only member it is.
    pub cluster: Membership,
    /// An empty directory, which also takes the temporary files. The caller discards it and
    /// `wal_dir` after a failure or a crash.
    pub snap_dir: PathBuf,
    pub wal_dir: PathBuf,
    pub backup_url: Option<String>,
    pub key_file: Option<PathBuf>,
    pub reporter: Reporter,
}

impl Founder {
    /// Writes the member's files, and describes their data. Without a source, it only checks that
    /// the cluster may start empty.
    pub fn seed(&self, source: Option<&Source>) -> Result<Option<String>, Failure> {
        if !matches!(source, Some(Source::Backup(..))) {
            self.check_backup_is_empty()?;
        }
        let Some(source) = source else { return Ok(None) };
        let scratch = tempfile::tempdir_in(&self.snap_dir);
        let scratch = scratch.map_err(|error| file_error("mkdir", &self.snap_dir, &error))?;
        let restored = match source {
            Source::Backup(target, timeline) => {
                let selection =
                    Selection { timeline: *timeline, ..Selection::new(*target, now_ms()) };
                self.restore_backup(&selection, scratch.path())
            }
            Source::File(path) => self.restore_snapshot(path),
            Source::Object { url, name } => {
                let path = scratch.path().join("download");
                Fetch::open(url, None, self.reporter)?.save(name, &path)?;
                self.restore_snapshot(&path)
            }
        };
        restored.map(Some)
    }

    fn check_backup_is_empty(&self) -> Result<(), Failure> {
        let Some(url) = &self.backup_url else { return Ok(()) };
        let unknown = |error: Failure| {
            Failure::error(format!("cannot tell whether the backup holds data: {error}"))
        };
        let fetch = Fetch::open(url, None, self.reporter).map_err(unknown)?;
        if fetch.catalog().map_err(unknown)?.tips().is_empty() {
            return Ok(());
        }
        Err(Failure::error(format!(
            "the backup at {} holds data: to restore it, set --restore-from=latest; to start empty \
             or from a snapshot, choose another --backup-url",
            fetch.bucket
        )))
    }

    fn restore_snapshot(&self, path: &Path) -> Result<String, Failure> {
        let db = Db::open(snapshot::verified(snapshot::open(path)?, path, false, self.reporter)?)?;
        let bump = |latest: i64| revisions::above(latest, None, now_ms());
        let data = NewData::check(&db, &self.cluster, Some(bump))?;
        data.write(&self.name, &self.snap_dir, &self.wal_dir, None, self.reporter)?;
        Ok(format!("revision {} of the snapshot", data.revision))
    }

    fn restore_backup(&self, selection: &Selection, scratch: &Path) -> Result<String, Failure> {
        let missing = || Failure::error("this value of --restore-from requires --backup-url");
        let url = self.backup_url.as_ref().ok_or_else(missing)?;
        let fetch = Fetch::open(url, self.key_file.as_deref(), self.reporter)?.for_founder();
        let mut catalog = fetch.catalog()?;
        let request = request(selection);
        let is_pinned = selection.target != Target::Latest || selection.timeline.is_some();
        // A restore whose cluster has not reached the backup may be repeated, as after a crash.
        let is_spent = |record: &Record| {
            record.cluster == request && record.start.revision <= revisions::highest(&catalog)
        };
        if is_pinned && let Some(record) = Record::all(&fetch)?.into_iter().rfind(is_spent) {
            return Err(Failure::error(format!(
                "this value of --restore-from was already restored at {}, and the backup has \
                 continued since: set --restore-from=latest, or name another time or revision",
                Moment(record.start.time_ms)
            )));
        }
        let plan = fetch.plan(&catalog, selection).map_err(|error| {
            Failure::error(format!("{error}\n--restore-from takes {}", Source::FORMS))
        })?;
        let state = State::restore(&fetch, &plan, scratch, &mut |_| {})?;
        for object in &state.corrupt {
            (self.reporter.warn)(&format!("skipped: {object}"));
        }
        let point = format!("--timeline {} --index {}", plan.timeline, state.progress.index);
        let member = NewMember { name: &self.name, state: &point, cluster: &request };
        let start = Start::decide(&fetch, &catalog, &member, 0)?;
        if start.record.is_none() {
            return Err(Failure::error(format!(
                "cannot record the restore in {}: the member must be able to write there",
                fetch.bucket
            )));
        }
        let rows = &*state.backend;
        let v2 = v2store::Store::load(&*rows.read()?)?;
        let data = NewData::check(&rows, &self.cluster, Some(|_: i64| start.revision))?;
        data.write(&self.name, &self.snap_dir, &self.wal_dir, Some(&v2), self.reporter)?;
        start.name_successor(&fetch, &mut catalog, plan.timeline, self.cluster.cluster_id);
        start.finish(&fetch, &self.name);
        Ok(format!("revision {} as of {}", state.progress.revision, Moment(state.progress.time_ms)))
    }
}

/// Returns the text that identifies a selection in the records of restores. It must never change.
fn request(selection: &Selection) -> String {
    let target = match selection.target {
        Target::Latest => "latest".to_owned(),
        Target::Time(time_ms) => format!("time:{time_ms}"),
        Target::Revision(revision) => format!("revision:{revision}"),
        Target::Index(index) => format!("index:{index}"),
    };
    let timeline = selection.timeline.map_or(String::new(), |timeline| format!("@{timeline}"));
    format!("{REQUEST}{target}{timeline}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_recorded_in_a_fixed_form() {
        let text = |target| request(&Selection::new(target, 0));
        assert_eq!(text(Target::Time(5)), "--restore-from=time:5");
        assert_eq!(text(Target::Revision(5)), "--restore-from=revision:5");
    }
}
