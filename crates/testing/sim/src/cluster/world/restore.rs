//! What can be had back from the bucket after a run: the latest state, and any moment and revision before.

use std::{collections::BTreeMap, sync::Arc};

use ::backup::{
    catalog::Catalog,
    names::Object,
    pack::Parts,
    plan::{Plan, PlanError, Target},
    replay::{self, Progress, Replay, Rules},
    segment::Segment,
    shipper::Doing,
};
use api::{
    ids::{LeaseId, RaftIndex},
    range::KeyRange,
};
use apply::StateMachine;
use backend::{hash_all, mem::MemBackend};
use bytes::Bytes;
use model::Model;
use mvcc::RangeQuery;
use rand::Rng;

use super::{
    World,
    backup::{Backup, EPOCH_MS},
};
use crate::cluster::{CLUSTER, member::view};

/// Once faults have stopped everything is in the bucket after this long: a request that hangs, the longest pause
/// and some listings.
const CATCH_UP_US: u64 = 60_000_000;
/// Moments are noted so often at least: a restored state may have what began so much later.
const NOTED_US: u64 = 300_000;
/// Moments and revisions that are tried.
const TRIES: usize = 4;

impl World {
    /// The bucket gets everything soon.
    pub(super) fn catch_up(&mut self) -> Result<(), String> {
        let deadline = self.now_us + CATCH_UP_US;
        while self.backup.is_some() {
            let end = self.backup.as_ref().and_then(Backup::end);
            let status = self.backup_status();
            let ships = status
                .as_ref()
                .is_some_and(|status| matches!(status.doing, Doing::Shipping | Doing::Overflowing));
            if ships && end.is_some_and(|end| end.0 == self.history.committed()) {
                return Ok(());
            }
            if self.now_us > deadline {
                let what = format!("{end:?} of {}: {status:?}", self.history.committed());
                return Err(format!("the backup does not catch up: {what}; {}", self.describe()));
            }
            self.step()?;
        }
        Ok(())
    }

    /// Restores the end, and some moments and revisions before it.
    pub(super) fn check_backup(
        &mut self,
        model: &Model,
        positions: &BTreeMap<usize, u64>,
    ) -> Result<(), String> {
        let Some(mut backup) = self.backup.take() else { return Ok(()) };
        let (progress, store) = backup.restore(Target::Latest).map_err(|error| error.text())?;
        let hash = hash_all(&*view(&store)).expect("memory can be read");
        let members = self.members();
        let live = members.iter().find_map(|id| self.slots.get(id)?.live.as_ref());
        let expected = live.map(|live| live.hash());
        if Some(hash) != expected {
            let at = progress.index;
            return Err(format!(
                "the restored store differs at entry {at}: {hash:08x} {expected:x?}"
            ));
        }
        self.report.restores += 1;
        let now_ms = EPOCH_MS + self.now_us / 1000;
        for _ in 0..TRIES {
            let at_us = backup.rng.random_range(0..self.now_us);
            let target = Target::Time(EPOCH_MS + at_us / 1000);
            if let Some((progress, store)) = backup.try_restore(target, now_ms)? {
                let told = |what: String| format!("restored {target:?} ({progress:?}): {what}");
                let (least, _) = self.history.moment(positions, at_us / 1000 * 1000);
                let (_, most) = self.history.moment(positions, at_us + NOTED_US);
                let index = progress.index.0;
                if progress.is_exact && index < least {
                    return Err(told(format!("entry {least} was acknowledged before")));
                }
                // Nobody notes moments while there is no leader, or while it stands still.
                let is_noted = progress.is_exact
                    && self.swarm.pause_ms.is_none()
                    && !self.history.changes_leader(least, index + 1);
                if index > most && is_noted {
                    return Err(told(format!("entry {} began later", most + 1)));
                }
                same_keys(model, progress.revision, store).map_err(told)?;
                self.report.restores += 1;
            }
            let revision = backup.rng.random_range(1..=model.keys().revision());
            let target = Target::Revision(revision);
            if let Some((progress, store)) = backup.try_restore(target, now_ms)? {
                let told = |what: String| format!("restored {target:?} ({progress:?}): {what}");
                if progress.revision != revision {
                    return Err(told("it is another revision".to_owned()));
                }
                same_keys(model, revision, store).map_err(told)?;
                self.report.restores += 1;
            }
        }
        Ok(())
    }
}

/// Why there is no restore.
enum Failure {
    /// The listing does not lead there.
    Plan(PlanError),
    /// What it leads to is wrong.
    Broken(String),
}

