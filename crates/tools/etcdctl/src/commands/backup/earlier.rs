//! Selects the earlier state from which `restore-keys` and `restore-namespace` take keys.

use backup::plan::Selection;
use go_flags::{
    exit::Failure,
    flag::{Flag, Kind},
};
use restore::{Fetch, State};

use super::members::with_live_timeline;
use crate::{
    session::Session,
    source::{self, Stored},
};

pub(super) const FROM: Flag = Flag::new(
    "from",
    Kind::Text,
    "backup URL, snapshot, copy of db or stopped member's data directory to restore from (default \
     $ETCDCTL_BACKUP_URL)",
);

/// Returns the source in the flags. Of a backup, it is the running cluster's timeline by default.
pub(super) fn select(session: &Session) -> Result<Stored, Failure> {
    let flags = &session.flags;
    Ok(match Stored::named(&FROM, flags, restore_cli::selection(flags)?)? {
        Stored::Backup(fetch, selection) => {
            let selection = with_live_timeline(session, &fetch.catalog()?, selection);
            Stored::Backup(fetch, selection)
        }
        file => file,
    })
}

/// Restores the selected state. A backup that ends at the cluster's current revision is up to date,
/// however old its last timestamp is.
pub(super) fn restored(
    session: &Session,
    fetch: &Fetch,
    selection: Selection,
    key: &[u8],
) -> Result<State, Failure> {
    let (_, revision) = source::cluster(session, key)?;
    let selection = Selection { live_revision: Some(revision), ..selection };
    let catalog = fetch.catalog()?;
    if selection.live_timeline.is_some()
        && let Some(newest) = catalog.timelines(&selection).unwrap_or_default().pop()
    {
        eprintln!(
            "Warning: the backup has conflicting timelines, and this reads only {newest} and those \
             that it continues. To read another one that `etcdctl backup ls` shows, as after a \
             rollback or a loss of data, pass --timeline."
        );
    }
    let plan = fetch.plan(&catalog, &selection).map_err(restore_cli::failure)?;
    Ok(State::temporary(fetch, &plan)?)
}
