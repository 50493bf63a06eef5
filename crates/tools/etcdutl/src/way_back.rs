//! `etcdutl export`: the data dir of a stopped member becomes one of etcd (docs/start/rollback.md).

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, lchown},
    path::{Path, PathBuf},
    sync::Arc,
};

use api::ids::ClusterId;
use backend::{
    Backend,
    engine::{self, DB_NAME, LmdbBackend, LmdbOptions, Share},
};
use datadir::{Note, Superseded};
use export::{EXPORTED_NAME, Files, Target};
use go_flags::{
    exit::Failure,
    flag::{Flag, Flags, Kind},
};
use membership::Membership;
use vfs::os::OsFs;

use crate::{
    exit,
    file_store::FileStore,
    migrate::{parse_target, short},
    open::{self, Database, Timeout},
    progress::Progress,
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

/// Exports the data dir that the flags name; returns what is to be said.
pub(crate) fn run(flags: &Flags, timeout: Timeout) -> Result<String, Failure> {
    let given = |name| Some(flags.text(name)).filter(|text| !text.is_empty());
    let release = given("target-version").map(parse_target).transpose()?;
    let target = Target { release, all_stopped: flags.bool("all-stopped") };
    let data_dir = Path::new(flags.text("data-dir"));
    let wal_dir = given("wal-dir").map_or_else(|| data_dir.join("member/wal"), PathBuf::from);
    let files = Files::new(Arc::new(OsFs), data_dir.join("member/snap"), wal_dir.clone());
    // etcd does not know the mark, and would bring the old cluster back beside the recovered one.
    if data_dir.join(Superseded::PATH).exists() {
        let why = "the cluster was recovered without this member: use etcdutl rebuild --replace to \
             rejoin it";
        return Err(Failure::error(why));
    }
    let database = open::find(data_dir)?;
    if !wal::Wal::exists(&OsFs, &wal_dir)? {
        let dir = wal_dir.display();
        return Err(Failure::error(format!(
            "no WAL found in {dir}: specify its location with --wal-dir"
        )));
    }
    let _explained = engine::explain_signals(data_dir);
    let told = match database {
        Database::Store(path) => from_store(&files, &path, target),
        Database::File(path) => from_file(&files, &path, target, timeout),
    };
    // Also after a failure: the member has to start again.
    let handed = [files.snap_dir(), &wal_dir].into_iter().try_for_each(|dir| {
        hand_to_owner(dir).map_err(|error| exit::io("change the owner of files in", dir, &error))
    });
    told.and_then(|told| handed.map(|()| told))
}

fn from_store(files: &Files, path: &Path, target: Target) -> Result<String, Failure> {
    let store = LmdbBackend::open(path, LmdbOptions::default()).map_err(|error| match error {
        backend::Error::Locked(_) => Failure::error(format!("{error}: stop the member first")),
        error => error.into(),
    })?;
    let told = write(files, &store, target)?;
    let aside = files.snap_dir().join(EXPORTED_NAME);
    Ok(format!(
        "{told}The oxetcd backend was moved to {}. Delete it once etcd is serving requests.\n",
        aside.display()
    ))
}

/// Repeats an export. There is work only if the first one was for a newer release.
fn from_file(
    files: &Files,
    path: &Path,
    target: Target,
    timeout: Timeout,
) -> Result<String, Failure> {
    let db = open::open_db(path, Share::Nobody, timeout)
        .map_err(|why| Failure::error(format!("open and lock {}: {why}", path.display())))?;
    let store = FileStore::new(db)?;
    let version = Membership::load(&*store.read()?, ClusterId(0), 0)?.cluster_version();
    let version = version.unwrap_or(export::OLDEST);
    if target.release.is_some_and(|release| release < version) {
        return write(files, &store, target);
    }
    Ok(format!(
        "Nothing to do: the data directory is already in the format of etcd {}.\n",
        short(version)
    ))
}

fn write(files: &Files, store: &dyn Backend, target: Target) -> Result<String, Failure> {
    let mut progress = None;
    let done = export::export(files, &*store.read()?, target, &mut |bytes, total| {
        progress.get_or_insert_with(|| Progress::new("writing the database", total)).add(bytes);
    })?;
    Ok(format!(
        "Exported for etcd {}: {}, {} bytes, up to Raft index {}.\n",
        short(done.release),
        files.snap_dir().join(DB_NAME).display(),
        done.bytes,
        done.index
    ))
}

/// Gives the files that root has made in a folder to its owner, the user that the member runs as.
fn hand_to_owner(dir: &Path) -> io::Result<()> {
    let owner = fs::metadata(dir)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let file = entry.metadata()?;
        // A file with a second name may be anybody's.
        if file.uid() == 0 && owner.uid() != 0 && file.is_file() && file.nlink() == 1 {
            match lchown(entry.path(), Some(owner.uid()), Some(owner.gid())) {
                // This process is not root's, and has not made the file.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
                changed => changed?,
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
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
        fs::write(dir.path().join(Superseded::PATH), r#"{"by":1}"#).unwrap();
        let words = [format!("--data-dir={}", dir.path().display()).into_bytes()];
        let refused =
            run(go_flags::parse(vec![&COMMAND], &words).unwrap().flags(), None).unwrap_err();
        assert!(refused.message().contains("recovered without this member"), "{refused}");
    }
}
