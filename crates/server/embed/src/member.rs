//! The handle of one embedded member.

use std::{fmt, path::Path, sync::Arc, time::Duration};

use client::{Client, Endpoint};
use config::Parsed;
use daemon::embedded::Stop;
use tempfile::TempDir;

use crate::{Builder, Error, ports::Ports, run::Run};

/// A member that runs in this process. It keeps its ports and data when it is stopped and
/// restarted.
///
/// Dropping it [kills](Member::kill) the member, blocks until its threads have exited, and deletes
/// a temporary data directory.
pub struct Member {
    // Fields are dropped in order: the member must stop before its directory is deleted.
    run: Run,
    parsed: Parsed,
    fs: Arc<dyn vfs::Fs>,
    start_timeout: Duration,
    _ports: Ports,
    _temporary: Option<Arc<TempDir>>,
}

impl Member {
    /// Starts a single member on free loopback ports with a temporary data directory, and waits
    /// until it serves clients.
    pub async fn start() -> Result<Member, Error> {
        Builder::new().start().await
    }

    /// Returns a builder for a member with other settings.
    pub fn builder() -> Builder {
        Builder::new()
    }

    pub(crate) fn spawn(
        parsed: Parsed,
        fs: Arc<dyn vfs::Fs>,
        start_timeout: Duration,
        ports: Ports,
        temporary: Option<Arc<TempDir>>,
    ) -> Result<Member, Error> {
        let run = Run::spawn(parsed.clone(), fs.clone())?;
        Ok(Member { run, parsed, fs, start_timeout, _ports: ports, _temporary: temporary })
    }

    /// Returns the member's name.
    pub fn name(&self) -> &str {
        self.parsed.config.name()
    }

    /// Returns the member's ID, or `None` if it has not been ready since its last start.
    pub fn id(&self) -> Option<u64> {
        Some(self.run.state().id).filter(|id| *id != 0)
    }

    /// Returns the advertised client URLs, such as `http://127.0.0.1:41234`.
    pub fn endpoints(&self) -> Vec<String> {
        self.parsed.config.advertise_client_urls().texts()
    }

    /// Returns the advertised peer URLs.
    pub fn peer_urls(&self) -> Vec<String> {
        self.parsed.config.initial_advertise_peer_urls().texts()
    }

    /// Returns the URLs of the web console, which are empty unless `listen-console-urls` is set.
    pub fn console_urls(&self) -> Vec<String> {
        self.parsed.config.listen_console_urls().texts()
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> &Path {
        self.parsed.config.data_dir().as_ref()
    }

    /// Returns a client of this member, without credentials. For TLS or authentication, build one
    /// from [`Member::endpoints`] with a [`client::Config`].
    pub async fn client(&self) -> Result<Client, client::Error> {
        connect(&self.endpoints()).await
    }

    /// Whether the member has been started and has not stopped since.
    pub fn is_running(&self) -> bool {
        self.run.state().ended.is_none()
    }

    /// Waits until the member serves clients, which needs a quorum. Fails if the member stops first
    /// or the start timeout expires. After a timeout, the member keeps running.
    pub async fn ready(&self) -> Result<(), Error> {
        let ready = tokio::time::timeout(self.start_timeout, self.run.ready()).await;
        ready.unwrap_or(Err(Error::Timeout(self.start_timeout)))
    }

    /// Waits until the member has stopped. Returns the error if it stopped because of a fatal error
    /// or its removal from the cluster.
    pub async fn wait(&self) -> Result<(), Error> {
        self.run.ended().await
    }

    /// Stops the member gracefully, as SIGTERM stops the binary, and waits until its threads have
    /// exited and its listeners and files are closed. If it had already stopped, returns the same
    /// as [`Member::wait`].
    pub async fn stop(&mut self) -> Result<(), Error> {
        self.request(Stop::Alone);
        self.wait().await
    }

    /// Stops the member as a crash would: it neither transfers leadership nor finishes requests. No
    /// acknowledged write is lost. Otherwise this is like [`Member::stop`].
    pub async fn kill(&mut self) -> Result<(), Error> {
        self.request(Stop::Kill);
        self.wait().await
    }

    /// Starts the member again on the same ports and data, and waits until it is
    /// [ready](Member::ready). A running member is stopped first.
    pub async fn restart(&mut self) -> Result<(), Error> {
        if self.is_running() {
            self.stop().await?;
        }
        self.respawn()?;
        self.ready().await
    }

    pub(crate) fn request(&self, how: Stop) {
        self.run.request(how);
    }

    pub(crate) fn respawn(&mut self) -> Result<(), Error> {
        self.run = Run::spawn(self.parsed.clone(), self.fs.clone())?;
        Ok(())
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member")
            .field("name", &self.name())
            .field("endpoints", &self.endpoints())
            .field("is_running", &self.is_running())
            .finish_non_exhaustive()
    }
}

/// Creates a client that ignores `HTTPS_PROXY`, because the members are on this machine.
pub(crate) async fn connect(endpoints: &[String]) -> Result<Client, client::Error> {
    let endpoints = endpoints.iter().map(|url| Endpoint::parse(url)).collect();
    Client::with_proxy(client::Config::new(endpoints), None).await
}
