//! Faults that last for a while: outages with restarts, denied permissions, and wrong clocks.

use rand::RngExt;

use super::{EPOCH_MS, Event, World};
use crate::{
    cluster::bucket::Denied,
    tally::{Strike, struck},
    verdict::RunError,
};

pub(super) const YEAR_MS: i64 = 365 * 24 * 3_600_000;

#[derive(Clone, Copy)]
pub(in crate::cluster) enum Incident {
    /// The storage loses an object.
    Loss,
    /// The next lasting fault begins.
    Fault,
    /// The current fault ends.
    Over,
    /// A member restarts during an outage.
    Restart,
    /// The second cluster with the same ID takes its turn.
    Twin,
}

impl World {
    pub(in crate::cluster) fn plan_incidents(&mut self) {
        let Some(backup) = &mut self.backup else { return };
        let loss = backup.fault_rates.loses_ms.map(|mean_ms| (mean_ms * 1000, Incident::Loss));
        let fault = (backup.rng.random_range(0..8_000_000), Incident::Fault);
        let fault = backup.rng.random_bool(0.6).then_some(fault);
        let twin = backup.twin.as_ref().map(|twin| (twin.start_us, Incident::Twin));
        for (delay_us, incident) in [loss, fault, twin].into_iter().flatten() {
            self.after(delay_us, Event::Backup(incident));
        }
    }

    pub(in crate::cluster) fn incident(&mut self, incident: Incident) -> Result<(), RunError> {
        let faulty = self.faulty;
        let leader = self.leader();
        let running = self.running();
        let Some(backup) = self.backup.as_mut().filter(|_| faulty) else { return Ok(()) };
        let rng = &mut backup.rng;
        let any = running.get(rng.random_range(0..running.len().max(1))).copied();
        let victim = leader.filter(|_| rng.random_bool(0.7)).or(any);
        let pause_us = rng.random_range(500_000..10_000_000);
        match incident {
            Incident::Loss => {
                let mean_ms = backup.fault_rates.loses_ms.unwrap_or(1);
                let delay_us = rng.random_range(mean_ms * 100..mean_ms * 2000);
                if backup.bucket.lose(rng) {
                    self.count("objects lost by the bucket");
                }
                self.after(delay_us, Event::Backup(Incident::Loss));
            }
            Incident::Fault => {
                match (rng.random_range(0..4), victim) {
                    (0, _) => {
                        backup.bucket.denied = Some(Denied::Everything);
                        self.count("outages of the bucket");
                        self.after(pause_us / 3, Event::Backup(Incident::Restart));
                        self.after(pause_us / 2, Event::Backup(Incident::Restart));
                    }
                    (1, _) => {
                        backup.bucket.denied = Some(Denied::Reads);
                        self.count("times that the bucket denies reads");
                    }
                    (2, Some(member)) => {
                        let by_ms = if rng.random_bool(0.7) { YEAR_MS } else { -YEAR_MS };
                        backup.wrong_clock = Some((member, by_ms));
                        self.count("clocks that jump by a year");
                    }
                    _ => {
                        backup.bucket.denied = Some(Denied::Deletes);
                        self.count("times that the bucket denies deletions");
                    }
                }
                self.after(pause_us, Event::Backup(Incident::Over));
            }
            Incident::Over => {
                backup.bucket.denied = None;
                backup.wrong_clock = None;
                self.after(pause_us, Event::Backup(Incident::Fault));
            }
            Incident::Restart => {
                if let Some(member) = victim {
                    self.count("restarts during an outage of the bucket");
                    self.crash(member, false)?;
                }
            }
            Incident::Twin => self.twin_acts()?,
        }
        Ok(())
    }

    /// A member's wall clock, in Unix milliseconds.
    pub(in crate::cluster) fn wall_ms(&self, member: u64) -> u64 {
        let wrong = self.backup.as_ref().and_then(|backup| backup.wrong_clock);
        let wrong = wrong.filter(|(victim, _)| *victim == member && self.faulty);
        if wrong.is_some() {
            struck(Strike::WrongDate);
        }
        (EPOCH_MS + self.now_us / 1000).saturating_add_signed(wrong.map_or(0, |(_, by_ms)| by_ms))
    }
}
