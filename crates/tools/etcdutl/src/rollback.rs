//! `etcdutl export`: converts a stopped member's data dir to etcd's format
//! (docs/start/rollback.md).

use std::{path::Path, sync::Arc};

use api::ids::ClusterId;
use backend::{
    Backend, ReadTx,
    engine::{self, DB_NAME, LmdbBackend, LmdbOptions, Share},
    snapshot::{DbSnapshot, FileStore},
};
use datadir::{DataDir, Fence, Repair};
use export::{EXPORTED_NAME, Files, Target};
use go_flags::{
    exit::Failure,
    flag::{Flag, Flags, Kind},
    progress::{Progress, Step},
};
use membership::Membership;
use repair::readers::tail;
use vfs::os::OsFs;

use crate::{
    exit::chain,
    member_dir::MemberDir,
    migrate::parse_target,
    open::{self, Database, Timeout},
    rebuild::has_pending_snapshot,
};

pub(crate) const ALL_STOPPED: Flag = Flag::new(
    "all-stopped",
    Kind::Bool,
    "Confirm that all members are stopped and will be exported for the same version, which \
     allows lowering the cluster version",
);
pub(crate) const TARGET: Flag = Flag::new(
    "target-version",
    Kind::Text,
    "Version of etcd that will use the data directory: 3.5, 3.6 or 3.7 (default: the cluster \
     version)",
);

/// Exports the data dir that the flags name, and returns the output.
pub(crate) fn run(flags: &Flags, timeout: Timeout) -> Result<String, Failure> {
    let given = |name| Some(flags.text(name)).filter(|text| !text.is_empty());
    let release = given("target-version").map(parse_target).transpose()?;
    let target = Target { release, all_stopped: flags.bool("all-stopped") };
    let root = Path::new(flags.text("data-dir"));
    let wal = given("wal-dir").map(Path::new);
    let dir = DataDir::locate(root, wal).map_err(chain)?;
    open::exists(root)?;
    let _member = MemberDir::hold(&dir, timeout).map_err(chain)?;

    // etcd ignores the marker, and would bring the old cluster back alongside the recovered one.
    if dir.path_of::<Fence>().exists() {
        return Err(Failure::error(format!(
            "the cluster was recovered without this member: to rejoin it, run `{}`",
            dir.command("rebuild --replace")
        )));
    }
    if has_pending_snapshot(&dir) {
        return Err(Failure::error(
            "the member has not loaded its new snapshot yet: start it with oxetcd, stop it once \
             it is healthy, and run this command again",
        ));
    }

    let database = open::find(root)?;
    if !wal::Wal::exists(&OsFs, dir.wal())? {
        let wal = wal.unwrap_or(dir.wal()).display();
        let refusal = format!("no WAL found in {wal}: specify its location with --wal-dir");
        return Err(Failure::error(dir.without_wal(refusal)));
    }

    open::warn_of_torn_tail(dir.wal());
    let _explained = engine::explain_signals(root, &dir.rebuild_advice());
    match database {
        Database::Store(path) => from_backend(&dir, &path, target),
        Database::File(path) => from_file(&dir, &path, target, timeout),
    }
}

fn from_backend(dir: &DataDir, path: &Path, target: Target) -> Result<String, Failure> {
    let backend = LmdbBackend::open(path, LmdbOptions::default()).map_err(|error| match error {
        backend::Error::Locked(_) => Failure::error(format!("{error}: stop the member first")),
        error => error.into(),
    })?;
    let output = write(dir, Arc::new(backend), target)?;
    Ok(format!(
        "{output}The oxetcd backend was moved to {}. Delete it once etcd is serving requests.\n",
        dir.snap().join(EXPORTED_NAME).display()
    ))
}

/// Repeats an export, which changes something only if the first one was for a newer release.
fn from_file(
    dir: &DataDir,
    path: &Path,
    target: Target,
    timeout: Timeout,
) -> Result<String, Failure> {
    let db = open::open_db(path, Share::Nobody, timeout)
        .map_err(|why| Failure::error(format!("open and lock {}: {why}", path.display())))?;
    let backend = FileStore::new(db)?;
    let version = Membership::load(&*backend.read()?, ClusterId(0), 0)?.cluster_version();
    let version = version.unwrap_or(export::OLDEST);
    if target.release.is_some_and(|release| release < version) {
        return write(dir, Arc::new(backend), target);
    }
    Ok(format!(
        "Nothing to do: the data directory is already in the format of etcd {}.\n",
        version.short()
    ))
}

