//! Restores straight into a member's backend: a full backup is imported while it is downloaded, the
//! later entries are applied there, and the directory is renamed. Each value is written once.
//!
//! Data whose cluster version is below 3.7 is written in etcd's format instead, because it is that
//! of a reversible migration.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::Arc,
};

use api::release::Capability;
use backend::{
    Backend, Bucket, Op,
    bbolt::{self, Db},
    engine::{DB_NAME, DbFile, EXPORTED_NAME, LmdbBackend, LmdbOptions, STORE_NAME},
    home,
    schema::revision,
    snapshot::{self, Stream},
};
use backup::{buffers::Buffers, info::Info, names::Timeline, plan::Plan, succession::Survey};
use bytes::Bytes;
use membership::Membership;
use vfs::os::OsFs;

use crate::{
    Error, Fetch, Reporter, State,
    copy::Copy,
    create::{self, NewData, NewFiles},
    digested::{self, Digested},
    digests::Digests,
    fetch::{Fault, file_error},
    route::Route,
};

/// A restored state in a backend that can become a member's.
pub struct Loaded {
    pub state: State,
    pub timeline: Timeline,
    store: PathBuf,
}

impl Loaded {
    /// Follows a plan in `directory`, which must be on the member's file system. Fails if a hash
    /// differs from the one that the members recorded.
    pub fn restore(fetch: &Fetch, plan: &Plan, directory: &Path) -> Result<Loaded, Error> {
        let path = directory.join(STORE_NAME);
        let store = LmdbBackend::open(&path, LmdbOptions::default())?;
        let mut route = Route::new(fetch, plan);
        let (info, digests) =
            route.read_full_backup(|fetch, plan| import(fetch, plan, &store, directory))?;
        let state =
            State::replay(route, &info, Arc::new(Digested { store, digests }), &mut |_| {})?;
        Ok(Loaded { state, timeline: plan.timeline, store: path })
    }

    /// Tells the survey which installation wrote the timeline, and returns the restored members.
    pub fn identify(&self, survey: &mut Survey) -> Result<Membership, Error> {
        let members = self.state.members()?;
        survey.learn(self.timeline, create::installation(&members));
        Ok(members)
    }

    /// Returns the flags that select exactly this state.
    pub fn point(&self) -> String {
        format!("--timeline {} --index {}", self.timeline, self.state.progress.index)
    }

    /// Writes the files of a member whose revisions start after `start`. Returns whether they are
    /// in etcd's format.
    pub fn write(self, files: &NewFiles<'_>, start: i64) -> Result<bool, Error> {
        let backend = &*self.state.backend;
        let is_for_etcd = is_reversible(backend)?;
        if is_for_etcd {
            let v2 = v2store::Store::load(&*backend.read()?).map_err(Error::other)?;
            NewData::check(&backend, files.cluster, Some(|_: i64| start))?
                .write(files, Some(&v2))?;
        } else {
            install(backend, &self.store, files, start)?;
        }
        Ok(is_for_etcd)
    }
}

/// Writes the files of a member from a snapshot, and returns the snapshot's revision. `start` maps
/// that to the member's.
pub(crate) fn write_snapshot(
    db: &Db<DbFile>,
    directory: &Path,
    files: &NewFiles<'_>,
    start: impl FnOnce(i64) -> i64,
) -> Result<i64, Error> {
    if is_reversible(&snapshot::cluster_buckets(db)?)? {
        let data = NewData::check(db, files.cluster, Some(start))?;
        data.write(files, None)?;
        return Ok(data.revision);
    }
    let path = directory.join(STORE_NAME);
    let store = LmdbBackend::open(&path, LmdbOptions::default())?;
    let batch_bytes = Buffers::within(vfs::memory::memory_bytes()).import_bytes;
    digested::fill(&store, rows_of(db)?, batch_bytes, |_| Ok(()))?;
    backend::schema::meta::check_storage_version(&*store.read()?)?;
    let revision = mvcc::revision_of(&*store.read()?, 0)?;
    install(&store, &path, files, start(revision))?;
    Ok(revision)
}

/// Replaces the backend of a restored member that has never run with etcd's database, which its
/// start then takes over. After a crash, either of them is complete.
pub fn convert_for_etcd(snap_dir: &Path) -> Result<(), Error> {
    let store = snap_dir.join(STORE_NAME);
    let unfinished = snap_dir.join("tmp-restored-db");
    let backend = LmdbBackend::open(&home::dir(&OsFs, snap_dir), LmdbOptions::default())?;
    // If a leftover cannot be removed, creating the file reports it.
    let _ = fs::remove_file(&unfinished);
    let rows: &dyn Backend = &backend;
    Copy::plan(Some(&rows), BTreeMap::new())?.write(&unfinished, Reporter::SILENT)?;
    drop(backend);
    home::move_to_store(&OsFs, snap_dir, None)
        .map_err(|error| file_error("move the backend in", snap_dir, &error))?;
    rename(&unfinished, snap_dir, DB_NAME)?;
    rename(&store, snap_dir, EXPORTED_NAME)
}

fn is_reversible(backend: &dyn Backend) -> Result<bool, Error> {
    let members =
        Membership::load(&*backend.read()?, Default::default(), 0).map_err(Error::other)?;
    Ok(members.cluster_version().is_some_and(|it| it.has(Capability::ReversibleAfterRestore)))
}

