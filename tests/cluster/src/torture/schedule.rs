//! Draws the configuration and the schedule of a seed.
//!
//! Every step begins and ends with a cluster without faults, so any subset of the steps and their
//! actions is also a valid schedule. This makes a schedule easy to shrink.

use std::{fmt, str::FromStr};

use anyhow::{Context, Result};
use clap::ValueEnum;
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};

use crate::{
    age,
    chaos::fault::{self, Fault},
    ledger::name,
};

/// The number of steps that one seed draws.
const STEPS: usize = 12;

/// The features of the machine that some actions need.
#[derive(Clone, Copy, Debug)]
pub struct Facilities {
    /// Network namespaces, for faults of the network.
    pub namespaces: bool,
    /// FUSE, for losses of power and for full, slow and failing disks.
    pub fuse: bool,
    /// A real etcd, for mixed clusters, exports and swaps.
    pub etcd: bool,
    /// Memory cgroups, for memory limits.
    pub cgroups: bool,
}

impl Facilities {
    pub const ALL: Facilities =
        Facilities { namespaces: true, fuse: true, etcd: true, cgroups: true };
}

/// What the founding members of a cluster run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// All run oxetcd.
    Oxetcd,
    /// The first runs etcd, and the others oxetcd.
    Mixed,
    /// All run etcd.
    Etcd,
    /// All run oxetcd with `ETCD_REVERSIBLE_TO`.
    Reversible,
}

/// The cluster of a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    pub members: usize,
    /// Mutual TLS for peers and clients.
    pub tls: bool,
    /// Authentication by client certificate.
    pub auth: bool,
    /// `--wal-dir`.
    pub wal_dir: bool,
    /// A continuous backup to a directory.
    pub backup: bool,
    /// `--self-heal`.
    pub self_heal: bool,
    /// `--replace-slow-leader`.
    pub replace_slow_leader: bool,
    /// What the members run at first.
    pub origin: Origin,
    /// Whether the network can fail.
    pub wired: bool,
    /// Whether the members are far apart, which needs such a network.
    pub distant: bool,
    /// Whether the disks can lose power and fail.
    pub volatile: bool,
    /// Whether the Raft log is so short that a member which was down needs a snapshot.
    pub short_log: bool,
    /// The revisions that periodic compaction keeps; 0 for none.
    pub keep: i64,
    /// The memory limit of each oxetcd member, in MiB.
    pub memory_mib: Option<u64>,
    /// Whether oxetcd has the smallest memory budget, and a client slowly reads large responses.
    pub paging: bool,
    /// The versions that the store has before the load starts.
    pub old_versions: usize,
}

/// A procedure or a check that the chaos test does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Drill {
    /// Compacts all history.
    Compact,
    /// Runs the doctor, and checks its verdict.
    Doctor,
    /// If the backup is reported as healthy, restores it on a spare machine.
    TestRestore,
    /// Restores a revision and a time at which no fault was active on the spare machine.
    RestorePoints,
    /// Flips a bit in a member's backend, and repairs the member.
    CorruptBackend,
    /// Flips a bit in a member's WAL, and repairs the member.
    CorruptWal,
    /// Exports data directories, and starts etcd on them.
    Export,
    /// Starts oxetcd on the data directories of etcd.
    Takeover,
    /// Kills all members under load, and recovers from all their data directories.
    Recover,
    /// Recovers from one member that lacks the latest writes.
    RecoverBehind,
    /// Recovers on two survivors at once.
    RecoverTwice,
    /// Deletes all data, and restores the cluster from the backup.
    Restore,
    /// Does the same after the members have run with empty data directories.
    RestoreAfterEmptyStart,
    /// Sends membership changes and other administrative requests at the same time.
    ConcurrentChanges,
    /// Crashes members right after each of three membership changes is acknowledged.
    CrashAfterChanges,
    /// Crashes members right after a put is acknowledged.
    CrashAfterWrite,
    /// Pauses the leader for most of the time, but never for an election timeout.
    SlowLeader,
    /// Grows or shrinks the store, and crashes members while they convert it to other pages.
    ConvertPages,
    /// Swaps members between etcd and oxetcd at random moments.
    Swap,
    /// Swaps a member while it renews the etcd database.
    SwapInRenewal,
    /// Swaps a member while it installs a snapshot from the leader.
    SwapAfterSnapshot,
    /// Swaps a member that has just joined.
    SwapJoiner,
    /// Swaps all members after a learner was added, updated and promoted.
    SwapAfterChanges,
    /// Swaps a member whose backend has a corrupt row, and back.
    SwapCorrupt,
    /// Swaps a member whose disk was full.
    SwapAfterFullDisk,
    /// Finalizes the migration, and then exports the data directories.
    Finalize,
}

