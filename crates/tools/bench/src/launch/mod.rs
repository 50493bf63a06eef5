//! Starts, probes and stops the servers that `compare`, `capacity`, `scale`, `isolation`, `idle`
//! and `restart` measure. Each server has its own ports and a temporary directory.
//!
//! A server never outlives its [`Server`] value or this process: dropping the value kills it, and
//! so does the kernel if this process dies first.

mod dir;
pub(crate) mod members;

use crate::{
    args::compare::HostArgs,
    grpc::{Channel, Endpoint, Method, Target},
    load::Timer,
    probe::resources::{self, Memory},
};
use anyhow::{Context as _, Result, bail, ensure};
use api::etcdserverpb::{PutRequest, RangeRequest};
use bytes::Bytes;
use client::endpoint::Security;
use dir::ServerDir;
use rustix::process::{self, Pid, Resource, Rlimit, Signal};
use std::{
    fs::File,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

/// How long a server may take to serve its first request.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a server may take to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval between readiness checks.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(5);
/// The interval between attempts to write when the time to the first write is measured.
const WRITE_INTERVAL: Duration = Duration::from_micros(500);
/// The key that those attempts read or write.
const KEY: Bytes = Bytes::from_static(b"oxetcd-bench/ready");
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// A server binary with its flags.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    /// The name in reports.
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    /// Flags in addition to those that every server gets.
    pub(crate) args: Vec<String>,
    /// The `RLIMIT_DATA` of the process.
    pub(crate) data_bytes_max: Option<u64>,
}

impl Program {
    pub(crate) fn new(name: &str, path: &Path, host: &HostArgs) -> Result<Self> {
        let path =
            path.canonicalize().with_context(|| format!("cannot find {}", path.display()))?;
        Ok(Self {
            name: name.to_owned(),
            path,
            args: host.server_args.clone(),
            data_bytes_max: None,
        })
    }

    /// Finds the servers of `--oxetcd` and `--etcd`, of which one may be left out.
    pub(crate) fn both(
        oxetcd: Option<&Path>,
        etcd: Option<&Path>,
        host: &HostArgs,
    ) -> Result<Vec<Self>> {
        ensure!(oxetcd.or(etcd).is_some(), "no server specified: use --oxetcd, --etcd or both");
        let named = [("oxetcd", oxetcd), ("etcd", etcd)].into_iter();
        named.filter_map(|(name, path)| Some(Self::new(name, path?, host))).collect()
    }

    /// Returns a copy with a backend quota of 8 GiB.
    pub(crate) fn with_large_quota(&self) -> Self {
        self.with(&["--quota-backend-bytes=8589934592"])
    }

    /// Returns a copy with more flags. Those of `--server-arg` take precedence.
    pub(crate) fn with(&self, flags: &[&str]) -> Self {
        let mut args: Vec<_> = flags.iter().map(|&flag| flag.to_owned()).collect();
        args.extend(self.args.iter().cloned());
        Self { args, ..self.clone() }
    }

