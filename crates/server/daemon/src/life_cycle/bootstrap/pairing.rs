//! Refuses a WAL and a backend that come from different histories, as
//! [`repair::readers::pairing`] decides it.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow};
use backend::Backend;
use repair::readers::{
    log::Log,
    pairing::{Conflict, Pair, Verdict},
};

use crate::settings::Settings;

/// Fails if the WAL cannot be the one that produced the backend. It changes neither.
pub(super) fn check(
    settings: &Settings,
    backend: &dyn Backend,
    read: &wal::Recovered,
) -> Result<()> {
    let log = Log::of(&*settings.fs, &settings.wal_dir, read);
    let snap_dir = settings.dir().snap();
    let spare = spare_wal(settings);
    let pair = backend
        .read()
        .and_then(|tx| Pair::read_at_start(&*tx, &log, &read.entries, &snap_dir, spare.as_deref()))
        .context("failed to read the backend")?;

    match pair.verdict() {
        Verdict::Same | Verdict::Unknown => Ok(()),
        Verdict::Diverged(conflict) => {
            Err(refusal(settings, conflict, spare.filter(|_| pair.restore.has_unused_wal)))
        }
    }
}

/// Explains a conflict. `restored` is the matching WAL, if a restore has left that elsewhere.
pub(super) fn refusal(
    settings: &Settings,
    conflict: Conflict,
    restored: Option<PathBuf>,
) -> anyhow::Error {
    let wal_dir = settings.wal_dir.display();
    let refusal = format!(
        "the WAL in {wal_dir} and the backend in {} come from different histories: {conflict}",
        settings.data_dir.display()
    );

    let remedy = match restored {
        Some(own) => format!(
            "The restore wrote the matching WAL to {}: start without --wal-dir, or move {wal_dir} \
             away and put that directory in its place",
            own.display()
        ),
        None => "Set --wal-dir to the WAL that belongs to this data directory. If that is lost, \
                 remove this member and add it again with empty directories, or restore the \
                 cluster with an empty --wal-dir"
            .to_owned(),
    };
    anyhow!("{refusal}. {remedy}")
}

/// Returns the directory in which a restore without `--wal-dir` may have left its WAL.
fn spare_wal(settings: &Settings) -> Option<PathBuf> {
    let own = settings.data_dir.join("member/wal");
    let is_in_use = own.canonicalize().ok() == settings.wal_dir.canonicalize().ok();
    // The operator may have copied the WAL to `--wal-dir` and left the original behind.
    (!is_in_use && settings.dir().roster().is_empty()).then_some(own)
}
