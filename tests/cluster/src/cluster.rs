//! A cluster of member processes, with the operations that tests perform on it.
//!
//! Each member occupies a numbered *slot*, which determines its addresses and its log file.

mod conduct;
mod member;
mod membership;
mod patient;
mod tool;

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use api::etcdserverpb as pb;
use tempfile::TempDir;
use tonic::Request;

use crate::{
    binary::Binary,
    certificates::Certificates,
    connection::{Connection, Server, with_token},
    disk::Disk,
    kept,
    ledger::Ledger,
    network::{CLIENT, Network},
    process::{command, stdout_of},
    requests::put_request,
    volatile::Volatile,
};

pub use self::{member::Member, patient::patiently, tool::Output};

/// How long a cluster or a member may take to become ready. Debug builds on a busy machine are
/// slow.
pub const READY_LIMIT: Duration = Duration::from_secs(60);
/// The timeout of administrative calls, which matches etcd's request timeout.
const CALL_LIMIT: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The number of founding members.
    pub members: usize,
    /// The number of slots for members that are added later.
    pub spare: usize,
    /// The executables, which are assigned to the slots round-robin.
    pub binaries: Vec<Binary>,
    /// Puts each member in its own network namespace instead of on loopback.
    pub wired: bool,
    /// Determines what lossy links and power losses drop.
    pub seed: u64,
    /// Gives each member its own [`Disk`].
    pub disks: bool,
    /// Gives each member its own [`Volatile`] disk.
    pub volatile: bool,
    /// Enables mutual TLS for peers and clients.
    pub tls: bool,
    /// Gives each member a separate WAL directory.
    pub wal_dirs: bool,
    /// The user that members run as, instead of ours. It requires root.
    pub user: Option<u32>,
    /// The memory limit of each member, in bytes. It requires root and memory cgroups.
    pub memory_limit: Option<u64>,
    pub flags: Vec<String>,
    /// The directory for logs and data. The default is a temporary one.
    pub directory: Option<PathBuf>,
    /// Starts the members on the data that another commit wrote, in the format that [`kept`] reads.
    pub kept: Option<PathBuf>,
}

impl Options {
    /// Returns the options for `members` members that run `binary` on loopback with default flags.
    pub fn of(binary: Binary, members: usize) -> Options {
        Options { members, binaries: vec![binary], seed: 1, ..Options::default() }
    }

    /// Like [`Options::of`], for the binary under test.
    pub fn under_test(members: usize) -> Result<Options> {
        Ok(Options::of(Binary::under_test()?, members))
    }

    pub fn flag(mut self, flag: &str) -> Options {
        self.flags.push(flag.to_owned());
        self
    }

    /// Sets an election timeout that outlasts the stalls of a busy machine, for tests that keep
    /// their leader or stop it gracefully. An election would fail requests that cannot be repeated.
    pub fn steady(self) -> Options {
        self.flag("--election-timeout=5000")
    }

    pub fn spare(mut self, spare: usize) -> Options {
        self.spare = spare;
        self
    }

    pub fn disks(mut self) -> Options {
        self.disks = true;
        self
    }

    pub fn volatile(mut self) -> Options {
        self.volatile = true;
        self
    }

    pub fn tls(mut self) -> Options {
        self.tls = true;
        self
    }

    pub fn wired(mut self) -> Options {
        self.wired = true;
        self
    }
}

/// A running cluster. Dropping it kills all of its processes.
pub struct Cluster {
    members: Vec<Member>,
    pub network: Arc<Network>,
    pub ledger: Ledger,
    certificates: Option<Certificates>,
    /// The TLS connector of the test's own clients.
    connector: Option<tls::Connector>,
    /// The directory with the logs and data of the members.
    pub directory: PathBuf,
    /// Removes the directory when it is dropped.
    _temporary: Option<TempDir>,
}

impl Cluster {
    /// Starts a cluster, waits until it serves, and runs `test` inside the cluster's network. If
    /// the test fails, the end of each member's log is printed to standard error. Every test fails
    /// if oxetcd panics, or is ended by a signal that the test has not sent, and if a fault of a
    /// link or a disk has never struck.
    pub fn with<T: Send>(
        options: Options,
        test: impl AsyncFnOnce(&mut Cluster) -> Result<T> + Send,
    ) -> Result<T> {
        Cluster::with_prepared(options, |_| {}, test)
    }

