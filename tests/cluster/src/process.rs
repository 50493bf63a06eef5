//! Starts the child processes of all tests that run a binary.
//!
//! [`command`] prepares a command with a clean environment. [`Process`] runs it in the background,
//! as for a server. [`run`], [`run_async`] and [`stdout_of`] run it to completion, as for a tool.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::Write,
    os::unix::process::{CommandExt, ExitStatusExt},
    path::Path,
    process::{Child, ChildStdout, Command, ExitStatus, Output, Stdio},
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
pub use rustix::process::Signal;
use rustix::{
    process::{Pid, kill_process, set_parent_process_death_signal},
    pty::{self, OpenptFlags},
};
use tokio::io::AsyncWriteExt;

use crate::{cgroup::Cgroup, network::Namespace};

/// How long a test waits for something that must happen. An unoptimized server on a busy machine is
/// slow.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// The time after which a tool counts as stalled, and is killed.
const TOOL_LIMIT: Duration = Duration::from_secs(300);

/// Replaces etcdctl's default timeouts of a few seconds, which a busy machine can exceed.
pub const PATIENT_ETCDCTL: [(&str, &str); 2] =
    [("ETCDCTL_DIAL_TIMEOUT", "60s"), ("ETCDCTL_COMMAND_TIMEOUT", "60s")];

/// Returns a command that does not inherit the variables that configure etcd and etcdctl.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if ["ETCD_", "ETCDCTL_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}

/// Makes a command run in a cgroup and a network namespace.
pub(crate) fn confine(
    command: &mut Command,
    cgroup: Option<Arc<Cgroup>>,
    namespace: Option<Arc<Namespace>>,
) {
    let enter = move || {
        cgroup.as_deref().map_or(Ok(()), Cgroup::enter)?;
        namespace.as_deref().map_or(Ok(()), Namespace::enter)
    };
    // SAFETY: between fork and exec, the closure only makes system calls and does not allocate.
    unsafe { command.pre_exec(enter) };
}

/// A child process. It is killed when this value is dropped, and when the test process dies.
pub struct Process {
    child: Child,
    /// Dropping this ends the thread that started the child.
    _parent_thread: mpsc::Sender<()>,
}

impl Process {
    /// Starts a command without input, and appends both of its outputs to the file `log`.
    pub fn start(mut command: Command, log: &Path) -> Result<Process> {
        let log = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Process::spawn(command)
    }

