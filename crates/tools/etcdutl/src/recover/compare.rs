//! Compares the survivor with the cluster's continuous backup, which may have writes that it lacks.

use std::collections::BTreeSet;

use api::ids::RaftIndex;
use backup::{
    catalog::Catalog,
    lineage::RecoveryPoint,
    names::Timeline,
    plan::Target,
    revisions::{self, Earlier},
};
use datadir::DataDir;
use go_flags::progress::Step;
use repair::rules::plan::Plan;
use restore::Fetch;
use restore_cli::REPORTER;

use super::collect::Found;

#[derive(Debug, Default)]
pub(super) struct Comparison {
    verdict: Verdict,
    /// The highest revision in the backup.
    pub(super) highest: i64,
    /// The highest revision among the writes in the backup that the survivor lacks, or 0.
    pub(super) lost: i64,
    /// The newest restore that the backup has a record of.
    pub(super) restore: Option<Earlier>,
    /// The newest timeline, if another cluster has started it since.
    later: Option<Timeline>,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Verdict {
    /// The member runs without a backup.
    #[default]
    NoBackup,
    /// The backup could not be compared, for this reason.
    Unknown(String),
    /// The survivor has every write in the backup.
    Covered,
    /// The backup has no later writes, but may have the rows that are corrupt in the survivor.
    HasRows { revision: i64, advice: String },
    /// The backup has more, up to this entry and revision, and this advice restores it.
    Ahead { end: RaftIndex, revision: i64, advice: String },
}

impl Comparison {
    /// Lists the backup that the survivor, or else another member whose data dir was specified, has
    /// recorded.
    pub(super) fn of(found: &Found, plan: &Plan, survivor_revision: i64) -> Comparison {
        let unknown = |why| Comparison { verdict: Verdict::Unknown(why), ..Comparison::default() };
        let own = found.dirs.get_key_value(&plan.order.survivor.id);
        let mut dirs = own.into_iter().chain(&found.dirs);
        let recorded = dirs.find_map(|(id, dir)| Some((*id, dir, dir.record()?.backup?)));
        let Some((id, dir, location)) = recorded else {
            let had_backup = |dir: &DataDir| dir.root().join("member/backup-timeline").exists();
            return match found.dirs.is_empty() || found.dirs.values().any(had_backup) {
                true => unknown(
                    "no data directory with a recorded --backup-url was specified".to_owned(),
                ),
                false => Comparison::default(),
            };
        };

        let (catalog, restore) = match list(dir, &location.url) {
            Ok(listed) => listed,
            Err(why) => return unknown(why),
        };
        let highest = revisions::highest(&catalog);

        let cluster = plan.order.cluster;
        let restorable = catalog.timelines.iter().filter(|(_, it)| !it.full_backups.is_empty());
        let timelines: Vec<Timeline> = restorable.map(|(timeline, _)| *timeline).collect();
        let own = Vec::from_iter(timelines.iter().copied().filter(|it| it.cluster == cluster));
        let heads = heads_among(&catalog, &own);
        let Some((revision, timeline)) =
            heads.iter().map(|it| (catalog.last_revision(*it), *it)).max()
        else {
            let why = format!("{} has no full backup of cluster {cluster}", location.url);
            return Comparison { highest, restore, ..unknown(why) };
        };

        let has_rivals = heads.len() > 1;
        let end = end_beyond(&catalog, timeline, has_rivals, plan, survivor_revision);
        let later = timelines.last().copied().filter(|newest| newest.cluster != cluster);
        let is_covered = end.is_none() && !has_rivals;
        let lacking = own.into_iter().filter(|it| !is_covered || *it != timeline).chain(later);

        let advice = || {
            let own = found.state_of(id).and_then(|one| one.own());
            dir.backup_advice(own, &format!(" --timeline {timeline}")).unwrap_or_default()
        };
        let verdict = match end {
            Some(end) => Verdict::Ahead { end, revision, advice: advice() },
            None if is_covered && plan.salvages => Verdict::HasRows { revision, advice: advice() },
            None if is_covered => Verdict::Covered,
            None => Verdict::Unknown(format!("it has conflicting timelines of cluster {cluster}")),
        };
        let lost = lacking.map(|it| catalog.last_revision(it)).max().unwrap_or(0);
        Comparison { verdict, highest, lost, restore, later }
    }

