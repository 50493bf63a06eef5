//! Sends the same large requests to etcd and to oxetcd under the same memory limit. With default flags,
//! oxetcd must serve whatever etcd serves, and must never die. Run it with `--nocapture` for the table.

use std::{fmt, time::Duration};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb::{
    self as pb,
    range_request::{SortOrder, SortTarget},
    request_op::Request as Op,
    response_op::Response as OpResponse,
};
use cluster::{
    binary::{Binary, Kind},
    cluster::{Cluster, Options, READY_LIMIT},
    connection::{Connection, Server},
    http,
    measure::noise,
    requests::{delete_request, op, put_op, put_request, range_request, success, watch_request},
};
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;
use tonic::Streaming;

const LIMIT: u64 = 256 << 20;
/// Without this, Go's garbage collector does not know the limit, and etcd serves much less.
const GOMEMLIMIT: &str = "200MiB";
/// Close to its limit, etcd may collect garbage for minutes instead of dying.
const ETCD_TIMEOUT: Duration = Duration::from_secs(20);

/// The number of keys in a member, and the size of their values.
#[derive(Clone, Copy)]
struct Data(usize, usize);

#[derive(Clone, Copy, Debug)]
enum Case {
    /// This many clients list all keys at once, each in one page as Kubernetes does.
    List(usize),
    SortedList(SortTarget),
    GatewayList,
    ReadOnlyTxn,
    PutAndList,
    /// One put reaches this many streams, with this many watchers each.
    Watch(usize, usize),
    DeleteWithPrevKv,
    DeleteUnderPrevKvWatcher,
}

const PLAN: [(Data, &[Case]); 3] = [
    (
        Data(520, 100_000),
        &[
            Case::List(1),
            Case::SortedList(SortTarget::Value),
            Case::ReadOnlyTxn,
            Case::PutAndList,
            Case::DeleteWithPrevKv,
            Case::DeleteUnderPrevKvWatcher,
        ],
    ),
    (
        Data(20_000, 700),
        &[
            Case::SortedList(SortTarget::Mod),
            Case::GatewayList,
            Case::List(8),
            Case::Watch(200, 1),
            Case::Watch(1, 50_000),
            Case::DeleteUnderPrevKvWatcher,
        ],
    ),
    (Data(300, 1_000_000), &[Case::List(1), Case::DeleteWithPrevKv]),
];

#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Served,
    Failed(String),
    Died,
    DiedWhileFilled,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Outcome::Served => "served",
            Outcome::Failed(_) => "not served",
            Outcome::Died => "died",
            Outcome::DiedWhileFilled => "died while filled",
        })
    }
}

fn connect(server: &Server) -> Result<Connection> {
    Connection::to(server, 5 * READY_LIMIT)
}

async fn fill(server: &Server, Data(keys, bytes): Data) -> Result<()> {
    let (mut kv, value) = (connect(server)?.kv, noise(bytes));
    let put = |number: &usize| put_op(put_request(&format!("k{number:06}"), value.clone()));
    for numbers in Vec::from_iter(0..keys).chunks((1_000_000 / bytes).min(128)) {
        kv.txn(success(numbers.iter().map(put).collect())).await?;
    }
    Ok(())
}

/// Opens a stream with `watchers` copies of a watcher, and waits until all of them exist.
async fn watch(
    connection: &Connection,
    create: pb::WatchCreateRequest,
    watchers: usize,
) -> Result<Streaming<pb::WatchResponse>> {
    let requests = tokio_stream::iter(std::iter::repeat_n(watch_request(create), watchers));
    let mut client = connection.watch.clone();
    let mut stream = client.watch(requests.chain(tokio_stream::pending())).await?.into_inner();
    for _ in 0..watchers {
        let response = stream.message().await?.context("the stream has closed")?;
        ensure!(response.created && !response.canceled, "{}", response.cancel_reason);
    }
    Ok(stream)
}

async fn receive(mut stream: Streaming<pb::WatchResponse>, mut events: usize) -> Result<()> {
    while events > 0 {
        let response = stream.message().await?.context("the stream has closed")?;
        ensure!(!response.canceled, "{}", response.cancel_reason);
        events -= response.events.len();
    }
    Ok(())
}

impl Case {
    fn deletes(self) -> bool {
        matches!(self, Case::DeleteWithPrevKv | Case::DeleteUnderPrevKvWatcher)
    }

    /// Only a watcher may be cancelled where etcd fails too. A response is served at any size.
    fn may_fail(self) -> bool {
        matches!(self, Case::Watch(..) | Case::DeleteUnderPrevKvWatcher)
    }

