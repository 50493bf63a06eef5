//! Creates the data dir for the first start of a new cluster. Both restore commands use
//! [`Creation`].
//!
//! ```text
//! 1  create and lock `.restoring`, which keeps a member from starting empty
//! 2  write and sync `.restoring/member`
//! 3  rename it to `member`                 the commit point
//! 4  remove `.restoring`
//! ```
//!
//! A separate WAL directory may be a mount point, so step 2 writes that in place, after a marker
//! that names it.
//!
//! **Invariant:** nothing outside `.restoring` is deleted, except a WAL that the marker names and
//! that provably has no writes.

use std::{
    cell::Cell,
    fs,
    path::{Path, PathBuf},
};

use backup::revisions;
use datadir::DataDir;
use go_flags::{exit::Failure, progress::Step};
use membership::Membership;
use repair::rules::restored;
use restore::{
    copy::Rows,
    create::{self, NewData, NewFiles},
};
use restore_cli::REPORTER;

use super::{
    places::{Places, nearest_existing},
    scratch::Scratch,
};
use crate::{
    defrag::sync_dir,
    exit::{io, make_dir},
};

/// What to restore, and as which member of which cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restore {
    /// The snapshot file, or a stopped member's backend.
    pub(crate) snapshot: PathBuf,
    pub(crate) name: String,
    /// The data dir to create.
    pub(crate) data_dir: PathBuf,
    /// The WAL directory to create, if it is outside the data dir.
    pub(crate) wal_dir: Option<PathBuf>,
    /// The member's peer URLs, separated by commas.
    pub(crate) peer_urls: String,
    /// `name=url,...` of all members.
    pub(crate) initial_cluster: String,
    /// The cluster token, which distinguishes clusters that have the same URLs.
    pub(crate) token: String,
    /// Accepts a file whose hash is missing or wrong.
    pub(crate) skip_hash_check: bool,
    /// Accepted for compatibility, and only logged.
    pub(crate) initial_mmap_bytes: u64,
    /// The amount to add to the newest revision. Requires `mark_compacted`.
    pub(crate) bump_revision: u64,
    /// Marks all revisions up to the newest as compacted.
    pub(crate) mark_compacted: bool,
    /// An alternative to `bump_revision` and `mark_compacted`.
    pub(crate) start_revision: Option<StartRevision>,
}

/// The revision after which the revisions of a restored cluster start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartRevision {
    /// One above all that can have been served, by the clock.
    Now,
    At(i64),
}

/// Makes root create files as the owner of the data dir or, if that is new, of its nearest existing
/// parent.
pub(crate) fn act_as_owner(config: &Restore) -> datadir::Acting {
    let dir = DataDir::new(&config.data_dir, None);
    datadir::create_files_like(nearest_existing(dir.root()))
}

/// Returns the members of the new cluster, with the checks of a first start.
pub(crate) fn cluster(config: &Restore) -> Result<Membership, Failure> {
    Ok(create::cluster(&config.name, &config.peer_urls, &config.initial_cluster, &config.token)?)
}

/// Fails unless a `--start-revision` is above the restored revision.
pub(crate) fn check_start(start: i64, restored: i64) -> Result<(), Failure> {
    if start > restored {
        return Ok(());
    }
    Err(Failure::bad_args(format!(
        "invalid --start-revision {start}: it must be greater than the restored revision, {restored}"
    )))
}

/// A data dir that is being created. A member refuses to start on it until [`Creation::finish`].
pub(crate) struct Creation {
    pub(super) places: Places,
    scratch: Scratch,
    is_wal_dir_new: bool,
    /// Whether a separate WAL directory has files of this restore that no `member` belongs to.
    has_loose_wal: Cell<bool>,
}

pub(crate) struct Written {
    /// The revision of the source.
    pub(crate) revision: i64,
    /// The revision of the restored cluster.
    pub(crate) start: i64,
    pub(crate) cluster: Membership,
    /// The token of a cluster of several members.
    pub(crate) token: Option<Token>,
}

/// A token, and what else etcd's tool needs to restore a member of the same cluster.
pub(crate) struct Token {
    pub(crate) text: String,
    /// The revision to which that tool adds its `--bump-revision`.
    pub(crate) last_row: i64,
    /// Whether the source has alarms, which that tool would keep.
    pub(crate) has_alarms: bool,
}

impl Creation {
    /// Checks the directories, without changing anything.
    pub(crate) fn check(config: &Restore) -> Result<(), Failure> {
        Places::of(&config.data_dir, config.wal_dir.as_deref()).map(drop)
    }

    /// Checks the directories, and marks the data dir as unfinished.
    pub(crate) fn begin(config: &Restore) -> Result<Creation, Failure> {
        let places = Places::of(&config.data_dir, config.wal_dir.as_deref())?;
        let scratch = Scratch::create(&config.data_dir)?;
        // Another restore may have finished before this one got the lock.
        Places::of(&config.data_dir, config.wal_dir.as_deref())?.clear_leftovers()?;
        scratch.unmark()?;
        let is_wal_dir_new = !places.wal_dir.exists();
        Ok(Creation { places, scratch, is_wal_dir_new, has_loose_wal: Cell::new(false) })
    }

