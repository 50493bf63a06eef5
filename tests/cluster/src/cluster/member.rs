//! Launches the members of tests: the flags, data directory, disk and process of one member.

use std::{
    os::unix::process::{CommandExt, ExitStatusExt},
    path::{Path, PathBuf},
    process::ExitStatus,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};

use super::conduct::{Conduct, Crash};
use crate::{
    binary::{Binary, Kind},
    cgroup::Cgroup,
    disk::Disk,
    injection::{Injection, Injections},
    ledger::{Cause, Ledger},
    network::{Namespace, Network},
    process::{self, Process, Signal, stopped_gracefully},
    volatile::{Lost, Volatile},
};

/// The default of `--initial-cluster-token`.
const DEFAULT_TOKEN: &str = "etcd-cluster";

/// A slot of a cluster, and the member that currently occupies it.
pub struct Member {
    slot: usize,
    /// The number of earlier members in this slot. Each has its own name and data directory.
    generation: u32,
    /// The name of a member that is not named after its slot.
    name: Option<String>,
    pub binary: Binary,
    client: String,
    peer: String,
    directory: PathBuf,
    token: String,
    flags: Vec<String>,
    /// The values of `--initial-cluster` and `--initial-cluster-state`, or `None` for a spare slot.
    joined: Option<(String, String)>,
    /// Additional flags for the next start only, such as `--force-new-cluster`.
    pub once: Vec<String>,
    /// Additional flags that apply only while the member runs oxetcd.
    pub oxetcd_flags: Vec<String>,
    /// The executable of the next member in this slot, if it differs.
    pub successor: Option<Binary>,
    /// Additional environment variables.
    pub environment: Vec<(&'static str, String)>,
    /// The memory limit of its next oxetcd processes, in bytes. It requires root and memory
    /// cgroups.
    pub memory_limit: Option<u64>,
    /// Whether that limit also applies to etcd.
    pub limits_etcd: bool,
    /// The user that it runs as, instead of ours.
    pub(super) user: Option<u32>,
    /// Whether it has `--wal-dir`.
    pub(super) has_wal_dir: bool,
    process: Option<Process>,
    /// The cgroup of its running or last process. Dropped after the process.
    cgroup: Option<Arc<Cgroup>>,
    pub paused: bool,
    namespace: Option<Arc<Namespace>>,
    /// The disk that holds the data instead of `directory`. Dropped after the process.
    pub(super) disk: Option<Disk>,
    /// The in-memory alternative to `disk`. Also dropped after the process.
    pub(super) volatile: Option<Volatile>,
    /// The stall of `disk`, while it lasts.
    freeze: Option<Injection>,
    pub(crate) injections: Injections,
    ledger: Ledger,
    conduct: Conduct,
}

impl Member {
    pub(super) fn new(
        slot: usize,
        binary: Binary,
        (network, scheme): (&Network, &str),
        directory: &Path,
        token: &str,
        flags: &[String],
        ledger: Ledger,
    ) -> Member {
        ledger.begin(Cause::Vacant, slot);
        Member {
            slot,
            generation: 0,
            name: None,
            binary,
            client: format!("{scheme}://{}", network.client_endpoint(slot)),
            peer: format!("{scheme}://{}", network.peer_endpoint(slot)),
            directory: directory.to_owned(),
            token: token.to_owned(),
            flags: flags.to_vec(),
            joined: None,
            once: Vec::new(),
            oxetcd_flags: Vec::new(),
            successor: None,
            environment: Vec::new(),
            memory_limit: None,
            limits_etcd: false,
            user: None,
            has_wal_dir: false,
            process: None,
            cgroup: None,
            paused: false,
            namespace: network.namespace(slot),
            disk: None,
            volatile: None,
            freeze: None,
            injections: Injections::default(),
            conduct: Conduct::new(slot, log_path(directory, slot), ledger.clone()),
            ledger,
        }
    }

    /// Returns a member on free loopback ports that founds a cluster of its own when it is started.
    /// `scheme` applies only to its client URL.
    pub fn alone(
        name: &str,
        binary: &Binary,
        scheme: &str,
        directory: &Path,
        flags: &[&str],
    ) -> Result<Member> {
        let network = Network::loopback(1)?;
        let flags: Vec<String> = flags.iter().map(ToString::to_string).collect();
        let mut member = Member::new(
            0,
            binary.clone(),
            (&network, "http"),
            directory,
            DEFAULT_TOKEN,
            &flags,
            Ledger::default(),
        );
        member.name = Some(name.to_owned());
        member.client = format!("{scheme}://{}", network.client_endpoint(0));
        member.join_as(&member.initial_entry(), "new");
        Ok(member)
    }

