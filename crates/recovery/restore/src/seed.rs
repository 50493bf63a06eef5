//! Restores the first member of a new cluster, when no operator is there to confirm anything.
//!
//! A backup that holds data gives way only to one of its own states. [`backup::succession`] decides
//! which those are.

use std::path::{Path, PathBuf};

use backend::bbolt::Db;
use backup::{
    plan::{Moment, Selection, Target},
    revisions,
    succession::{self, Installation, Survey},
};
use membership::Membership;

use crate::{
    Error, Fetch, NewMember, Reporter, Source, Start,
    create::NewFiles,
    direct::{self, Loaded},
    fetch::file_error,
    now_ms,
    record::Record,
    snapshot,
    start::warn_if_ahead,
};

/// The member that founds a cluster.
pub struct Founder {
    pub name: String,
    /// The new cluster, whose only member it is.
    pub cluster: Membership,
    /// All listed members.
    pub installation: Installation,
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
    pub fn seed(&self, source: Option<&Source>) -> Result<Option<String>, Error> {
        if !matches!(source, Some(Source::Backup(..))) {
            self.check_backup_is_empty(source)?;
        }
        let Some(source) = source else { return Ok(None) };
        let scratch = tempfile::tempdir_in(&self.snap_dir);
        let scratch = scratch.map_err(|error| file_error("mkdir", &self.snap_dir, &error))?;
        let select =
            |target: Target, timeline| Selection { timeline, ..Selection::new(target, now_ms()) };
        let restored = match source {
            Source::Backup(target, timeline) => {
                self.restore_backup(&select(*target, *timeline), scratch.path())
            }
            Source::Copy { url, target, timeline } => {
                self.copy_backup(url, &select(*target, *timeline), scratch.path())
            }
            Source::File(path) => self.restore_snapshot(path, scratch.path()),
            Source::Object { url, name } => {
                let path = scratch.path().join("download");
                Fetch::open(url, None, self.reporter)?.save(name, &path)?;
                self.restore_snapshot(&path, scratch.path())
            }
        };
        restored.map(Some)
    }

    fn check_backup_is_empty(&self, source: Option<&Source>) -> Result<(), Error> {
        let Some(url) = &self.backup_url else { return Ok(()) };
        let unknown = |error: Error| {
            Error::other(format!("cannot tell whether the backup holds data: {error}"))
        };
        let fetch = Fetch::open(url, None, self.reporter).map_err(unknown)?;
        if fetch.catalog().map_err(unknown)?.tips().is_empty() {
            return Ok(());
        }
        let remedy = match source {
            // Restoring it instead would turn a rehearsal into the real thing.
            Some(Source::Copy { .. }) => "for a copy, unset --backup-url or choose another one",
            _ => {
                "to restore it, set --restore-from=latest; to start empty or from a snapshot, \
                 choose another --backup-url"
            }
        };
        Err(Error::other(format!("the backup at {} holds data: {remedy}", fetch.bucket)))
    }

    fn restore_snapshot(&self, path: &Path, scratch: &Path) -> Result<String, Error> {
        let missing = format!(
            "{} has no hash, so it is a copy of a database or still incomplete: use a file of \
                 `etcdctl snapshot save`, or restore it with etcdutl snapshot restore --skip-hash-check",
            path.display()
        );
        let db = if snapshot::is_backend(path) {
            // The sum of its rows takes the place of the hash.
            let backend = snapshot::open_backend(path, self.reporter)?;
            if !backend.is_proven {
                return Err(Error::other(missing));
            }
            snapshot::of_backend(&backend, scratch)?
        } else {
            let check = snapshot::HashCheck::Require { missing: &missing };
            Db::open(snapshot::without_hash(snapshot::open(path)?, path, check, self.reporter)?)?
        };

        let bump = |latest: i64| {
            let start = revisions::above(latest, None, now_ms());
            warn_if_ahead(self.reporter, start, "a backup");
            start
        };
        let revision = direct::write_snapshot(&db, scratch, &self.files(), bump)?;
        Ok(format!("revision {revision} of the snapshot"))
    }

    /// Restores the cluster's own backup, and records that there.
    fn restore_backup(&self, selection: &Selection, scratch: &Path) -> Result<String, Error> {
        let missing = || Error::other("this value of --restore-from requires --backup-url");
        let fetch = self.open(self.backup_url.as_ref().ok_or_else(missing)?)?;
        let mut survey = fetch.survey(self.installation.clone())?;
        if selection.target != Target::Latest || selection.timeline.is_some() {
            survey.check_unspent(selection, &Record::all(&fetch)?).map_err(Error::other)?;
        }

        let loaded = self.load(&fetch, &mut survey, selection, scratch)?;
        let timeline = loaded.timeline;
        let member = NewMember {
            name: &self.name,
            state: &loaded.point(),
            cluster: &succession::request(selection),
            installation: &self.installation,
        };
        let start = Start::decide(&fetch, &survey.catalog, &member, 0)?;
        if start.record.is_none() {
            return Err(Error::other(format!(
                "cannot record the restore in {}: the member must be able to write there. For a \
                 rehearsal, unset --backup-url, and end --restore-from with @ and that URL",
                fetch.bucket
            )));
        }

        let described = self.write(loaded, start.revision)?;
        if !start.name_successor(&fetch, &mut survey, timeline, self.cluster.cluster_id) {
            (self.reporter.warn)(
                "this cluster does not continue the backup, and will report a conflict. That is \
                 the case if it has other peer URLs than the one that it was restored from. If it \
                 replaces that one, run `etcdctl backup now --accept-timeline`. If it is a copy, \
                 give it another --backup-url",
            );
        }
        start.finish(&fetch, &self.name);
        Ok(described)
    }

    /// Restores the backup at `url`, and writes nothing there.
    fn copy_backup(
        &self,
        url: &str,
        selection: &Selection,
        scratch: &Path,
    ) -> Result<String, Error> {
        let fetch = self.open(url)?;
        let mut survey = fetch.survey(self.installation.clone())?;
        let loaded = self.load(&fetch, &mut survey, selection, scratch)?;
        let start = revisions::start(&survey.catalog, fetch.last_restore()?, now_ms());
        warn_if_ahead(self.reporter, start, "a backup");
        self.write(loaded, start)
    }

    fn open(&self, url: &str) -> Result<Fetch, Error> {
        Ok(Fetch::open(url, self.key_file.as_deref(), self.reporter)?.for_founder())
    }

    fn load(
        &self,
        fetch: &Fetch,
        survey: &mut Survey,
        selection: &Selection,
        scratch: &Path,
    ) -> Result<Loaded, Error> {
        let plan = fetch.plan_for(survey, selection).map_err(|error| {
            Error::other(format!("{error}\n--restore-from takes {}", Source::FORMS))
        })?;
        let loaded = Loaded::restore(fetch, &plan, scratch)?;
        for object in &loaded.state.corrupt {
            (self.reporter.warn)(&format!("skipped: {object}"));
        }
        loaded.identify(survey)?;
        Ok(loaded)
    }

    fn write(&self, loaded: Loaded, start: i64) -> Result<String, Error> {
        let progress = loaded.state.progress;
        loaded.write(&self.files(), start)?;
        Ok(format!("revision {} as of {}", progress.revision, Moment(progress.time_ms)))
    }

    fn files(&self) -> NewFiles<'_> {
        let Founder { name, cluster, snap_dir, wal_dir, reporter, .. } = self;
        NewFiles { name, cluster, snap_dir, wal_dir, reporter: *reporter }
    }
}
