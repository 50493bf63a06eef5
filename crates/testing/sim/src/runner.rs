//! Runs seeds on several threads, and adds up their reports.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    panic::catch_unwind,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use rand::{SeedableRng, rngs::StdRng};

use crate::{
    cluster::{Report, Swarm, run, run_automatic, run_degraded, run_pairs, run_procedure},
    coverage::{Coverage, FLOOR_SEEDS, SEEDS_MIN},
    tally::{self, Strike},
    verdict::{Check, RunError, fail},
};

#[derive(Clone, Copy, Debug)]
pub struct Seeds {
    pub from: u64,
    pub count: u64,
    /// The step between seeds. For example, every seventh seed from 1 has a backup.
    pub every: u64,
}

/// The runs of one seed, which are independent of each other.
#[derive(Clone, Copy, Debug)]
pub enum Part {
    Cluster,
    AutoMembership,
    Procedures,
    Degraded,
    Pairs,
}

impl Part {
    pub const ALL: &[Part] =
        &[Part::Cluster, Part::AutoMembership, Part::Procedures, Part::Degraded, Part::Pairs];

    /// Returns the part that is meant to catch the mutants of this check.
    pub fn of(check: Check) -> Part {
        match check {
            Check::Founding
            | Check::OneCluster
            | Check::QuorumServes
            | Check::OneHistory
            | Check::WritesKept
            | Check::Scaling
            | Check::Advice
            | Check::Converges => Part::AutoMembership,
            Check::QuorumKept
            | Check::NoVerdict
            | Check::CopyWaits
            | Check::ForksApart
            | Check::EmptyFounder
            | Check::SurvivorWaits
            | Check::ProcedureEnds => Part::Procedures,
            Check::CutOff | Check::SlowLeader => Part::Degraded,
            Check::Pairing => Part::Pairs,
            _ => Part::Cluster,
        }
    }
}

/// The results of many runs.
#[derive(Debug, Default)]
pub struct Sums {
    pub seeds: u64,
    /// The wall-clock time.
    pub took: Duration,
    pub total: Report,
    pub coverage: Coverage,
    /// The checks that have hardly run, or `None` if the seeds are no fair sample.
    pub below_floor: Option<Vec<Check>>,
    /// The faults that have hardly struck in a fair sample.
    pub rare_faults: Vec<Strike>,
    /// The failed seeds and their messages.
    pub failures: Vec<(u64, String)>,
}

impl Sums {
    fn add(&mut self, report: Report) {
        let total = &mut self.total;
        total.simulated_us += report.simulated_us;
        total.operations += report.operations;
        total.completed += report.completed;
        total.events += report.events;
        total.entries += report.entries;
        total.messages += report.messages;
        total.hashes += report.hashes;
        total.restores += report.restores;
        for (kind, count) in report.kinds {
            *total.kinds.entry(kind).or_default() += count;
        }
        for (kind, count) in report.faults {
            *total.faults.entry(kind).or_default() += count;
        }
    }

    pub fn has_passed(&self) -> bool {
        self.failures.is_empty()
            && self.below_floor.as_ref().is_none_or(Vec::is_empty)
            && self.rare_faults.is_empty()
    }

    fn describe_floor(&self) -> String {
        match self.below_floor.as_deref() {
            None => {
                format!("the floor is not applied: it needs {SEEDS_MIN} whole, consecutive seeds")
            }
            Some([]) => format!("every check ran in at least one of {FLOOR_SEEDS} seeds"),
            Some(rare) => {
                let rare: String = rare.iter().map(|check| format!("\n  {check}")).collect();
                format!("FAILED: these checks ran in fewer than one of {FLOOR_SEEDS} seeds:{rare}")
            }
        }
    }

    pub fn summary(&self) -> String {
        let total = &self.total;
        let hours = total.simulated_us as f64 / 3_600e6;
        let took = self.took.as_secs_f64();
        let mut lines = vec![
            format!(
                "{} seeds in {took:.0} s: {hours:.2} simulated hours ({:.3} per second), {} failed",
                self.seeds,
                hours / took,
                self.failures.len()
            ),
            format!(
                "checked {} operations ({} answered), {} watched events, {} hashes of stores, \
                 {} restores, {} committed entries, {} messages",
                total.operations,
                total.completed,
                total.events,
                total.hashes,
                total.restores,
                total.entries,
                total.messages
            ),
        ];

        let count = |counts: &BTreeMap<&str, u64>, lines: &mut Vec<String>| {
            lines.extend(counts.iter().map(|(kind, count)| format!("{count:>10} {kind}")));
        };
        lines.push("operations".to_owned());
        count(&total.kinds, &mut lines);
        lines.push("faults".to_owned());
        count(&total.faults, &mut lines);
        lines.push(self.coverage.summary());

        lines.push(self.describe_floor());
        for rare in &self.rare_faults {
            lines.push(format!("FAILED: {rare:?} struck in fewer than one of {SEEDS_MIN} seeds"));
        }
        if !self.failures.is_empty() {
            let seeds: Vec<String> =
                self.failures.iter().map(|(seed, _)| seed.to_string()).collect();
            lines.push(format!("failed: {}", seeds.join(", ")));
        }
        lines.join("\n")
    }
}