impl Failure {
    fn text(&self) -> String {
        match self {
            Failure::Plan(error) => format!("nothing can be restored: {error}"),
            Failure::Broken(what) => format!("a restore failed: {what}"),
        }
    }
}

impl Backup {
    fn catalog(&self) -> Catalog {
        Catalog::read(self.bucket.all())
    }

    /// The last entry that a restore has.
    fn end(&self) -> Option<RaftIndex> {
        let plan = self.catalog().plan(Target::Latest, None).ok().filter(|plan| plan.is_reached)?;
        Some(plan.end())
    }

    /// As `restore`; `None` where the bucket may have a gap, or nothing any more.
    fn try_restore(
        &self,
        target: Target,
        now_ms: u64,
    ) -> Result<Option<(Progress, MemBackend)>, String> {
        match self.restore(target) {
            Ok(restored) => Ok(Some(restored)),
            Err(Failure::Plan(error)) => {
                let is_early = matches!(
                    error,
                    PlanError::BeforeFirst { .. } | PlanError::RevisionBeforeFirst { .. }
                );
                let is_old = match target {
                    Target::Time(time_ms) => time_ms + self.settings.keep.moments_ms < now_ms,
                    _ => self.settings.keep.moments_ms < now_ms - EPOCH_MS,
                };
                match is_early || is_old || self.may_have_gap || self.bucket.has_lost {
                    true => Ok(None),
                    false => Err(format!("{target:?}: {error}, and the bucket has lost nothing")),
                }
            }
            Err(failure) => Err(failure.text()),
        }
    }

    fn restore(&self, target: Target) -> Result<(Progress, MemBackend), Failure> {
        let mut catalog = self.catalog();
        if target != Target::Latest {
            // The cluster that had this id before has such revisions, too.
            catalog.histories.retain(|history, _| history.start_ms >= EPOCH_MS);
        }
        let plan = catalog.plan(target, None).map_err(Failure::Plan)?;
        let broken =
            |error: &dyn std::fmt::Display| Failure::Broken(format!("{error}, by {plan:?}"));
        let (progress, backend) = self.follow(&plan).map_err(|error| broken(&error))?;
        Ok((progress, backend))
    }

    fn follow(&self, plan: &Plan) -> Result<(Progress, MemBackend), String> {
        let object = |object: Object| {
            let found = self.bucket.get(&object.to_string());
            found.ok_or_else(|| format!("{object} is not there"))
        };
        let backend = MemBackend::new();
        let image: Bytes = object(Object::Image(plan.history, plan.base))?;
        let image = bbolt::Db::open(&image[..]).map_err(|error| error.to_string())?;
        replay::fill(&backend, &image).map_err(|error| error.to_string())?;
        let (store, rules) = (Arc::new(backend.clone()), Rules::default());
        let mut replay = Replay::open(store, CLUSTER, rules, &plan.base, plan.target)
            .map_err(|error| error.to_string())?;
        for (segment, _) in &plan.segments {
            let bytes = object(Object::Segment(plan.history, *segment))?;
            let mut parts = Parts::new(*segment, &bytes[..]);
            while let Some(part) = parts.read().map_err(|error| error.to_string())? {
                let segment = Segment::read(Bytes::copy_from_slice(part))
                    .map_err(|error| error.to_string())?;
                replay.apply(&segment, &mut |_| {}).map_err(|error| error.to_string())?;
            }
        }
        let progress = replay.finish().map_err(|error| error.to_string())?;
        Ok((progress, backend))
    }
}

/// Whether a store has exactly the keys that the model has at a revision.
pub(super) fn same_keys(model: &Model, revision: i64, store: MemBackend) -> Result<(), String> {
    let config = apply::Config::new(api::ids::MemberId(0), CLUSTER);
    let opened = StateMachine::open(Arc::new(store), config);
    let (machine, _) = opened.map_err(|error| error.to_string())?;
    let all = KeyRange::From(Bytes::new());
    let query = RangeQuery::new(all.clone());
    let found = machine.shared().store().range(&query).map_err(|error| error.to_string())?;
    let expected = model.keys().existing(&all, revision);
    let same = found.revision == revision
        && found.kvs.len() == expected.len()
        && found.kvs.iter().zip(&expected).all(|(found, expected)| {
            found.decode().is_ok_and(|found| {
                (&found.key, &found.value, found.mod_revision, LeaseId(found.lease))
                    == (
                        &expected.key,
                        &expected.value,
                        expected.mod_revision,
                        LeaseId(expected.lease),
                    )
            })
        });
    match same {
        true => Ok(()),
        false => Err(format!("other keys than {expected:?}")),
    }
}
