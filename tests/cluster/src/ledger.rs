//! Records what a test has done to its cluster and when, and what that has excused.
//!
//! A check lets a deviation pass only by naming an [`Allowance`]. Most of those need a [`Cause`]
//! that the test itself has brought about.

mod allowance;
pub(crate) mod calm;
mod claim;
pub(crate) mod errors;

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

pub use self::{
    allowance::{Allowance, Ground},
    claim::{Claim, name},
};

/// How long a member may take to report an error whose cause has ended.
const AFTERMATH: Duration = Duration::from_secs(5);

/// Something that the test does to a slot for a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    FullDisk,
    FailingDisk,
    /// Syncs are delayed, or the disk is frozen.
    SlowDisk,
    /// A bit in its files is flipped, and it has not been repaired yet.
    Corruption,
    /// Its cluster is being recovered, and not all members have rejoined yet.
    Recovery,
    /// The same, with `etcdutl recover` on two members at once.
    DoubleRecovery,
    /// Its process has `--initial-cluster-state=existing`.
    Joining,
    /// Its removal has been requested, with or without a response.
    Removal,
    /// Its process is etcd.
    Etcd,
    /// Its process runs under a tracer that sends it SIGKILL.
    Tracer,
    /// It has no member, or one that has never been started.
    Vacant,
    /// Its process is stopped, killed or paused.
    Down,
    /// A network fault is active. It is recorded for slot 0, whichever links it affects.
    Network,
    /// Its process is started, or is asked to transfer the leadership, to take part in concurrent
    /// membership changes, or to defragment if it is etcd. Such a period has no length.
    Operation,
}

struct Period {
    cause: Cause,
    slot: usize,
    start: SystemTime,
    end: Option<SystemTime>,
}

/// How often each claim was checked, and each allowance was used.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    pub checks: BTreeMap<Claim, usize>,
    pub excuses: BTreeMap<Allowance, usize>,
    /// What power losses and slow clients have found to strike.
    pub notes: BTreeMap<&'static str, usize>,
    /// The longest time from the end of a fault until a request was sent that it excused.
    pub longest_recovery: Duration,
}

#[derive(Default)]
struct Entries {
    periods: Vec<Period>,
    bound: Option<calm::Bound>,
    counts: Counts,
    violations: Vec<(Claim, String)>,
}

/// The record of one cluster. Its clones share their entries.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<Entries>>);

impl Ledger {
    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn begin(&self, cause: Cause, slot: usize) {
        self.entries().periods.push(Period { cause, slot, start: SystemTime::now(), end: None });
    }

    /// Ends those of the causes that are active in a slot.
    pub(crate) fn end(&self, causes: &[Cause], slot: usize) {
        for period in &mut self.entries().periods {
            if period.slot == slot && causes.contains(&period.cause) {
                period.end.get_or_insert_with(SystemTime::now);
            }
        }
    }

    /// Records an operation on a slot, from which the cluster then has to recover.
    pub(crate) fn disturb(&self, slot: usize) {
        self.begin(Cause::Operation, slot);
        self.end(&[Cause::Operation], slot);
    }

    pub(crate) fn is_active(&self, cause: Cause, slot: usize) -> bool {
        let is_open = |it: &Period| it.cause == cause && it.slot == slot && it.end.is_none();
        self.entries().periods.iter().any(is_open)
    }

    /// Returns whether any slot has ever had this cause.
    pub(crate) fn has_happened(&self, cause: Cause) -> bool {
        self.entries().periods.iter().any(|period| period.cause == cause)
    }

    /// Returns whether a cause can have affected a slot at some moment of `time`.
    pub(crate) fn affects(&self, cause: Cause, slot: usize, time: &Range<SystemTime>) -> bool {
        self.entries().periods.iter().any(|period| {
            let lasts = period.end.is_none_or(|end| time.start <= end + AFTERMATH);
            period.cause == cause && period.slot == slot && period.start <= time.end && lasts
        })
    }

    pub(crate) fn checked(&self, claim: Claim, times: usize) {
        *self.entries().counts.checks.entry(claim).or_default() += times;
    }

    pub(crate) fn note(&self, what: &'static str) {
        *self.entries().counts.notes.entry(what).or_default() += 1;
    }

    pub(crate) fn excuse(&self, allowance: Allowance) {
        self.excuse_many(allowance, 1);
    }

    pub(crate) fn excuse_many(&self, allowance: Allowance, times: usize) {
        *self.entries().counts.excuses.entry(allowance).or_default() += times;
    }

    /// Records a deviation that nothing excuses. It fails the chaos test and the torture test.
    pub(crate) fn violate(&self, claim: Claim, what: String) {
        self.entries().violations.push((claim, what));
    }

    /// Fails if a claim has been violated, and lists the first violations.
    pub fn ensure_clean(&self) -> anyhow::Result<()> {
        let entries = self.entries();
        let Some((claim, _)) = entries.violations.first() else { return Ok(()) };
        let first: Vec<&str> = entries.violations.iter().take(10).map(|it| &it.1[..]).collect();
        Err(anyhow::anyhow!(first.join("\n")).context(*claim))
    }

    pub fn counts(&self) -> Counts {
        self.entries().counts.clone()
    }
}