    pub fn name(&self) -> String {
        self.name.clone().unwrap_or_else(|| format!("m{}-{}", self.slot + 1, self.generation))
    }

    pub fn peer_url(&self) -> &str {
        &self.peer
    }

    pub fn client_url(&self) -> &str {
        &self.client
    }

    /// Sets the executable for the next start.
    pub fn install(&mut self, binary: &Binary) {
        self.binary = binary.clone();
    }

    pub fn data_dir(&self) -> PathBuf {
        self.volume().join(format!("{}.etcd", self.name()))
    }

    /// The value of its `--wal-dir`, if it has one.
    pub fn wal_dir(&self) -> Option<PathBuf> {
        self.has_wal_dir.then(|| self.volume().join(format!("{}.wal", self.name())))
    }

    fn volume(&self) -> PathBuf {
        let volatile = self.volatile.as_ref().map(Volatile::path);
        let disk = self.disk.as_ref().map(Disk::path).or(volatile);
        disk.unwrap_or_else(|| self.directory.clone())
    }

    /// Kills it and deletes its data, as if its machine had been replaced. Its flags stay the same.
    pub fn wipe(&mut self) -> Result<()> {
        self.kill();
        self.wal_dir()
            .into_iter()
            .chain([self.data_dir()])
            .filter(|directory| directory.exists())
            .try_for_each(std::fs::remove_dir_all)?;
        if self.volatile.is_some() {
            // The deletion must outlast a loss of power.
            std::fs::File::open(self.volume())?.sync_all()?;
        }
        Ok(())
    }

    pub fn volatile(&mut self) -> Result<&mut Volatile> {
        self.volatile.as_mut().context("the member has no disk that loses anything")
    }

    /// Simulates a power loss: kills the process, and drops some or all of the unsynced data.
    pub fn lose_power(&mut self) -> Result<Lost> {
        self.kill();
        let lost = self.volatile()?.lose_power();
        self.ledger.note(match lost.lost {
            0 => "a loss of power dropped no data",
            _ => "a loss of power dropped unsynced data",
        });
        Ok(lost)
    }

    /// Fills the disk if `full` is set, and otherwise makes every sync fail. The process may then
    /// exit.
    pub fn break_disk(&mut self, full: bool) -> Result<Injection> {
        self.begin(if full { Cause::FullDisk } else { Cause::FailingDisk });
        let disk = self.volatile()?;
        Ok(if full { disk.fill() } else { disk.fail() })
    }

    /// Delays every sync by `each`.
    pub fn slow_disk(&mut self, each: Duration) -> Result<Injection> {
        self.begin(Cause::SlowDisk);
        Ok(self.volatile()?.slow(each))
    }

    /// Undoes [`Member::break_disk`] and [`Member::slow_disk`].
    pub fn heal_disk(&mut self) {
        if let Some(disk) = &self.volatile {
            disk.heal();
        }
        self.end(&[Cause::FullDisk, Cause::FailingDisk, Cause::SlowDisk]);
    }

    /// Records that the test begins to do something to this member that can excuse errors.
    pub(crate) fn begin(&self, cause: Cause) {
        self.ledger.begin(cause, self.slot);
    }

    pub(crate) fn end(&self, causes: &[Cause]) {
        self.ledger.end(causes, self.slot);
    }

    pub fn log_path(&self) -> PathBuf {
        log_path(&self.directory, self.slot)
    }

    /// Returns its entry in `--initial-cluster`.
    pub fn initial_entry(&self) -> String {
        format!("{}={}", self.name(), self.peer)
    }

    /// Sets `--initial-cluster` and `--initial-cluster-state`, which makes the slot part of the
    /// cluster.
    pub fn join_as(&mut self, initial_cluster: &str, state: &str) {
        self.joined = Some((initial_cluster.to_owned(), state.to_owned()));
    }

    /// Prepares the slot for a new member, which has a new name and no data, and has not joined
    /// yet.
    pub fn replace(&mut self) -> Result<()> {
        ensure!(self.process.is_none(), "{} runs while it is replaced", self.name());
        self.wipe()?;
        if let Some(successor) = &self.successor {
            self.binary = successor.clone();
        }
        self.generation += 1;
        self.joined = None;
        self.end(&[Cause::Removal, Cause::Down]);
        self.begin(Cause::Vacant);
        Ok(())
    }

