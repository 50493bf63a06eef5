//! A restored state in a directory: the snapshot of a full backup with the later entries applied.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use api::range::KeyRange;
use backend::{
    Backend,
    bbolt::Source as _,
    engine::{DbFile, LmdbBackend, LmdbOptions},
};
use backup::{
    info::Info,
    plan::Plan,
    replay::{self, Change, Replay, ReplayError},
    segment::SAMPLING_MS,
};
use membership::Membership;
use tempfile::TempDir;

use crate::{
    Error, Keys,
    fetch::{Fetch, file_error},
    layered::Layered,
    route::Route,
};

/// A restored state. It is exactly the state that was asked for.
pub struct State {
    /// The restore point that was reached, and the replay's counters.
    pub progress: replay::Progress,
    /// Descriptions of the corrupt objects that others replaced.
    pub corrupt: Vec<String>,
    pub backend: Arc<dyn Backend>,
    /// The temporary directory. It is declared after the backend, which must be closed first.
    directory: Option<Arc<TempDir>>,
}

/// The open files of a state, which are still empty.
struct Files {
    snapshot: fs::File,
    snapshot_path: PathBuf,
    changes: LmdbBackend,
}

impl Files {
    fn create(directory: &Path) -> Result<Files, Error> {
        let db = directory.join("db");
        let store = directory.join("store");
        let snapshot =
            fs::File::create_new(&db).map_err(|error| file_error("create", &db, &error))?;
        fs::create_dir(&store).map_err(|error| file_error("mkdir", &store, &error))?;
        let changes = LmdbBackend::open(&store, LmdbOptions::default())?;
        Ok(Files { snapshot, snapshot_path: db, changes })
    }
}

impl State {
    /// Follows a plan in unlinked files under `$TMPDIR`, so that no decrypted data outlasts the
    /// process, however that ends.
    pub fn temporary(fetch: &Fetch, plan: &Plan) -> Result<State, Error> {
        State::observed(fetch, plan, &mut |_| {})
    }

    /// Like [`State::temporary`], and passes each change after the full backup to `observe`, once
    /// and in order.
    pub fn observed(
        fetch: &Fetch,
        plan: &Plan,
        observe: &mut dyn FnMut(&Change<'_>),
    ) -> Result<State, Error> {
        let private = fs::Permissions::from_mode(0o700);
        let directory = tempfile::Builder::new().prefix("backup-").permissions(private).tempdir();
        let directory =
            directory.map_err(|error| file_error("mkdir", &std::env::temp_dir(), &error))?;
        let files = Files::create(directory.path())?;
        // Network file systems keep open files. Those are removed with the state.
        let _ = fs::remove_dir_all(directory.path());
        let state = State::fill(fetch, plan, files, observe)?;
        Ok(State { directory: Some(Arc::new(directory)), ..state })
    }

    /// Follows a plan in `directory`. Fails if a hash differs from the one that the members
    /// recorded.
    pub fn restore(
        fetch: &Fetch,
        plan: &Plan,
        directory: &Path,
        observe: &mut dyn FnMut(&Change<'_>),
    ) -> Result<State, Error> {
        State::fill(fetch, plan, Files::create(directory)?, observe)
    }

    fn fill(
        fetch: &Fetch,
        plan: &Plan,
        files: Files,
        observe: &mut dyn FnMut(&Change<'_>),
    ) -> Result<State, Error> {
        let mut route = Route::new(fetch, plan);
        let info = route.snapshot(&files.snapshot, &files.snapshot_path)?;
        let snapshot = DbFile::of(files.snapshot, &files.snapshot_path)?;
        let mut loading = (fetch.reporter.begin)("loading the full backup", snapshot.len());
        // Its checksum was verified during the download.
        let layered = Layered::open(snapshot, files.changes, &mut |bytes| {
            loading(bytes);
            fetch.check_cancelled()
        });
        let backend: Arc<dyn Backend> = Arc::new(layered.inspect_err(|error| {
            fetch.note_corruption(match error {
                backend::Error::Bbolt(error) => !matches!(error, backend::bbolt::Error::Io(_)),
                error => error.is_corruption(),
            });
        })??);
        drop(loading);
        State::replay(route, &info, backend, observe)
    }

    /// Verifies the full backup in `backend`, and applies the rest of the plan to it.
    pub(crate) fn replay(
        mut route: Route<'_>,
        info: &Info,
        backend: Arc<dyn Backend>,
        observe: &mut dyn FnMut(&Change<'_>),
    ) -> Result<State, Error> {
        let fetch = route.fetch;
        let failed = |error: ReplayError| {
            fetch.note_corruption(error.is_corruption());
            match error {
                ReplayError::Target(error) => fetch.missed_target(&error),
                error => Error::other(error),
            }
        };

        let replay = Replay::open(backend.clone(), info.rules(), &route.plan, fetch.buffers);
        let mut replay = replay.map_err(failed)?;
        let hash = replay.hash().map_err(failed)?;
        if (hash.hash, hash.revision) != (info.hash_kv, info.revision) {
            fetch.note_corruption(true);
            let found = hash.hash;
            let expected = info.hash_kv;
            let message = format!("the full backup has hash {found:08x}, expected {expected:08x}");
            return Err(Error::other(message));
        }

        route.apply(&mut replay, observe)?;
        let progress = replay.finish().map_err(failed)?;

        if let Some(before) = progress.coarse_after {
            let before = fetch.advise(&before);
            (fetch.reporter.warn)(&format!(
                "this part of the backup has coarser timestamps, so the state may include writes \
                 from about {SAMPLING_MS} ms after that time. The previous restore point is {before}"
            ));
        }
        Ok(State { progress, corrupt: route.corrupt, backend, directory: None })
    }

    /// Returns the members and the cluster version. The cluster ID is not set.
    pub fn members(&self) -> Result<Membership, Error> {
        Membership::load(&*self.backend.read()?, Default::default(), 0).map_err(Error::other)
    }

    /// Returns the keys of `range`.
    pub fn keys(&self, range: &KeyRange) -> Result<Keys, Error> {
        let mut keys = Keys::of(self.backend.clone(), range)?;
        keys._directory = self.directory.clone();
        Ok(keys)
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::RangeRequest;
    use backup::plan::{Selection, Target};

    use super::*;

    #[test]
    fn a_temporary_state_has_no_files_that_a_killed_process_would_leave() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(3).unwrap();
        let url = format!("file://{}/tests/conformance/testdata/backup-60551bf", root.display());
        let fetch = Fetch::open(&url, None, crate::Reporter::SILENT).unwrap();
        let plan = fetch.plan(&fetch.catalog().unwrap(), &Selection::new(Target::Latest, 1 << 42));
        let state = State::temporary(&fetch, &plan.unwrap()).unwrap();
        assert!(!state.directory.as_ref().unwrap().path().exists());
        let request = RangeRequest { key: "c".into(), ..RangeRequest::default() };
        let keys = state.keys(&KeyRange::Single("c".into())).unwrap();
        assert_eq!(keys.range(&request).unwrap().kvs.len(), 1);
    }
}
