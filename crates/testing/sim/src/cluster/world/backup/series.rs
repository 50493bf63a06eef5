//! Series of restores after a run, between which each restored cluster serves writes.
//!
//! The operator restores from a backup, or falls back to any snapshot with any flags, including the
//! start revision of the last command. The only advice that is followed is that about a start ahead
//! of the clock. A recovery determines its start as a restore from the last cluster's backup does.

use ::backup::{
    catalog::Catalog,
    names::{FullBackup, Timeline},
    revisions::{self, Choice, Earlier, Warning},
};
use api::ids::{RaftIndex, Term};
use rand::{RngExt, rngs::StdRng};

use super::Backup;
use crate::{
    cluster::CLUSTER,
    tally::ran,
    verdict::{Check, RunError, fail},
};

const SERIES: usize = 16;
const RESTORES: usize = 6;
/// A series begins this long after the run, whose date precedes the revisions' clock.
const LATER_MS: u64 = 20 * 365 * 86_400_000;
const DAY_MS: u64 = 86_400_000;
/// The bump that Kubernetes recommends.
const USUAL_BUMP: i64 = 1_000_000_000;

struct Series<'a> {
    rng: &'a mut StdRng,
    original: &'a Catalog,
    now_ms: u64,
    /// The highest revision that any cluster has served.
    served: i64,
    /// The start revision of the last cluster.
    start: i64,
    /// A revision of each cluster, at which it has a snapshot and a full backup.
    saved: Vec<i64>,
    /// The record of the last restore from a backup.
    record: Option<Earlier>,
    /// Whether no snapshot has been restored since.
    is_record_current: bool,
    /// The highest bump that a warning has asked for.
    advised: i64,
}

impl Series<'_> {
    /// Restores from the original backup or the last cluster's. The clock is right, unless the
    /// restore finds the record of the last cluster.
    fn restore_backup(&mut self) -> Result<(), RunError> {
        let mut source = self.original.clone();
        if self.rng.random_bool(0.5) {
            let revision = self.saved[self.saved.len() - 1];
            let time_ms = self.now_ms;
            let full_backup = FullBackup { index: RaftIndex(1), term: Term(1), revision, time_ms };
            let timeline = Timeline { start_ms: time_ms, cluster: CLUSTER };
            source.timelines.entry(timeline).or_default().full_backups.insert(full_backup, 0);
        }
        let record = self.record.filter(|_| self.rng.random_bool(0.5));
        let knows_last = record.is_some() && self.is_record_current;
        let behind_ms = if knows_last && self.rng.random_bool(0.3) { DAY_MS } else { 0 };
        let time_ms = self.now_ms - behind_ms;
        let bump = if knows_last { 0 } else { self.advised };
        let start = revisions::start(&source, record, time_ms) + bump;
        ran(Check::Revisions);
        if start <= self.served || start >= revisions::ROUNDED {
            let served = self.served;
            let what = format!("a restore starts at revision {start} after {served} was served");
            return fail(Check::Revisions, what);
        }
        self.record = Some(Earlier { revision: start, time_ms });
        self.is_record_current = true;
        self.serve(start, Warning::about(start, Choice::Clock, time_ms));
        Ok(())
    }

    fn restore_snapshot(&mut self) -> Result<(), RunError> {
        let saved = self.saved[self.rng.random_range(0..self.saved.len())];
        let near_clock =
            revisions::of_clock(self.now_ms) + self.rng.random_range(-20..5) * USUAL_BUMP;
        let (choice, start) = match self.rng.random_range(0..5) {
            _ if self.advised > 0 => (Choice::Given, self.served + 1),
            0 => (Choice::Bumped, saved),
            1 => (Choice::Bumped, saved + USUAL_BUMP),
            2 if self.start > saved => (Choice::Given, self.start),
            3 if near_clock > saved => (Choice::Given, near_clock),
            _ => (Choice::Clock, revisions::above(saved, None, self.now_ms)),
        };
        let warning = Warning::about(start, choice, self.now_ms);
        let is_announced = matches!(warning, Some(Warning::Behind { .. } | Warning::Shared));
        ran(Check::SilentFall);
        if start < self.served && !is_announced {
            let what = format!("the revision falls from {} to {start}", self.served);
            return fail(Check::SilentFall, format!("{what}, by {choice:?} and with {warning:?}"));
        }
        self.is_record_current = false;
        self.serve(start, warning);
        Ok(())
    }

    /// Runs a restored cluster at up to the rate of the revisions' clock.
    fn serve(&mut self, start: i64, warning: Option<Warning>) {
        if let Some(Warning::Ahead { bump }) = warning {
            self.advised = self.advised.max(bump);
        }
        let elapsed_ms = self.rng.random_range(2_000..3_600_000);
        let last = start + self.rng.random_range(0..elapsed_ms * 100) as i64;
        self.now_ms += elapsed_ms;
        self.start = start;
        self.served = self.served.max(last);
        self.saved.push(self.rng.random_range(start..=last));
    }
}

impl Backup {
    /// Checks that a restore from a backup starts above every served revision, and that one from a
    /// snapshot does so too, or warns.
    pub(in crate::cluster) fn check_revisions(
        &self,
        original: &Catalog,
        served: i64,
        now_ms: u64,
    ) -> Result<(), RunError> {
        let mut rng = self.trial_rng();
        for _ in 0..SERIES {
            let mut series = Series {
                rng: &mut rng,
                original,
                now_ms: now_ms + LATER_MS,
                served,
                start: 1,
                saved: vec![served],
                record: None,
                is_record_current: false,
                advised: 0,
            };
            for _ in 0..RESTORES {
                match series.rng.random_bool(0.5) {
                    true => series.restore_backup()?,
                    false => series.restore_snapshot()?,
                }
            }
        }
        Ok(())
    }
}
