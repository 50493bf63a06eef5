//! The store of a backup as it was, in a folder: the image of a base, and the entries after it.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, sync::Arc};

use api::{etcdserverpb::RangeRequest, kv::KeyValue};
use backend::{
    Backend,
    engine::{LmdbBackend, LmdbOptions},
};
use backup::{
    plan::Plan,
    replay::{self, Replay},
};
use go_flags::exit::Failure;
use mvcc::{RangeQuery, Store};
use tempfile::TempDir;

use super::{fetch::Fetch, route::Route};
use crate::{exit::io, snapshot};

/// The name of the store in the folder of a restore.
pub(super) const STORE: &str = "store";

/// A store as it was.
pub struct State {
    /// What it ended with.
    pub progress: replay::Progress,
    /// Damaged objects that others have stood in for.
    pub damage: Vec<String>,
    pub(super) backend: Arc<dyn Backend>,
    /// Where it is, if it goes with this. Behind the backend, which has to be closed first.
    _folder: Option<TempDir>,
}

impl State {
    /// Makes the wanted state in a folder of its own below that of the system for temporary files, which
    /// goes with the state.
    pub fn temporary(fetch: &Fetch, plan: &Plan) -> Result<State, Failure> {
        let private = fs::Permissions::from_mode(0o700);
        let folder = tempfile::Builder::new().prefix("backup-").permissions(private).tempdir();
        let folder = folder.map_err(|error| io("mkdir", &std::env::temp_dir(), &error))?;
        let state = State::restore(fetch, plan, folder.path())?;
        Ok(State { _folder: Some(folder), ..state })
    }

    /// Makes the wanted state in `folder`. Fails if a hash differs from what members had.
    pub(super) fn restore(fetch: &Fetch, plan: &Plan, folder: &Path) -> Result<State, Failure> {
        let (db, store) = (folder.join("db"), folder.join(STORE));
        let mut route = Route::new(fetch, plan);
        let info = route.image(&db)?;
        let plan = &route.plan;
        fs::create_dir(&store).map_err(|error| io("mkdir", &store, &error))?;
        let backend = LmdbBackend::open(&store, LmdbOptions::default());
        let backend: Arc<dyn Backend> = Arc::new(backend.map_err(Failure::error)?);
        // Its hash was compared as it came.
        let image = bbolt::Db::open(snapshot::verified(&db, true)?).map_err(Failure::error)?;
        replay::fill(&*backend, &image).map_err(Failure::error)?;
        drop(image);
        fs::remove_file(&db).map_err(|error| io("remove", &db, &error))?;

        let cluster = plan.history.cluster;
        let replay = Replay::open(backend.clone(), cluster, info.rules(), &plan.base, plan.target);
        let mut replay = replay.map_err(Failure::error)?;
        let hash = replay.hash().map_err(Failure::error)?;
        if (hash.hash, hash.revision) != (info.hash_kv, info.revision) {
            let (found, expected) = (hash.hash, info.hash_kv);
            let message = format!("the full backup has hash {found:08x}, expected {expected:08x}");
            return Err(Failure::error(message));
        }
        route.apply(&mut replay)?;
        let progress = replay.finish().map_err(Failure::error)?;
        Ok(State { progress, damage: route.damage, backend, _folder: None })
    }

    /// The keys as they were, for reading.
    pub fn keys(&self) -> Result<Keys, Failure> {
        let opened = Store::open(self.backend.clone()).map_err(Failure::error)?;
        Ok(Keys(opened.store))
    }
}

/// The keys of a [`State`].
pub struct Keys(Store);

impl Keys {
    /// Answers a request as a member would have: the keys, and whether there are more.
    pub fn range(&self, request: &RangeRequest) -> Result<(Vec<KeyValue>, bool), Failure> {
        let answer = self.0.range(&RangeQuery::from(request));
        let answer = answer
            .map_err(|error| Failure::error(format!("failed to read the backup: {error}")))?;
        let kvs: Result<Vec<_>, _> = answer.kvs.iter().map(|kv| kv.decode()).collect();
        Ok((kvs.map_err(Failure::error)?, answer.more))
    }
}