    /// Like [`Cluster::with`], but lets `prepare` adjust the members before their first start.
    pub fn with_prepared<T: Send>(
        options: Options,
        prepare: impl FnOnce(&mut Cluster) + Send,
        test: impl AsyncFnOnce(&mut Cluster) -> Result<T> + Send,
    ) -> Result<T> {
        let slots = options.members + options.spare;
        let network = match (&options.kept, options.wired) {
            (Some(kept), _) => Network::loopback_at(&kept::peers(kept)?)?,
            (None, true) => Network::wired(slots, options.seed)?,
            (None, false) => Network::loopback(slots)?,
        };
        let network = Arc::new(network);
        let inner = network.clone();
        network.run(move || async move {
            let mut cluster = Cluster::prepare(inner, &options)?;
            prepare(&mut cluster);
            let result = async {
                cluster.start_all().await?;
                let value = test(&mut cluster).await?;
                cluster.ensure_no_defect()?;
                cluster.ensure_faults_struck().map(|()| value)
            };
            let result = result.await;
            if result.is_err() {
                cluster.print_logs();
            }
            result
        })
    }

    fn prepare(network: Arc<Network>, options: &Options) -> Result<Cluster> {
        ensure!(!options.binaries.is_empty(), "a cluster needs a binary");
        let (directory, temporary) = match &options.directory {
            Some(directory) => (directory.clone(), None),
            None => {
                let temporary = TempDir::with_prefix("cluster-").context("create a directory")?;
                (temporary.path().to_owned(), Some(temporary))
            }
        };
        std::fs::create_dir_all(&directory)?;
        let certificates = match options.tls {
            true => {
                // Tools connect to the peer ports from the address of the clients.
                let all = (0..options.members + options.spare).chain([CLIENT]);
                let mut addresses: Vec<String> = all.map(|slot| network.address(slot)).collect();
                addresses.dedup();
                Some(Certificates::make(&directory.join("pki"), &addresses)?)
            }
            false => None,
        };
        let mut flags = certificates.as_ref().map(Certificates::flags).unwrap_or_default();
        flags.extend_from_slice(&options.flags);
        let connector = certificates.as_ref().map(|all| all.connector(Some("user")));
        let scheme = if options.tls { "https" } else { "http" };
        let token = format!("cluster-{:x}", options.seed);
        let ledger = Ledger::default();
        let mut members: Vec<Member> = (0..options.members + options.spare)
            .map(|slot| {
                let binary = options.binaries[slot % options.binaries.len()].clone();
                Member::new(
                    slot,
                    binary,
                    (&network, scheme),
                    &directory,
                    &token,
                    &flags,
                    ledger.clone(),
                )
            })
            .collect();
        let all: Vec<String> =
            members[..options.members].iter().map(Member::initial_entry).collect();
        for (slot, member) in members.iter_mut().enumerate() {
            let name = format!("disk{}", slot + 1);
            let seed = options.seed + slot as u64;
            member.disk = options.disks.then(|| Disk::make(&directory, &name)).transpose()?;
            member.volatile =
                options.volatile.then(|| Volatile::make(&directory, &name, seed)).transpose()?;
            member.has_wal_dir = options.wal_dirs;
            member.user = options.user;
            member.memory_limit = options.memory_limit;
        }
        for member in &mut members[..options.members] {
            member.join_as(&all.join(","), "new");
            if let Some(kept) = &options.kept {
                kept::unpack(&kept.join(member.name()), &member.data_dir())?;
            }
        }
        if let Some(user) = options.user {
            // The user may not be allowed to enter the directory of the build. A child process
            // makes the copy, because a descriptor that another test's fork inherits would make it
            // unexecutable (ETXTBSY).
            let copy = directory.join("oxetcd");
            stdout_of(command("cp").arg(&options.binaries[0].path).arg(&copy))?;
            let copy = Binary::at(&copy)?;
            members.iter_mut().for_each(|member| member.install(&copy));
            std::os::unix::fs::chown(&directory, Some(user), Some(user))?;
            for file in std::fs::read_dir(directory.join("pki")).into_iter().flatten() {
                std::os::unix::fs::chown(file?.path(), Some(user), Some(user))?;
            }
        }
        let connector = connector.transpose()?;
        Ok(Cluster {
            members,
            network,
            ledger,
            certificates,
            connector,
            directory,
            _temporary: temporary,
        })
    }

    async fn start_all(&mut self) -> Result<()> {
        for slot in self.configured() {
            self.members[slot].start()?;
        }
        // On a FUSE disk, creating the WAL takes 16,000 round trips, each of which waits for a CPU.
        self.wait_ready(5 * READY_LIMIT).await
    }

    pub fn member(&mut self, slot: usize) -> &mut Member {
        &mut self.members[slot]
    }

