//! Turns a data directory and flags into the configuration of a member.

use std::{ffi::OsString, fmt, path::PathBuf, sync::Arc, time::Duration};

use tempfile::TempDir;

use crate::{Cluster, Error, Member, ports::Ports};

/// The default of the client and peer URLs.
const ANY_PORT: &str = "http://127.0.0.1:0";

/// The settings of an embedded member, or of every member of a cluster.
#[derive(Clone)]
#[must_use = "a builder does nothing until it is started"]
pub struct Builder {
    flags: Vec<(String, OsString)>,
    start_timeout: Duration,
    /// The file system of the WAL. Tests replace it to inject faults.
    pub(crate) fs: Arc<dyn vfs::Fs>,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder {
            flags: Vec::new(),
            start_timeout: Duration::from_secs(60),
            fs: Arc::new(vfs::os::OsFs),
        }
    }
}

impl fmt::Debug for Builder {
    /// Omits the values of flags, because some are credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags: Vec<_> = self.flags.iter().map(|(name, _)| name).collect();
        f.debug_struct("Builder").field("flags", &flags).finish_non_exhaustive()
    }
}

impl Builder {
    /// Returns the default settings: free loopback ports and a temporary data directory.
    pub fn new() -> Builder {
        Builder::default()
    }

    /// Keeps the data in `dir`, which is created if necessary and never deleted. Each member of a
    /// cluster gets a subdirectory.
    pub fn data_dir(self, dir: impl Into<PathBuf>) -> Builder {
        self.set("data-dir", dir.into())
    }

    /// Sets a flag of the server, as in `flag("quota-backend-bytes", 1 << 30)`. The leading dashes
    /// are optional, and a later value replaces an earlier one. Flags are validated when the member
    /// starts.
    ///
    /// In the `listen-*-urls` flags, port 0 stands for a free port. The advertised URLs default to
    /// the listen URLs.
    pub fn flag(self, name: &str, value: impl fmt::Display) -> Builder {
        self.set(name.trim_start_matches('-'), value.to_string())
    }

    /// Sets how long a start or restart waits for the member to be ready. The default is 60
    /// seconds.
    pub fn start_timeout(self, start_timeout: Duration) -> Builder {
        Builder { start_timeout, ..self }
    }

    /// Starts a member and waits until it serves clients.
    pub async fn start(self) -> Result<Member, Error> {
        let member = self.spawn()?;
        member.ready().await?;
        Ok(member)
    }

    /// Starts a member without waiting for it, which [`Member::ready`] does. Use this when the
    /// member needs others that start later to form a quorum.
    pub fn spawn(self) -> Result<Member, Error> {
        let (builder, temporary) = self.with_data_dir()?;
        builder.spawn_with(Ports::default(), temporary)
    }

    /// Starts a cluster of `size` members, named `m1`, `m2` and so on, and waits until all serve
    /// clients.
    pub async fn start_cluster(self, size: usize) -> Result<Cluster, Error> {
        let cluster = Cluster::spawn(self, size)?;
        cluster.ready().await?;
        Ok(cluster)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&OsString> {
        self.flags.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    pub(crate) fn set(mut self, name: &str, value: impl Into<OsString>) -> Builder {
        self.flags.retain(|(known, _)| known != name);
        self.flags.push((name.to_owned(), value.into()));
        self
    }

    fn text(&self, name: &str) -> Option<String> {
        self.get(name).map(|value| value.to_string_lossy().into_owned())
    }

    fn or(self, name: &str, default: &str) -> Builder {
        if self.get(name).is_some() { self } else { self.set(name, default) }
    }

    /// Creates a temporary data directory unless one was given.
    pub(crate) fn with_data_dir(self) -> Result<(Builder, Option<Arc<TempDir>>), Error> {
        if self.get("data-dir").is_some() {
            return Ok((self, None));
        }
        let dir = TempDir::with_prefix("oxetcd-").map_err(|error| {
            Error::Start(format!("failed to create a temporary data directory: {error}"))
        })?;
        Ok((self.data_dir(dir.path().join("data")), Some(Arc::new(dir))))
    }

    /// Returns the peer URLs to listen on, with their ports chosen.
    pub(crate) fn peer_urls(&self, ports: &mut Ports) -> Result<String, Error> {
        ports.assign(self.text("listen-peer-urls").as_deref().unwrap_or(ANY_PORT))
    }

    /// Fills in the URLs and the initial cluster, validates the flags, and starts the member.
    pub(crate) fn spawn_with(
        mut self,
        mut ports: Ports,
        temporary: Option<Arc<TempDir>>,
    ) -> Result<Member, Error> {
        let peers = self.peer_urls(&mut ports)?;
        self = self.set("listen-peer-urls", &peers).or("initial-advertise-peer-urls", &peers);

        self = self.or("listen-client-urls", ANY_PORT);
        for kind in ["client", "client-http", "metrics", "console"] {
            let name = &format!("listen-{kind}-urls");
            if let Some(urls) = self.text(name) {
                self = self.set(name, ports.assign(&urls)?);
            }
        }
        let clients = self.text("listen-client-urls").unwrap_or_default();
        self = self.or("advertise-client-urls", &clients);

        if self.get("discovery-srv").or(self.get("discovery-endpoints")).is_none() {
            let name = self.text("name").unwrap_or_else(|| config::DEFAULT_NAME.to_owned());
            let peers = self.text("initial-advertise-peer-urls").unwrap_or_default();
            self = self.or("initial-cluster", &cluster_entry(&name, &peers));
        }

        let flags = self.flags.iter().map(|(name, value)| {
            let mut flag = OsString::from(format!("--{name}="));
            flag.push(value);
            flag
        });
        let parsed = daemon::embedded::configure(flags).map_err(Error::Config)?;
        if parsed.config.heals() && !cfg!(panic = "unwind") {
            let why = "--self-heal restarts the member in process, which needs panic = \"unwind\"";
            return Err(Error::Config(why.to_owned()));
        }

        Member::spawn(parsed, self.fs, self.start_timeout, ports, temporary)
    }
}

/// Returns the part of `--initial-cluster` for a member with these comma-separated peer URLs.
pub(crate) fn cluster_entry(name: &str, urls: &str) -> String {
    urls.split(',').map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",")
}
