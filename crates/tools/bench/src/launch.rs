//! Servers that this process starts: on ports and in folders of their own, ended by their id.
//!
//! Invariant: a server never outlives its [`Server`] value, nor this process: dropping kills it, and
//! the kernel kills it should this process die without dropping.

use crate::{
    args::compare::HostArgs,
    grpc::{
        channel::{Channel, Keep},
        endpoint::Endpoint,
        frame::framed,
        method::Method,
        target::Target,
    },
    load::timer::Timer,
};
use anyhow::{Context as _, Result, bail, ensure};
use api::etcdserverpb::{PutRequest, RangeRequest};
use bytes::Bytes;
use client::endpoint::Security;
use std::{
    fs::{self, File},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

/// How long a server may take to answer its first read.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a server may take to end after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// Time between two attempts to read.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(5);
/// Time between two attempts to write, where the start of a new member is measured.
const WRITE_INTERVAL: Duration = Duration::from_micros(500);
/// The key of these attempts.
const KEY: Bytes = Bytes::from_static(b"oxetcd-bench/ready");
/// How long one attempt may take.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Lines of a server's log that an error shows.
const LOG_TAIL_LINES: usize = 20;

/// A binary to start.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    /// Its name in reports.
    pub(crate) name: String,
    /// The binary.
    pub(crate) path: PathBuf,
    /// Flags besides those every server is given.
    pub(crate) args: Vec<String>,
    /// The limit on the private memory of its process.
    pub(crate) data_bytes_max: Option<u64>,
}

impl Program {
    /// The binary at `path`, which must exist.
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

    /// Copies the server's settings with room for stores beyond the default quota.
    pub(crate) fn with_room(&self) -> Self {
        self.with(&["--quota-backend-bytes=8589934592"])
    }

    /// Copies the server's settings with more flags, which those of `--server-arg` override.
    pub(crate) fn with(&self, flags: &[&str]) -> Self {
        let mut args: Vec<_> = flags.iter().map(|&flag| flag.to_owned()).collect();
        args.extend(self.args.iter().cloned());
        Self { args, ..self.clone() }
    }

    /// The first line of what it says its version is.
    pub(crate) fn version(&self) -> String {
        let said = Command::new(&self.path).arg0("etcd").arg("--version").output();
        let said = said.map(|output| output.stdout).unwrap_or_default();
        let said = String::from_utf8_lossy(&said);
        said.lines().next().unwrap_or("unknown").to_owned()
    }
}

/// A folder for one server's data and log, removed in the end.
#[derive(Debug)]
pub(crate) struct Home {
    dir: TempDir,
    /// The folder around the write-ahead log, if that is kept apart.
    wal: Option<TempDir>,
}

impl Home {
    /// A new folder under `host.dir`.
    pub(crate) fn create(host: &HostArgs) -> Result<Self> {
        let within = |dir: &Path| {
            ensure!(
                host.allow_tmpfs || !is_in_memory(dir)?,
                "{} is on an in-memory file system, where fsync costs nothing; choose another \
                 --dir, or use --allow-tmpfs",
                dir.display()
            );
            let made = tempfile::Builder::new().prefix("oxetcd-bench-").tempdir_in(dir);
            made.with_context(|| format!("failed to create a directory in {}", dir.display()))
        };
        Ok(Self { dir: within(&host.dir)?, wal: host.wal_dir.as_deref().map(within).transpose()? })
    }

