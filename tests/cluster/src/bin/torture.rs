//! Runs the model-based torture test: `cargo xtask torture --seed 1` (`docs/internals/torture.md`).
//!
//! Exits with 1 if a check fails, or if the run has tested nothing.

#![forbid(unsafe_code)]

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use cluster::{
    binary::{Binary, Kind, reference_path},
    cgroup::Cgroup,
    ledger::Claim,
    network::Network,
    torture::{
        Failure, Scenario,
        floor::Floor,
        schedule::{self, Config, Facilities, Step},
        shortcuts::{self, Switch},
        shrink::shrink,
        tally::Tally,
    },
    volatile::Volatile,
};

/// Tests a binary against a model, under seeded faults, repairs and restores.
#[derive(Parser)]
struct Arguments {
    /// Decides the configuration and the schedule.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Continues with the following seeds, and begins no step after this many minutes.
    #[arg(long, value_parser = minutes)]
    minutes: Option<Duration>,
    /// Runs these steps instead of the seed's own, such as
    /// `isolate+kill-leader+doctor:7,restore:1`.
    #[arg(long, value_delimiter = ',', conflicts_with = "minutes")]
    steps: Vec<Step>,
    /// Draws reversible clusters and mostly swaps, and continues with the following seeds until
    /// this many members have been swapped. With `--steps`, it only selects the seed's reversible
    /// cluster.
    #[arg(long)]
    swaps: Option<usize>,
    /// Draws disks that can lose power and no memory limit, and converts the backends of every seed
    /// to large pages and back. With `--steps`, it only selects that cluster.
    #[arg(long, conflicts_with = "swaps")]
    conversions: bool,
    /// Starts from a store with this many old versions, instead of those that the seed draws.
    #[arg(long)]
    old_versions: Option<usize>,
    /// The binary under test.
    #[arg(long, default_value = "oxetcd")]
    binary: String,
    /// A real etcd, from 3.5 to 3.7. The default is `OXETCD_REFERENCE_ETCD`.
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Fails if the machine lacks network namespaces, FUSE, memory cgroups or etcd. A run of
    /// ordinary seeds with `--minutes` must also check every claim, and ends with the drills of
    /// those that it has hardly checked. With `--steps`, each of their actions must strike.
    #[arg(long)]
    strict: bool,
    /// Fails unless each of these claims was checked.
    #[arg(long, value_delimiter = ',', default_value = "history,doctor")]
    require: Vec<Claim>,
    /// Sets these shortcuts on all members, such as `stand-in=always,inline=never`. The seed draws
    /// the others. Fails if one that is `always` or `random` was never used.
    #[arg(long, value_delimiter = ',')]
    shortcuts: Vec<Switch>,
    /// After a failure, looks for a shorter schedule for this many minutes; 0 disables that.
    #[arg(long, value_parser = minutes, default_value = "10")]
    shrink_minutes: Duration,
    /// Requests per second.
    #[arg(long, default_value_t = 25, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// The directory for logs and data. Those of a seed are deleted when it has passed.
    #[arg(long, default_value = "target/torture")]
    out: PathBuf,
    /// Only prints the configuration and the schedule.
    #[arg(long)]
    dry_run: bool,
}

fn minutes(text: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse::<f64>()? * 60.0)?)
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let oxetcd = Binary::named(&arguments.binary)?;
    ensure!(oxetcd.kind == Kind::Oxetcd, "{} is not oxetcd", arguments.binary);
    let machine = Machine::examine(&arguments, &oxetcd)?;
    let mut runner = Runner { arguments: &arguments, oxetcd, machine, tally: Tally::default() };
    if arguments.dry_run {
        runner.draw(arguments.seed, &arguments.steps);
        return Ok(ExitCode::SUCCESS);
    }

    let is_ordinary = arguments.swaps.is_none() && !arguments.conversions;
    let mut floor = arguments.minutes.filter(|_| arguments.strict && is_ordinary).map(Floor::of);
    if !runner.run_all(floor.as_mut())? {
        return Ok(ExitCode::FAILURE);
    }

    let Runner { tally, machine, .. } = runner;
    print!("{tally}{}", machine.untested);
    let mut missing = tally.missing(&arguments.require);
    if arguments.strict {
        missing.extend(tally.missed(&arguments.steps));
    }
    missing.extend(floor.iter().flat_map(|floor| floor.shortfalls(&tally)));
    let unused =
        arguments.shortcuts.iter().filter(|it| it.is_on() && tally.shortcuts[it.name] == 0);
    missing.extend(unused.map(|it| format!("the shortcut {} was never used", it.name)));
    ensure!(missing.is_empty(), "result: FAILED, because {}", missing.join(", and "));
    println!("result: PASSED");
    Ok(ExitCode::SUCCESS)
}

