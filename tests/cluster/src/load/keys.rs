//! Clients that read and write keys.

use std::{collections::HashMap, sync::Arc, sync::atomic::Ordering, time::Duration};

use crate::history::operations::{
    Compare, Consistency, History, Relation, Request, Response, Step, StepResult, Target,
};
use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use tonic::{Status, metadata::MetadataValue};

use super::{
    Shared,
    convert::{self, Message},
    failures::status_of,
};
use crate::connection::Connection;

/// The number of hot keys, which get half of the requests.
const HOT: u32 = 8;
/// The number of key groups, which transactions and ranges operate on.
const GROUPS: u32 = 20;
/// The fraction of values that are large, once large values are enabled.
const LARGE_PART: f64 = 0.02;
/// The size of a large value, which exceeds what oxetcd stores in one piece.
const LARGE: usize = 20_000;
/// The number of keys in a group.
const GROUP: u32 = 4;

/// A client with one request in flight. It mostly stays with one endpoint until a request fails.
pub(super) struct Client {
    shared: Arc<Shared>,
    number: u32,
    pub(super) rng: SmallRng,
    /// The connection to `endpoint`. An idle one to another member could break unnoticed during a
    /// fault, and fail a request long afterwards.
    connection: Option<Connection>,
    pub(super) endpoint: usize,
    /// The last modification revision that it saw for each key.
    revisions: HashMap<Bytes, i64>,
    unique: u64,
    pub(super) history: History,
}

impl Client {
    pub(super) fn new(shared: Arc<Shared>, role: u64, number: u32) -> Client {
        let mut rng = SmallRng::seed_from_u64(shared.plan.seed ^ (role << 32 | u64::from(number)));
        let endpoint = rng.random_range(0..shared.servers.len());
        let id = shared.next_client.fetch_add(1, Ordering::Relaxed) as u32;
        Client {
            shared,
            number: id,
            rng,
            connection: None,
            endpoint,
            revisions: HashMap::new(),
            unique: 0,
            history: History::default(),
        }
    }

    /// Returns the connection to the current endpoint.
    pub(super) fn connection(&mut self) -> Connection {
        let Client { shared, endpoint, connection, .. } = self;
        let connect = || {
            Connection::to(&shared.servers[*endpoint], shared.plan.timeout)
                .expect("an endpoint of a network is a valid one")
        };
        connection.get_or_insert_with(connect).clone()
    }

    /// Pauses briefly, and switches to a random endpoint.
    pub(super) async fn move_on(&mut self) {
        let pause = Duration::from_millis(self.rng.random_range(5..60));
        tokio::time::sleep(pause).await;
        self.switch();
    }

    fn switch(&mut self) {
        self.endpoint = self.rng.random_range(0..self.shared.servers.len());
        self.connection = None;
    }

    /// Returns a unique value.
    pub(super) fn value(&mut self) -> Bytes {
        self.unique += 1;
        let mut value = format!("{}-{}", self.number, self.unique);
        if self.shared.large.load(Ordering::Relaxed) && self.rng.random_bool(LARGE_PART) {
            value.extend(std::iter::repeat_n('.', LARGE));
        }
        value.into()
    }

    /// Sends and records a request. Returns the response, if there is one.
    pub(super) async fn send(&mut self, request: Request, prev: bool) -> Option<Response> {
        let connection = self.connection();
        let invoked = self.shared.clock.now();
        let is_go_client = self.number.is_multiple_of(2);
        let result = call_as(is_go_client, &connection, &request, prev).await;
        let response = result.as_ref().ok().cloned();
        let shared = self.shared.clone();
        shared.record(&mut self.history, self.endpoint, self.number, invoked, request, result);
        response
    }

    /// Returns the revision at which it last saw a key; 0 if the key was absent or never seen.
    pub(super) fn known(&self, key: &Bytes) -> i64 {
        self.revisions.get(key).copied().unwrap_or(0)
    }

    /// Sends the requests that `choose` draws, at the pace of the plan, until the load stops.
    pub(super) async fn work(mut self, choose: fn(&mut Client) -> (Request, bool)) -> History {
        while !self.shared.stopped() {
            let pause = self.shared.pace().mul_f64(self.rng.random_range(0.5..1.5));
            let due = tokio::time::Instant::now() + pause;
            let (request, prev) = choose(&mut self);
            self.once(request, prev).await;
            tokio::time::sleep_until(due).await;
        }
        self.history
    }

    async fn once(&mut self, request: Request, prev: bool) {
        match self.send(request.clone(), prev).await {
            Some(response) => self.learn(&request, &response),
            None => self.move_on().await,
        }
        if self.rng.random_bool(0.01) {
            self.switch();
        }
    }

    /// Remembers the revisions in a response for later comparisons.
    fn learn(&mut self, request: &Request, response: &Response) {
        let steps = request.branch(response.succeeded);
        for (step, result) in steps.iter().zip(&response.results) {
            match (step, result) {
                (Step::Put { key, .. }, _) => {
                    self.revisions.insert(key.clone(), response.revision);
                }
                (Step::Range { key, end }, StepResult::Range(kvs)) if end.is_empty() => {
                    let revision = kvs.first().map_or(0, |kv| kv.mod_revision);
                    self.revisions.insert(key.clone(), revision);
                }
                _ => {}
            }
        }
    }