    /// The folders that the server keeps its data in.
    fn folders(&self) -> impl Iterator<Item = PathBuf> {
        self.wal.iter().map(|wal| wal.path().to_owned()).chain([self.data()])
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn log(&self) -> PathBuf {
        self.dir.path().join("log")
    }

    /// Has the kernel drop what it caches of the data folder's files.
    pub(crate) fn drop_cached(&self) -> Result<()> {
        let forget = |file: File| {
            // What is not written back cannot be dropped.
            file.sync_all()?;
            Ok(rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?)
        };
        self.folders()
            .try_for_each(|dir| each_file(&dir, forget))
            .context("failed to drop the page cache")
    }

    /// Reads the files into the page cache: some virtual machines drop from it with memory to spare.
    pub(crate) fn warm(&self) -> Result<()> {
        let read = |mut file: File| std::io::copy(&mut file, &mut std::io::sink()).map(drop);
        self.folders()
            .try_for_each(|dir| each_file(&dir, read))
            .context("failed to read the data directory")
    }

    /// Bytes of all files of the server, its write-ahead log included.
    pub(crate) fn data_bytes(&self) -> Result<u64> {
        self.folders()
            .map(|dir| {
                bytes_below(&dir).context("failed to measure the size of the data directory")
            })
            .sum()
    }

    /// Bytes of the store and the files beside it.
    pub(crate) fn store_bytes(&self) -> Result<u64> {
        bytes_below(&self.data().join("member/snap"))
            .context("failed to measure the size of the backend")
    }

    fn log_tail(&self) -> String {
        let log = fs::read(self.log()).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
    }
}

/// Does `work` on each file below `dir`. A running server may remove some meanwhile.
fn each_file(dir: &Path, work: fn(File) -> std::io::Result<()>) -> std::io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let done =
            if path.is_dir() { each_file(&path, work) } else { File::open(path).and_then(work) };
        if done.as_ref().is_err_and(|error| error.kind() != std::io::ErrorKind::NotFound) {
            return done;
        }
    }
    Ok(())
}

/// Sums up the blocks of the files below `dir`. A running server may remove some meanwhile.
fn bytes_below(dir: &Path) -> std::io::Result<u64> {
    use std::os::unix::fs::MetadataExt as _;
    let mut bytes = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path())?,
            Ok(metadata) => metadata.blocks() * 512,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}

fn is_in_memory(dir: &Path) -> Result<bool> {
    const TMPFS_MAGIC: i64 = 0x0102_1994;
    const RAMFS_MAGIC: i64 = 0x8584_58f6;
    let fs = rustix::fs::statfs(dir).with_context(|| format!("stat {}", dir.display()))?;
    Ok([TMPFS_MAGIC, RAMFS_MAGIC].contains(&(fs.f_type as i64)))
}

/// The client and peer ports of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ports {
    client: u16,
    peer: u16,
    peer_scheme: &'static str,
}

impl Ports {
    /// The port of clients.
    pub(crate) fn client(self) -> u16 {
        self.client
    }

    /// Reserves two ports, which stay a server's own across its restarts.
    pub(crate) fn free() -> Result<Self> {
        let port = || anyhow::Ok(test_ports::reserve().context("failed to reserve a port")?.port());
        Ok(Self { client: port()?, peer: port()?, peer_scheme: "http" })
    }

    /// Returns the same ports, with TLS on that of the peers.
    pub(crate) fn with_peer_tls(self) -> Self {
        Self { peer_scheme: "https", ..self }
    }
}

/// The flags of the `index`-th of the members at `ports`.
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

/// A server that runs.
#[derive(Debug)]
pub(crate) struct Server {
    child: Child,
    endpoint: Endpoint,
    started: Instant,
}

impl Server {
    /// Starts `program` in `home`; [`Server::ready`] says when it serves.
    pub(crate) fn start(program: &Program, home: &Home, ports: Ports) -> Result<Self> {
        Self::start_member(program, home, &[ports], 0)
    }