/// The drills that need a reversible cluster, in the proportions in which they are drawn.
pub(super) const SWAPS: &[Drill] = &[
    Drill::Swap,
    Drill::Swap,
    Drill::Swap,
    Drill::Swap,
    Drill::Swap,
    Drill::SwapInRenewal,
    Drill::SwapInRenewal,
    Drill::SwapAfterSnapshot,
    Drill::SwapJoiner,
    Drill::SwapAfterChanges,
    Drill::SwapCorrupt,
    Drill::SwapAfterFullDisk,
    Drill::Finalize,
];

/// One part of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A fault of the chaos test. Process, disk and network faults last until the end of the step.
    Fault(Fault),
    Drill(Drill),
}

/// Actions that overlap, written as `ACTION+ACTION:SEED`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The actions, in the order in which they begin.
    pub actions: Vec<Action>,
    /// Decides victims, durations and variants, independently of the other steps.
    pub seed: u16,
}

/// Draws the configuration and the schedule of a seed. What the machine lacks is left out.
pub fn draw(seed: u64, has: Facilities) -> (Config, Vec<Step>) {
    let rng = &mut SmallRng::seed_from_u64(seed);
    let members = *[1, 3, 3, 3, 3, 5, 5].choose(rng).expect("there are sizes");
    let tls = rng.random();
    let config = Config {
        members,
        tls,
        auth: rng.random_bool(0.6) && tls,
        wal_dir: rng.random_bool(0.4),
        backup: rng.random_bool(0.7),
        self_heal: rng.random(),
        replace_slow_leader: matches!(seed % 5, 0 | 1 | 4),
        origin: if rng.random_bool(0.25) && has.etcd { Origin::Mixed } else { Origin::Oxetcd },
        wired: rng.random_bool(0.7) && has.namespaces,
        distant: false,
        volatile: rng.random_bool(0.5) && has.fuse,
        short_log: rng.random_bool(0.6),
        keep: *[0, 100, 500].choose(rng).expect("there are choices"),
        memory_mib: [128, 128, 256].get(rng.random_range(0..6)).copied().filter(|_| has.cgroups),
        paging: false,
        old_versions: age::draw(seed),
    };
    // Slow readers are to meet compactions. A random choice here would change every schedule.
    let config = Config { paging: config.keep > 0 && seed.is_multiple_of(2), ..config };
    let config = Config { distant: config.wired && matches!(seed % 8, 1 | 2), ..config };

    let mut steps: Vec<Step> = (0..STEPS).map(|_| step(&config, has, rng)).collect();
    if config.backup {
        steps[rng.random_range(0..STEPS)].actions.push(Action::Drill(Drill::RestorePoints));
    }
    if config.replace_slow_leader && members > 1 {
        // The first comes before other faults can make the followers hold back.
        for at in [0, rng.random_range(2..STEPS)] {
            let actions = vec![Action::Drill(Drill::SlowLeader)];
            steps.insert(at, Step { actions, seed: rng.random() });
        }
    }
    (config, steps)
}

/// Draws a small reversible cluster, and a schedule that consists mostly of swaps.
pub fn draw_swaps(seed: u64, has: Facilities) -> (Config, Vec<Step>) {
    let rng = &mut SmallRng::seed_from_u64(!seed);
    let config = Config {
        members: if rng.random_bool(0.3) { 1 } else { 3 },
        origin: if rng.random_bool(0.6) { Origin::Etcd } else { Origin::Reversible },
        volatile: rng.random_bool(0.85) && has.fuse,
        short_log: rng.random_bool(0.8),
        // A small database is renewed often.
        keep: 100,
        paging: false,
        old_versions: 0,
        ..draw(seed, has).0
    };
    let steps = (0..STEPS).map(|_| {
        let mut step = step(&config, has, rng);
        if rng.random_bool(0.75) {
            // Maintenance and faults of the network overlap with the swaps.
            step.actions.retain(|action| match action {
                Action::Fault(it) => *it == Fault::Defragment || fault::NETWORK.contains(it),
                Action::Drill(it) => *it == Drill::Compact,
            });
            step.actions.push(Action::Drill(*SWAPS.choose(rng).expect("there are drills")));
        }
        step
    });
    (config, steps.collect())
}

/// Draws a cluster that can get large pages, and a short schedule in which every fourth step begins
/// with a conversion.
pub fn draw_conversions(seed: u64, has: Facilities) -> (Config, Vec<Step>) {
    let rng = &mut SmallRng::seed_from_u64(!seed);
    let config = Config { volatile: has.fuse, memory_mib: None, ..draw(seed, has).0 };
    let mut steps: Vec<Step> = (0..STEPS / 2).map(|_| step(&config, has, rng)).collect();
    for step in steps.iter_mut().step_by(4) {
        step.actions.insert(0, Action::Drill(Drill::ConvertPages));
    }
    (config, steps)
}