/// What this machine can test.
struct Machine {
    facilities: Facilities,
    etcd: Option<Binary>,
    can_replace_leader: bool,
    /// A line for each facility that it lacks.
    untested: String,
}

impl Machine {
    fn examine(arguments: &Arguments, oxetcd: &Binary) -> Result<Machine> {
        let etcd = arguments.etcd.clone().map_or_else(reference_path, Ok);
        let mut untested = Vec::new();
        let mut has = |what: &str, obstacle: Option<String>| {
            untested.extend(obstacle.iter().map(|why| format!("NOT TESTED: {what}: {why}\n")));
            obstacle.is_none()
        };
        let facilities = Facilities {
            namespaces: has("network faults, and etcd on copies", Network::wired_is_impossible()),
            fuse: has("power loss and disk faults", Volatile::is_impossible()),
            cgroups: has(
                "memory limits",
                Cgroup::with_memory(1 << 30).err().map(|error| format!("{error:#}")),
            ),
            etcd: has("exports and swaps", etcd.as_ref().err().map(|error| format!("{error:#}"))),
        };
        let flag = "--replace-slow-leader";
        let obstacle = (!oxetcd.has_flag(flag)?).then(|| "the binary lacks this flag".to_owned());
        let can_replace_leader = has(flag, obstacle);

        let untested = untested.concat();
        let etcd = etcd.ok().as_deref().map(Binary::reference_at).transpose()?;
        ensure!(untested.is_empty() || !arguments.strict, "--strict was given, but:\n{untested}");
        ensure!(
            etcd.is_some() || arguments.swaps.is_none(),
            "--swaps needs etcd, but:\n{untested}"
        );
        print!("{untested}");
        if let Some(etcd) = &etcd {
            println!("reference: {} at {}", etcd.describe(), etcd.path.display());
        }

        Ok(Machine { facilities, etcd, can_replace_leader, untested })
    }
}

struct Runner<'a> {
    arguments: &'a Arguments,
    oxetcd: Binary,
    machine: Machine,
    tally: Tally,
}

