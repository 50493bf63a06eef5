//! Runs the structural checks of the members' WAL, backend, window, key space, lessor and hub.
//!
//! A violation is reported at the end of the run. If it harms a client before that, the run fails
//! with the check that names the harm, as a mutant requires.

use backend::Backend;
use invariant::Checked;

use super::{World, damage::Damage};
use crate::{
    allowance::Allowance,
    cluster::member::Live,
    tally,
    verdict::{Check, RunError},
};

/// One member is checked after this many events. Nothing is drawn, so no run depends on it.
const EVENTS_PER_CHECK: usize = 1000;

#[derive(Default)]
pub(super) struct Structures {
    events: usize,
    first_failure: Option<RunError>,
}

impl World {
    /// Counts an event, and checks the next member if that is due.
    pub(super) fn sample_structures(&mut self) {
        self.structures.events += 1;
        let events = self.structures.events;
        if events.is_multiple_of(EVENTS_PER_CHECK) && self.structures.first_failure.is_none() {
            let member = self.slots.keys().nth(events / EVENTS_PER_CHECK % self.slots.len());
            self.structures.first_failure =
                member.and_then(|it| self.check_structures_of(*it).err());
        }
    }

    /// Reports the first violation so far, or else checks every member once more.
    pub(super) fn check_structures(&mut self) -> Result<(), RunError> {
        match self.structures.first_failure.take() {
            Some(failure) => Err(failure),
            None => self.slots.keys().try_for_each(|member| self.check_structures_of(*member)),
        }
    }

    fn check_structures_of(&self, member: u64) -> Result<(), RunError> {
        let slot = &self.slots[&member];
        let Some(live) = &slot.live else { return Ok(()) };

        tally::ran(Check::Structures);
        let checked = check_memory(live).and_then(|()| check_disk(live, slot.damage));
        checked.map_err(|violation| {
            let place = format!("member {member} at {} us", self.now_us);
            RunError::new(Check::Structures, violation).at(place)
        })
    }
}

fn check_memory(live: &Live) -> Checked {
    let env = &live.workers.env;
    env.watching.hub.check_invariants()?;
    env.shared.lessor.lock().check_invariants(&env.shared.store.attachments())
}

fn check_disk(live: &Live, damage: Option<Damage>) -> Checked {
    match live.workers.wal.wal().check_invariants() {
        Err(_) if damage == Some(Damage::Wal) => tally::excuse(Allowance::CorruptWalStructure),
        checked => checked?,
    }
    // Reading a corrupt row would tell the member about it, and so change the run.
    if damage == Some(Damage::Backend) {
        tally::excuse(Allowance::CorruptBackendUnchecked);
        return Ok(());
    }

    let env = &live.workers.env;
    env.backend.check_invariants()?;
    env.window.check_invariants(&*env.backend)?;
    env.shared.store.check_invariants(&env.window)
}
