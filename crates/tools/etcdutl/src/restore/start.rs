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