impl Runner<'_> {
    /// Runs the requested seeds, and then what the floor needs. Returns whether all have passed.
    fn run_all(&mut self, floor: Option<&mut Floor>) -> Result<bool> {
        let Arguments { minutes, steps, swaps, .. } = self.arguments;
        let deadline = minutes.map(|minutes| Instant::now() + minutes);
        let mut seed = self.arguments.seed;
        loop {
            if !self.run(seed, steps, deadline)? {
                return Ok(false);
            }
            let is_late = deadline.map(|deadline| Instant::now() > deadline);
            let has_enough = swaps.map(|goal| self.tally.checks(Claim::Swap) >= goal);
            if !steps.is_empty() || is_late == Some(true) || has_enough.unwrap_or(is_late.is_none())
            {
                break;
            }
            seed = seed.wrapping_add(1);
        }

        let Some(floor) = floor else { return Ok(true) };
        while let Some((next, steps)) = floor.next_schedule(&self.tally, seed) {
            println!("continuing, because {}", floor.shortfalls(&self.tally).join(", and "));
            seed = next;
            if !self.run(seed, &steps, None)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns and prints the cluster of a seed, and its steps unless some are `given`.
    fn draw(&self, seed: u64, given: &[Step]) -> (Config, Vec<Step>) {
        let draw = match self.arguments.swaps {
            Some(_) => schedule::draw_swaps,
            None if self.arguments.conversions => schedule::draw_conversions,
            None => schedule::draw,
        };
        let (mut config, drawn) = draw(seed, self.machine.facilities);
        config.old_versions = self.arguments.old_versions.unwrap_or(config.old_versions);
        config.replace_slow_leader &= self.machine.can_replace_leader;
        let steps = if given.is_empty() { drawn } else { given.to_vec() };
        println!("seed {seed}: {config:?}\nsteps: {}", schedule::text(&steps));
        (config, steps)
    }

    /// Runs one seed, and returns whether it has passed.
    fn run(&mut self, seed: u64, given: &[Step], deadline: Option<Instant>) -> Result<bool> {
        let (config, steps) = self.draw(seed, given);
        let out = &self.arguments.out;
        fs::create_dir_all(out).with_context(|| format!("create {}", out.display()))?;
        let scenario = Scenario {
            seed,
            config,
            oxetcd: self.oxetcd.clone(),
            etcd: self.machine.etcd.clone(),
            has_namespaces: self.machine.facilities.namespaces,
            rate: self.arguments.rate,
            becomes_calm: true,
            shortcuts: self.arguments.shortcuts.clone(),
            directory: directory(&out.canonicalize()?, seed)?,
        };

        if let Err(failure) = scenario.run(&steps, deadline, &mut self.tally) {
            print!("{}{}", self.tally, self.machine.untested);
            report(self.arguments, &scenario, &steps[..failure.steps], &failure);
            return Ok(false);
        }
        fs::remove_dir_all(&scenario.directory)?;
        Ok(true)
    }
}

/// Creates a directory that no other run uses.
fn directory(parent: &Path, seed: u64) -> Result<PathBuf> {
    Ok(tempfile::TempDir::with_prefix_in(format!("{seed}-"), parent)?.keep())
}

/// Prints a failure, and the shortest schedule that was found to repeat it.
fn report(arguments: &Arguments, scenario: &Scenario, steps: &[Step], failure: &Failure) {
    let Scenario { seed, rate, .. } = scenario;
    let describe = |steps: &[Step]| {
        // Values can have a megabyte.
        format!("{:#}", failure.error).lines().for_each(|line| println!("{line:.1000}"));
        println!("result: FAILED, seed {seed}\nlogs: {}", scenario.directory.display());
        let mut line =
            format!("--seed {seed} --rate {rate} --binary {}", scenario.oxetcd.path.display());
        line.extend(scenario.etcd.iter().map(|etcd| format!(" --etcd {}", etcd.path.display())));
        line.extend(arguments.swaps.map(|count| format!(" --swaps {count}")));
        line.extend(arguments.conversions.then_some(" --conversions"));
        line.extend(arguments.old_versions.map(|count| format!(" --old-versions {count}")));
        let forced = shortcuts::text(&scenario.shortcuts);
        line.extend((!forced.is_empty()).then(|| format!(" --shortcuts {forced}")));
        line.extend((!steps.is_empty()).then(|| format!(" --steps {}", schedule::text(steps))));
        println!("replay: cargo xtask torture {line}");
    };
    describe(steps);
    if arguments.shrink_minutes.is_zero() {
        return;
    }
    let deadline = Instant::now() + arguments.shrink_minutes;
    let shortest = shrink(steps.to_vec(), |steps| {
        if Instant::now() > deadline {
            return None;
        }
        println!("trying: {}", schedule::text(steps));
        let attempt =
            Scenario { directory: directory(&scenario.directory, *seed).ok()?, ..scenario.clone() };
        let result = attempt.run(steps, Some(deadline), &mut Tally::default());
        let fails = result.is_err_and(|again| again.claim() == failure.claim());
        if !fails {
            fs::remove_dir_all(&attempt.directory).ok()?;
        }
        Some(fails)
    });
    println!("the shortest schedule found has {} of {} steps", shortest.len(), steps.len());
    describe(&shortest);
}