    /// Returns the slots that belong to the cluster, whether or not their processes run.
    pub fn configured(&self) -> Vec<usize> {
        self.slots(|member| member.is_configured())
    }

    /// Returns the slots without a member.
    pub fn spare(&self) -> Vec<usize> {
        self.slots(|member| !member.is_configured())
    }

    /// Returns the slots whose process is running and is not paused.
    pub fn running(&self) -> Vec<usize> {
        self.slots(|member| member.is_running())
    }

    fn slots(&self, which: impl Fn(&Member) -> bool) -> Vec<usize> {
        (0..self.members.len()).filter(|&slot| which(&self.members[slot])).collect()
    }

    pub fn certificates(&self) -> Option<&Certificates> {
        self.certificates.as_ref()
    }

    /// Returns the client endpoints of all slots, including the spare ones.
    pub fn servers(&self) -> Vec<Server> {
        (0..self.members.len()).map(|slot| self.server(slot)).collect()
    }

    pub fn server(&self, slot: usize) -> Server {
        Server { address: self.network.client_endpoint(slot), tls: self.connector.clone() }
    }

    pub fn connection(&self, slot: usize) -> Connection {
        Connection::to(&self.server(slot), CALL_LIMIT)
            .expect("an endpoint of a network is a valid one")
    }

    /// Returns the slot of the member that reports itself as the leader. If several do, the highest
    /// term wins.
    pub async fn leader(&self) -> Option<usize> {
        let mut best: Option<(u64, usize)> = None;
        for slot in self.running() {
            let connection = self.connection(slot);
            let asked = tokio::time::timeout(Duration::from_secs(1), connection.status()).await;
            let Ok(Ok(status)) = asked else { continue };
            let own = status.header.map_or(0, |header| header.member_id);
            if status.leader == own && own != 0 {
                best = best.max(Some((status.raft_term, slot)));
            }
        }
        best.map(|(_, slot)| slot)
    }

    /// Returns the first running member other than `leader`.
    pub fn follower(&self, leader: usize) -> Result<usize> {
        self.running().into_iter().find(|&slot| slot != leader).context("no follower is running")
    }

    /// Waits until a running member reports that it is the leader.
    pub async fn wait_leader(&self, limit: Duration) -> Result<usize> {
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline {
            if let Some(leader) = self.leader().await {
                return Ok(leader);
            }
            tokio::time::sleep(POLL).await;
        }
        bail!("no leader within {limit:?}")
    }

    /// Waits until every running member serves linearizable reads.
    pub async fn wait_ready(&mut self, limit: Duration) -> Result<()> {
        let deadline = Instant::now() + limit;
        for slot in self.running() {
            self.wait_member(slot, deadline).await?;
        }
        Ok(())
    }

    /// Waits until one member serves linearizable reads.
    pub async fn wait_member(&mut self, slot: usize, deadline: Instant) -> Result<()> {
        let mut last = String::from("nothing was asked");
        // A busy member gets longer for each further attempt.
        let mut limit = Duration::from_secs(2);
        while Instant::now() < deadline {
            self.members[slot].ensure_alive()?;
            let connection = self.connection(slot);
            let read = connection.get("ready", false);
            match tokio::time::timeout(limit, read).await {
                Ok(Ok(_)) => return Ok(()),
                // A learner is ready, but rejects linearizable reads.
                Ok(Err(status)) if status.message().contains("for learner") => return Ok(()),
                Ok(Err(status)) => last = status.to_string(),
                Err(_) => {
                    last = "no response".into();
                    limit = CALL_LIMIT.min(limit * 2);
                }
            }
            tokio::time::sleep(POLL).await;
        }
        let name = self.members[slot].name().to_owned();
        bail!("{name} does not serve in time: {last}\n{}", self.members[slot].log_tail(20))
    }

    /// Starts a member, and waits until it serves.
    pub async fn start(&mut self, slot: usize) -> Result<()> {
        self.members[slot].start()?;
        self.wait_member(slot, Instant::now() + READY_LIMIT).await
    }

    /// Starts members, and waits until every running member serves.
    pub async fn start_members(&mut self, slots: &[usize]) -> Result<()> {
        slots.iter().try_for_each(|&slot| self.members[slot].start())?;
        self.wait_ready(READY_LIMIT).await
    }

    /// Kills a member, starts it again, and waits until it serves.
    pub async fn restart(&mut self, slot: usize) -> Result<()> {
        self.members[slot].kill();
        self.start(slot).await
    }