    pub fn is_configured(&self) -> bool {
        self.joined.is_some()
    }

    /// Returns whether the process has been started, and has not been stopped, paused or frozen by
    /// the test.
    pub fn is_running(&self) -> bool {
        self.process.is_some() && !self.paused && !self.is_frozen()
    }

    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::pid)
    }

    pub fn arguments(&self) -> Result<Vec<String>> {
        let (cluster, state) = self.joined.as_ref().context("no part of the cluster")?;
        let mut arguments = vec![
            format!("--name={}", self.name()),
            format!("--data-dir={}", self.data_dir().display()),
            format!("--listen-peer-urls={}", self.peer),
            format!("--initial-advertise-peer-urls={}", self.peer),
            format!("--listen-client-urls={}", self.client),
            format!("--advertise-client-urls={}", self.client),
            format!("--initial-cluster-token={}", self.token),
            format!("--initial-cluster={cluster}"),
            format!("--initial-cluster-state={state}"),
        ];
        arguments.extend(self.wal_dir().map(|dir| format!("--wal-dir={}", dir.display())));
        arguments.extend_from_slice(&self.flags);
        if self.binary.kind == Kind::Oxetcd {
            arguments.extend_from_slice(&self.oxetcd_flags);
        }
        Ok(arguments)
    }

    /// Starts the process, without waiting until it serves.
    pub fn start(&mut self) -> Result<()> {
        ensure!(self.process.is_none(), "{} runs already", self.name());
        let mut command = process::command(&self.binary.path);
        command.args(self.arguments()?).args(self.once.drain(..)).envs(self.environment.clone());
        if let Some(user) = self.user {
            command.uid(user).gid(user);
        }
        self.ensure_within_memory()?;
        let limit =
            self.memory_limit.filter(|_| self.limits_etcd || self.binary.kind == Kind::Oxetcd);
        self.cgroup = limit.map(Cgroup::with_memory).transpose()?.map(Into::into);
        process::confine(&mut command, self.cgroup.clone(), self.namespace.clone());

        let is_joining = self.joined.as_ref().is_some_and(|(_, state)| state == "existing");
        self.conduct.begin(self.binary.kind, is_joining);
        self.process = Some(Process::start(command, &self.log_path())?);
        self.paused = false;
        self.end(&[Cause::Vacant, Cause::Down]);
        self.ledger.disturb(self.slot);
        Ok(())
    }

    /// Stalls its disk, so that every write and sync blocks.
    pub fn freeze_disk(&mut self) -> Result<Injection> {
        self.disk.as_ref().context("the member has no disk of its own")?.freeze()?;
        self.begin(Cause::SlowDisk);
        let injection = self.injections.begin(format!("a stall of the disk of {}", self.name()));
        Ok(self.freeze.insert(injection).clone())
    }

    pub fn is_frozen(&self) -> bool {
        self.freeze.is_some()
    }

    /// Records that the stall of its disk has struck, if a thread is blocked. Such a thread stays
    /// blocked until the thaw.
    pub(crate) fn observe_freeze(&self) {
        if let (Some(freeze), Some(process)) = (&self.freeze, &self.process)
            && process.waits_for_thaw()
        {
            freeze.strike();
        }
    }

    pub(super) fn ensure_faults_struck(&self) -> Result<()> {
        self.observe_freeze();
        self.injections.ensure_struck()?;
        self.volatile.iter().try_for_each(|disk| disk.injections.ensure_struck())
    }

    pub fn thaw_disk(&mut self) -> Result<()> {
        self.end(&[Cause::SlowDisk]);
        self.observe_freeze();
        self.freeze = None;
        self.disk.as_ref().context("the member has no disk of its own")?.thaw()
    }

    pub fn kill(&mut self) {
        self.kill_if_alive();
    }

    /// Returns whether it had a process, and that has died of the signal.
    pub(crate) fn kill_if_alive(&mut self) -> bool {
        self.begin(Cause::Down);
        if self.is_frozen() {
            // A process that is blocked on a frozen disk cannot be killed.
            let _ = self.thaw_disk();
        }

        // The kill must not hide that the process has ended by itself.
        self.reap();
        let Some(process) = &mut self.process else { return false };
        process.kill();
        let status = process.wait_blocking().expect("a child can be waited for");
        self.ended(status, Some(Signal::KILL));
        status.signal() == Some(Signal::KILL.as_raw())
    }

    /// Clears the process if it has exited, so that the member can be started again.
    fn reap(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.status().expect("a child can be waited for")?;
        self.ended(status, None);
        Some(status)
    }

    /// Judges and clears a process that has exited, after the test has `sent` it a signal or none.
    fn ended(&mut self, status: ExitStatus, sent: Option<Signal>) {
        self.process = None;
        self.paused = false;
        // An OOM kill is reported as such, and some tests expect it.
        let oom_kill = self.ensure_within_memory().is_err().then_some(Signal::KILL);
        self.conduct.judge_exit(status, oom_kill.or(sent));
    }

    /// Sends SIGTERM, and returns the exit status.
    pub async fn stop(&mut self) -> Result<ExitStatus> {
        self.begin(Cause::Down);
        if let Some(status) = self.reap() {
            return Ok(status);
        }
        let status = self.process.take().context("the member is not running")?.terminate().await?;
        self.ended(status, Some(Signal::TERM));
        Ok(status)
    }

    /// Sends SIGTERM, and fails unless the process shuts down gracefully.
    pub async fn terminate(&mut self) -> Result<()> {
        let name = self.name();
        let status = self.stop().await?;
        let is_graceful = stopped_gracefully(status) || status.success();
        ensure!(is_graceful, "{name} after SIGTERM: {status}\n{}", self.log_tail(20));
        Ok(())
    }

    /// Waits until the process exits, and returns its exit code.
    pub async fn wait_exit(&mut self, limit: Duration) -> Result<Option<i32>> {
        let process = self.process.as_mut().context("the member is not running")?;
        let status = process.wait(limit).await?;
        self.ended(status, None);
        Ok(status.code())
    }

    pub fn pause(&mut self) -> Result<()> {
        self.begin(Cause::Down);
        self.process.as_mut().context("the member is not running")?.suspend()?;
        self.paused = true;
        Ok(())
    }

    pub fn resume(&mut self) -> Result<()> {
        self.process.as_mut().context("the member is not running")?.signal(Signal::CONT)?;
        self.paused = false;
        self.end(&[Cause::Down]);
        Ok(())
    }

    /// Changes or removes the memory limit of the running process, which must have started with
    /// one.
    pub fn resize_memory(&self, bytes: Option<u64>) -> Result<()> {
        self.cgroup.as_ref().context("the member has no cgroup")?.set_memory(bytes)
    }

    /// Fails if the process has exited.
    pub fn ensure_alive(&mut self) -> Result<()> {
        let Some(process) = &mut self.process else { return Ok(()) };
        if let Some(status) = process.status()? {
            let name = self.name();
            self.ensure_within_memory()?;
            bail!("{name} ended by itself: {status}\n{}", self.log_tail(20));
        }
        Ok(())
    }

    /// Fails if the kernel has killed its running or last process for lack of memory.
    fn ensure_within_memory(&self) -> Result<()> {
        let kills = self.cgroup.as_ref().map_or(Ok(0), |cgroup| cgroup.oom_kills())?;
        ensure!(kills == 0, "{} exceeded its memory limit\n{}", self.name(), self.log_tail(20));
        Ok(())
    }

    /// Returns the panics and unexpected exits since the last call. A process that has exited is
    /// cleared, so that the member can be started again.
    pub(super) fn crashes(&mut self) -> Vec<Crash> {
        self.reap();
        self.conduct.read_log();

        let mut crashes = std::mem::take(&mut self.conduct.crashes);
        if let Err(error) = self.ensure_within_memory() {
            crashes.push(Crash { text: format!("{error:#}"), is_defect: false });
        }
        crashes
    }

    /// Returns the end of the log if the process has exited, for callers that expect an exit. Fails
    /// only if oxetcd has panicked or was killed by a signal.
    pub fn expected_exit(&mut self) -> Result<Option<String>> {
        if self.reap().is_none() {
            return Ok(None);
        }
        self.ensure_within_memory()?;
        if let Some(crash) = self.conduct.crashes.iter().find(|crash| crash.is_defect) {
            bail!("a member crashed: {}", crash.text);
        }
        Ok(Some(self.log_tail(3)))
    }

    pub fn log(&self) -> String {
        process::read_log(&self.log_path())
    }

    pub fn log_tail(&self, lines: usize) -> String {
        process::log_tail(&self.log_path(), lines)
    }
}

fn log_path(directory: &Path, slot: usize) -> PathBuf {
    directory.join(format!("m{}.log", slot + 1))
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}