    /// Starts the `index`-th member of a cluster at `ports`.
    pub(crate) fn start_member(
        program: &Program,
        home: &Home,
        ports: &[Ports],
        index: usize,
    ) -> Result<Self> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(home.log())
            .context("failed to open the server log")?;
        let mut command = Command::new(&program.path);
        command
            .arg0("etcd")
            .args(flags(&home.data(), ports, index))
            .args(&program.args)
            .stdin(Stdio::null())
            .stdout(
                log.try_clone()
                    .context("failed to duplicate the file descriptor of the server log")?,
            )
            .stderr(log);
        if let Some(folder) = &home.wal {
            command.arg("--wal-dir").arg(folder.path().join("wal"));
        }
        // Settings of our own environment are not the server's.
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"ETCD_") {
                command.env_remove(name);
            }
        }
        let data_max = program.data_bytes_max;
        // SAFETY: between fork and exec the closure only makes system calls, and allocates nothing.
        unsafe {
            command.pre_exec(move || {
                if data_max.is_some() {
                    let limit = rustix::process::Rlimit { current: data_max, maximum: data_max };
                    rustix::process::setrlimit(rustix::process::Resource::Data, limit)?;
                }
                let kill = Some(rustix::process::Signal::KILL);
                Ok(rustix::process::set_parent_process_death_signal(kill)?)
            });
        }
        let started = Instant::now();
        let child = command
            .spawn()
            .with_context(|| format!("failed to start {}", program.path.display()))?;
        let port = ports[index].client;
        let (host, authority) = ("127.0.0.1".to_owned(), format!("127.0.0.1:{port}"));
        Ok(Self {
            child,
            endpoint: Endpoint { authority, host, port, security: Security::Plain },
            started,
        })
    }

    /// Its process.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns whether the process is still running.
    pub(crate) fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Its client endpoint.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Waits for the answer to a linearizable read; returns the time since the start.
    pub(crate) async fn ready(&mut self, home: &Home) -> Result<Duration> {
        self.first_success(home, ATTEMPT_INTERVAL, read_once).await
    }

    /// Waits until a put succeeds; returns the time since the start.
    pub(crate) async fn first_write(&mut self, home: &Home) -> Result<Duration> {
        self.first_success(home, WRITE_INTERVAL, write_once).await
    }

    async fn first_success(
        &mut self,
        home: &Home,
        interval: Duration,
        attempt: impl AsyncFn(&Target) -> Result<Channel>,
    ) -> Result<Duration> {
        let target = Target::plain(self.endpoint.clone());
        let timer = Timer::start().context("failed to create a timer")?;
        loop {
            if let Ok(Ok(_)) = timeout(ATTEMPT_TIMEOUT, attempt(&target)).await {
                return Ok(self.started.elapsed());
            }
            if let Some(status) = self.child.try_wait().context("failed to wait for the server")? {
                bail!("the server exited with {status}:\n{}", home.log_tail());
            }
            if self.started.elapsed() > START_TIMEOUT {
                bail!("the server did not respond within {START_TIMEOUT:?}:\n{}", home.log_tail());
            }
            timer.wait_until(Instant::now() + interval).await;
        }
    }

    /// Ends the server as an operator would: SIGTERM, then patience.
    pub(crate) async fn stop(mut self) -> Result<()> {
        let pid = i32::try_from(self.child.id()).ok().and_then(rustix::process::Pid::from_raw);
        let pid = pid.expect("a child has a positive id");
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).context("stop")?;
        let begun = Instant::now();
        while begun.elapsed() < STOP_TIMEOUT {
            if self.child.try_wait().context("failed to wait for the server")?.is_some() {
                return Ok(());
            }
            sleep(Duration::from_millis(10)).await;
        }
        bail!("the server did not exit within {STOP_TIMEOUT:?} of SIGTERM and was killed")
    }

    /// Ends the server without a chance to write anything more.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.child.kill().context("failed to kill the server")?;
        self.child.wait().context("failed to wait for the killed server")?;
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail only when the process has already ended and was waited for.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Connects, and makes one linearizable read of a key that need not exist.
pub(crate) async fn read_once(target: &Target) -> Result<Channel> {
    let mut channel = Channel::connect(target).await?;
    let request = framed(&RangeRequest { key: KEY, ..RangeRequest::default() });
    channel.unary(Method::Range, request, Keep::Nothing).await?;
    Ok(channel)
}

async fn write_once(target: &Target) -> Result<Channel> {
    let mut channel = Channel::connect(target).await?;
    let request = framed(&PutRequest { key: KEY, ..PutRequest::default() });
    channel.unary(Method::Put, request, Keep::Nothing).await?;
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

    #[test]
    fn the_proc_file_system_is_not_in_memory_and_missing_folders_are_errors() {
        assert!(!is_in_memory(Path::new("/proc")).expect("stat"));
        assert!(is_in_memory(Path::new("/nowhere/at/all")).is_err());
    }

    #[test]
    fn a_server_that_ends_is_reported_with_its_log() {
        let host = HostArgs {
            dir: std::env::temp_dir(),
            wal_dir: None,
            allow_tmpfs: true,
            server_args: vec![],
        };
        let program = Program::new("false", Path::new("/bin/false"), &host).expect("exists");
        let home = Home::create(&host).expect("folder");
        let error = crate::runtime::block_on(async {
            let ports = Ports::free().expect("loopback");
            let mut server = Server::start(&program, &home, ports).expect("starts");
            server.ready(&home).await.expect_err("it ended")
        })
        .expect("runtime");
        assert!(error.to_string().contains("exited with exit status: 1"), "{error}");
    }
}
