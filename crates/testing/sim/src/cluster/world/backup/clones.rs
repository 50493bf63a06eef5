//! A cloned volume. After the run, a careless operator starts a copy of a voter at another address,
//! with the same backup URL and without any retention period. The copy must report a conflict and
//! change nothing of its original's backup, whereas the original's own members continue it.

use std::convert::Infallible;

use ::backup::{
    catalog::Catalog,
    names::Timeline,
    plan::{PlanError, Selection, Target},
    retention::Keep,
    shipper::{Aspect, Event, Settings, Shipper},
    succession::{Addresses, Installation, Survey},
};
use api::raftpb::Entry;
use membership::{Member, Membership};
use rand::RngExt;

use super::{
    Backup,
    installations::end_ms,
    member_of,
    twin::{TURN_US, Twin},
};
use crate::{
    cluster::{CLUSTER, bucket::Bucket},
    tally::ran,
    verdict::{Check, RunError, fail},
};

/// IDs that no simulated member has, and with them unused addresses.
const MOVED: u64 = 1 << 40;
const ADDED: u64 = MOVED + 1;

/// A copy of the original's timeline, and a cluster that continues its Raft log.
struct Trial {
    bucket: Bucket,
    cluster: Twin,
    settings: Settings,
    time_ms: u64,
}

impl Trial {
    fn new(backup: &Backup, original: Timeline, first_in_wal: Entry) -> Trial {
        let mut bucket = Bucket::default();
        for name in names_of(&backup.bucket, original) {
            let bytes = backup.bucket.get(&name).expect("it was just listed");
            bucket.put(name, bytes);
        }

        let catalog = Catalog::read(bucket.all());
        let latest = catalog.spans().pop().expect("the original can be restored");
        let keep = Keep { moments_ms: 0, days: 0 };
        Trial {
            time_ms: end_ms(&catalog),
            bucket,
            cluster: Twin::after(first_in_wal, latest.plan.end_revision(), Shipper::default()),
            settings: Settings { keep, audit_ms: 1_000, ..backup.settings.clone() },
        }
    }

    /// Starts a leader with a stored membership and a recorded timeline, and lets it write. Returns
    /// whether it reports a conflict.
    fn lead(&mut self, leader: &Member, stored: &[Member], recorded: Option<Timeline>) -> bool {
        let members = Membership::from_members(CLUSTER, 1, stored.to_vec());
        let addresses = Addresses::of_member(leader.id, &leader.peer_urls, &members);
        self.cluster.shipper =
            Shipper::new(self.settings.clone(), CLUSTER).with_past(recorded, Vec::new());
        self.cluster.shipper.handle(Event::Addresses(addresses), 0, &mut Vec::new());

        for turn in 1..10 {
            self.time_ms += TURN_US / 1000;
            self.cluster.act(&mut self.bucket, self.time_ms, turn * TURN_US / 1000);
        }
        self.cluster.shipper.status().problems.iter().any(|it| it.aspect == Aspect::Conflict)
    }

    /// Returns whether a restore at a member's address, which all full backups list, asks for a
    /// timeline and offers the original.
    fn restore_offers(&self, member: &Member, original: Timeline) -> bool {
        let own = Installation::at(&member.peer_urls);
        let catalog = Catalog::read(self.bucket.all());
        let Ok(survey) =
            Survey::read(catalog, own.clone(), |_, _| Ok::<_, Infallible>(own.clone()));
        match survey.select(&Selection::new(Target::Latest, self.time_ms)) {
            Err(PlanError::Ambiguous { choices, .. }) => {
                choices.iter().any(|choice| choice.starts_with(&original.to_string()))
            }
            // The copy is not a candidate until it has a full backup.
            _ if survey.catalog.heads() != [original] => false,
            Err(PlanError::Unreachable { nearest, .. }) => {
                nearest.before.is_some_and(|point| point.timeline == original)
            }
            plan => plan.is_ok_and(|plan| plan.timeline == original),
        }
    }
}

fn names_of(bucket: &Bucket, timeline: Timeline) -> Vec<String> {
    let prefix = timeline.prefix();
    bucket.all().map(|(name, _)| name.to_owned()).filter(|it| it.starts_with(&prefix)).collect()
}

impl Backup {
    pub(in crate::cluster) fn check_clones(
        &self,
        original: Timeline,
        members: &[Member],
    ) -> Result<(), RunError> {
        let mut rng = self.trial_rng();
        let (voters, learners): (Vec<_>, Vec<_>) =
            members.iter().cloned().partition(|it| !it.is_learner);
        let source = &voters[rng.random_range(0..voters.len())];
        let moved = Member { id: source.id, ..member_of(MOVED, false) };
        let added = member_of(ADDED, false);

        // One voter of several may move, and a sole voter's stored address may be any.
        let sole = std::slice::from_ref(source);
        let in_place = match voters.len() {
            1 => (source, std::slice::from_ref(&moved)),
            _ => (&moved, members),
        };
        let without_flag = Member { peer_urls: Vec::new(), ..source.clone() };
        for (leader, stored) in [in_place, (&without_flag, sole)] {
            let mut trial = Trial::new(self, original, self.reads.last_entry.clone());
            ran(Check::ClonedBackup);
            if trial.lead(leader, stored, Some(original)) {
                return fail(Check::ClonedBackup, "a member of the original is taken for a copy");
            }
        }

        // The copy's WAL may no longer have the entry that the timeline ends with.
        let index = self.reads.last_entry.index + u64::from(rng.random_bool(0.3));
        let mut trial =
            Trial::new(self, original, Entry { index, ..self.reads.last_entry.clone() });
        let before = names_of(&trial.bucket, original);
        let steps = [
            ("started", &moved, [vec![source.clone()], learners].concat()),
            ("forced", &moved, vec![source.clone()]),
            ("updated", &moved, vec![moved.clone()]),
            ("grown", &added, vec![moved.clone(), added.clone()]),
            ("grown without an update", &added, vec![source.clone(), added.clone()]),
        ];
        for (step, leader, stored) in steps {
            let recorded = trial.cluster.timelines.last().copied().unwrap_or(original);
            let has_conflict = trial.lead(leader, &stored, (*leader == moved).then_some(recorded));

            ran(Check::ClonedBackup);
            let harm = if names_of(&trial.bucket, original) != before {
                "changes its original's timeline"
            } else if !has_conflict {
                "reports no conflict"
            } else if !trial.restore_offers(source, original) {
                "leaves a restore no choice between it and its original"
            } else {
                continue;
            };
            return fail(Check::ClonedBackup, format!("a copy that was {step} {harm}"));
        }
        Ok(())
    }
}
