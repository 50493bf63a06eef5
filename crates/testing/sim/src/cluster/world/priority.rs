//! `--leader-priority` in one seed of sixteen. Leadership must only move upwards, not in quick
//! succession, and must end up at the highest priority once the faults have stopped.

use std::collections::BTreeMap;

use super::{Priorities, World};
use crate::{
    allowance::Allowance,
    cluster::clocks::Wait,
    tally::ran,
    verdict::{Check, RunError, fail},
};

/// A leader watches its transferee for this long. After a longer jump of its clock, it starts over.
const SPACING: Wait =
    Wait { length_ms: 5_000, jump_ms_max: 500, allowance: Allowance::FastPriorityClock };

impl World {
    /// Gives the members priorities if the seed is one of those that have them.
    pub(super) fn draw_priorities(&mut self, seed: u64) {
        self.priorities =
            (seed % 16 == 5).then(|| Priorities { seed, yielded_us: BTreeMap::new() });
    }

    /// Returns -1, 0 or 1.
    pub(super) fn priority(&self, member: u64) -> i32 {
        let of = |it: &Priorities| (it.seed / 16 / 3_u64.pow(member as u32 % 4) + member) % 3;
        self.priorities.as_ref().map_or(0, |it| of(it) as i32 - 1)
    }

    /// Sets a member's priority and health, as the server does before each tick.
    pub(super) fn report_priority(&mut self, member: u64) {
        if self.priorities.is_none() {
            return;
        }
        let mut connected = self.running();
        connected.retain(|id| self.are_linked(member, *id));
        let priority = self.priority(member);
        let slot = self.slot(member);
        if let Some(live) = &mut slot.live {
            live.consensus.set_priority(priority);
            live.consensus.set_health(!slot.is_corrupt, |id| connected.contains(&id.0));
        }
    }

    /// Checks a leader's decision to transfer leadership.
    pub(super) fn check_yield(&mut self, from: u64, to: u64) -> Result<(), RunError> {
        self.count("leaders yield to a higher priority");
        let now_us = self.now_us;
        let last_us = self.priorities.as_mut().and_then(|it| it.yielded_us.insert(from, now_us));

        ran(Check::Priority);
        if self.priority(to) <= self.priority(from) {
            return fail(
                Check::Priority,
                format!("member {from} yields to {to}, which has no higher priority"),
            );
        }
        if let Some(last_us) = last_us
            && !self.history.clocks.has_waited(from, last_us / 1000..=now_us / 1000, SPACING)
        {
            return fail(Check::Priority, format!("member {from} yields again immediately"));
        }
        Ok(())
    }

    /// Returns whether no voter has a higher priority than the leader.
    pub(super) fn has_preferred_leader(&self) -> bool {
        if self.priorities.is_none() {
            return true;
        }
        let highest = self.voters().into_iter().map(|voter| self.priority(voter)).max();
        self.leader().map(|leader| self.priority(leader)) >= highest
    }
}