/// Fills `store` with the plan's full backup. One that cannot be imported as it arrives is
/// downloaded again, into a file.
fn import(
    fetch: &Fetch,
    plan: &Plan,
    store: &LmdbBackend,
    directory: &Path,
) -> Result<(Info, Digests), Fault> {
    let fill = |ops: &mut dyn Iterator<Item = Result<Op, backend::Error>>| {
        let mut digests = Digests::create(directory)?;
        digested::fill(store, ops, fetch.buffers.import_bytes, |batch| digests.append(batch))?;
        Ok(digests)
    };

    let streamed =
        fetch.full_backup(plan, |_, object, reader| match fill(&mut Stream::new(reader)) {
            Ok(digests) => Ok(Some(digests)),
            Err(backend::Error::Bbolt(bbolt::Error::Io(error))) => {
                Err(Fault::of_read(object, error))
            }
            Err(backend::Error::Bbolt(_)) => Ok(None),
            Err(error) => Err(Fault::Fatal(error.into())),
        })?;
    if let (info, Some(digests)) = streamed {
        return Ok((info, digests));
    }

    let failed = |error| file_error("create a file in", directory, &error);
    let file = tempfile::tempfile_in(directory).map_err(failed)?;
    let info = fetch.snapshot(plan, &file, directory)?;
    let from_file = || fill(&mut rows_of(&Db::open(DbFile::of(file, directory)?)?)?);
    Ok((info, from_file().map_err(Error::from)?))
}

fn rows_of(
    db: &Db<DbFile>,
) -> Result<impl Iterator<Item = Result<Op, backend::Error>>, backend::Error> {
    let v2 = snapshot::import_v2(db)?.into_iter().flatten();
    Ok(snapshot::import(db).chain(v2))
}

/// Makes the backend in the directory `store` that of the new member, and closes it.
fn install(
    backend: &dyn Backend,
    store: &Path,
    files: &NewFiles<'_>,
    start: i64,
) -> Result<(), Error> {
    let alarms = create::alarms_of_others(&backend, files.cluster)?;
    let view = backend.read()?;
    let v2 = v2store::Store::load(&*view).map_err(Error::other)?;

    let mut ops = Vec::new();
    for bucket in [Bucket::Members, Bucket::MembersRemoved, Bucket::Checkpoint] {
        view.scan(bucket, b"", &mut |key, _| {
            ops.push(Op::Delete { bucket, key: Bytes::copy_from_slice(key) });
            ControlFlow::Continue(())
        })?;
    }
    drop(view);

    for op in create::changes(files.cluster, Some(start), &alarms)? {
        if let Op::Put { bucket: Bucket::Key, key, .. } = &op {
            let empty = revision::Record { key: b"", create_revision: 0, version: 0, lease: 0 };
            ops.push(revision::put(key, &empty));
        }
        ops.push(op);
    }
    backend.commit_unlogged(&ops)?;

    backend.close();
    sync(store)?;
    rename(store, files.snap_dir, STORE_NAME)?;
    home::move_to_db(&OsFs, files.snap_dir, None)
        .map_err(|error| file_error("move the backend in", files.snap_dir, &error))?;
    files.complete(Some(&v2), &alarms)
}

/// Moves a file into `dir` durably.
fn rename(from: &Path, dir: &Path, name: &str) -> Result<(), Error> {
    fs::rename(from, dir.join(name)).map_err(|error| file_error("rename", from, &error))?;
    sync(dir)
}

fn sync(dir: &Path) -> Result<(), Error> {
    File::open(dir).and_then(|it| it.sync_all()).map_err(|error| file_error("sync", dir, &error))
}

#[cfg(test)]
mod tests {
    use backend::{engine::open_db, hash_all, mem::MemBackend};
    use backup::plan::{Selection, Target};

    use super::*;

    #[test]
    fn a_member_gets_the_rows_that_an_import_of_etcds_format_would_give_it() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(3).unwrap();
        let backup = root.join("tests/conformance/testdata/backup-60551bf");
        let url = format!("file://{}/backup", backup.display());
        let fetch = Fetch::open(&url, Some(&backup.join("key.txt")), Reporter::SILENT).unwrap();
        let plan = fetch.plan(&fetch.catalog().unwrap(), &Selection::new(Target::Latest, 1 << 42));
        let plan = plan.unwrap();
        let cluster = create::cluster("m", "http://m:1", "m=http://m:1", "token").unwrap();
        let [direct, usual, scratch] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let wal_dirs = [&direct, &usual].map(|dir| dir.path().join("wal"));
        let files = |snap_dir, wal_dir| NewFiles {
            name: "m",
            cluster: &cluster,
            snap_dir,
            wal_dir,
            reporter: Reporter::SILENT,
        };
        let loaded = Loaded::restore(&fetch, &plan, scratch.path()).unwrap();
        assert!(!loaded.write(&files(direct.path(), &wal_dirs[0]), 1000).unwrap());
        let state = State::temporary(&fetch, &plan).unwrap();
        let rows = &*state.backend;
        let data = NewData::check(&rows, &cluster, Some(|_: i64| 1000)).unwrap();
        data.write(&files(usual.path(), &wal_dirs[1]), None).unwrap();

        let summary = |backend: &dyn Backend| {
            let view = backend.read().unwrap();
            (hash_all(&*view).unwrap(), view.count_revisions().unwrap())
        };
        let imported = MemBackend::new();
        snapshot::restore(&imported, &open_db(&usual.path().join(DB_NAME)).unwrap()).unwrap();
        let store = LmdbBackend::open(direct.path(), LmdbOptions::default());
        assert_eq!(summary(&store.unwrap()), summary(&imported));
        convert_for_etcd(direct.path()).unwrap();
        let [converted, written] = [&direct, &usual].map(|it| fs::read(it.path().join(DB_NAME)));
        assert!(converted.unwrap() == written.unwrap());
    }
}