    /// Returns the directory for temporary files.
    pub(crate) fn scratch(&self) -> &Path {
        &self.scratch.path
    }

    fn staged(&self) -> PathBuf {
        self.scratch.path.join("member")
    }

    /// Prepares the directories for the member's files, and lets `write` fill them.
    pub(crate) fn stage<T>(
        &self,
        name: &str,
        cluster: &Membership,
        write: impl FnOnce(&NewFiles<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let Places { data_dir, wal_dir, wal_in_member, .. } = &self.places;
        // The directories may have changed while the data was read.
        Places::of(data_dir, Some(wal_dir))?;

        let wal_dir = match wal_in_member {
            Some(within) => self.staged().join(within),
            None => {
                self.scratch.mark(wal_dir)?;
                self.has_loose_wal.set(true);
                wal_dir.clone()
            }
        };
        let snap_dir = self.staged().join("snap");
        make_dir(&snap_dir)?;
        wal_dir.parent().map_or(Ok(()), make_dir)?;

        write(&NewFiles {
            name,
            cluster,
            snap_dir: &snap_dir,
            wal_dir: &wal_dir,
            reporter: REPORTER,
        })
    }

    /// Stages the member's files in etcd's format. `v2` has the keys of the v2 API, which a
    /// snapshot file lacks.
    pub(crate) fn write(
        &self,
        config: &Restore,
        source: &dyn Rows,
        v2: Option<&v2store::Store>,
    ) -> Result<Written, Failure> {
        let now_ms = restore::now_ms();
        let given = config.start_revision.map(|start| match start {
            StartRevision::Now => revisions::above(0, None, now_ms),
            StartRevision::At(revision) => revision,
        });
        let start =
            |latest: i64| given.unwrap_or(latest.saturating_add_unsigned(config.bump_revision));

        let step = Step::begin("Checking the data");
        let members = Vec::from_iter(cluster(config)?.members().cloned());
        let state = (members.len() > 1).then(|| create::identify(source, v2)).transpose()?;
        let token = match (&state, given) {
            (Some(state), _) => {
                restored::token(&config.token, &members, state, start(state.revision()))
            }
            (None, Some(start)) => format!("{}/{start}", config.token),
            (None, None) => config.token.clone(),
        };
        let cluster = cluster(&Restore { token: token.clone(), ..config.clone() })?;
        let is_raised = given.is_some() || config.bump_revision > 0;
        let data = NewData::check(source, &cluster, is_raised.then_some(start))?;
        drop(step);
        let above = revisions::above(data.revision, None, now_ms);
        // The source has overtaken the clock. The IDs determine the file's layout, so it is read
        // again.
        if config.start_revision == Some(StartRevision::Now) && given != Some(above) {
            let start_revision = Some(StartRevision::At(above));
            return self.write(&Restore { start_revision, ..config.clone() }, source, v2);
        }
        given.map_or(Ok(()), |start| check_start(start, data.revision))?;

        self.stage(&config.name, &cluster, |files| Ok(data.write(files, v2)?))?;
        let token = state.map(|state| Token {
            text: token,
            last_row: state.last_row(),
            has_alarms: data.drops_alarms(),
        });
        Ok(Written { revision: data.revision, start: start(data.revision), cluster, token })
    }

    /// Puts the staged files in place. The rename fails rather than replace a `member` that has
    /// files.
    pub(super) fn commit(&self) -> Result<(), Failure> {
        let staged = self.staged();
        let data_dir = &self.places.data_dir;
        self.scratch.clear(Some(&staged))?;
        for dir in [&staged.join("snap"), &staged, data_dir.parent().unwrap_or(Path::new(""))] {
            sync_dir(dir)?;
        }
        fs::rename(&staged, data_dir.join("member"))
            .map_err(|error| io("rename", &staged, &error))?;
        self.has_loose_wal.set(false);
        sync_dir(data_dir)
    }

    /// Lets a member start on the data dir. `user` is the user that it runs as, or 0 if that is
    /// unknown.
    pub(crate) fn finish(self, user: u32) -> Result<(), Failure> {
        self.commit()?;
        self.scratch.finish()?;
        if std::io::IsTerminal::is_terminal(&std::io::stderr()) {
            eprintln!(
                "No running cluster was changed. To use this data, start a member with \
                 --data-dir={}",
                self.places.data_dir.display()
            );
        }
        self.places.advise_chown(user);
        Ok(())
    }
}

impl Drop for Creation {
    fn drop(&mut self) {
        // What cannot be removed stays marked, and the next restore tries again.
        if self.has_loose_wal.get() && self.places.remove_wal().is_ok() {
            if self.is_wal_dir_new {
                let _ = fs::remove_dir(&self.places.wal_dir);
            }
            let _ = self.scratch.unmark();
        }
    }
}
