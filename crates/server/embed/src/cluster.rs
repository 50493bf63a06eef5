//! Several embedded members that form one cluster.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use client::Client;
use daemon::embedded::Stop;

use crate::{Builder, Error, Member, builder::cluster_entry, member::connect, ports::Ports};

/// The file in a cluster's directory with the peer URLs of each member, one member per line. The
/// URLs are part of the membership, so a later program that opens the directory must use the same
/// ports.
const PEER_URLS: &str = "peer-urls";

/// Flags that a cluster sets for each member, or that would override those.
const PER_MEMBER: [&str; 5] = [
    "name",
    "initial-cluster",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "config-file",
];

/// A cluster whose members all run in this process. Dropping it drops each [`Member`].
#[derive(Debug)]
pub struct Cluster {
    members: Vec<Member>,
}

impl Cluster {
    /// Starts `size` members on free loopback ports with temporary data directories, and waits
    /// until all serve clients. [`Builder::start_cluster`] takes other settings.
    pub async fn start(size: usize) -> Result<Cluster, Error> {
        Builder::new().start_cluster(size).await
    }

    pub(crate) fn spawn(builder: Builder, size: usize) -> Result<Cluster, Error> {
        if size == 0 {
            return Err(Error::Config("a cluster needs at least one member".to_owned()));
        }
        if let Some(flag) = PER_MEMBER.iter().find(|flag| builder.get(flag).is_some()) {
            return Err(Error::Config(format!(
                "--{flag} cannot apply to a whole cluster; start each member with Builder::spawn"
            )));
        }

        let (builder, temporary) = builder.with_data_dir()?;
        let dir = PathBuf::from(builder.get("data-dir").cloned().unwrap_or_default());
        let saved = saved_peer_urls(&dir, size)?;
        let mut ports: Vec<_> = (0..size).map(|_| Ports::default()).collect();
        let urls = match saved {
            Some(urls) => urls,
            None => ports.iter_mut().map(|own| builder.peer_urls(own)).collect::<Result<_, _>>()?,
        };

        let name = |index: usize| format!("m{}", index + 1);
        let entries = urls.iter().enumerate().map(|(index, own)| cluster_entry(&name(index), own));
        let builder = builder.set("initial-cluster", entries.collect::<Vec<_>>().join(","));
        let members = ports.into_iter().enumerate().map(|(index, ports)| {
            let name = name(index);
            let mut own = builder.clone().set("name", &name).data_dir(dir.join(&name));
            if let Some(wal_dir) = builder.get("wal-dir") {
                own = own.set("wal-dir", Path::new(wal_dir).join(&name));
            }
            own.set("listen-peer-urls", &urls[index]).spawn_with(ports, temporary.clone())
        });
        let cluster = Cluster { members: members.collect::<Result<_, _>>()? };

        let path = dir.join(PEER_URLS);
        if !path.exists() {
            let written = fs::create_dir_all(&dir).and_then(|()| fs::write(&path, urls.join("\n")));
            written.map_err(|error| file_error("write", &path, &error))?;
        }
        Ok(cluster)
    }

    /// Returns the members, in the order of their names.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the members, to stop, kill or restart one of them.
    pub fn members_mut(&mut self) -> &mut [Member] {
        &mut self.members
    }

    /// Returns the client URLs of all members.
    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().flat_map(Member::endpoints).collect()
    }

    /// Returns a client that balances its requests over the members that are running.
    pub async fn client(&self) -> Result<Client, client::Error> {
        connect(&self.endpoints()).await
    }

    /// Stops all members gracefully, and returns the first error that [`Member::stop`] would.
    pub async fn stop(&mut self) -> Result<(), Error> {
        self.members.iter().for_each(|member| member.request(Stop::WithCluster));
        let mut result = Ok(());
        for member in &self.members {
            result = result.and(member.wait().await);
        }
        result
    }

    /// Starts the members that are not running, and waits until all members serve clients.
    pub async fn resume(&mut self) -> Result<(), Error> {
        for member in self.members.iter_mut().filter(|member| !member.is_running()) {
            member.respawn()?;
        }
        self.ready().await
    }

    /// Waits for all members at once, because the others may never be ready if one fails to start.
    pub(crate) async fn ready(&self) -> Result<(), Error> {
        futures_util::future::try_join_all(self.members.iter().map(Member::ready)).await.map(drop)
    }
}

fn saved_peer_urls(dir: &Path, size: usize) -> Result<Option<Vec<String>>, Error> {
    let path = dir.join(PEER_URLS);
    let urls: Vec<_> = match fs::read_to_string(&path) {
        Ok(text) => text.lines().map(str::to_owned).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(file_error("read", &path, &error)),
    };
    if urls.len() != size {
        let dir = dir.display();
        let saved = urls.len();
        return Err(Error::Config(format!("{dir} holds a cluster of {saved} members, not {size}")));
    }
    Ok(Some(urls))
}

fn file_error(action: &str, path: &Path, error: &io::Error) -> Error {
    Error::Start(format!("failed to {action} {}: {error}", path.display()))
}
