//! Generates load on a cluster, and records the requests and responses as a [`History`].

pub(crate) mod bulk;
mod convert;
mod failures;
mod keys;
mod leases;
mod objects;
mod watchers;

use std::{
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use crate::{
    history::operations::{
        Compaction, Consistency, History, Kv, Operation, Outcome, Request, Response, Step,
        StepResult,
    },
    ledger::errors::{Failed, Needs},
    requests::range_request,
};
use anyhow::{Context, Result, bail, ensure};
use api::etcdserverpb as pb;
use bytes::Bytes;
use tokio::task::JoinSet;
use tonic::Status;

use self::failures::{needs, refused_for_certain};
pub(crate) use self::keys::call;
use crate::connection::{Connection, Server};

/// The timeout of the test's own requests, as opposed to those of the generated clients.
const SLOW_CALL_LIMIT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The number of clients that read and write keys.
    pub clients: u32,
    /// The number of clients that use objects as Kubernetes does, with values of realistic sizes.
    pub object_clients: u32,
    /// The number of individual keys. Transactions use additional groups of keys.
    pub keys: u32,
    /// The total requests per second of all clients.
    pub rate: u32,
    /// The number of clients that grant leases, renew them, and revoke them or let them expire.
    pub leases: u32,
    /// The number of leases that are kept alive for the whole run, and must not expire.
    pub kept_leases: u32,
    /// The number of short-lived watchers that exist at a time.
    pub watchers: u32,
    /// Whether a client writes, slowly reads and deletes several megabytes at a time.
    pub bulk: bool,
    /// Determines the requests.
    pub seed: u64,
    /// The request timeout of the clients.
    pub timeout: Duration,
    /// The number of revisions that periodic compaction retains. 0 disables it.
    pub keep: i64,
    /// The revision of the cluster when the load starts.
    pub origin: i64,
    /// The number of loads that have used this data before. It keeps values and lease IDs unique.
    pub epoch: u32,
}

impl Default for Plan {
    fn default() -> Plan {
        Plan {
            clients: 16,
            object_clients: 0,
            keys: 200,
            rate: 400,
            leases: 4,
            kept_leases: 0,
            watchers: 4,
            bulk: false,
            seed: 1,
            timeout: Duration::from_secs(4),
            keep: 20_000,
            origin: 1,
            epoch: 0,
        }
    }
}

/// A monotonic clock that counts nanoseconds since the start of a run.
#[derive(Clone, Copy, Debug)]
pub struct Clock(Instant);

impl Clock {
    pub fn start() -> Clock {
        Clock(Instant::now())
    }

    pub fn now(self) -> u64 {
        self.0.elapsed().as_nanos() as u64
    }

    /// Returns the time of a moment that has passed.
    pub(crate) fn system_time(self, moment: u64) -> SystemTime {
        SystemTime::now() - Duration::from_nanos(self.now() - moment)
    }
}

/// The state that all clients of a load share.
struct Shared {
    servers: Vec<Server>,
    plan: Plan,
    clock: Clock,
    /// Tells the writing clients to stop.
    stop: AtomicBool,
    /// Once this is nonzero, the watchers of all keys stop when they have reached this revision.
    target: AtomicI64,
    /// A bit mask of the slots whose watchers must reach `target`.
    expected: AtomicU64,
    /// The highest revision that any client has seen.
    newest: AtomicI64,
    /// Together, the watchers of all keys have seen every change before this revision.
    watched: AtomicI64,
    /// The compactions that were requested, apart from those that were definitely refused.
    compactions: Mutex<Vec<Compaction>>,
    /// The number of compactions that have succeeded.
    compacted: AtomicU64,
    /// The number of responses that have returned all keys of the bulk client.
    paged: AtomicU64,
    /// For each slow connection of that client, whether it has held back a response.
    slow_clients: Mutex<Vec<bool>>,
    failures: Mutex<Vec<Failed>>,
    completed: AtomicU64,
    pending: AtomicU64,
    /// Whether some values are large.
    large: AtomicBool,
    /// The number of leases that expired although a client kept renewing them.
    lost_leases: AtomicU64,
    /// The time of the last acknowledged write.
    last_write: AtomicU64,
    /// The longest gap between acknowledged writes since the last call of [`Load::pause`].
    pause: AtomicU64,
    next_client: AtomicU64,
}

pub struct Load {
    shared: Arc<Shared>,
    writers: JoinSet<History>,
    watchers: JoinSet<History>,
    /// The requests of [`Load::put`].
    probes: History,
}