    /// Kills all members before it starts any of them again, and waits until they serve.
    pub async fn restart_all(&mut self) -> Result<()> {
        self.members.iter_mut().for_each(Member::kill);
        self.start_members(&self.configured()).await
    }

    /// Waits until all running members have the same revision and `HashKV`, and returns both.
    pub async fn wait_equal(&self, limit: Duration) -> Result<(i64, u32)> {
        let deadline = Instant::now() + limit;
        loop {
            let seen = self.hashes().await;
            if let Ok(seen) = &seen {
                let equal = seen.windows(2).all(|pair| pair[0].1 == pair[1].1);
                if let (true, Some((_, (revision, _, hash)))) = (equal, seen.first()) {
                    return Ok((*revision, *hash));
                }
            }
            if Instant::now() > deadline {
                bail!("the members differ (slot, (revision, compacted, hash)): {seen:?}");
            }
            tokio::time::sleep(POLL * 4).await;
        }
    }

    /// Waits until all running members have the same `HashKV` at `revision`. Clients may keep
    /// writing.
    pub async fn wait_equal_at(&self, revision: i64, limit: Duration) -> Result<()> {
        let look = async || {
            let mut all = Vec::new();
            for slot in self.running() {
                let response = self.connection(slot).hash_kv(revision).await?;
                all.push((slot, response.compact_revision, response.hash));
            }
            let equal = all.windows(2).all(|pair| (pair[0].1, pair[0].2) == (pair[1].1, pair[1].2));
            ensure!(equal, "members differ at {revision} (slot, compacted, hash): {all:?}");
            Ok(())
        };
        until(look, limit).await
    }

    /// Returns the revision, the compacted revision and the hash of every running member.
    pub async fn hashes(&self) -> Result<Vec<(usize, (i64, i64, u32))>> {
        let mut all = Vec::new();
        for slot in self.running() {
            let response = self.connection(slot).hash_kv(0).await?;
            let revision = response.header.map_or(0, |header| header.revision);
            all.push((slot, (revision, response.compact_revision, response.hash)));
        }
        Ok(all)
    }

    /// Makes every running member discard the Raft log that it no longer needs. A member does that
    /// after a backend commit, and only once in [`thresholds::LOG_TRIM_ENTRIES`] entries, so a
    /// member that is to get a snapshot must have missed that many entries in addition to
    /// `--snapshot-catchup-entries`. With authentication, `token` is that of root.
    pub async fn trim_raft_logs(&self, token: Option<&str>) -> Result<()> {
        fn request<T>(message: T, token: Option<&str>) -> Request<T> {
            match token {
                Some(token) => with_token(message, token),
                None => Request::new(message),
            }
        }
        // A commit that is reported before its last entry was reported as applied trims nothing, so
        // there are several.
        for slot in self.running().repeat(3) {
            let commit = async || {
                let mut connection = self.connection(slot);
                connection.kv.put(request(put_request("trim", ""), token)).await?;
                // A hash commits the backend.
                connection.maintenance.hash(request(pb::HashRequest {}, token)).await?;
                Ok(())
            };
            until(commit, READY_LIMIT).await?;
        }
        Ok(())
    }

    /// Returns the panics and unexpected exits of all members since the last call.
    pub fn crashes(&mut self) -> Vec<String> {
        self.members.iter_mut().flat_map(Member::crashes).map(|crash| crash.text).collect()
    }

    fn ensure_no_defect(&mut self) -> Result<()> {
        let crashes = self.members.iter_mut().flat_map(Member::crashes);
        let defects: Vec<_> = crashes.filter(|it| it.is_defect).map(|it| it.text).collect();
        ensure!(defects.is_empty(), "a member crashed: {}", defects.join("\n"));
        Ok(())
    }

    fn ensure_faults_struck(&self) -> Result<()> {
        if let Ok(wire) = self.network.wire() {
            wire.injections.ensure_struck()?;
        }
        self.members.iter().try_for_each(Member::ensure_faults_struck)
    }

    /// Prints the end of each member's log to standard error.
    pub fn print_logs(&self) {
        for member in self.members.iter().filter(|member| member.log_path().exists()) {
            eprintln!("--- {}:\n{}", member.log_path().display(), member.log_tail(15));
        }
    }
}

/// Repeats `attempt` until it succeeds. Returns its last error if that takes longer than `limit`.
pub async fn until<T>(mut attempt: impl AsyncFnMut() -> Result<T>, limit: Duration) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        match attempt().await {
            Err(_) if Instant::now() <= deadline => {
                tokio::time::sleep(Duration::from_millis(300)).await
            }
            result => return result,
        }
    }
}