fn write(dir: &DataDir, backend: Arc<dyn Backend>, target: Target) -> Result<String, Failure> {
    let view = backend.read()?;
    let mut step = Some(Step::begin("Verifying the backend"));
    let database_bytes = DbSnapshot::plan(&*view)?.bytes();
    dir.preflight(Repair::Export { database_bytes }).map_err(chain)?;
    let owner = wal::Wal::owner(&OsFs, dir.wal());
    let owner = owner.map_err(|error| explain(dir, error.into()))?;
    let mut warning = fencing_warning(ClusterId(owner.cluster_id), &*view)?;
    drop(view);

    let files = Files::new(Arc::new(OsFs), dir.snap(), dir.wal().to_owned());
    let mut progress = None;
    let done = export::export(&files, backend, target, &mut |bytes, total| {
        step = None;
        progress.get_or_insert_with(|| Progress::new("writing the database", total)).add(bytes);
    });
    let done = done.map_err(|error| explain(dir, error))?;

    if let Some(segment) = done.removed_segment {
        warning += &format!(
            "Warning: the obsolete WAL segment {segment} was corrupt, and was removed with all \
             earlier ones. Check the disk.\n"
        );
    }
    if done.tail.has_committed {
        warning += &format!(
            "Warning: the committed entries after Raft index {} stay in the WAL. etcd applies them \
             when it starts, but a copy of the database file lacks them.\n",
            done.tail.applied
        );
    } else if let Some(uncertain) = done.tail.warning() {
        warning += &format!(
            "Warning: {uncertain} They stay in the WAL, and etcd applies them once the cluster \
             confirms them, but a copy of the database file lacks them.\n"
        );
    }

    Ok(format!(
        "Exported for etcd {}: {}, {} bytes, up to Raft index {}.\n{warning}",
        done.release.short(),
        dir.snap().join(DB_NAME).display(),
        done.bytes,
        done.tail.applied
    ))
}

/// Adds the next step to a refusal.
fn explain(dir: &DataDir, error: export::Error) -> Failure {
    match error {
        export::Error::Log(wal::Error::Locked(_)) => error.into(),
        export::Error::Log(cause) if cause.is_disk_full() => Failure::error(cause),
        export::Error::Log(_) | export::Error::Tail(tail::Error::WalBehind(_)) => {
            Failure::error(dir.without_wal(error))
        }
        export::Error::Tail(tail::Error::OtherHistory(_)) => Failure::error(dir.without_wal(
            format_args!("{error}: specify the WAL of this data directory with --wal-dir"),
        )),
        error => error.into(),
    }
}

/// Warns if members of the cluster that this one was recovered from may still return.
fn fencing_warning(cluster: ClusterId, view: &dyn ReadTx) -> Result<String, Failure> {
    let members = Membership::load(view, cluster, 0)?;
    let recoveries = repair::readers::record::load(view, cluster)?;
    // An old data dir is known to be gone only if a member has started at its address.
    let is_back = |urls: &[String]| {
        members
            .members()
            .any(|new| new.is_started() && new.peer_urls.iter().any(|url| urls.contains(url)))
    };
    let old = recoveries.last().into_iter().flat_map(|recovery| &recovery.expected);
    let names: Vec<String> =
        old.filter(|old| !is_back(&old.peer.urls)).map(|old| old.peer.label()).collect();
    if names.is_empty() {
        return Ok(String::new());
    }
    Ok(format!(
        "Warning: this cluster was recovered, and these old members have not rejoined it: {}. \
         etcd does not report the recovery to them, so if they start with their old data, they \
         may form the old cluster again and accept writes. Move their data directories away \
         before you start etcd. Or start oxetcd here, which undoes the export, and let them \
         rejoin first.\n",
        names.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use datadir::Note;

    use super::*;

    #[test]
    fn a_member_that_a_recovery_left_behind_is_refused() {
        static COMMAND: go_flags::Command = go_flags::Command::BASE.flags(&[
            ALL_STOPPED,
            TARGET,
            Flag::new("data-dir", Kind::Text, ""),
            Flag::new("wal-dir", Kind::Text, ""),
        ]);
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("member")).unwrap();
        fs::write(dir.path().join(Fence::PATH), r#"{"by":1}"#).unwrap();
        let words = [format!("--data-dir={}", dir.path().display()).into_bytes()];
        let refused =
            run(&go_flags::parse(vec![&COMMAND], &words).unwrap().flags, None).unwrap_err();
        assert!(refused.message.contains("recovered without this member"), "{refused}");
    }
}