fn step(config: &Config, has: Facilities, rng: &mut SmallRng) -> Step {
    let several = config.members > 1;
    let fault =
        |faults, rng: &mut SmallRng| Action::Fault(fault::draw(faults, config.members, rng));
    let drills = [
        (Drill::CorruptBackend, several),
        (Drill::CorruptWal, several),
        (Drill::Export, has.etcd),
        (Drill::Takeover, config.origin != Origin::Oxetcd),
        (Drill::Recover, several),
        (Drill::RecoverBehind, several),
        (Drill::RecoverTwice, several),
        (Drill::Restore, config.backup),
        (Drill::RestoreAfterEmptyStart, config.backup),
        (Drill::ConcurrentChanges, true),
        (Drill::ConcurrentChanges, true),
        (Drill::CrashAfterChanges, true),
        (Drill::CrashAfterWrite, true),
        (Drill::ConvertPages, config.memory_mib.is_none()),
        (*SWAPS.choose(rng).expect("there are drills"), has.etcd),
    ];
    let drills: Vec<Drill> = drills.iter().filter(|(_, fits)| *fits).map(|(it, _)| *it).collect();
    let mut actions = Vec::new();
    actions.extend(rng.random_bool(0.3).then_some(Action::Drill(Drill::Compact)));
    actions.extend(rng.random_bool(0.3).then_some(Action::Fault(Fault::Defragment)));
    if let Some(&drill) = drills.choose(rng).filter(|_| rng.random_bool(0.45)) {
        actions.push(Action::Drill(drill));
    } else {
        if config.wired && rng.random_bool(0.4) {
            actions.push(fault(fault::NETWORK, rng));
        }
        actions.push(match rng.random_range(0..100) {
            0..25 if several => fault(fault::OPERATOR, rng),
            0..25 => Action::Fault(Fault::Grow),
            25..75 if config.volatile => fault(fault::VOLATILE, rng),
            _ => fault(fault::PROCESS, rng),
        });
    }
    actions.extend(rng.random_bool(0.4).then_some(Action::Drill(Drill::Doctor)));
    let restores = config.backup && rng.random_bool(0.25);
    actions.extend(restores.then_some(Action::Drill(Drill::TestRestore)));
    Step { actions, seed: rng.random() }
}

/// Returns a schedule in the form that `--steps` takes.
pub fn text(steps: &[Step]) -> String {
    steps.iter().map(Step::to_string).collect::<Vec<_>>().join(",")
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Fault(fault) => f.pad(&name(fault)),
            Action::Drill(drill) => f.pad(&name(drill)),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.actions.iter().map(Action::to_string).collect();
        write!(f, "{}:{}", names.join("+"), self.seed)
    }
}

impl FromStr for Step {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Step> {
        let (names, seed) = text.split_once(':').unwrap_or((text, "0"));
        let action = |name: &str| {
            let fault = Fault::from_str(name, false).map(Action::Fault);
            let action = fault.or_else(|_| Drill::from_str(name, false).map(Action::Drill));
            action.ok().with_context(|| format!("unknown action {name:?}"))
        };
        let seed = seed.parse().with_context(|| format!("invalid seed {seed:?} of a step"))?;
        Ok(Step { actions: names.split('+').map(action).collect::<Result<_>>()?, seed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Facilities = Facilities::ALL;

    fn drawn(has: Facilities) -> Vec<Action> {
        (0..300).flat_map(|seed| draw(seed, has).1).flat_map(|step| step.actions).collect()
    }

    #[test]
    fn a_printed_schedule_is_read_back_unchanged() {
        for seed in 0..100 {
            let (_, steps) = draw(seed, ALL);
            let read: Result<Vec<Step>> = text(&steps).split(',').map(str::parse).collect();
            assert_eq!(read.unwrap(), steps);
        }
        assert!("kill+dance:1".parse::<Step>().is_err() && "kill:x".parse::<Step>().is_err());
    }

    #[test]
    fn seeds_reach_every_drill_and_leave_out_what_the_machine_lacks() {
        let all = drawn(ALL);
        assert!(Drill::value_variants().iter().all(|drill| all.contains(&Action::Drill(*drill))));
        let none = Facilities { namespaces: false, fuse: false, etcd: false, cgroups: false };
        let limits = |has| (0..300).filter_map(|seed| draw(seed, has).0.memory_mib).min();
        assert_eq!([limits(ALL), limits(none)], [Some(128), None]);
        let few = drawn(none);
        for fault in [fault::NETWORK, fault::VOLATILE].concat().into_iter().map(Action::Fault) {
            assert!(all.contains(&fault) && !few.contains(&fault), "{fault}");
        }
        assert!(!few.contains(&Action::Drill(Drill::Export)));
    }
}