    /// Returns the first line of the `--version` output.
    pub(crate) fn version(&self) -> String {
        let output = Command::new(&self.path).arg0("etcd").arg("--version").output();
        let output = output.map(|output| output.stdout).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        output.lines().next().unwrap_or("unknown").to_owned()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ports {
    client: u16,
    peer: u16,
    peer_scheme: &'static str,
}

impl Ports {
    /// Reserves two ports, which stay reserved while the server restarts.
    pub(crate) fn free() -> Result<Self> {
        let port = || anyhow::Ok(test_ports::reserve().context("failed to reserve a port")?.port());
        Ok(Self { client: port()?, peer: port()?, peer_scheme: "http" })
    }
}

/// Returns the flags of member `index` of the cluster at `ports`.
fn flags(data: &Path, ports: &[Ports], index: usize) -> Vec<String> {
    let peer_of = |ports: &Ports| format!("{}://127.0.0.1:{}", ports.peer_scheme, ports.peer);
    let members = ports.iter().enumerate();
    let members = members.map(|(at, ports)| format!("bench{at}={}", peer_of(ports)));
    let members = members.collect::<Vec<_>>().join(",");
    let client = format!("http://127.0.0.1:{}", ports[index].client);
    let peer = peer_of(&ports[index]);
    vec![
        format!("--name=bench{index}"),
        format!("--data-dir={}", data.display()),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster={members}"),
        "--log-level=warn".into(),
    ]
}

#[derive(Debug)]
pub(crate) struct Server {
    /// Kept for restarts.
    command: Command,
    child: Child,
    started: Instant,
    /// The client endpoint without TLS.
    pub(crate) endpoint: Endpoint,
    pub(crate) dir: ServerDir,
}

impl Server {
    /// Starts a single member with an empty data directory, and waits until it serves.
    pub(crate) async fn start(program: &Program, host: &HostArgs) -> Result<Self> {
        let mut server = Self::spawn(program, host)?;
        server.ready().await?;
        Ok(server)
    }

    /// Starts a single member with an empty data directory, without waiting for it.
    pub(crate) fn spawn(program: &Program, host: &HostArgs) -> Result<Self> {
        Self::spawn_member(program, host, &[Ports::free()?], 0)
    }

    /// Starts member `index` of the cluster at `ports`, without waiting for it.
    pub(crate) fn spawn_member(
        program: &Program,
        host: &HostArgs,
        ports: &[Ports],
        index: usize,
    ) -> Result<Self> {
        let dir = ServerDir::create(host)?;
        let log = File::options()
            .create(true)
            .append(true)
            .open(dir.log())
            .context("failed to open the server log")?;
        let mut command = Command::new(&program.path);
        command
            .arg0("etcd")
            .args(flags(&dir.data(), ports, index))
            .args(&program.args)
            .stdin(Stdio::null())
            .stdout(
                log.try_clone()
                    .context("failed to duplicate the file descriptor of the server log")?,
            )
            .stderr(log);
        if let Some(parent) = &dir.wal {
            command.arg("--wal-dir").arg(parent.path().join("wal"));
        }
        // The server must not inherit settings from this process's environment.
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"ETCD_") {
                command.env_remove(name);
            }
        }
        let data_max = program.data_bytes_max;
        // SAFETY: the closure runs between fork and exec, so it must be async-signal-safe. It only
        // makes system calls, and neither allocates nor takes locks.
        unsafe {
            command.pre_exec(move || {
                if data_max.is_some() {
                    let limit = Rlimit { current: data_max, maximum: data_max };
                    process::setrlimit(Resource::Data, limit)?;
                }
                Ok(process::set_parent_process_death_signal(Some(Signal::KILL))?)
            });
        }
        let started = Instant::now();
        let child = spawn(&mut command)?;
        let port = ports[index].client;
        let host = "127.0.0.1".to_owned();
        let authority = format!("127.0.0.1:{port}");
        let endpoint = Endpoint { authority, host, port, security: Security::Plain };
        Ok(Self { command, child, started, endpoint, dir })
    }

