//! `etcdutl restore`: a data dir from a continuous backup, as the cluster was at a moment or a revision.
//!
//! ```text
//! DIR/.restoring/db       the image of the base
//! DIR/.restoring/store    the same as a store; the entries after it are applied to it
//! DIR/.restoring/snapshot the image of the result
//! DIR/member              made of that by `snapshot restore`
//! ```
//!
//! The work is done within the data dir, which may be the only volume that can be written. Its folder goes in
//! the end, also after a failure.

mod choice;
mod fetch;
mod route;
mod state;
mod target;

use std::{
    fs::{self, File},
    io::{BufWriter, Write},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use backend::{Backend, image::Image};
use backup::{
    catalog::Catalog,
    plan::{Moment, Plan, Target},
};
use go_flags::exit::Failure;

pub use self::{
    choice::plan,
    fetch::Fetch,
    state::{Keys, State},
    target::{now_ms, target},
};
use crate::{console, exit::io, snapshot};

const PLACE: &str = "utl/restore.rs";

/// Restored revisions continue at a multiple of this, at least one of them above the newest that was ever
/// seen: clients remember revisions that the backup may not have, and two restores some time apart must agree.
const REVISION_STEP: i64 = 1_000_000_000;

/// What to restore, and what to make of it.
#[derive(Clone, Debug)]
pub struct FromBackup {
    /// Where the backup is.
    pub url: String,
    /// The file with the secret key, if it is encrypted.
    pub key_file: Option<PathBuf>,
    /// Which state.
    pub target: Target,
    /// Of which history, as `--dry-run` shows it; otherwise the one that has the state.
    pub history: Option<String>,
    /// Says what would be done, and does nothing.
    pub dry_run: bool,
    /// The member to be made. Its `snapshot` and what concerns revisions are decided here.
    pub member: snapshot::Restore,
}

/// Restores; returns what is said of it.
pub fn restore(config: &FromBackup) -> Result<String, Failure> {
    snapshot::check(&config.member)?;
    let fetch = Fetch::open(&config.url, config.key_file.as_deref())?;
    let catalog = fetch.catalog()?;
    let plan = plan(&fetch, &catalog, config.target, config.history.as_deref())?;
    let revision = continue_at(&catalog);
    let about = describe(&fetch, &plan);
    if config.dry_run {
        return Ok(about);
    }
    console::info(PLACE, "restoring a backup", &[("what", about.replace('\n', "; ").into())]);
    let folder = Folder::make(&config.member.data_dir)?;
    let restored = State::restore(&fetch, &plan, &folder.path)?;
    let state = restored.progress;
    if let Target::Revision(wanted) = config.target
        && !state.is_reached
    {
        let last = state.revision;
        return Err(Failure::error(format!(
            "the backup does not contain revision {wanted}: it ends at revision {last}"
        )));
    }
    let notes: String = restored.damage.iter().map(|what| format!("skipped: {what}\n")).collect();
    let v2 = write_image(&*restored.backend, &folder.path.join("snapshot"))?;
    drop(restored);
    let store = folder.path.join(state::STORE);
    fs::remove_dir_all(&store).map_err(|error| io("remove", &store, &error))?;
    let member = snapshot::Restore {
        snapshot: folder.path.join("snapshot"),
        skip_hash_check: true,
        bump_revision: u64::try_from(revision - state.revision).unwrap_or(0),
        mark_compacted: true,
        // Members that differ in state or in revision must never meet: they get other identities.
        token: format!("{}/{}/{}/{revision}", config.member.token, plan.history, state.index),
        ..config.member.clone()
    };
    snapshot::restore_with_v2(&member, Some(&v2))?;
    Ok(format!(
        "{about}{notes}restored revision {} as of {}; entries replayed after the full backup: \
         {}; hashes verified: {}\nnew revisions start after {revision}\n",
        state.revision,
        Moment(state.time_ms),
        state.entries,
        state.hashes + 1,
    ))
}

/// Where revisions continue: the same for some time, and above everything that any client can have seen.
fn continue_at(catalog: &Catalog) -> i64 {
    let contents = catalog.histories.values();
    let revisions = contents.flat_map(|of| {
        let bases = of.bases.keys().map(|base| base.revision);
        bases.chain(of.segments.keys().map(|segment| segment.revision))
    });
    (revisions.max().unwrap_or(0) / REVISION_STEP + 2).saturating_mul(REVISION_STEP)
}

fn describe(fetch: &Fetch, plan: &Plan) -> String {
    let what = match plan.target {
        Target::Latest => "the latest state".to_owned(),
        Target::Time(ms) => format!("the state as of {}", Moment(ms)),
        Target::Revision(revision) => format!("revision {revision}"),
    };
    let nearest = match plan.is_reached {
        true => String::new(),
        false => format!(
            " (not reached: the backup ends at revision {}, {})",
            plan.end_revision(),
            Moment(plan.end_ms())
        ),
    };
    // A damaged base is for the restore to deal with.
    let members = fetch.info(plan).map(|info| info.members).unwrap_or_default();
    let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
    format!(
        "target: {what}{nearest}\ncluster {}, members {}, timeline {}\n\
         full backup of {} at revision {}; segments to replay: {}; download size: {}\n",
        plan.history.cluster,
        names.join(", "),
        plan.history,
        Moment(plan.base.time_ms),
        plan.base.revision,
        plan.segments.len(),
        go_text::size::bytes(plan.bytes()),
    )
}

/// A folder within the data dir, which goes with this.
struct Folder {
    path: PathBuf,
    /// The data dir, if it was made for this.
    made: Option<PathBuf>,
}

impl Folder {
    fn make(data_dir: &Path) -> Result<Folder, Failure> {
        let path = data_dir.join(snapshot::SCRATCH);
        let made = (!data_dir.exists()).then(|| data_dir.to_owned());
        // What an interrupted restore has left.
        if path.exists() {
            fs::remove_dir_all(&path).map_err(|error| io("remove", &path, &error))?;
        }
        // Values are secrets, and lie there without their envelope.
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created.map_err(|error| io("mkdir", &path, &error))?;
        Ok(Folder { path, made })
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _left = fs::remove_dir_all(&self.path);
        let _has_a_member = self.made.as_ref().map(fs::remove_dir);
    }
}

/// Writes a store as etcd's database, and returns the keys of the v2 API, which that has no place for.
fn write_image(backend: &dyn Backend, path: &Path) -> Result<v2store::Store, Failure> {
    let view = backend.read().map_err(Failure::error)?;
    let image = Image::plan(&*view).map_err(Failure::error)?;
    let file = File::create_new(path).map_err(|error| io("create", path, &error))?;
    let mut file = BufWriter::new(file);
    image.write(&mut |chunk| file.write_all(&chunk)).map_err(Failure::error)?;
    file.flush().map_err(|error| io("write", path, &error))?;
    v2store::Store::load(&*view).map_err(Failure::error)
}
