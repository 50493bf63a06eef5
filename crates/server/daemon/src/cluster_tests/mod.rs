//! Tests of clusters whose members run in this process, with real threads, sockets and files.
//!
//! The election timeout is so long that a busy machine neither changes the leader nor lets a
//! request time out. The rig advances the members' timers to get the first leader. A test of real
//! timeouts uses [`SHORT_ELECTION`], and must then allow for a change of leader at any time.

mod cluster_api;
mod corrupt_rows;
mod corruption_checks;
mod disk;
mod failures;
mod isolation;
mod lists;
mod locks;
mod logins;
mod membership;
mod races;
mod redirects;
mod renewals;
mod requests;
mod responses;
mod retries;
mod snapshots;
mod start;
mod stop;
mod takeover;
mod traced;
mod wal_files;

use std::{future::Future, ops::RangeInclusive, time::Duration};

use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest},
    ids::MemberId,
    range::KeyRange,
};
use config::Config;
use mvcc::RangeQuery;
use tokio::{sync::oneshot, task::JoinHandle, time::sleep};

use member_runtime::handle::Handle;

use crate::{
    listen,
    member::{Listeners, Member},
    settings::Settings,
};

/// The timeout of every wait in these tests.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The election timeout of members whose timers are under test.
const SHORT_ELECTION: Duration = Duration::from_secs(1);

struct Running {
    handle: Handle,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// A cluster under test. Members are numbered from 1.
struct Rig {
    dir: tempfile::TempDir,
    ports: Vec<u16>,
    members: Vec<Option<Running>>,
    /// The configuration that all members start with.
    config: Config,
    /// The client port of each member. It is empty if the members serve no clients.
    client_ports: Vec<u16>,
}

/// Reserves ports, so that nothing else takes a member's port while it is stopped.
fn free_ports(count: usize) -> Vec<u16> {
    (0..count).map(|_| test_ports::reserve().unwrap().port()).collect()
}

/// Waits until a condition holds.
async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let wait = async {
        while !holds() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let waited = tokio::time::timeout(TIMEOUT, wait).await;
    waited.unwrap_or_else(|_| panic!("timed out waiting until {what}"));
}

/// Retries until an attempt succeeds.
async fn retry<T, F: Future<Output = Result<T, member_runtime::common::RpcError>>>(
    what: &str,
    mut attempt: impl FnMut() -> F,
) -> T {
    let tries = async {
        loop {
            match attempt().await {
                Ok(done) => return done,
                Err(_) => sleep(Duration::from_millis(50)).await,
            }
        }
    };
    let done = tokio::time::timeout(TIMEOUT, tries).await;
    done.unwrap_or_else(|_| panic!("timed out trying to {what}"))
}

/// Returns the TTLs that a renewal may report by now. A member subtracts the whole seconds for
/// which it has waited for a quorum.
fn renewed_ttls(granted: i64, sent: std::time::Instant) -> RangeInclusive<i64> {
    (granted - sent.elapsed().as_secs() as i64).max(1)..=granted
}

fn put_request(key: &str, value: &str) -> InternalRaftRequest {
    let key = key.to_owned().into();
    let value = value.to_owned().into();
    let put = Some(PutRequest { key, value, ..PutRequest::default() });
    InternalRaftRequest { put, ..InternalRaftRequest::default() }
}

impl Drop for Rig {
    /// Keeps the files of members that a failed test leaves running, because deleting them would
    /// abort the process.
    fn drop(&mut self) {
        if self.members.iter().any(Option::is_some) {
            self.dir.disable_cleanup(true);
        }
    }
}

impl Rig {
    /// Creates a rig for `size` members, without starting them.
    fn new(size: usize) -> Rig {
        let mut config = Config::default();
        config.set("heartbeat-interval", 50).unwrap();
        config.set("election-timeout", 10_000).unwrap();
        config.set("initial-cluster-token", "rig").unwrap();
        config.set("backend-batch-interval", "10ms").unwrap();
        config.set("unsafe-no-fsync", true).unwrap();
        Rig {
            dir: tempfile::tempdir().unwrap(),
            ports: free_ports(size),
            members: (0..size).map(|_| None).collect(),
            config,
            client_ports: Vec::new(),
        }
    }

    /// Makes a rig whose members will serve clients.
    fn serving(size: usize) -> Rig {
        let mut rig = Rig::new(size);
        rig.client_ports = free_ports(size);
        rig
    }

    /// Sets a flag of all members.
    fn with(mut self, flag: &str, value: impl ToString) -> Rig {
        self.config.set(flag, value.to_string()).unwrap();
        self
    }

    fn with_short_elections(self) -> Rig {
        self.with("election-timeout", SHORT_ELECTION.as_millis())
    }

    /// Starts all members of the new cluster.
    async fn launch(mut self) -> Rig {
        self.start_all().await;
        self
    }

