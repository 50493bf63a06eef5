//! `etcdutl restore`: creates a data directory from a continuous backup, with the state at a point in time.
//! The `etcdctl backup` commands use the same flags ([`flags`]) and the same restore ([`State`]).
//!
//! ```text
//! DIR/.restoring/db       the snapshot of the full backup
//! DIR/.restoring/store    a backend made from it, to which the later entries are applied
//! DIR/.restoring/snapshot a snapshot of the result
//! DIR/member              made from that by `snapshot restore`
//! ```
//!
//! The work is done inside the data directory, which may be the only writable volume. The working directory
//! is removed at the end, also after a failure. A member refuses to start while it marks an unfinished restore.

mod members;

use std::{
    fs::{self, File},
    io::{BufWriter, Write},
    path::Path,
};

use backend::{Backend, image::Image};
use backup::{
    catalog::Catalog,
    info,
    plan::{Moment, Plan, Selection},
    revisions,
};
use go_flags::exit::Failure;

use restore::{Fetch, State, flags::REPORTER, now_ms};

use crate::{console, exit::io, snapshot};

const PLACE: &str = "utl/restore.rs";

/// What to restore, and as which member.
#[derive(Clone, Debug)]
pub(crate) struct FromBackup {
    /// The URL of the backup.
    pub(crate) url: String,
    /// The file with the secret key, if the backup is encrypted.
    pub(crate) key_file: Option<String>,
    /// The state to restore.
    pub(crate) selection: Selection,
    /// The start revision, if the restore of another member has determined it.
    pub(crate) start_revision: Option<i64>,
    /// The amount to add to a start revision that is determined here.
    pub(crate) bump_revision: u64,
    /// Whether only to describe the restore.
    pub(crate) dry_run: bool,
    /// The member to create. Its `snapshot` and its revision settings are filled in here.
    pub(crate) member: snapshot::Restore,
    /// Whether `--name` was given.
    pub(crate) has_name: bool,
    /// Whether `--initial-cluster` or the peer URLs were given. Otherwise they come from the backup.
    pub(crate) has_membership: bool,
}

/// Restores a member, and returns the report.
pub(crate) fn restore(mut config: FromBackup) -> Result<String, Failure> {
    if config.has_membership {
        snapshot::check(&config.member)?;
    }
    let fetch = Fetch::open(&config.url, config.key_file.as_deref().map(Path::new), REPORTER)?;
    let catalog = fetch.catalog()?;
    let plan = fetch.plan(&catalog, &config.selection)?;
    let backed_up = fetch.metadata(&plan)?.members;
    if !config.has_membership {
        members::adopt(&mut config.member, config.has_name, &backed_up);
        snapshot::check(&config.member)?;
    }
    let about = describe(&plan, &backed_up);
    if config.dry_run {
        return match plan.is_reached {
            true => {
                Ok(about + "A dry run does not read the data, so the restore can still fail.\n")
            }
            false => Err(Failure::error(format!(
                "the backup does not list {}: it ends at {}",
                plan.target,
                plan.end_point()
            ))),
        };
    }
    console::info(PLACE, "restoring a backup", &[("what", about.replace('\n', "; ").into())]);
    let scratch = snapshot::Scratch::create(&config.member.data_dir)?;
    let restored = State::restore(&fetch, &plan, &scratch.path, &mut |_| {})?;
    let state = restored.progress;
    if let Some(revision) = config.start_revision.filter(|start| *start <= state.revision) {
        return Err(Failure::bad_args(format!(
            "invalid --start-revision {revision}: it must be greater than the restored revision, {}",
            state.revision
        )));
    }
    let skipped: String = restored.corrupt.iter().map(|of| format!("skipped: {of}\n")).collect();
    let v2 = write_snapshot(&*restored.backend, &scratch.path.join("snapshot"))?;
    drop(restored);
    let store = scratch.path.join("store");
    fs::remove_dir_all(&store).map_err(|error| io("remove", &store, &error))?;

    let point = format!("--timeline {} --index {}", plan.history, state.index);
    let revision = config.start_revision.map_or_else(|| start_revision(&catalog, &config), Ok)?;
    let member = snapshot::Restore {
        snapshot: scratch.path.join("snapshot"),
        skip_hash_check: true,
        bump_revision: u64::try_from(revision.saturating_sub(state.revision)).unwrap_or(0),
        mark_compacted: true,
        // Members that differ in state or start revision get different cluster IDs, and reject each other.
        token: format!("{}/{}/{}/{revision}", config.member.token, plan.history, state.index),
        ..config.member.clone()
    };
    snapshot::restore_with_v2(&member, Some(&v2), &scratch)?;
    scratch.finish()?;
    Ok(format!(
        "{about}{skipped}restored revision {} as of {}; entries replayed after the full backup: \
         {}; hashes verified: {}\nrestored member {} of {}\nnew revisions start after {revision}\n{}",
        state.revision,
        Moment(state.time_ms),
        state.entries,
        state.hashes + 1,
        member.name,
        member.initial_cluster,
        next_steps(&config, &point, revision),
    ))
}

fn describe(plan: &Plan, members: &[info::Member]) -> String {
    let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
    format!(
        "target: {}\ncluster {}, members {}, timeline {}\n\
         full backup of {} at revision {}; segments to replay: {}; download size: {}\n",
        plan.target,
        plan.history.cluster,
        names.join(", "),
        plan.history,
        Moment(plan.base.time_ms),
        plan.base.revision,
        plan.segments.len(),
        go_text::size::bytes(plan.bytes()),
    )
}

/// Returns a start revision above all that clients can have seen.
fn start_revision(catalog: &Catalog, config: &FromBackup) -> Result<i64, Failure> {
    let now_ms = now_ms();
    let revision = revisions::start(catalog, None, now_ms)
        .checked_add_unsigned(config.bump_revision)
        .filter(|revision| *revision < i64::MAX / 2)
        .ok_or_else(|| Failure::bad_args("--bump-revision is too large"))?;
    let lead = revision - revisions::of_clock(now_ms);
    if lead > 0 {
        eprintln!(
            "Warning: the start revision is ahead of this machine's clock. To keep revisions \
             from repeating, give any later restore --bump-revision {}.",
            lead.saturating_add(1_000_000_000)
        );
    }
    Ok(revision)
}

fn next_steps(config: &FromBackup, point: &str, revision: i64) -> String {
    let mut text = String::new();
    let commands = members::commands(config, point, revision);
    if !commands.is_empty() && config.start_revision.is_none() {
        text += "\nAll members must have the same state and start revision. Restore the others with \
                 exactly these\ncommands, changing only the paths:\n";
        text.extend(commands.iter().map(|command| format!("  {command}\n")));
    }
    text + "\nStart the restored cluster with a new prefix in --backup-url. Under Kubernetes, then \
            restart\nkube-apiserver, kube-controller-manager, kube-scheduler and the kubelets.\n"
}

/// Writes a backend as an etcd snapshot, and returns the v2 API keys, which that format cannot hold.
fn write_snapshot(backend: &dyn Backend, path: &Path) -> Result<v2store::Store, Failure> {
    let view = backend.read().map_err(Failure::error)?;
    let image = Image::plan(&*view).map_err(Failure::error)?;
    let file = File::create_new(path).map_err(|error| io("create", path, &error))?;
    let mut file = BufWriter::new(file);
    image.write(&mut |chunk| file.write_all(&chunk)).map_err(Failure::error)?;
    file.flush().map_err(|error| io("write", path, &error))?;
    v2store::Store::load(&*view).map_err(Failure::error)
}
