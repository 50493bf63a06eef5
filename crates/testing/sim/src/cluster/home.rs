//! Follows the backend's file through its moves in `member/snap`. The simulated backend is kept
//! elsewhere, so a small file stands in for it.

use std::{path::PathBuf, sync::Arc};

use backend::home::{self, Content, DATA_NAME, STORE_NAME};
use vfs::{
    Fs, OpenMode,
    fault::{Fault, FaultFs, Operation},
    mem::MemFs,
};

use super::{Checked, disk::EIO, member::snap_dir};

/// Records that a start has given this disk the file.
fn marker() -> PathBuf {
    snap_dir().join("has-backend")
}

/// Takes the steps of a start. The first one finds the backend in `oxetcd`, like an upgrade.
pub(super) fn start(fs: &MemFs, is_reversible: bool, seed: u64) -> Checked<()> {
    let snap = snap_dir();
    if fs.exists(&marker())? {
        check_found(fs)?;
        if !is_reversible && home::content(fs, &snap) != Content::Backend {
            return Err("the backend is no longer at db".into());
        }
    } else {
        create(fs)?;
        interrupt_move(fs, seed)?;
    }

    if !home::has_database(fs, &snap) {
        home::move_to_db(fs, &snap, None)?;
    }
    Ok(())
}

fn create(fs: &MemFs) -> Checked<()> {
    let store = snap_dir().join(STORE_NAME);
    fs.create_dir_all(&store)?;
    for path in [store.join(DATA_NAME), marker()] {
        let file = fs.open(&path, OpenMode::CreateNew)?;
        file.append(&home::stand_in())?;
        file.sync_all()?;
    }
    Ok(store.ancestors().try_for_each(|dir| fs.sync_dir(dir))?)
}

/// Cuts the power of a copy of the disk at a drawn step of the move.
fn interrupt_move(fs: &MemFs, seed: u64) -> Checked<()> {
    let copy = fs.crash_clone(seed);
    let faults = FaultFs::new(Arc::new(copy.clone()));
    let step = [Operation::Rename, Operation::SyncDir, Operation::Remove][(seed % 3) as usize];
    faults.fail(step, 1, Fault::Error(EIO));
    let _interrupted = home::move_to_db(&faults, &snap_dir(), None);
    check_found(&copy.crash_clone(seed))
}

fn check_found(fs: &MemFs) -> Checked<()> {
    let file = home::file(fs, &home::dir(fs, &snap_dir()));
    match fs.read(&file) {
        Ok(content) if content == home::stand_in() => Ok(()),
        _ => Err(format!("the backend's file is not at {}", file.display()).into()),
    }
}