    fn client_url(&self, number: usize) -> String {
        format!("http://127.0.0.1:{}", self.client_ports[number - 1])
    }

    async fn start_all(&mut self) {
        for number in 1..=self.ports.len() {
            self.start(number).await;
        }
        self.wait_ready().await;
    }

    /// Waits until all running members serve, and each knows the names of the others.
    async fn wait_ready(&self) {
        let progress = |number: usize| self.handle(number).progress();
        let ready = async {
            while !self.numbers().into_iter().all(|number| progress(number).is_ready()) {
                for number in self.numbers() {
                    if progress(number).leader() == MemberId(0) {
                        self.advance_timer(number).await;
                    }
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, ready).await.expect("a member becomes ready");
        self.wait_for_same_membership().await;
    }

    /// Lets a fortieth of a member's election timeout pass, and waits until Raft has noticed.
    async fn advance_timer(&self, number: usize) {
        let handle = self.handle(number);
        let ticks = handle.limits().election_timeout.div_duration_f64(handle.limits().heartbeat);
        handle.advance_ticks(ticks as usize / 40);
        handle.inspect_raft().await;
    }

    /// Advances an isolated member's timer until it has no leader.
    async fn time_out(&self, number: usize) {
        let lost = async {
            while self.handle(number).progress().leader() != MemberId(0) {
                self.advance_timer(number).await;
            }
        };
        tokio::time::timeout(TIMEOUT, lost).await.expect("an isolated member misses its leader");
    }

    async fn wait_for_same_membership(&self) {
        let members = |number: usize| -> Vec<_> {
            self.handle(number).shared().membership().members().cloned().collect()
        };
        let agree = || self.numbers().windows(2).all(|pair| members(pair[0]) == members(pair[1]));
        eventually("all members have the same membership", agree).await;
    }

    /// Waits until the cluster version is decided, before which no member may join.
    async fn wait_for_version(&self) {
        let knows = |number| self.handle(number).shared().membership().cluster_version().is_some();
        eventually("the version is decided", || self.numbers().into_iter().all(knows)).await;
    }

    fn peer_url(&self, number: usize) -> String {
        format!("http://127.0.0.1:{}", self.ports[number - 1])
    }

    fn data_dir(&self, number: usize) -> std::path::PathBuf {
        self.dir.path().join(format!("m{number}"))
    }

    fn settings(&self, number: usize) -> Settings {
        self.settings_of(number, 1..=self.ports.len(), "new")
    }

    fn settings_of(
        &self,
        number: usize,
        founders: impl IntoIterator<Item = usize>,
        state: &str,
    ) -> Settings {
        let url = self.peer_url(number);
        let cluster = founders.into_iter().map(|n| format!("m{n}={}", self.peer_url(n)));
        let mut config = self.config.clone();
        config.set("name", format!("m{number}")).unwrap();
        config.set("data-dir", self.data_dir(number).display()).unwrap();
        config.set("initial-cluster", cluster.collect::<Vec<_>>().join(",")).unwrap();
        config.set("initial-cluster-state", state).unwrap();
        config.set("listen-peer-urls", &url).unwrap();
        config.set("initial-advertise-peer-urls", &url).unwrap();
        if !self.client_ports.is_empty() {
            config.set("listen-client-urls", self.client_url(number)).unwrap();
        }
        Settings::new(&config).unwrap()
    }

    async fn start(&mut self, number: usize) {
        self.try_start(number, self.settings(number)).await.unwrap();
    }

    /// Starts a member and waits until all running ones are ready.
    async fn start_ready(&mut self, number: usize) {
        self.start(number).await;
        self.wait_ready().await;
    }

    /// Starts a member of the new cluster with changed settings.
    async fn start_with(&mut self, number: usize, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.settings(number);
        change(&mut settings);
        self.try_start(number, settings).await.unwrap();
    }

    async fn try_start(&mut self, number: usize, settings: Settings) -> anyhow::Result<()> {
        assert!(self.members[number - 1].is_none(), "member {number} runs already");
        let Settings { config, security, .. } = &settings;
        let peer = listen::bind_peers(config, security).await?;
        let clients = match self.client_ports.is_empty() {
            true => Vec::new(),
            false => listen::bind_clients(config, security).await?,
        };
        let member = Member::start(&settings, &peer, &[]).await?;
        let handle = member.handle.clone();
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let cores = std::sync::Arc::new(executor::Cores::start(2).unwrap());
            let listeners = Listeners { clients, console: Vec::new(), cores, peer };
            let stop = async { drop(stopped.await) };
            member.serve(&settings, listeners, stop).await;
        });
        self.members[number - 1] = Some(Running { handle, stop, task });
        Ok(())
    }

    /// Stops a member gracefully, and waits until its data directory can be used again.
    async fn stop(&mut self, number: usize) {
        let Running { handle, stop, task } =
            self.members[number - 1].take().expect("the member is running");
        drop(handle);
        let _already_stopped = stop.send(());
        tokio::time::timeout(TIMEOUT, task).await.expect("a member stops").unwrap();
        self.wait_unlocked(number).await;
    }