    /// Returns whether the backup has writes that the survivor lacks.
    pub(super) fn has_more(&self) -> bool {
        self.is_ahead() || self.later.is_some()
    }

    /// Returns whether those include writes of the survivor's own cluster.
    pub(super) fn is_ahead(&self) -> bool {
        matches!(self.verdict, Verdict::Ahead { .. })
    }

    /// Returns whether this shows a loss that an earlier comparison did not.
    pub(super) fn is_worse_than(&self, earlier: &Comparison) -> bool {
        self.is_ahead() && self.verdict != earlier.verdict || self.later > earlier.later
    }

    /// Returns the lines of the plan, for the survivor with this name.
    pub(super) fn describe(&self, name: &str) -> String {
        let mut text = match &self.verdict {
            Verdict::NoBackup => String::new(),
            Verdict::Unknown(why) => format!(
                "At risk: the backup may have writes that {name} lacks, but could not be \
                 compared: {why}\n"
            ),
            Verdict::Covered => format!("Backup: {name} has all of this cluster's writes in it.\n"),
            Verdict::HasRows { revision, advice } => format!(
                "Backup: it may have intact copies of the corrupt rows, which will expire if you \
                 continue.\n  To keep them, and lose any writes after revision {revision}, stop \
                 all members and restore the backup instead: {advice}.\n"
            ),
            Verdict::Ahead { end, revision, advice } => format!(
                "Lost: entries that the backup has and {name} does not, up to entry {end} and \
                 revision {revision}.\n  To keep them, stop all members and restore the backup \
                 instead: {advice}.\n"
            ),
        };
        text.extend(self.later.map(|timeline| {
            let cluster = timeline.cluster;
            format!("Backup: {name} lacks the writes of cluster {cluster} in the newer timeline {timeline}.\n")
        }));
        text
    }
}

/// Returns the last entry of a timeline, if that has writes which the survivor lacks.
fn end_beyond(
    catalog: &Catalog,
    timeline: Timeline,
    has_rivals: bool,
    plan: &Plan,
    survivor_revision: i64,
) -> Option<RaftIndex> {
    let revision = catalog.last_revision(timeline);
    let point = RecoveryPoint {
        index: plan.order.last.index,
        term: plan.order.last.term,
        committed: plan.certain,
        revision: survivor_revision,
    };

    // Several heads have different Raft logs, so only their revisions can be compared. Each
    // entry that the survivor has yet to commit adds one revision at most.
    let uncommitted = point.index.0.saturating_sub(point.committed.0);
    let is_higher = revision > survivor_revision.saturating_add_unsigned(uncommitted);
    match has_rivals && is_higher {
        true => catalog.plan(Target::Latest, Some(timeline)).ok().map(|plan| plan.end()),
        false => catalog
            .end_beyond(timeline, &point)
            .filter(|_| !has_rivals || revision >= survivor_revision),
    }
}

/// Returns those of the sorted timelines that none of the others supersedes. There are several if
/// members have started without their data, and formed another cluster under the same ID.
fn heads_among(catalog: &Catalog, timelines: &[Timeline]) -> Vec<Timeline> {
    let mut heads = Vec::new();
    let mut superseded = BTreeSet::new();
    for timeline in timelines.iter().rev() {
        if !superseded.contains(timeline) {
            heads.push(*timeline);
            superseded.extend(catalog.lineage(*timeline));
        }
    }
    heads
}

/// Lists a backup with the file permissions of the member's user, who can edit the recorded URL.
fn list(dir: &DataDir, url: &str) -> Result<(Catalog, Option<Earlier>), String> {
    let _step = Step::begin("Listing the backup");
    let _owner = dir.act_strictly_as_owner().map_err(|error| format!("{error:#}"))?;
    let listed = Fetch::open(url, None, REPORTER).and_then(|fetch| {
        // Without the record, the revision that derives from the clock still exceeds that of the
        // restore.
        Ok((fetch.catalog()?, fetch.last_restore().ok().flatten()))
    });
    listed.map_err(|failure| failure.to_string())
}