impl Load {
    /// Starts the clients. Some of the `servers` may be down.
    pub fn start(servers: Vec<Server>, plan: Plan, clock: Clock) -> Load {
        let slots = servers.len();
        let shared = Arc::new(Shared {
            servers,
            plan,
            clock,
            stop: AtomicBool::new(false),
            target: AtomicI64::new(0),
            expected: AtomicU64::new(0),
            newest: AtomicI64::new(plan.origin),
            watched: AtomicI64::new(plan.origin),
            compactions: Mutex::default(),
            compacted: AtomicU64::new(0),
            paged: AtomicU64::new(0),
            slow_clients: Mutex::default(),
            failures: Mutex::default(),
            completed: AtomicU64::new(0),
            pending: AtomicU64::new(0),
            large: AtomicBool::new(false),
            lost_leases: AtomicU64::new(0),
            last_write: AtomicU64::new(clock.now()),
            pause: AtomicU64::new(0),
            next_client: AtomicU64::new(u64::from(plan.epoch) * 10_000),
        });
        let mut writers = JoinSet::new();
        let mut watchers = JoinSet::new();
        for number in 0..plan.clients {
            writers.spawn(keys::run(shared.clone(), number));
        }
        for number in 0..plan.object_clients {
            writers.spawn(objects::run(shared.clone(), number));
        }
        for number in 0..plan.leases {
            writers.spawn(leases::run(shared.clone(), number));
        }
        for number in 0..plan.kept_leases {
            writers.spawn(leases::keep(shared.clone(), number));
        }
        if plan.bulk {
            writers.spawn(bulk::run(shared.clone()));
        }
        if plan.keep > 0 {
            writers.spawn(keys::compact(shared.clone()));
        }
        for slot in 0..slots {
            watchers.spawn(watchers::everything(shared.clone(), slot));
        }
        for number in 0..plan.watchers {
            writers.spawn(watchers::short_lived(shared.clone(), number));
        }
        Load { shared, writers, watchers, probes: History::default() }
    }

    /// Puts a key through one member, as part of the history, and returns the revision.
    pub async fn put(&mut self, slot: usize, key: &str, value: &str) -> Result<i64> {
        let shared = &self.shared;
        let connection = Connection::to(&shared.servers[slot], SLOW_CALL_LIMIT)?;
        let client = shared.next_client.fetch_add(1, Ordering::Relaxed) as u32;
        let request = Request::put(key.to_owned(), format!("{value}{client}"));
        let invoked = shared.clock.now();
        let result = call(&connection, &request, false).await;
        shared.record(&mut self.probes, slot, client, invoked, request, result.clone());
        Ok(result?.revision)
    }

    /// Sends transactions that put a key and then fail, because they read a future or a compacted
    /// revision. They are not part of the history, so the checkers report their put if it ever
    /// takes effect.
    pub async fn fail_transactions(&self, slot: usize) -> Result<()> {
        let connection = Connection::to(&self.shared.servers[slot], SLOW_CALL_LIMIT)?;
        let key = Bytes::from_static(b"failed");
        let first = Request { consistency: Consistency::At(1), ..Request::get(key.clone()) };
        let read = call(&connection, &first, false).await;
        let is_compacted = read.is_err_and(|status| status.message().contains("been compacted"));
        for revision in [i64::MAX / 2].into_iter().chain(is_compacted.then_some(1)) {
            let success = vec![
                Step::Put { key: key.clone(), value: "never".into(), lease: 0 },
                Step::Range { key: key.clone(), end: Bytes::new() },
            ];
            let consistency = Consistency::At(revision);
            let request = Request { success, consistency, ..Request::default() };
            let invoked = self.shared.clock.now();
            match call(&connection, &request, false).await {
                Ok(response) => bail!("a transaction has read revision {revision}: {response:?}"),
                Err(status) => self.shared.failed(slot, Needs::Revision, invoked, &status),
            }
        }
        Ok(())
    }

    /// Compacts as much history as possible through one member. An error response is judged with
    /// those of the clients.
    pub async fn compact(&self, slot: usize, physical: bool) -> Result<()> {
        let connection = Connection::to(&self.shared.servers[slot], SLOW_CALL_LIMIT)?;
        let _recorded = self.shared.compact(slot, connection, self.newest(), physical).await;
        Ok(())
    }

    /// Succeeds if each of these members commits a new entry, and then has no key with a lease of
    /// the load.
    pub async fn is_drained(&self, slots: &[usize]) -> Result<()> {
        for &slot in slots {
            let mut connection = Connection::to(&self.shared.servers[slot], SLOW_CALL_LIMIT)?;
            connection.lease.lease_grant(pb::LeaseGrantRequest { ttl: 2, id: 0 }).await?;
            let request = pb::RangeRequest { count_only: true, ..range_request("l/", "l0") };
            let left = connection.kv.range(request).await?.into_inner().count;
            ensure!(left == 0, "{left} keys with a lease are left");
        }
        Ok(())
    }

