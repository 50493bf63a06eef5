//! A fork that only one side writes to.
//!
//! A clone runs at the address of its idle original, so it has the original's whole Raft log and
//! continues its timeline. Once the original has noticed, each must keep to a timeline of its own,
//! both must report a conflict, and a restore must ask.

use ::backup::{
    catalog::Catalog,
    plan::{PlanError, Selection, Target},
    shipper::{Aspect, Event},
};
use rand::RngExt;

use super::{
    Backup, EPOCH_MS,
    synthetic::{Faults, Trial},
};
use crate::{
    tally::ran,
    verdict::{Check, RunError, fail},
};

/// Both members tick this often, which is enough for several listings after the last change.
const ROUNDS: usize = 60;

/// Where an operator accepts the timeline. The other cluster then has to begin a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Accepted {
    Nowhere,
    AtClone,
    AtOriginal,
}

impl Trial<'_> {
    fn run_fork(&mut self, accepted: Accepted) -> Result<(), RunError> {
        self.run_until_backed_up()?;
        let copy = self.volume.clone();
        let shared = copy.timeline;

        self.switch();
        self.volume = copy;
        // A virtual machine that resumes from memory holds no election.
        match self.rng.random_bool(0.5) {
            true => self.start(Faults::default()),
            false => self.start_process(Faults::default()),
        }
        self.write(5);
        self.settle()?;
        if accepted == Accepted::AtClone {
            self.send(Event::TakeFullBackup { accept: true });
            self.settle()?;
        }

        self.switch();
        if accepted == Accepted::AtOriginal {
            self.send(Event::TakeFullBackup { accept: true });
        }

        ran(Check::ClonedBackup);
        for _ in 0..ROUNDS {
            self.tick();
            let begun = self.volume.timeline.filter(|it| Some(*it) != shared);
            self.switch();
            self.tick();
            if begun.is_some() && self.volume.timeline == begun {
                return fail(Check::ClonedBackup, "a clone takes over its original's new timeline");
            }
            self.switch();
        }
        self.judge_fork()
    }

    fn judge_fork(&mut self) -> Result<(), RunError> {
        let catalog = Catalog::read(self.bucket.all());
        let plan = catalog.select(&Selection::new(Target::Latest, EPOCH_MS + self.now_ms));
        if !matches!(plan, Err(PlanError::Ambiguous { .. })) {
            return fail(Check::ClonedBackup, format!("a restore does not ask: {plan:?}"));
        }

        for who in ["original", "clone"] {
            self.settle()?;
            let aspects = self.aspects();
            let is_head = self.volume.timeline.is_some_and(|it| catalog.heads().contains(&it));
            if aspects != [Aspect::Conflict] || !is_head {
                let what = format!("the {who} reports {aspects:?} with {:?}", catalog.markers);
                return fail(Check::ClonedBackup, what);
            }
            self.switch();
        }
        Ok(())
    }
}

impl Backup {
    pub(in crate::cluster) fn check_forks(&self) -> Result<(), RunError> {
        let mut rng = self.trial_rng();
        for accepted in [Accepted::Nowhere, Accepted::AtClone, Accepted::AtOriginal] {
            let result = Trial::of_two(&mut rng).run_fork(accepted);
            result
                .map_err(|failure| failure.at(format!("a fork that is accepted {accepted:?}")))?;
        }
        Ok(())
    }
}