    /// Starts the server again after [`Server::kill`]. Returns the time until it serves.
    pub(crate) async fn restart(&mut self) -> Result<Duration> {
        self.started = Instant::now();
        self.child = spawn(&mut self.command)?;
        self.ready().await
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    pub(crate) fn target(&self) -> Target {
        Target::plain(self.endpoint.clone())
    }

    pub(crate) async fn connect(&self) -> Result<Channel> {
        Channel::connect(&self.target()).await
    }

    pub(crate) fn cpu_time(&self) -> Result<Duration> {
        resources::cpu_time(self.pid()).context("failed to read the server's CPU time")
    }

    pub(crate) fn memory(&self) -> Result<Memory> {
        resources::memory(self.pid()).context("failed to read the server's memory usage")
    }

    /// Waits until a linearizable read succeeds, and returns the time since the start.
    pub(crate) async fn ready(&mut self) -> Result<Duration> {
        self.first_success(ATTEMPT_INTERVAL, read_once).await
    }

    /// Waits until a put succeeds, and returns the time since the start.
    pub(crate) async fn first_write(&mut self) -> Result<Duration> {
        self.first_success(WRITE_INTERVAL, write_once).await
    }

    async fn first_success(
        &mut self,
        interval: Duration,
        attempt: impl AsyncFn(&Target) -> Result<Channel>,
    ) -> Result<Duration> {
        let target = self.target();
        let timer = Timer::start().context("failed to create a timer")?;
        loop {
            if let Ok(Ok(_)) = timeout(ATTEMPT_TIMEOUT, attempt(&target)).await {
                return Ok(self.started.elapsed());
            }
            if let Some(status) = self.child.try_wait().context("failed to wait for the server")? {
                bail!("the server exited with {status}:\n{}", self.dir.log_tail());
            }
            if self.started.elapsed() > START_TIMEOUT {
                bail!(
                    "the server did not respond within {START_TIMEOUT:?}:\n{}",
                    self.dir.log_tail()
                );
            }
            timer.wait_until(Instant::now() + interval).await;
        }
    }

    /// Sends SIGTERM and waits for the server to exit.
    pub(crate) async fn stop(mut self) -> Result<()> {
        process::kill_process(Pid::from_child(&self.child), Signal::TERM).context("stop")?;
        let begun = Instant::now();
        while begun.elapsed() < STOP_TIMEOUT {
            if self.child.try_wait().context("failed to wait for the server")?.is_some() {
                return Ok(());
            }
            sleep(Duration::from_millis(10)).await;
        }
        bail!("the server did not exit within {STOP_TIMEOUT:?} of SIGTERM and was killed")
    }

    /// Sends SIGKILL, so that the server cannot write anything more.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.child.kill().context("failed to kill the server")?;
        self.child.wait().context("failed to wait for the killed server")?;
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both calls fail only if the process has already been reaped.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn spawn(command: &mut Command) -> Result<Child> {
    let child = command.spawn();
    child.with_context(|| format!("failed to start {}", command.get_program().display()))
}

/// Connects, and makes one linearizable read of a key that need not exist.
pub(crate) async fn read_once(target: &Target) -> Result<Channel> {
    let mut channel = Channel::connect(target).await?;
    channel.call(Method::Range, &RangeRequest { key: KEY, ..RangeRequest::default() }).await?;
    Ok(channel)
}

async fn write_once(target: &Target) -> Result<Channel> {
    let mut channel = Channel::connect(target).await?;
    channel.call(Method::Put, &PutRequest { key: KEY, ..PutRequest::default() }).await?;
    Ok(channel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_name_every_address_once() {
        let flags =
            flags(Path::new("/d"), &[Ports { client: 1001, peer: 1002, peer_scheme: "http" }], 0);
        assert!(flags.contains(&"--data-dir=/d".to_owned()));
        assert!(flags.contains(&"--advertise-client-urls=http://127.0.0.1:1001".to_owned()));
        assert!(flags.contains(&"--initial-cluster=bench0=http://127.0.0.1:1002".to_owned()));
    }

    #[test]
    fn free_ports_differ() {
        let ports = Ports::free().expect("loopback");
        assert_ne!(ports.client, ports.peer);
    }

    #[tokio::test(flavor = "local")]
    async fn a_server_that_exits_is_reported_with_its_log() {
        let host = HostArgs {
            dir: std::env::temp_dir(),
            wal_dir: None,
            allow_tmpfs: true,
            server_args: vec![],
        };
        let program = Program::new("false", Path::new("/bin/false"), &host).expect("exists");
        let mut server = Server::spawn(&program, &host).expect("starts");
        let error = server.ready().await.expect_err("the server exits");
        assert!(error.to_string().contains("exited with exit status: 1"), "{error}");
    }
}