    /// The backend stays locked until the last task that holds the member's handle has exited.
    async fn wait_unlocked(&self, number: usize) {
        let store = datadir::DataDir::new(&self.data_dir(number), None).store();
        eventually("a stopped member unlocks its backend", || {
            let options = backend::engine::LmdbOptions::default();
            backend::engine::LmdbBackend::open(&store, options).is_ok()
        })
        .await;
    }

    /// Stops all running members. Every test must call this.
    async fn end(mut self) {
        for number in self.numbers() {
            // No member remains that could take over the leadership.
            self.handle(number).progress().set_stopping();
            self.stop(number).await;
        }
    }

    fn handle(&self, number: usize) -> &Handle {
        &self.members[number - 1].as_ref().expect("the member is running").handle
    }

    fn numbers(&self) -> Vec<usize> {
        (1..=self.members.len()).filter(|number| self.members[number - 1].is_some()).collect()
    }

    fn numbers_except(&self, number: usize) -> Vec<usize> {
        self.numbers().into_iter().filter(|other| *other != number).collect()
    }

    /// Waits until the members in `among` agree on a leader, and returns it.
    async fn leader_among(&self, among: &[usize]) -> usize {
        let mut found = None;
        eventually("members agree on a leader", || {
            let mut seen = among.iter().map(|number| self.handle(*number).progress().leader());
            let leader = seen.next().filter(|first| seen.all(|leader| leader == *first));
            found = self.numbers().into_iter().find(|it| Some(self.handle(*it).member()) == leader);
            found.is_some()
        })
        .await;
        found.expect("the wait has ended")
    }

    async fn leader(&self) -> usize {
        self.leader_among(&self.numbers()).await
    }

    /// Waits until the members other than `old` have elected one of themselves, and returns it.
    async fn successor_of(&self, old: usize) -> usize {
        let others = self.numbers_except(old);
        let has_leader = || others.iter().any(|number| self.handle(*number).status.leads());
        eventually("the others elect another leader", has_leader).await;
        self.leader_among(&others).await
    }

    async fn make_leader(&self, number: usize) {
        let target = self.handle(number).member();
        retry("transfer the leadership", || async move {
            let leader = self.handle(self.leader().await);
            leader.proposer.transfer_leader(target, 2 * SHORT_ELECTION).await
        })
        .await;
        assert_eq!(self.leader().await, number);
    }

    /// Returns a running member that is not the leader.
    async fn follower(&self) -> usize {
        self.numbers_except(self.leader().await)[0]
    }

    /// Puts a key through a member, and retries until that succeeds.
    async fn put(&self, number: usize, key: &str, value: &str) {
        let request = put_request(key, value);
        retry("put a key", || self.handle(number).proposer.propose(request.clone())).await;
    }

    /// Puts the keys `k0` and so on through member 1.
    async fn put_keys(&self, count: usize, value: impl Fn(usize) -> String) {
        for number in 0..count {
            self.put(1, &format!("k{number}"), &value(number)).await;
        }
    }

    /// Reads a value from a member's local state.
    fn value(&self, number: usize, key: &str) -> Option<String> {
        let key = bytes::Bytes::copy_from_slice(key.as_bytes());
        let query = RangeQuery::new(KeyRange::Single(key));
        let response = self.handle(number).shared().store.range(&query).unwrap();
        let kv = response.kvs.first()?.decode().unwrap();
        Some(String::from_utf8(kv.value.to_vec()).unwrap())
    }

    /// Waits until all members have the same applied index, hash and membership.
    async fn assert_equal(&self) {
        let numbers = self.numbers();
        eventually("all members have applied the same", || {
            let mut applied = numbers.iter().map(|n| self.handle(*n).progress().applied());
            let first = applied.next();
            applied.all(|index| Some(index) == first)
        })
        .await;
        // A put that timed out may still arrive between two hashes. A real difference stays.
        let hash = |number: usize| self.handle(number).shared().store.hash_kv(0).unwrap();
        let agree = || numbers.windows(2).all(|pair| hash(pair[0]) == hash(pair[1]));
        eventually("all members have the same hash", agree).await;
        self.wait_for_same_membership().await;
    }

    /// Drops all messages to and from a member.
    fn isolate(&self, number: usize) {
        self.each_link(number, rafthttp::Transport::pause);
    }

    /// Undoes [`Rig::isolate`].
    fn rejoin(&self, number: usize) {
        self.each_link(number, rafthttp::Transport::resume);
    }

    fn each_link(&self, number: usize, change: fn(&rafthttp::Transport, MemberId)) {
        let transport =
            |number| self.handle(number).status.network.transport().expect("the member is running");
        for other in self.numbers_except(number) {
            change(&transport(other), self.handle(number).member());
            change(&transport(number), self.handle(other).member());
        }
    }
}