thread_local! {
    static LAST_PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Installs a hook that saves a panic's message instead of printing it, so that it can be reported
/// as the failure of its seed.
pub fn remember_panics() {
    std::panic::set_hook(Box::new(|info| LAST_PANIC.set(info.to_string())));
}

/// Runs one part of a seed. A panic, such as a violated invariant in a member, is a failure too.
pub fn run_one(part: Part, seed: u64) -> Result<Report, RunError> {
    let run = match part {
        Part::Cluster => run,
        Part::AutoMembership => run_automatic,
        Part::Procedures => run_procedure,
        Part::Degraded => run_degraded,
        Part::Pairs => run_pairs,
    };
    catch_unwind(|| run(seed)).unwrap_or_else(|_| {
        let what = LAST_PANIC.with_borrow(Clone::clone);
        fail(Check::Assertion, format!("a broken invariant stopped a member: {what}"))
    })
}

/// Describes the failure of a seed, followed by the parameters of its run.
pub fn describe(part: Part, seed: u64, failure: &RunError) -> String {
    match part {
        Part::AutoMembership => format!("seed {seed} (--only auto-membership): {failure}"),
        Part::Procedures => format!("seed {seed} (--only procedures): {failure}"),
        Part::Degraded => format!("seed {seed} (--only degraded): {failure}"),
        Part::Pairs => format!("seed {seed} (--only pairs): {failure}"),
        Part::Cluster => {
            format!("seed {seed}: {failure}\n{:?}", Swarm::draw(&mut StdRng::seed_from_u64(seed)))
        }
    }
}

/// Runs the seeds on `threads` threads, and calls `failed` for each failure as it occurs.
pub fn run_many(
    seeds: Seeds,
    parts: &[Part],
    threads: usize,
    failed: impl Fn(&str) + Sync,
) -> Sums {
    let began = Instant::now();
    let Seeds { from, count, every } = seeds;
    let next = AtomicU64::new(from);
    let end = from.saturating_add(count.saturating_mul(every));
    let sums = Mutex::new(Sums::default());

    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(every, Ordering::Relaxed);
                    if seed >= end {
                        return;
                    }
                    let run =
                        |part: &Part| run_one(*part, seed).map_err(|it| describe(*part, seed, &it));
                    let outcome: Result<Vec<Report>, String> = parts.iter().map(run).collect();

                    let mut sums = sums.lock().expect("no thread panics while holding the lock");
                    sums.seeds += 1;
                    sums.coverage.add_seed(&tally::take());
                    match outcome {
                        Ok(reports) => reports.into_iter().for_each(|report| sums.add(report)),
                        Err(what) => {
                            failed(&what);
                            sums.failures.push((seed, what));
                        }
                    }
                }
            });
        }
    });

    let mut sums = sums.into_inner().expect("no thread panics while holding the lock");
    sums.took = began.elapsed();
    sums.failures.sort();
    // A part or a step between seeds leaves out whole scenarios.
    let is_sample = every == 1 && parts.len() == Part::ALL.len();
    if is_sample {
        sums.below_floor = sums.coverage.below_floor();
        sums.rare_faults = sums.coverage.rare_faults();
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_that_hardly_strikes_fails_a_run_without_failed_seeds() {
        let sums = Sums { rare_faults: vec![Strike::Pause], ..Sums::default() };
        assert!(!sums.has_passed() && sums.summary().contains("FAILED: Pause"));
    }

    #[test]
    fn a_check_below_the_floor_fails_a_run_without_failed_seeds() {
        let sums = |below_floor| Sums { below_floor, ..Sums::default() };
        assert!(sums(None).has_passed() && sums(Some(vec![])).has_passed());

        let rare = sums(Some(vec![Check::Quota]));
        assert!(!rare.has_passed());
        assert!(rare.summary().ends_with(&Check::Quota.to_string()));
    }
}
