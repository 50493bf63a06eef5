//! Sends the same loads to oxetcd and to etcd under the same memory limit. With default flags,
//! oxetcd must serve whatever etcd serves, and must never die or return a wrong result. etcd runs
//! only the cases that oxetcd has not served. `--nocapture` shows every load with its outcome.

mod cases;
mod loads;
mod stalls;

use std::{
    ops::Range,
    sync::Mutex,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use cluster::{
    binary::{Binary, Kind},
    cluster::{Cluster, Options, READY_LIMIT},
    dataset::{Dataset, Wrong},
};

use self::{
    cases::{Failure, Part, Target},
    loads::{Case, Load},
};

/// The variable that selects the seeds, as `N` or `A..B`.
const SEEDS: &str = "OXETCD_LIMIT_SEEDS";
const DEFAULT_SEEDS: Range<u64> = 0..3;
/// The variable that gives every drawn load this many old versions.
const OLD_VERSIONS: &str = "OXETCD_OLD_VERSIONS";
/// A default seed, and old versions for it that an unoptimized member writes in a few seconds.
const SMALL_AGE: (u64, usize) = (1, 20_000);
/// A seed with every kind of reader, whose load is well within what etcd serves.
const MODEST_SEED: u64 = 2;
/// Close to its limit, etcd may collect garbage for minutes instead of dying. This includes the
/// pauses.
const ETCD_TIMEOUT: Duration = Duration::from_secs(90);
const AGING_PER_VERSION: Duration = Duration::from_micros(200);

enum Outcome {
    /// The member has served everything but these parts of the case.
    Survived(Vec<Failure>),
    Died(anyhow::Error),
}

impl Outcome {
    fn is_served(&self) -> bool {
        matches!(self, Outcome::Survived(failures) if failures.is_empty())
    }

    /// Returns whether this outcome of oxetcd is acceptable if etcd does no better.
    fn is_excusable(&self) -> bool {
        matches!(self, Outcome::Survived(all) if !all.iter().any(|(_, error)| error.is::<Wrong>()))
    }

    /// Returns whether this outcome of etcd has a failure wherever that of oxetcd has one.
    fn excuses(&self, ours: &Outcome) -> bool {
        let fails = |part: Part| match self {
            Outcome::Survived(all) => all.iter().any(|it| it.0 == part || it.0 == Part::Whole),
            Outcome::Died(_) => true,
        };
        ours.is_excusable()
            && matches!(ours, Outcome::Survived(all) if all.iter().all(|it| fails(it.0)))
    }

    fn describe(&self) -> String {
        let failure = |(part, error): &Failure| format!("{part:?} failed: {error:#}");
        match self {
            Outcome::Survived(all) if all.is_empty() => "served".to_owned(),
            Outcome::Survived(all) => Vec::from_iter(all.iter().map(failure)).join("; "),
            Outcome::Died(error) => format!("died: {error:#}"),
        }
    }
}

/// Runs one step, and finds out whether the member has survived it.
async fn attempt(
    cluster: &mut Cluster,
    limit: Duration,
    step: impl Future<Output = Result<Vec<Failure>>>,
) -> Outcome {
    let result = tokio::time::timeout(limit, step).await.context("no response in time");
    let failures = result.flatten().unwrap_or_else(|error| vec![(Part::Whole, error)]);
    if !failures.is_empty() {
        // A process that is killed closes its connections before it has exited.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    cluster.member(0).ensure_alive().map_or_else(Outcome::Died, |()| Outcome::Survived(failures))
}

/// Runs cases of a load. A new member takes over after a failure, or a change of the data.
fn outcomes(binary: &Binary, load: &Load, cases: &[Case]) -> Result<Vec<Outcome>> {
    let limit = if binary.kind == Kind::Etcd { ETCD_TIMEOUT } else { 5 * READY_LIMIT };
    // A timeout of etcd excuses oxetcd, so aging must not use up its time.
    let fill_limit = limit + AGING_PER_VERSION * load.old_versions as u32;

    let mut outcomes = Vec::new();
    while outcomes.len() < cases.len() {
        let memory_limit = Some((load.memory_mib as u64) << 20);
        let options = Options { memory_limit, ..Options::of(binary.clone(), 1) };
        let prepare = |cluster: &mut Cluster| {
            cluster.member(0).limits_etcd = true;
            // Without this, Go's garbage collector does not know the limit, and etcd serves much
            // less.
            let heap = format!("{}MiB", load.memory_mib * 200 / 256);
            cluster.member(0).environment.push(("GOMEMLIMIT", heap));
        };
        Cluster::with_prepared(options, prepare, async |cluster| {
            let data = Dataset::new(load.keys, load.value_bytes);
            let target = Target { server: cluster.server(0), kind: binary.kind, data };
            let fill = async { target.fill(load).await.context("fill").map(|()| Vec::new()) };
            let filled = attempt(cluster, fill_limit, fill).await;
            if !filled.is_served() {
                outcomes.push(filled);
                return Ok(());
            }
            for case in &cases[outcomes.len()..] {
                let outcome = attempt(cluster, limit, target.run(case)).await;
                let is_last = matches!(case, Case::Churn(_)) || !outcome.is_served();
                outcomes.push(outcome);
                if is_last {
                    break;
                }
            }
            Ok(())
        })
        .with_context(|| format!("{} with {load}", binary.describe()))?;
    }
    Ok(outcomes)
}

/// Maps the items in any order, with this many threads for each CPU.
fn in_parallel<T: Sync, U: Send>(
    items: &[T],
    per_cpu: usize,
    map: impl Fn(&T) -> Result<Vec<U>> + Sync,
) -> Result<Vec<U>> {
    let queue = Mutex::new(items.iter());
    let next = || queue.lock().expect("no thread panics").next();
    let work = || Vec::from_iter(std::iter::from_fn(next).map(&map));
    // The members also share a disk and the memory, which do not grow with the CPUs.
    let threads = per_cpu * std::thread::available_parallelism()?.get().min(4);
    let all: Result<Vec<_>> = std::thread::scope(|scope| {
        let workers = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
        workers.into_iter().flat_map(|worker| worker.join().expect("no thread panics")).collect()
    });
    Ok(all?.into_iter().flatten().collect())
}

/// Fails unless oxetcd serves every case, apart from those that `may_fail` and that etcd fails too.
fn compare(loads: &[Load], may_fail: fn(&Case) -> bool) -> Result<()> {
    let etcd = Binary::reference()?;
    let oxetcd = Binary::under_test()?;
    // A load spends much of its time in pauses.
    let unserved = in_parallel(loads, 3, |load| {
        let began = Instant::now();
        let all = Vec::from_iter(load.cases.iter().zip(outcomes(&oxetcd, load, &load.cases)?));
        let lines = all.iter().map(|(case, ours)| format!("\n  {case:?}: {}", ours.describe()));
        println!("{load}, in {:.0?}{}", began.elapsed(), String::from_iter(lines));
        let unserved = all.into_iter().filter(|(_, ours)| !ours.is_served());
        Ok(unserved.map(|(case, ours)| (load.clone(), case.clone(), ours)).collect())
    })?;
    // etcd gets a CPU of its own, because a timeout would excuse oxetcd.
    let faults = in_parallel(&unserved, 1, |(load, case, ours)| {
        // It inherits this thread's priority, so that other tests cannot slow it down either.
        rustix::process::setpriority_process(None, -10).context("raise the priority of etcd")?;

        let mut report = format!("{load}\n  {case:?}\n  oxetcd: {}", ours.describe());
        if may_fail(case) && ours.is_excusable() {
            let theirs = outcomes(&etcd, load, std::slice::from_ref(case))?.remove(0);
            report += &format!("\n  {}: {}", etcd.describe(), theirs.describe());
            if theirs.excuses(ours) {
                println!("neither serves {report}");
                return Ok(Vec::new());
            }
        }
        Ok(vec![report])
    })?;
    let excused = unserved.len() - faults.len();
    let failed = faults.len();
    println!("{} loads: {failed} cases failed, and neither serves {excused}", loads.len());
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}

fn seeds() -> Result<Range<u64>> {
    let Ok(text) = std::env::var(SEEDS) else { return Ok(DEFAULT_SEEDS) };
    let parse = || match text.split_once("..") {
        Some((first, end)) => Some(first.parse().ok()?..end.parse().ok()?),
        None => text.parse().ok().map(|seed: u64| seed..seed.saturating_add(1)),
    };
    let seeds = parse().filter(|seeds| !seeds.is_empty());
    seeds.with_context(|| format!("invalid {SEEDS} {text:?}: expected N or A..B, with A below B"))
}

fn drawn_loads() -> Result<Vec<Load>> {
    let forced = std::env::var(OLD_VERSIONS).ok().map(|text| text.parse()).transpose();
    let forced = forced.with_context(|| format!("invalid {OLD_VERSIONS}: expected a number"))?;
    let draw = |seed| {
        let load = loads::draw(seed);
        let small = (seed == SMALL_AGE.0).then_some(SMALL_AGE.1);
        Load { old_versions: forced.or(small).unwrap_or(load.old_versions), ..load }
    };
    Ok(seeds()?.map(draw).collect())
}

#[test]
#[ignore = "needs root and memory cgroups and etcd and disk space"]
fn oxetcd_serves_whatever_etcd_serves_under_the_same_memory_limit() -> Result<()> {
    compare(&drawn_loads()?, |_| true)
        .with_context(|| format!("a drawn load has failed; set {SEEDS} to its seed to repeat it"))
}

#[test]
#[ignore = "needs root and memory cgroups and etcd and disk space"]
fn responses_of_any_size_are_served_and_watchers_wherever_etcd_serves_them() -> Result<()> {
    compare(&loads::fixed(), Case::has_watchers)
}

#[test]
#[ignore = "needs root and memory cgroups and etcd and disk space"]
fn more_connections_and_streams_than_fit_do_not_kill_a_member() -> Result<()> {
    let burst = loads::Burst { puts: 1400, value_bytes: 200_000, connections: 700 };
    let cases =
        vec![Case::Burst(burst), Case::Watch { streams: 6000, watchers: 1, value_bytes: 1000 }];
    compare(
        &[Load { seed: None, memory_mib: 112, old_versions: 0, keys: 1, value_bytes: 1, cases }],
        |_| true,
    )
}

/// A load that no server can pass would excuse every failure.
#[test]
#[ignore = "needs root and memory cgroups and etcd and disk space"]
fn etcd_serves_a_drawn_load() -> Result<()> {
    let load = loads::draw(MODEST_SEED);
    for (case, it) in load.cases.iter().zip(outcomes(&Binary::reference()?, &load, &load.cases)?) {
        ensure!(it.is_served(), "{load}\n  {case:?}: {}", it.describe());
    }
    Ok(())
}

#[test]
fn etcd_excuses_only_the_parts_that_it_fails_and_never_a_death_or_a_wrong_result() {
    let failed = |part| Outcome::Survived(vec![(part, anyhow!("refused"))]);
    let ours = failed(Part::Reader(1));
    let died = Outcome::Died(anyhow!("killed"));
    assert!(ours.excuses(&ours) && failed(Part::Whole).excuses(&ours) && died.excuses(&ours));
    assert!(!Outcome::Survived(Vec::new()).excuses(&ours));
    assert!(!failed(Part::Reader(0)).excuses(&ours) && !ours.excuses(&failed(Part::Whole)));
    let wrong = Dataset::new(1, 1).check_list(&[]).context("list").unwrap_err();
    assert!(!died.excuses(&died) && !died.excuses(&Outcome::Survived(vec![(Part::Whole, wrong)])));
}
