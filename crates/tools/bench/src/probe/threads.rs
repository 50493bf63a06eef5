//! CPU time and context switches of a member, by kind of thread.

use super::resources;
use crate::load::ratio;
use procfs::process::Task;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// The kind under which the CPU time of threads that have exited is listed.
const EXITED: &str = "(exited)";
/// A remainder below this share of a member's CPU time is measurement error, and is not listed.
const EXITED_SHARE_MIN: f64 = 0.02;

/// The resource usage of one thread since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Thread {
    name: String,
    cpu: Duration,
    voluntary: u64,
    involuntary: u64,
}

/// One reading of a process.
#[derive(Clone, Debug)]
pub(crate) struct Threads {
    cpu: Duration,
    by_id: BTreeMap<i32, Thread>,
}

/// The Raft role of a member throughout a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Role {
    Leader,
    Follower,
    /// The role changed, or is not known.
    Member,
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Member => "member",
        }
    }
}

/// The usage per operation of all threads that have the same name, ignoring a trailing number.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct KindCosts {
    pub(crate) name: String,
    pub(crate) threads: usize,
    /// Whether this is a single thread without a number, which more cores do not speed up.
    pub(crate) serial: bool,
    pub(crate) cpu_us_per_op: f64,
    /// How often the threads went to sleep.
    pub(crate) voluntary_switches_per_op: f64,
    /// How often they were preempted.
    pub(crate) involuntary_switches_per_op: f64,
}

/// The profile of one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct MemberCosts {
    pub(crate) role: Role,
    /// The kinds of thread that ran, the busiest first.
    pub(crate) threads: Vec<KindCosts>,
}

impl MemberCosts {
    /// Returns the CPU time of all threads.
    pub(crate) fn cpu_us_per_op(&self) -> f64 {
        self.threads.iter().map(|kind| kind.cpu_us_per_op).sum()
    }

    /// Returns the voluntary context switches of all threads that have not exited.
    pub(crate) fn switches_per_op(&self) -> f64 {
        self.threads.iter().map(|kind| kind.voluntary_switches_per_op).sum()
    }
}

impl Threads {
    pub(crate) fn read(pid: u32) -> Option<Self> {
        let tasks = resources::process(pid)?.tasks().ok()?.flatten();
        let by_id = BTreeMap::from_iter(tasks.filter_map(|task| Some((task.tid, usage(&task)?))));
        let cpu = resources::cpu_time(pid)?;
        (!by_id.is_empty()).then_some(Self { cpu, by_id })
    }

    /// Returns the costs of `ops` operations since an `earlier` reading.
    pub(crate) fn since(&self, earlier: &Self, ops: f64, role: Role) -> MemberCosts {
        let micros = |cpu: Duration| ratio(cpu.as_secs_f64() * 1e6, ops);
        let switches = |now: u64, then: u64| ratio(now.saturating_sub(then) as f64, ops);
        let mut kinds = BTreeMap::<&str, KindCosts>::new();
        let new = Thread::default();
        for (id, now) in &self.by_id {
            let then = earlier.by_id.get(id).unwrap_or(&new);
            let name = now.name.trim_end_matches(|c: char| c == '-' || c.is_ascii_digit());
            let kind = kinds.entry(name).or_default();
            name.clone_into(&mut kind.name);
            kind.threads += 1;
            kind.serial = kind.threads == 1 && name == now.name;
            kind.cpu_us_per_op += micros(now.cpu.saturating_sub(then.cpu));
            kind.voluntary_switches_per_op += switches(now.voluntary, then.voluntary);
            kind.involuntary_switches_per_op += switches(now.involuntary, then.involuntary);
        }
        let threads = kinds.into_values().filter(|kind| kind.cpu_us_per_op > 0.0).collect();
        let mut member = MemberCosts { role, threads };
        let total = micros(self.cpu.saturating_sub(earlier.cpu));
        let cpu_us_per_op = total - member.cpu_us_per_op();
        if cpu_us_per_op > total * EXITED_SHARE_MIN {
            let name = EXITED.to_owned();
            member.threads.push(KindCosts { name, cpu_us_per_op, ..KindCosts::default() });
        }
        member.threads.sort_by(|a, b| b.cpu_us_per_op.total_cmp(&a.cpu_us_per_op));
        member
    }
}

fn usage(task: &Task) -> Option<Thread> {
    let status = task.status().ok()?;
    Some(Thread {
        name: status.name,
        cpu: Duration::from_nanos(task.schedstat().ok()?.sum_exec_runtime),
        voluntary: status.voluntary_ctxt_switches?,
        involuntary: status.nonvoluntary_ctxt_switches?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(seconds: u64, threads: &[(i32, &str, u64, u64)]) -> Threads {
        let thread = |&(id, name, seconds, voluntary): &(i32, &str, u64, u64)| {
            let cpu = Duration::from_secs(seconds);
            (id, Thread { name: name.to_owned(), cpu, voluntary, involuntary: 1 })
        };
        Threads { cpu: Duration::from_secs(seconds), by_id: threads.iter().map(thread).collect() }
    }

    #[test]
    fn the_threads_of_this_process_are_read() {
        let pid = std::process::id();
        let threads = Threads::read(pid).expect("readable");
        assert!(!threads.by_id[&pid.cast_signed()].name.is_empty());
    }

    #[test]
    fn threads_are_grouped_by_name_and_only_single_ones_without_a_number_are_serial() {
        let before = reading(3, &[(1, "apply", 1, 0), (2, "client-0", 1, 0), (3, "log", 1, 0)]);
        let after = reading(
            21,
            &[
                (1, "apply", 5, 2_000_000),
                (2, "client-0", 7, 1_000_000),
                (3, "log", 1, 0),
                (4, "worker", 2, 0),
                (5, "worker", 3, 0),
            ],
        );
        let member = after.since(&before, 1e6, Role::Leader);
        let kinds = member.threads.iter().map(|k| (k.name.as_str(), k.cpu_us_per_op, k.serial));
        let wanted = [
            ("client", 6.0, false),
            ("worker", 5.0, false),
            ("apply", 4.0, true),
            (EXITED, 3.0, false),
        ];
        assert_eq!(kinds.collect::<Vec<_>>(), wanted);
        assert_eq!((member.cpu_us_per_op(), member.switches_per_op()), (18.0, 3.0));
    }
}
