//! Volumes that are rolled back or wiped under a backup.
//!
//! A member runs the real shipper on a synthetic Raft log, and is killed at a random moment. It
//! returns on its volume, on a copy from before its last start, or on an empty one. On the last
//! two, it repeats the same term and indexes with other writes. It must then add nothing to a
//! timeline of the other history, and report it. Without such a timeline, it must report nothing.

use ::backup::{
    catalog::{Catalog, Contents},
    shipper::{Aspect, Event, Settings},
};
use api::ids::RaftIndex;
use rand::{RngExt, rngs::StdRng};

use super::{
    Backup,
    synthetic::{Faults, Trial},
};
use crate::{
    allowance::Allowance,
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

const TRIALS: usize = 100;

/// What becomes of the volume after the kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Kept,
    RolledBack,
    Wiped,
}

impl Trial<'_> {
    fn run_until_killed(&mut self, faults: Faults) {
        self.start(faults);
        for _ in 0..self.rng.random_range(1..20) {
            self.tick();
            if self.rng.random_bool(0.3) {
                self.write(2);
            }
            if self.rng.random_bool(0.2) {
                self.send(Event::TakeFullBackup { accept: false });
            }
        }
    }

    fn run(&mut self, fate: Fate, faults: Faults) -> Result<(), RunError> {
        if fate != Fate::Wiped {
            self.run_until_backed_up()?;
        }
        let copy = self.volume.clone();
        self.run_until_killed(faults);
        let before = Catalog::read(self.bucket.all());

        let shared = match fate {
            Fate::Kept => self.volume.last(),
            // Both histories have the same empty entry after the copy.
            Fate::RolledBack => copy.last().next(),
            Fate::Wiped => RaftIndex(0),
        };
        if fate != Fate::Kept {
            self.volume = copy;
        }
        self.run_until_backed_up()?;
        self.judge(&before, shared, faults)
    }

    /// Judges the backup of a member that has kept the entries of `before` up to `shared`.
    fn judge(&self, before: &Catalog, shared: RaftIndex, faults: Faults) -> Result<(), RunError> {
        ran(Check::RolledBackBackup);
        let after = Catalog::read(self.bucket.all());
        let mut lost = before.timelines.iter().filter(|(_, it)| it.continues_after(shared));
        if lost.clone().any(|(timeline, it)| after.timelines.get(timeline) != Some(it)) {
            return fail(Check::RolledBackBackup, "a timeline of another history is continued");
        }

        let is_evident = |it: &Contents| {
            !faults.publishes_early || it.segments.keys().any(|it| it.last > shared)
        };
        let problems = self.process.shipper.status().problems;
        let aspects = self.aspects();
        let is_right = match lost.find(|(_, it)| !it.full_backups.is_empty()) {
            Some((_, it)) if aspects.is_empty() && !is_evident(it) => {
                excuse(Allowance::UnreachedFullBackup);
                true
            }
            Some(_) => aspects == [Aspect::Conflict],
            None => aspects.is_empty(),
        };
        if !is_right {
            let what = format!("a member with {shared} entries of {before:?} reports {problems:?}");
            return fail(Check::RolledBackBackup, what);
        }
        Ok(())
    }
}

impl Backup {
    pub(in crate::cluster) fn check_rollbacks(&self) -> Result<(), RunError> {
        let mut rng = self.trial_rng();
        (0..TRIALS).try_for_each(|_| run_trial(&mut rng))
    }
}

fn run_trial(rng: &mut StdRng) -> Result<(), RunError> {
    let fate =
        [Fate::Kept, Fate::Wiped, Fate::RolledBack, Fate::RolledBack][rng.random_range(0..4)];
    let stalls = [0.0, 0.5, 1.0][rng.random_range(0..3)];
    let faults = Faults { stalls, publishes_early: rng.random_bool(0.4) };

    let mut trial = Trial::new(rng, Settings::default());
    trial.run(fate, faults).map_err(|failure| failure.at(format!("{fate:?} after {faults:?}")))
}
