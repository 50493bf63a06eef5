//! `etcdutl defrag`: rewrites the database of a stopped member without its free pages.

use std::{collections::BTreeMap, fs, path::Path, time::Instant};

use backend::{
    bbolt::Db,
    engine::{self, DbFile, Share},
};
use go_flags::exit::{Failure, Outcome};
use go_text::size;
use logging::Notice;
use restore::copy::{Copy, Edit};
use restore_cli::REPORTER;
use vfs::{
    Fs,
    os::{OsFs, renames_open_files},
};

use crate::{
    exit::{io, remove_if_present},
    open::{self, Database, Timeout},
};

pub(crate) fn defrag(data_dir: &Path, timeout: Timeout) -> Result<(), Failure> {
    let in_dir = |failure: Failure| {
        let message = format!("Failed to defragment etcd data[{}] ({failure})", data_dir.display());
        Failure::error(message).with_code(failure.code)
    };
    match open::find(data_dir).map_err(in_dir)? {
        Database::File(path) => {
            let db = open::open_db(&path, Share::Nobody, timeout).map_err(in_dir)?;
            logged(&path, || rewrite(&path, db, BTreeMap::new())).map_err(in_dir)
        }
        Database::Store(path) => {
            // This fails if a member holds the lock.
            let file = backend::home::file(&OsFs, &path);
            logged(&file, || Ok(engine::compact(&path).map(drop)?)).map_err(in_dir)
        }
    }
}

/// Atomically replaces a database file with an edited copy.
pub(crate) fn rewrite(
    path: &Path,
    db: Db<DbFile>,
    edits: BTreeMap<Vec<u8>, Edit>,
) -> Result<(), Failure> {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    let temporary = Path::new(&name);
    remove_if_present(temporary)?;
    Copy::plan(Some(&db), edits)?.write(temporary, REPORTER).inspect_err(|_| {
        // The earlier failure matters more than one during cleanup.
        let _ = fs::remove_file(temporary);
    })?;
    let dir = path.parent().unwrap_or(Path::new(""));
    let _locked = renames_open_files(dir).then_some(db);
    // The copy stays after a failure, because an SMB share may have deleted the original.
    OsFs.rename(temporary, path).map_err(|error| io("rename", temporary, &error))?;
    sync_dir(dir)
}

/// Syncs a directory, so that its entries survive a crash.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), Failure> {
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    let opened = fs::File::open(dir).map_err(|error| io("open", dir, &error))?;
    opened.sync_all().map_err(|error| io("sync", dir, &error))
}

/// Defragments the database at `path` with `work`, and logs its size before and after.
fn logged(path: &Path, work: impl FnOnce() -> Outcome) -> Outcome {
    let began = Instant::now();
    let metadata = || fs::metadata(path).map_err(|error| io("stat", path, &error));
    let before = metadata()?.len();
    Notice::info("defragmenting")
        .text("path", path.to_string_lossy())
        .plain("current-db-size-bytes", before)
        .text("current-db-size", size::bytes(before))
        .print_console();
    work()?;
    let after = metadata()?.len();
    Notice::info("finished defragmenting directory")
        .text("path", path.to_string_lossy())
        .plain("current-db-size-bytes-diff", after as i64 - before as i64)
        .plain("current-db-size-bytes", after)
        .text("current-db-size", size::bytes(after))
        .text("took", format!("{:?}", began.elapsed()))
        .print_console();
    Ok(())
}
