//! Launches the members of tests: the flags, data directory, disk and process of one member.

use std::{
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::ExitStatus,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};

use crate::{
    binary::{Binary, Kind},
    cgroup::Cgroup,
    disk::Disk,
    network::{Namespace, Network},
    process::{self, Process, Signal, stopped_gracefully},
    volatile::{Lost, Volatile},
};

/// The error with which a joining member exits, as in etcd, if none of its peers is running. It
/// must then be started again.
pub(crate) const NO_PEER_REACHABLE: &str = "cannot fetch cluster info from peer urls";

/// The message with which a member exits after its removal.
const REMOVED: &str = "the member has been permanently removed from the cluster";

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
    pub frozen: bool,
    /// Whether the disk is currently full or failing.
    has_disk_fault: bool,
    /// Whether the disk was full or failing while the current process ran, which excuses its exit.
    had_disk_fault: bool,
    /// The number of exits that were excused in this way.
    pub exits_for_disk: usize,
    /// The length of the log that has been searched for crashes.
    scanned: usize,
    /// Whether its removal has been requested, with or without a response.
    pub(super) leaving: bool,
    /// Whether it has logged its removal. It exits seconds later, possibly after the next check.
    is_removed: bool,
}

impl Member {
    pub(super) fn new(
        slot: usize,
        binary: Binary,
        (network, scheme): (&Network, &str),
        directory: &Path,
        token: &str,
        flags: &[String],
    ) -> Member {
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
            frozen: false,
            has_disk_fault: false,
            had_disk_fault: false,
            exits_for_disk: 0,
            scanned: 0,
            leaving: false,
            is_removed: false,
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
        let mut member =
            Member::new(0, binary.clone(), (&network, "http"), directory, DEFAULT_TOKEN, &flags);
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
        Ok(self.volatile()?.lose_power())
    }

    /// Fills the disk if `full` is set, and otherwise makes every sync fail. The process may then
    /// exit.
    pub fn break_disk(&mut self, full: bool) -> Result<()> {
        let disk = self.volatile()?;
        disk.fill(full);
        disk.fail(!full);
        self.has_disk_fault = true;
        self.had_disk_fault = true;
        Ok(())
    }

    /// Delays every sync by `each`.
    pub fn slow_disk(&mut self, each: Duration) -> Result<()> {
        self.volatile()?.slow(each);
        Ok(())
    }

    /// Undoes [`Member::break_disk`] and [`Member::slow_disk`].
    pub fn heal_disk(&mut self) {
        if let Some(disk) = &self.volatile {
            disk.fill(false);
            disk.fail(false);
            disk.slow(Duration::ZERO);
        }
        self.has_disk_fault = false;
    }

    pub fn log_path(&self) -> PathBuf {
        self.directory.join(format!("m{}.log", self.slot + 1))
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
        self.leaving = false;
        self.is_removed = false;
        Ok(())
    }

    pub fn is_configured(&self) -> bool {
        self.joined.is_some()
    }

    /// Returns whether the process has been started, and has not been stopped, paused or frozen by
    /// the test.
    pub fn is_running(&self) -> bool {
        self.process.is_some() && !self.paused && !self.frozen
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
        self.process = Some(Process::start(command, &self.log_path())?);
        self.had_disk_fault = self.has_disk_fault;
        self.paused = false;
        Ok(())
    }

    /// Stalls its disk, so that every write and sync blocks.
    pub fn freeze_disk(&mut self) -> Result<()> {
        self.disk.as_ref().context("the member has no disk of its own")?.freeze()?;
        self.frozen = true;
        Ok(())
    }

    pub fn thaw_disk(&mut self) -> Result<()> {
        self.frozen = false;
        self.disk.as_ref().context("the member has no disk of its own")?.thaw()
    }

    pub fn kill(&mut self) {
        if self.frozen {
            // A process that is blocked on a frozen disk cannot be killed.
            let _ = self.thaw_disk();
        }
        // Dropping the process kills it.
        self.process = None;
        self.paused = false;
    }

    /// Sends SIGTERM, and returns the exit status.
    pub async fn stop(&mut self) -> Result<ExitStatus> {
        self.process.take().context("the member is not running")?.terminate().await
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
        self.process = None;
        Ok(status.code())
    }

    pub fn pause(&mut self) -> Result<()> {
        self.process.as_mut().context("the member is not running")?.signal(Signal::STOP)?;
        self.paused = true;
        Ok(())
    }

    pub fn resume(&mut self) -> Result<()> {
        self.process.as_mut().context("the member is not running")?.signal(Signal::CONT)?;
        self.paused = false;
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

    /// Returns a panic in the log or an unexpected exit since the last call. A process that has
    /// exited is cleared, so that the member can be started again.
    pub(super) fn crash(&mut self) -> Option<String> {
        let ended = self.ensure_alive().err().map(|error| format!("{error:#}"));
        if ended.is_some() {
            self.process = None;
            // It may have exited just as it was paused.
            self.paused = false;
        }
        if let Err(error) = self.ensure_within_memory() {
            return Some(format!("{error:#}"));
        }
        let log = self.log();
        let fresh = log.get(self.scanned..).unwrap_or_default();
        let found_no_peer = fresh.contains(NO_PEER_REACHABLE);
        if found_no_peer && ended.is_none() {
            // It is about to exit. The next call sees both the message and the exit.
            return None;
        }
        self.scanned = log.len();
        let marks: &[&str] = match self.binary.kind {
            Kind::Oxetcd => &["panicked at", "\"level\":\"panic\"", "\"level\":\"fatal\""],
            Kind::Etcd => &["\npanic: ", "\"level\":\"panic\"", "\"level\":\"fatal\""],
        };
        let mark = marks.iter().find_map(|mark| fresh.find(mark));
        self.is_removed |= fresh.contains(REMOVED);
        if found_no_peer {
            return None;
        }
        if ended.is_some() && self.leaving && self.is_removed && mark.is_none() {
            return None;
        }
        if self.had_disk_fault
            && (ended.is_some() || mark.is_some())
            && !fresh.contains("panicked at")
        {
            // A member that cannot write is expected to log that and exit.
            self.exits_for_disk += usize::from(ended.is_some());
            return None;
        }
        let panic = mark.map(|at| {
            let from = fresh[..at].rfind('\n').map_or(0, |line| line + 1);
            let text: String = fresh[from..].lines().take(6).collect::<Vec<_>>().join("\n");
            format!("{}: {text}", self.name())
        });
        panic.or(ended)
    }

    /// Returns the end of the log if the process has exited, for callers that expect an exit. Fails
    /// only if the process panicked or was killed by a signal.
    pub fn expected_exit(&mut self) -> Result<Option<String>> {
        let Some(process) = &mut self.process else { return Ok(None) };
        let Some(status) = process.status()? else { return Ok(None) };
        self.process = None;
        let log = self.log();
        let fresh = log.get(self.scanned..).unwrap_or_default();
        let is_orderly = status.code().is_some() && !fresh.contains("panicked at");
        ensure!(is_orderly, "{} crashed: {status}\n{}", self.name(), self.log_tail(20));
        self.scanned = log.len();
        Ok(Some(self.log_tail(3)))
    }

    pub fn log(&self) -> String {
        process::read_log(&self.log_path())
    }

    pub fn log_tail(&self, lines: usize) -> String {
        let log = self.log();
        let all: Vec<&str> = log.lines().collect();
        all[all.len().saturating_sub(lines)..].join("\n")
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}
