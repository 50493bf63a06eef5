//! A single-member server for one test, on free loopback ports and in a temporary directory.
//!
//! It wraps a member of the `cluster` package, which has the command line and the process. It keeps
//! its ports and its data directory across restarts, and a crash in its log fails the test that
//! owns it.

mod crash;

use std::{
    path::{Path, PathBuf},
    str::FromStr,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use cluster::{
    connection::{Connection, Server},
    process::stopped_gracefully,
};
use tempfile::TempDir;

use crate::{PATIENCE, client::Client};

pub use cluster::binary::{Binary, Kind};

/// The polling interval while the server starts.
const POLL: Duration = Duration::from_millis(10);

/// A running or stopped server.
pub struct Member {
    pub binary: Binary,
    /// The host and port for clients.
    pub address: String,
    /// How to connect, if the member serves clients with TLS.
    tls: Option<tls::Connector>,
    launched: cluster::cluster::Member,
    _directory: TempDir,
    /// Set once a crash or a failed start has been reported, so that dropping the member does not
    /// panic.
    crash_reported: bool,
}

impl Member {
    /// Starts the binary under test with additional arguments, and waits until it serves. Panics if
    /// that fails.
    pub async fn under_test(extra: &[&str]) -> Member {
        let started = match Binary::under_test() {
            Ok(binary) => Member::start(&binary, extra).await,
            Err(error) => Err(error),
        };
        started.unwrap_or_else(|error| panic!("{error:#}"))
    }

    /// Like [`Member::under_test`], and also connects a client.
    pub async fn with_client(extra: &[&str]) -> (Member, Client) {
        let member = Member::under_test(extra).await;
        let client = member.client().await;
        (member, client)
    }

    /// Starts `binary` with additional arguments, and waits until it serves.
    pub async fn start(binary: &Binary, extra: &[&str]) -> Result<Member> {
        Member::start_on(binary, extra, |_| Ok(())).await
    }

    /// Like [`Member::start`], but first calls `fill` to create the data directory.
    pub async fn start_on(
        binary: &Binary,
        extra: &[&str],
        fill: impl Fn(&Path) -> Result<()>,
    ) -> Result<Member> {
        Member::launch(binary, extra, None, fill).await
    }

    /// Like [`Member::start`], with an `https` client URL that `tls` can connect to. `extra` must
    /// name the certificates. The member is meant for external clients, since [`Client`] has no
    /// TLS.
    pub async fn start_secure(
        binary: &Binary,
        extra: &[&str],
        tls: tls::Connector,
    ) -> Result<Member> {
        Member::launch(binary, extra, Some(tls), |_| Ok(())).await
    }

    async fn launch(
        binary: &Binary,
        extra: &[&str],
        tls: Option<tls::Connector>,
        fill: impl Fn(&Path) -> Result<()>,
    ) -> Result<Member> {
        let directory = TempDir::with_prefix("conformance-").context("create a directory")?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let launched =
            cluster::cluster::Member::alone("default", binary, scheme, directory.path(), extra)?;
        let mut member = Member {
            binary: binary.clone(),
            address: launched.client_url().replace(&format!("{scheme}://"), ""),
            tls,
            launched,
            _directory: directory,
            crash_reported: false,
        };
        fill(&member.data_dir())?;
        member.restart().await.inspect_err(|_| member.crash_reported = true)?;
        Ok(member)
    }

    /// Starts the process again on the same directory and ports, and waits until it serves.
    pub async fn restart(&mut self) -> Result<()> {
        self.launched.start()?;
        self.wait_ready().await
    }

    /// Stops the member gracefully, and starts `binary` on its data. `flags` apply only to oxetcd.
    pub async fn swap(&mut self, binary: &Binary, flags: &[&str]) -> Result<()> {
        self.terminate().await?;
        self.binary = binary.clone();
        self.launched.install(binary);
        self.launched.oxetcd_flags = flags.iter().map(ToString::to_string).collect();
        self.restart().await
    }

    /// Waits until the cluster version is `release`, such as "3.5".
    pub async fn await_cluster_version(&self, release: &str) -> Result<()> {
        let expected = format!(r#""etcdcluster":"{release}."#);
        let deadline = Instant::now() + PATIENCE;
        loop {
            let versions = cluster::http::ask(&self.address, "GET /version", &[], "").await?.body;
            if versions.contains(&expected) {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "the cluster version is not {release}: {versions}");
            tokio::time::sleep(POLL).await;
        }
    }

    /// Kills the process, starts it again, and returns a new connection to it.
    pub async fn crash_and_restart(&mut self) -> Result<Client> {
        self.kill();
        self.restart().await?;
        Ok(self.client().await)
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.launched.kill();
    }

    /// Runs `work` while the process is suspended, so that its files do not change.
    pub fn while_paused<T>(&mut self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.launched.pause()?;
        let result = work();
        self.launched.resume()?;
        result
    }

    /// Sends SIGTERM, and fails unless the server shuts down gracefully.
    pub async fn terminate(&mut self) -> Result<()> {
        let status = self.launched.stop().await.with_context(|| self.log_tail())?;
        ensure!(stopped_gracefully(status), "after SIGTERM: {status}\n{}", self.log_tail());
        Ok(())
    }

    /// Opens a new connection to the member.
    pub async fn client(&self) -> Client {
        Client::connect(&self.client_url()).await.unwrap_or_else(|error| panic!("{error:#}"))
    }

    pub fn client_url(&self) -> String {
        self.launched.client_url().to_owned()
    }

    pub fn peer_url(&self) -> &str {
        self.launched.peer_url()
    }

    pub fn data_dir(&self) -> PathBuf {
        self.launched.data_dir()
    }

    /// Returns the process ID, and fails if the member is not running.
    pub fn pid(&self) -> Result<u32> {
        self.launched.pid().context("the member is not running")
    }

    /// Returns the value of a series without labels.
    pub async fn metric<T: FromStr>(&self, name: &str) -> Result<T> {
        cluster::http::metric(&self.address, name).await
    }

    pub fn log(&self) -> String {
        self.launched.log()
    }

    /// Waits until the log contains `text`, and returns it. A line is written a moment after its
    /// event. Panics after [`PATIENCE`].
    pub async fn log_with(&self, text: &str) -> String {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let log = self.log();
            if log.contains(text) {
                return log;
            }
            assert!(Instant::now() < deadline, "no {text:?} in the log:\n{log}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Panics if the log shows a crash.
    pub fn assert_no_crash(&mut self) {
        if let Some(crash) = self.take_crash() {
            panic!("{crash}");
        }
    }

    /// Returns the crash in the log, if there is one. It then no longer fails the test when the
    /// member is dropped.
    pub fn take_crash(&mut self) -> Option<String> {
        let log = self.log();
        let crash = crash::find(&log)?;
        self.crash_reported = true;
        Some(format!("{} crashed:\n{crash}", self.binary.path.display()))
    }

    /// Waits until the member reports a leader. It sends no read, which tests of the metrics and
    /// the logs would see.
    async fn wait_ready(&mut self) -> Result<()> {
        let server = Server { address: self.address.clone(), tls: self.tls.clone() };
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            self.launched.ensure_alive().inspect_err(|_| self.kill())?;
            match Connection::to(&server, PATIENCE)?.status().await {
                Ok(status) if status.leader != 0 => return Ok(()),
                // With authentication, Status is rejected, but only by a member that is serving.
                Err(refused) if refused.message().ends_with("user name is empty") => return Ok(()),
                _ => tokio::time::sleep(POLL).await,
            }
        }
        bail!("not ready within {PATIENCE:?}\n{}", self.log_tail())
    }

    fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> =
            log.lines().filter(|line| !line.contains("\"level\":\"info\"")).collect();
        let tail = &lines[lines.len().saturating_sub(20)..];
        format!("last lines of {}:\n{}", self.binary.path.display(), tail.join("\n"))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("{}", self.log_tail());
        } else if !self.crash_reported {
            self.assert_no_crash();
        }
    }
}