    async fn run(self, server: &Server, Data(keys, _): Data) -> Result<()> {
        let mut connection = connect(server)?;
        let delete = |prev_kv| pb::DeleteRangeRequest { prev_kv, ..delete_request("k", "l") };
        let put = put_request("other", "");
        let all = || range_request("k", "l");
        let mut tasks = JoinSet::new();
        let returned = match self {
            Case::List(clients) => {
                for _ in 0..clients {
                    let (mut kv, limit) = (connect(server)?.kv, keys.max(10_000) as i64);
                    tasks.spawn(async move {
                        let page = kv.range(pb::RangeRequest { limit, ..all() }).await?;
                        ensure!(page.get_ref().kvs.len() == keys, "the page is short");
                        Ok(())
                    });
                }
                keys
            }
            Case::SortedList(target) => {
                let (sort_target, sort_order) = (target.into(), SortOrder::Descend.into());
                let sorted = pb::RangeRequest { sort_target, sort_order, ..all() };
                connection.kv.range(sorted).await?.get_ref().kvs.len()
            }
            Case::GatewayList => {
                let all = r#"{"key":"aw==","range_end":"bA=="}"#;
                let response = http::ask(&server.address, "POST /v3/kv/range", &[], all).await?;
                ensure!(response.status == 200, "{}", response.body);
                memchr::memmem::find_iter(response.body.as_bytes(), "\"mod_revision\"").count()
            }
            Case::ReadOnlyTxn | Case::PutAndList => {
                let put = matches!(self, Case::PutAndList).then_some(put_op(put));
                let request =
                    success(put.into_iter().chain([op(Op::RequestRange(all()))]).collect());
                let last = connection.kv.txn(request).await?.into_inner().responses.pop();
                match last.and_then(|op| op.response) {
                    Some(OpResponse::ResponseRange(range)) => range.kvs.len(),
                    _ => 0,
                }
            }
            Case::Watch(streams, watchers) => {
                let create = pb::WatchCreateRequest { key: put.key.clone(), ..Default::default() };
                for _ in 0..streams {
                    let stream = watch(&connection, create.clone(), watchers).await?;
                    tasks.spawn(receive(stream, watchers));
                }
                // All events together have 50 MB.
                let value = noise(50_000_000 / (streams * watchers));
                connection.kv.put(pb::PutRequest { value, ..put }).await?;
                keys
            }
            Case::DeleteWithPrevKv => {
                connection.kv.delete_range(delete(true)).await?.get_ref().prev_kvs.len()
            }
            Case::DeleteUnderPrevKvWatcher => {
                let pb::RangeRequest { key, range_end, .. } = all();
                let create =
                    pb::WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() };
                tasks.spawn(receive(watch(&connection, create, 1).await?, keys));
                connection.kv.delete_range(delete(false)).await?.get_ref().deleted as usize
            }
        };
        ensure!(returned == keys, "{returned} of {keys} keys were returned");
        tasks.join_all().await.into_iter().collect()
    }
}

/// Runs one step, and finds out whether the member has survived it.
async fn attempt(cluster: &mut Cluster, step: impl Future<Output = Result<()>>) -> Outcome {
    let is_etcd = cluster.member(0).binary.kind != Kind::Oxetcd;
    let limit = if is_etcd { ETCD_TIMEOUT } else { 5 * READY_LIMIT };
    let result = tokio::time::timeout(limit, step).await.context("no response in time");
    let result = result.and_then(|result| result);
    if result.is_err() {
        // A process that is killed closes its connections before it has exited.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    match (cluster.member(0).ensure_alive(), result) {
        (Err(_), _) => Outcome::Died,
        (Ok(()), Err(error)) => Outcome::Failed(format!("{error:#}")),
        (Ok(()), Ok(())) => Outcome::Served,
    }
}

/// Runs the whole plan. A new member takes over after a deletion or a failure.
fn outcomes(binary: &Binary) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    for (data, mut cases) in PLAN {
        while !cases.is_empty() {
            let options = Options { memory_limit: Some(LIMIT), ..Options::of(binary.clone(), 1) };
            let prepare = |cluster: &mut Cluster| {
                cluster.member(0).limits_etcd = true;
                cluster.member(0).environment.push(("GOMEMLIMIT", GOMEMLIMIT.to_owned()));
            };
            let some = Cluster::with_prepared(options, prepare, async |cluster| {
                let (server, mut some) = (cluster.server(0), Vec::new());
                match attempt(cluster, fill(&server, data)).await {
                    Outcome::Served => {}
                    Outcome::Died => return Ok(vec![Outcome::DiedWhileFilled; cases.len()]),
                    failed => return Ok(vec![failed; cases.len()]),
                }
                for case in cases {
                    some.push(attempt(cluster, case.run(&server, data)).await);
                    if case.deletes() || some.last() != Some(&Outcome::Served) {
                        break;
                    }
                }
                Ok(some)
            })?;
            cases = &cases[some.len()..];
            outcomes.extend(some);
        }
    }
    Ok(outcomes)
}

#[test]
#[ignore = "needs root and memory cgroups and etcd and disk space"]
fn oxetcd_serves_whatever_etcd_serves_under_the_same_memory_limit() -> Result<()> {
    let (etcd, oxetcd) = (Binary::reference()?, Binary::under_test()?);
    let (theirs, ours) = std::thread::scope(|scope| {
        let theirs = scope.spawn(|| outcomes(&etcd));
        let ours = outcomes(&oxetcd);
        (theirs.join().expect("the thread does not panic"), ours)
    });
    let rows = PLAN.iter().flat_map(|(data, cases)| cases.iter().map(move |case| (data, case)));
    println!("Memory limit: {} MiB. {} has GOMEMLIMIT={GOMEMLIMIT}.", LIMIT >> 20, etcd.describe());
    println!("{:<20}{:<26}{:<19}oxetcd", "keys x value bytes", "request", "etcd");
    let mut faults = Vec::new();
    for ((Data(keys, bytes), case), (theirs, ours)) in rows.zip(theirs?.into_iter().zip(ours?)) {
        let (data, name) = (format!("{keys} x {bytes}"), format!("{case:?}"));
        println!("{data:<20}{name:<26}{theirs:<19}{ours}");
        let is_excused = case.may_fail() && theirs != Outcome::Served;
        if ours != Outcome::Served && !(is_excused && matches!(ours, Outcome::Failed(_))) {
            faults.push(format!("{name} with {data}: {ours:?}"));
        }
    }
    ensure!(faults.is_empty(), "{faults:#?}");
    Ok(())
}