    /// Starts a command in the namespaces of the calling thread.
    pub fn spawn(mut command: Command) -> Result<Process> {
        let program = command.get_program().display().to_string();
        // SAFETY: between fork and exec, the closure makes one system call and does not allocate.
        unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?)) };
        // Linux sends that signal when the parent *thread* exits, so each child gets its own.
        let (report, spawned) = mpsc::channel();
        let (_parent_thread, dropped) = mpsc::channel();
        thread::spawn(move || {
            let child = command.spawn();
            // The command holds the child's descriptors and cgroup open.
            drop(command);
            if report.send(child).is_ok() {
                let _disconnected = dropped.recv();
            }
        });
        let child = spawned.recv()?.with_context(|| format!("start {program}"))?;
        Ok(Process { child, _parent_thread })
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Takes the standard output, if the command has piped it.
    pub fn take_stdout(&mut self) -> Option<ChildStdout> {
        self.child.stdout.take()
    }

    /// Returns the exit status, or `None` while the process runs.
    pub fn status(&mut self) -> Result<Option<ExitStatus>> {
        self.child.try_wait().context("wait for a process")
    }

    /// Sends a signal. Fails if the process has exited, because its ID may have been reused.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if let Some(status) = self.status()? {
            bail!("cannot send {signal:?} to a process that has exited: {status}");
        }
        kill_process(Pid::from_child(&self.child), signal).context("send a signal")
    }

    /// Sends SIGSTOP, and returns once it has taken effect. One thread receives the signal, and the
    /// others continue to serve until that thread is scheduled and stops them.
    pub fn suspend(&mut self) -> Result<()> {
        self.signal(Signal::STOP)?;

        let deadline = Instant::now() + PATIENCE;
        while !self.has_stopped_thread()? {
            if let Some(status) = self.status()? {
                bail!("a process has exited instead of stopping: {status}");
            }
            ensure!(Instant::now() < deadline, "process {} does not stop", self.pid());
            thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// `waitid` would also wait for the threads that a stalled disk blocks.
    fn has_stopped_thread(&self) -> Result<bool> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid()))?.flatten();
        let mut statuses = threads.flat_map(|it| fs::read_to_string(it.path().join("status")));
        Ok(statuses.any(|status| status.contains("State:\tT")))
    }

    /// Returns whether one of its threads waits for a frozen file system.
    pub(crate) fn waits_for_thaw(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid()));
        threads.into_iter().flatten().flatten().any(|thread| {
            let read = |name| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
            // A kernel that cannot name the function in which a thread waits reports 0.
            matches!(&read("wchan")[..], "percpu_rwsem_wait" | "0")
                && read("status").contains("State:\tD")
        })
    }

    /// Kills the process if it still runs, and reaps it.
    pub fn kill(&mut self) {
        let _may_have_exited = self.child.kill();
        let _status = self.child.wait();
    }

    /// Sends SIGTERM unless the process has exited, and waits for its exit status.
    pub async fn terminate(&mut self) -> Result<ExitStatus> {
        if self.status()?.is_none() {
            self.signal(Signal::TERM)?;
        }
        self.wait(PATIENCE).await
    }

    /// Waits until the process has exited, for at most `limit`.
    pub async fn wait(&mut self, limit: Duration) -> Result<ExitStatus> {
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline {
            if let Some(status) = self.status()? {
                return Ok(status);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        bail!("process {} still runs after {limit:?}", self.pid())
    }

    /// Blocks the thread until the process has exited.
    pub fn wait_blocking(&mut self) -> Result<ExitStatus> {
        self.child.wait().context("wait for a process")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns whether a server has shut down gracefully after SIGTERM. Like etcd, it then raises the
/// same signal.
pub fn stopped_gracefully(status: ExitStatus) -> bool {
    status.signal() == Some(Signal::TERM.as_raw())
}

/// Runs a tool with this input, and captures its output. A tool that stalls is killed.
pub fn run(command: &mut Command, input: &[u8]) -> Result<Output> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("run {command:?}"))?;
    let _may_have_exited = child.stdin.take().expect("the input is piped").write_all(input);
    let pid = Pid::from_child(&child);
    let (finished, timer) = mpsc::channel::<()>();
    thread::spawn(move || {
        if timer.recv_timeout(TOOL_LIMIT) == Err(RecvTimeoutError::Timeout) {
            let _may_have_exited = kill_process(pid, Signal::KILL);
        }
    });
    let output = child.wait_with_output();
    drop(finished);
    Ok(output?)
}

/// Like [`run`], but does not block other tasks. Dropping the future kills the tool.
pub async fn run_async(command: Command, input: &[u8]) -> Result<Output> {
    let mut command = tokio::process::Command::from(command);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn()?;
    let _may_have_exited = child.stdin.take().expect("the input is piped").write_all(input).await;
    let output = tokio::time::timeout(TOOL_LIMIT, child.wait_with_output()).await;
    Ok(output.with_context(|| format!("a command stalled: {:?}", command.as_std()))??)
}

/// Runs a program that must succeed, without a time limit, and returns its standard output.
pub fn stdout_of(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("run {command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}: {errors}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the standard output of a tool, followed by its standard error.
pub fn all_output(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Returns the contents of a log, which is empty before the process has started.
pub fn read_log(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Returns the last lines of a log.
pub(crate) fn log_tail(path: &Path, lines: usize) -> String {
    let log = read_log(path);
    let all: Vec<&str> = log.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

/// Returns the private memory of a process in bytes, which excludes mapped files and the page
/// cache.
pub fn anonymous_memory(pid: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let mut words = status.split_whitespace().skip_while(|word| *word != "RssAnon:");
    Ok(words.nth(1).context("no RssAnon")?.parse::<u64>()? << 10)
}

/// Opens a pseudoterminal. Returns the side that the test uses, and the side to give to a child.
pub fn terminal() -> Result<(File, File)> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let controller = pty::openpt(flags)?;
    pty::unlockpt(&controller)?;
    let device = pty::ioctl_tiocgptpeer(&controller, flags)?;
    Ok((controller.into(), device.into()))
}