    /// Returns the numbers of requests with and without a response so far.
    pub fn counts(&self) -> (u64, u64) {
        let Shared { completed, pending, .. } = &*self.shared;
        (completed.load(Ordering::Relaxed), pending.load(Ordering::Relaxed))
    }

    /// Makes some of the following values large enough for the backend to store them in pieces.
    pub fn write_large(&self) {
        self.shared.large.store(true, Ordering::Relaxed);
    }

    pub fn clock(&self) -> Clock {
        self.shared.clock
    }

    /// Returns whether a response has returned all keys of the bulk client.
    pub(crate) fn has_paged(&self) -> bool {
        self.shared.paged.load(Ordering::Relaxed) > 0
    }

    /// Returns how many leases have expired although a client kept renewing them.
    pub fn lost_leases(&self) -> u64 {
        self.shared.lost_leases.load(Ordering::Relaxed)
    }

    /// Returns the longest time without an acknowledged write since the last call.
    pub fn pause(&self) -> Duration {
        let Shared { clock, last_write, pause, .. } = &*self.shared;
        let now = clock.now().saturating_sub(last_write.load(Ordering::Relaxed));
        Duration::from_nanos(pause.swap(0, Ordering::Relaxed).max(now))
    }

    /// Returns the highest revision that any client has seen.
    pub fn newest(&self) -> i64 {
        self.shared.newest.load(Ordering::Relaxed)
    }

    /// Stops the writing clients, and returns their history with all compactions.
    pub async fn stop_writers(&mut self) -> History {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut history = std::mem::take(&mut self.probes);
        while let Some(part) = self.writers.join_next().await {
            join(&mut history, part.expect("a client of the load does not panic"));
        }
        history.compactions.append(&mut self.shared.compactions());
        history
    }

    /// Reads all keys from each of these members, and adds the reads to `history`.
    pub async fn read_everything(&self, slots: &[usize], history: &mut History) -> Result<()> {
        let Shared { servers, clock, .. } = &*self.shared;
        let read = everything(Consistency::Serializable);
        for &slot in slots {
            let connection = Connection::to(&servers[slot], SLOW_CALL_LIMIT)?;
            let invoked = clock.now();
            let response = call(&connection, &read, false).await;
            if let Err(status) = &response {
                let elapsed = Duration::from_nanos(clock.now() - invoked);
                self.shared.failed(slot, needs(&read, elapsed), invoked, status);
            }
            let response = response.with_context(|| format!("read everything at {slot}"))?;
            let client = self.shared.next_client.fetch_add(1, Ordering::Relaxed) as u32;
            self.shared.record(history, slot, client, invoked, read.clone(), Ok(response));
        }
        Ok(())
    }

    /// Waits until the watchers of all keys on the members in `slots` have reached `revision`, and
    /// returns the records of these watchers. One that does not get there within a minute is
    /// recorded as incomplete.
    pub async fn stop_watchers(&mut self, revision: i64, slots: &[usize]) -> History {
        let mask = slots.iter().fold(0, |mask, slot| mask | 1 << slot);
        self.shared.expected.store(mask, Ordering::Relaxed);
        self.shared.target.store(revision, Ordering::Relaxed);
        let mut history = History::default();
        while let Some(part) = self.watchers.join_next().await {
            join(&mut history, part.expect("a watcher of the load does not panic"));
        }
        history
    }
}

fn everything(consistency: Consistency) -> Request {
    let all = Bytes::from_static(b"\0");
    Request { consistency, ..Request::of(Step::Range { key: all.clone(), end: all }) }
}

/// Reads all keys of a member at a revision, outside any history.
pub async fn state_at(server: &Server, revision: i64) -> Result<Vec<Kv>, Status> {
    let connection = Connection::to(server, SLOW_CALL_LIMIT).expect("members have addresses");
    let response = call(&connection, &everything(Consistency::At(revision)), false).await?;
    match response.results.into_iter().next() {
        Some(StepResult::Range(kvs)) => Ok(kvs),
        _ => unreachable!("a range request has a range as its result"),
    }
}

pub fn join(history: &mut History, part: History) {
    history.operations.extend(part.operations);
    history.watches.extend(part.watches);
    history.leases.extend(part.leases);
    history.compactions.extend(part.compactions);
}

impl Shared {
    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Returns the mean time from one request of a client to its next.
    fn pace(&self) -> Duration {
        let clients = self.plan.clients + self.plan.object_clients;
        Duration::from_secs_f64(f64::from(clients) / f64::from(self.plan.rate))
    }

