//! Creates the data dir for the first start of a new cluster, from a snapshot or from a backend. Every restore
//! command ends in [`Creation::write`].
//!
//! Everything is read and checked before anything is written to `member`, and what a failure leaves half-made
//! is removed again. After an interruption, the next restore removes it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use datadir::DataDir;
use go_flags::{exit::Failure, progress::Step};
use membership::Membership;
use restore::{
    copy::Rows,
    create::{self, NewData},
    flags::REPORTER,
};

use super::{
    places::{Places, nearest_existing},
    scratch::Scratch,
};
use crate::{defrag::sync_dir, exit::make_dir};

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
}

/// Makes root create files as the owner of the data dir or, if that is new, of its nearest existing parent.
pub(crate) fn act_as_owner(config: &Restore) -> datadir::Acting {
    let dir = DataDir::new(&config.data_dir, None);
    datadir::create_files_like(nearest_existing(dir.root()))
}

/// Returns the members of the new cluster, with the checks of a first start.
pub(crate) fn cluster(config: &Restore) -> Result<Membership, Failure> {
    create::cluster(&config.name, &config.peer_urls, &config.initial_cluster, &config.token)
}

/// A data dir that is being created. A member refuses to start on it until [`Creation::finish`].
pub(crate) struct Creation {
    pub(super) places: Places,
    scratch: Scratch,
}

pub(crate) struct Written {
    /// The revision of the source.
    pub(crate) revision: i64,
    pub(crate) cluster: Membership,
}

impl Creation {
    /// Checks the directories, without changing anything.
    pub(crate) fn check(config: &Restore) -> Result<(), Failure> {
        Places::of(&config.data_dir, config.wal_dir.as_deref()).map(drop)
    }

    /// Checks the directories, and marks the data dir as unfinished.
    pub(crate) fn begin(config: &Restore) -> Result<Creation, Failure> {
        let places = Places::of(&config.data_dir, config.wal_dir.as_deref())?;
        Ok(Creation { places, scratch: Scratch::create(&config.data_dir)? })
    }

    /// Returns the directory for temporary files.
    pub(crate) fn scratch(&self) -> &Path {
        &self.scratch.path
    }

    /// Writes `member` and the WAL durably. `v2` has the keys of the v2 API, which a snapshot file lacks.
    pub(crate) fn write(
        &self,
        config: &Restore,
        source: &dyn Rows,
        v2: Option<&v2store::Store>,
    ) -> Result<Written, Failure> {
        let cluster = cluster(config)?;
        let step = Step::begin("Checking the data");
        let bump = |latest: i64| latest.saturating_add_unsigned(config.bump_revision);
        let data = NewData::check(source, &cluster, (config.bump_revision > 0).then_some(bump))?;
        drop(step);

        // The directories may have changed while the data was read.
        let places = Places::of(&config.data_dir, config.wal_dir.as_deref())?;
        if places.is_resumed {
            places.remove()?;
        }
        let is_wal_dir_new = !places.wal_dir.exists();
        self.scratch.mark(&places.wal_dir)?;
        let made = make(&config.name, &places, &data, v2);
        if made.is_err() && places.remove().is_ok() {
            if is_wal_dir_new {
                let _ = fs::remove_dir(&places.wal_dir);
            }
            let _ = self.scratch.unmark();
        }
        made?;
        Ok(Written { revision: data.revision, cluster: cluster.clone() })
    }

    /// Lets a member start on the data dir. `user` is the user that it runs as, or 0 if that is unknown.
    pub(crate) fn finish(self, user: u32) -> Result<(), Failure> {
        self.scratch.finish()?;
        self.places.advise_chown(user);
        Ok(())
    }
}

fn make(
    name: &str,
    places: &Places,
    data: &NewData<'_>,
    v2: Option<&v2store::Store>,
) -> Result<(), Failure> {
    make_dir(&places.snap_dir)?;
    if let Some(parent) = places.wal_dir.parent() {
        make_dir(parent)?;
    }
    data.write(name, &places.snap_dir, &places.wal_dir, v2, REPORTER)?;
    // Sync every directory on the path, innermost first.
    let member_dir = places.data_dir.join("member");
    let parent = places.data_dir.parent().unwrap_or(Path::new(""));
    for dir in [&places.snap_dir, &member_dir, &places.data_dir, parent] {
        sync_dir(dir)?;
    }
    Ok(())
}
