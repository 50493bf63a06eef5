//! Determines the start revision of a restored member: that of the other members of its restore, or one above
//! all earlier restores.

use backup::{
    catalog::Catalog,
    plan::Moment,
    revisions::{self, Earlier},
};
use go_flags::exit::Failure;

use super::{Fetch, FromBackup, now_ms, record::Record};

/// How often a restore reads the records again after a concurrent restore has written one.
const ATTEMPTS: usize = 3;

/// The start revision of a member.
pub(super) struct Start {
    /// The restore that the member belongs to.
    pub(super) record: Record,
    /// Whether the record is in the backup.
    pub(super) is_recorded: bool,
    /// Whether another member began the restore.
    pub(super) has_joined: bool,
}

/// Decides for the member in `config`. `state` and `cluster` are as in a [`Record`].
pub(super) fn decide(
    fetch: &Fetch,
    catalog: &Catalog,
    config: &FromBackup,
    (state, cluster): (String, String),
) -> Result<Start, Failure> {
    let start = Earlier { revision: 0, time_ms: now_ms() };
    let members = vec![config.member.name.clone()];
    let mut record = Record { number: 1, start, state, cluster, members };
    for _ in 0..ATTEMPTS {
        let newest = Record::newest(fetch);
        let earlier = newest.as_ref().ok().and_then(Option::as_ref);
        if let Some(earlier) = earlier {
            let is_pinned = config.start_revision == Some(earlier.start.revision);
            let may_join = is_pinned || config.start_revision.is_none() && earlier.awaits(&record);
            warn_of(earlier, &record, config.start_revision);
            if may_join && (&earlier.state, &earlier.cluster) == (&record.state, &record.cluster) {
                if !is_pinned {
                    join_unasked(fetch, catalog, earlier, &config.member.name)?;
                }
                return Ok(Start { record: earlier.clone(), is_recorded: true, has_joined: true });
            }
            record.number = earlier.number.saturating_add(1);
        }
        let earlier = earlier.map(|earlier| earlier.start);
        if let Some(revision) = config.start_revision {
            record.start.revision = revision;
            let is_newest = newest.is_ok() && earlier.is_none_or(|of| of.revision < revision);
            let is_recorded = is_newest && record.create(fetch).unwrap_or(false);
            return Ok(Start { record, is_recorded, has_joined: true });
        }
        record.start.time_ms = now_ms();
        record.start.revision = revisions::start(catalog, earlier, record.start.time_ms)
            .checked_add_unsigned(config.bump_revision)
            .filter(|revision| *revision < i64::MAX / 2)
            .ok_or_else(|| Failure::bad_args("--bump-revision is too large"))?;
        match newest.and_then(|_| record.create(fetch)) {
            Ok(true) => return Ok(Start { record, is_recorded: true, has_joined: false }),
            Ok(false) => {}
            Err(error) => {
                warn_unrecorded(&record, &error);
                return Ok(Start { record, is_recorded: false, has_joined: false });
            }
        }
    }
    Err(Failure::error(
        "other restores of this backup are running at the same time; restore one member first, \
         and use the commands that it prints for the others",
    ))
}

/// Adds a member to a recorded restore without `--start-revision`. A member that cannot write to the record
/// may have been restored before without a trace, and would repeat that cluster's revisions.
fn join_unasked(
    fetch: &Fetch,
    catalog: &Catalog,
    earlier: &Record,
    member: &str,
) -> Result<(), Failure> {
    let (time, members) = (Moment(earlier.start.time_ms), earlier.members.join(", "));
    if let Err(error) = earlier.add_member(fetch, member) {
        return Err(Failure::error(format!(
            "cannot tell whether this member belongs to the restore of {members} at {time}, \
             because its record cannot be updated: {error}. If that cluster has not been started \
             yet, join it with --start-revision {}. Otherwise, restore all members with \
             --start-revision {}",
            earlier.start.revision,
            revisions::start(catalog, Some(earlier.start), now_ms()),
        )));
    }
    eprintln!(
        "Warning: this member joins the restore of {members} at {time}. If clients have used that \
         cluster and you are replacing it, revisions will repeat: remove this data directory and \
         run the command again, which starts a new restore."
    );
    Ok(())
}

/// Warns if the newest recorded restore suggests that this one is a mistake.
fn warn_of(earlier: &Record, new: &Record, pinned: Option<i64>) {
    let (time, members) = (Moment(earlier.start.time_ms), earlier.members.join(", "));
    let is_repeated = |revision| {
        revision < earlier.start.revision
            || revision == earlier.start.revision && earlier.members.contains(&new.members[0])
    };
    if pinned.is_some_and(is_repeated) {
        eprintln!(
            "Warning: the restore of {members} at {time} already uses this or a higher start \
             revision. If clients have used that cluster, revisions will repeat: restore all \
             members again, the first one without --start-revision."
        );
    } else if pinned.is_none() && earlier.awaits(new) && earlier.state != new.state {
        eprintln!(
            "Warning: {members} of the same cluster was restored at {time} to a different \
             state, and will reject this member. To join that restore, remove this data \
             directory and use {} --start-revision {} instead.",
            earlier.state, earlier.start.revision
        );
    }
}

fn warn_unrecorded(record: &Record, error: &Failure) {
    eprintln!("Warning: could not record this restore in object storage: {error}");
    let lead = record.start.revision - revisions::of_clock(record.start.time_ms);
    if lead > 0 {
        eprintln!(
            "Warning: the start revision is ahead of this machine's clock. To keep revisions \
             from repeating, give any later restore --bump-revision {}.",
            lead.saturating_add(1_000_000_000)
        );
    }
}

#[cfg(test)]
mod tests {
    use backup::plan::{Selection, Target};

    use super::*;
    use crate::snapshot;

    #[test]
    fn a_member_that_cannot_be_recorded_joins_only_with_the_start_revision() {
        let directory = tempfile::tempdir().unwrap();
        let url = format!("file://{}", directory.path().display());
        let fetch = Fetch::open(&url, None).unwrap();
        let start = |name: &str, start_revision: Option<i64>| {
            let config = FromBackup {
                url: url.clone(),
                key_file: None,
                selection: Selection::new(Target::Latest, 0),
                start_revision,
                bump_revision: 0,
                dry_run: false,
                member: snapshot::Restore { name: name.to_owned(), ..Default::default() },
                has_name: true,
                has_membership: true,
            };
            let about = ("state".to_owned(), "cluster".to_owned());
            decide(&fetch, &Catalog::default(), &config, about).map(|of| of.record.start.revision)
        };
        let first = start("a", None).unwrap();
        // The record of this member would have a longer name than a file can have.
        let unrecorded = "b".repeat(200);
        let error = start(&unrecorded, None).unwrap_err().to_string();
        assert!(error.contains(&format!("join it with --start-revision {first}.")), "{error}");
        assert_eq!(start(&unrecorded, Some(first)), Ok(first));
        assert_eq!(start("c", None), Ok(first));
        assert!(start("c", None).unwrap() > first);
    }
}