    fn choose(&mut self) -> (Request, bool) {
        let key = self.key();
        let value = self.value();
        let request = match self.rng.random_range(0..100) {
            0..25 => Request::put(key, value),
            25..30 => return (Request::put(key, value), true),
            30..52 => Request::get(key),
            52..57 => Request { consistency: Consistency::Serializable, ..Request::get(key) },
            57..60 => {
                let newest = self.shared.newest.load(Ordering::Relaxed);
                let at = Consistency::At((newest - self.rng.random_range(0..50)).max(1));
                Request { consistency: at, ..Request::get(key) }
            }
            60..75 => {
                let known = self.known(&key);
                Request::compare_and_put(key, known, value)
            }
            75..80 => self.compare_value_or_version(key, value),
            80..85 => Request::delete(key),
            85..92 => self.write_group(value),
            92..96 => self.read_group(),
            96..98 => {
                let (key, end) = self.group();
                Request::of(Step::Range { key, end })
            }
            _ => {
                let (key, end) = self.group();
                Request::of(Step::Delete { key, end })
            }
        };
        (request, false)
    }

    fn key(&mut self) -> Bytes {
        let keys = self.shared.plan.keys.max(HOT + 1);
        let hot = self.rng.random();
        let number =
            if hot { self.rng.random_range(0..HOT) } else { self.rng.random_range(HOT..keys) };
        format!("k/{number:05}").into()
    }

    fn compare_value_or_version(&mut self, key: Bytes, value: Bytes) -> Request {
        let target = match self.rng.random_range(0..4) {
            0 => Target::Version(self.rng.random_range(0..3)),
            1 => Target::Value(value.clone()),
            2 => Target::Create(self.known(&key)),
            _ => Target::Lease(0),
        };
        let relations = [Relation::Equal, Relation::Greater, Relation::Less, Relation::NotEqual];
        let relation = *relations.choose(&mut self.rng).expect("there are relations");
        let compares = vec![Compare { key: key.clone(), target, relation }];
        let put = Step::Put { key: key.clone(), value, lease: 0 };
        let delete = Step::Delete { key, end: Bytes::new() };
        Request { compares, success: vec![put], failure: vec![delete], ..Request::default() }
    }

    /// Returns the key range of a random group.
    fn group(&mut self) -> (Bytes, Bytes) {
        let group = self.rng.random_range(0..GROUPS);
        (format!("g/{group:03}/").into(), format!("g/{group:03}0").into())
    }

    fn member(&mut self, group: &Bytes) -> Bytes {
        let member = self.rng.random_range(0..GROUP);
        [&group[..], member.to_string().as_bytes()].concat().into()
    }

    /// Returns a transaction that writes two keys of a group, sometimes with a comparison.
    fn write_group(&mut self, value: Bytes) -> Request {
        let (group, _) = self.group();
        let first = self.member(&group);
        let mut second = self.member(&group);
        while second == first {
            second = self.member(&group);
        }
        let put = |key: Bytes, value: Bytes| Step::Put { key, value, lease: 0 };
        let read = Step::Range { key: second.clone(), end: Bytes::new() };
        let mut request = Request {
            success: vec![put(first.clone(), value.clone()), put(second, value.clone())],
            failure: vec![read, put(first, value)],
            ..Request::default()
        };
        if self.rng.random() {
            let key = self.member(&group);
            let target = Target::Version(self.rng.random_range(0..4));
            request.compares = vec![Compare { key, target, relation: Relation::Greater }];
        }
        request
    }

    /// Returns a transaction that reads two keys of a group.
    fn read_group(&mut self) -> Request {
        let (group, _) = self.group();
        let step = |key: Bytes| Step::Range { key, end: Bytes::new() };
        let success = vec![step(self.member(&group)), step(self.member(&group))];
        Request { success, ..Request::default() }
    }
}

/// Sends one request. A malformed response is returned as an error.
pub(crate) async fn call(
    connection: &Connection,
    request: &Request,
    prev: bool,
) -> Result<Response, Status> {
    call_as(false, connection, request, prev).await
}

async fn call_as(
    is_go_client: bool,
    connection: &Connection,
    request: &Request,
    prev: bool,
) -> Result<Response, Status> {
    // A member that is cut off refuses only clients that send their version.
    let mut head = tonic::Request::new(());
    if is_go_client {
        head.metadata_mut()
            .insert("client-api-version", MetadataValue::from_static(api::version::API));
    }

    let mut kv = connection.kv.clone();
    let response = match convert::message(request, prev) {
        Message::Range(range) => {
            convert::range_response(kv.range(head.map(|()| range)).await?.into_inner())
        }
        Message::Put(put) => {
            convert::put_response(kv.put(head.map(|()| put)).await?.into_inner(), prev)
        }
        Message::Delete(delete) => {
            Ok(convert::delete_response(kv.delete_range(head.map(|()| delete)).await?.into_inner()))
        }
        Message::Txn(txn) => {
            convert::txn_response(kv.txn(head.map(|()| txn)).await?.into_inner(), prev)
        }
    };
    response.map_err(status_of)
}

/// Runs one client until the load stops.
pub(super) async fn run(shared: Arc<Shared>, number: u32) -> History {
    Client::new(shared, 1, number).work(Client::choose).await
}

/// Periodically compacts all but the last `Plan::keep` revisions.
pub(super) async fn compact(shared: Arc<Shared>) -> History {
    let mut client = Client::new(shared.clone(), 2, 0);
    while !shared.stopped() {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let newest = shared.newest.load(Ordering::Relaxed);
        let revision = newest - shared.plan.keep;
        let compacted = shared.compactions().iter().map(|it| it.revision).max();
        if revision < compacted.unwrap_or(0).max(shared.plan.origin) + shared.plan.keep / 2 {
            continue;
        }
        if shared
            .compact(client.endpoint, client.connection(), revision, client.rng.random())
            .await
            .is_err()
        {
            client.move_on().await;
        }
        // It would be idle until the next compaction.
        client.connection = None;
    }
    History::default()
}