    /// Compacts up to a revision, but spares changes that no watcher has seen: the checkers need
    /// all.
    async fn compact(
        &self,
        slot: usize,
        mut to: Connection,
        revision: i64,
        physical: bool,
    ) -> Result<(), Status> {
        let revision = revision.min(self.watched.load(Ordering::Relaxed) - 1).max(1);
        // It is recorded first, because it may take effect even if this future is dropped.
        let compaction = Compaction { invoked: self.clock.now(), revision };
        self.compactions().push(compaction);
        let result = to.kv.compact(pb::CompactionRequest { revision, physical }).await;
        if result.as_ref().is_err_and(refused_for_certain) {
            self.compactions().retain(|other| *other != compaction);
        }

        match &result {
            Ok(_) => {
                self.compacted.fetch_add(1, Ordering::Relaxed);
            }
            Err(status) => {
                let needs = if physical { Needs::Scan } else { Needs::Revision };
                self.failed(slot, needs, compaction.invoked, status);
            }
        }
        result.map(drop)
    }

    fn compactions(&self) -> MutexGuard<'_, Vec<Compaction>> {
        self.compactions.lock().expect("a client of the load does not panic")
    }

    fn observe_revision(&self, revision: i64) {
        self.newest.fetch_max(revision, Ordering::Relaxed);
    }

    /// Records a request for the history, and its error for the ledger.
    fn record(
        &self,
        history: &mut History,
        slot: usize,
        client: u32,
        invoked: u64,
        request: Request,
        result: Result<Response, Status>,
    ) {
        if let Err(status) = &result {
            let elapsed = Duration::from_nanos(self.clock.now() - invoked);
            self.failed(slot, needs(&request, elapsed), invoked, status);
        }
        self.record_outcome(history, client, invoked, request, result);
    }

    /// Adds a request and its outcome to the history. Failed reads and requests that were
    /// definitely rejected carry no information, and are omitted.
    fn record_outcome(
        &self,
        history: &mut History,
        client: u32,
        invoked: u64,
        request: Request,
        result: Result<Response, Status>,
    ) {
        let returned = self.clock.now();
        let outcome = match result {
            Ok(response) => {
                self.observe_revision(response.revision);
                self.completed.fetch_add(1, Ordering::Relaxed);
                if request.may_write() {
                    let last = self.last_write.fetch_max(returned, Ordering::Relaxed);
                    self.pause.fetch_max(returned.saturating_sub(last), Ordering::Relaxed);
                }
                Outcome::Done(response)
            }
            Err(status) if !request.may_write() || refused_for_certain(&status) => return,
            Err(_) => {
                self.pending.fetch_add(1, Ordering::Relaxed);
                Outcome::Unknown
            }
        };
        let returned = if outcome == Outcome::Unknown { u64::MAX } else { returned };
        history.operations.push(Operation { client, invoked, returned, request, outcome });
    }
}

#[cfg(test)]
mod tests {
    use std::net::{SocketAddr, TcpListener};

    use super::*;
    use crate::ledger::{Cause, Ledger, calm::Bound};

    /// Returns how many compactions the history has after one has failed at this address.
    async fn recorded(address: SocketAddr, limit: Duration) -> usize {
        let plan = Plan { clients: 0, leases: 0, watchers: 0, keep: 0, ..Plan::default() };
        let mut load = Load::start(Vec::new(), plan, Clock::start());
        let server = Server { address: address.to_string(), tls: None };
        load.shared
            .compact(0, Connection::to(&server, limit).unwrap(), 1, false)
            .await
            .unwrap_err();
        load.stop_writers().await.compactions.len()
    }

    #[tokio::test]
    async fn a_calm_cluster_may_refuse_connections_only_in_a_vacant_slot() {
        let down = Server { address: test_ports::reserve().unwrap().to_string(), tls: None };
        for (vacant, passes) in [(0, true), (1, false)] {
            let ledger = Ledger::default();
            ledger.set_bound(Bound { recovery: Duration::ZERO, outsider: 2 });
            ledger.begin(Cause::Vacant, vacant);

            let plan = Plan { clients: 0, leases: 0, watchers: 0, keep: 0, ..Plan::default() };
            let load = Load::start(Vec::new(), plan, Clock::start());
            let connection = Connection::to(&down, SLOW_CALL_LIMIT).unwrap();
            load.shared.compact(0, connection, 1, false).await.unwrap_err();
            load.report_to(&ledger);
            assert_eq!(ledger.ensure_clean().is_ok(), passes);
        }
    }

    #[tokio::test]
    async fn a_compaction_with_an_unknown_outcome_is_recorded_and_a_refused_one_is_not() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(recorded(silent.local_addr().unwrap(), Duration::from_millis(100)).await, 1);
        assert_eq!(recorded(test_ports::reserve().unwrap(), SLOW_CALL_LIMIT).await, 0);
    }
}
