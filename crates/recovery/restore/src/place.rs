//! Finds the data directory around a database file, and whether a member has that file open.

use std::{
    fs::File,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use backend::engine::{DATA_NAME, DB_NAME, STORE_NAME};
use datadir::DataDir;
use vfs::os::{FlockOperation, Lockable};

use crate::{Error, fetch::file_error};

/// Where a backend's file is.
pub enum Place {
    /// A member has it open.
    Running,
    /// It is in the data directory of a member, which cannot start while this lives.
    Stopped {
        dir: DataDir,
        _lock: Option<Lockable>,
    },
    Copied,
}

impl Place {
    pub fn of(file: &Path) -> Result<Place, Error> {
        let Some(root) = data_dir_of(file) else { return Ok(Place::Copied) };
        let dir = locate(&root);
        let path = file.canonicalize().map_err(|error| file_error("stat", file, &error))?;
        let path = path.with_file_name("LOCK");

        let lock = match File::open(&path) {
            Ok(lock) => Lockable::new(lock),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(file_error("open", &path, &error));
            }
            Err(_) if dir.wal().exists() => return Ok(Place::Stopped { dir, _lock: None }),
            // A copy may have kept the directories of its path.
            Err(_) => return Ok(Place::Copied),
        };
        match lock.flock(FlockOperation::NonBlockingLockShared) {
            Ok(true) => Ok(Place::Stopped { dir, _lock: Some(lock) }),
            Ok(false) => Ok(Place::Running),
            Err(error) => Err(file_error("lock", &path, &error)),
        }
    }
}

/// Returns a data dir with the WAL directory that its member has recorded, or else with its own.
pub fn locate(root: &Path) -> DataDir {
    DataDir::locate(root, None).unwrap_or_else(|_| DataDir::new(root, None))
}

/// Returns the data dir that has `path` as its oxetcd backend, as that backend's file, or as etcd's
/// database.
pub fn data_dir_of(path: &Path) -> Option<PathBuf> {
    let places = [DB_NAME, STORE_NAME, &format!("{STORE_NAME}/{DATA_NAME}")]
        .map(|name| Path::new("member/snap").join(name));
    let paths = [std::path::absolute(path).ok(), path.canonicalize().ok()];
    paths.into_iter().flatten().find_map(|path| {
        let place = places.iter().find(|place| path.ends_with(place))?;
        Some(path.ancestors().nth(place.components().count())?.to_owned())
    })
}

pub fn in_use(file: &Path) -> Error {
    Error::other(format!(
        "{} is in use by another process: stop the member first, or use `etcdctl snapshot save`",
        file.display()
    ))
}
