//! `bench isolation`: measures how greedy clients affect a modest client and a member with little
//! memory, and what the isolation costs. It prints four Markdown tables, row by row.
//!
//! All clients connect from the same address without authentication, so they are one identity.

mod greedy;
mod modest;

use self::{
    greedy::{Counts, Greedy, op, put},
    modest::{Seen, percentile},
};
use crate::{
    args::compare::IsolationArgs,
    grpc::{Keep, Method, framed},
    launch::{Program, Server},
    report::table,
};
use anyhow::{Context as _, Result, anyhow};
use api::etcdserverpb::{RangeRequest, TxnRequest, request_op::Request as Op};
use bytes::Bytes;
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

/// The pause after a request that failed.
const RETRY: Duration = Duration::from_millis(10);
/// The time that a greedy client runs before anything is measured.
const WARM_UP: Duration = Duration::from_millis(200);
/// The longest wait for a server to finish the remaining requests of a greedy client.
const SETTLE_MAX: Duration = Duration::from_secs(20);
/// The number of rounds and of operations in each, and the requests in flight, for measuring CPU
/// time.
const CPU_ROUNDS: usize = 3;
const CPU_OPERATIONS: usize = 50_000;
const CPU_AT_ONCE: usize = 200;

/// A running server with its keys.
struct Member {
    server: Server,
}

impl Member {
    async fn start(program: &Program, args: &IsolationArgs, keys: usize) -> Result<Member> {
        let member =
            Member { server: Server::start(&program.with_large_quota(), &args.host).await? };
        let txn = |number: usize| {
            let keys = number * 100..keys.min(number * 100 + 100);
            let success = keys.map(|key| op(Op::RequestPut(put(format!("k/{key:08}"), 256))));
            framed(&TxnRequest { success: success.collect(), ..TxnRequest::default() })
        };
        member.send(Method::Txn, (0..keys.div_ceil(100)).map(txn).collect(), 8).await?;
        Ok(member)
    }

    /// Sends every request, with `at_once` of them in flight.
    async fn send(&self, method: Method, requests: Vec<Bytes>, at_once: usize) -> Result<()> {
        let channel = self.server.connect().await?;
        let mut tasks = JoinSet::new();
        for some in requests.chunks(requests.len().div_ceil(at_once).max(1)) {
            let mut channel = channel.clone();
            let some = some.to_vec();
            tasks.spawn_local(async move {
                for request in some {
                    let sent = channel.unary(method, request, Keep::Nothing).await;
                    sent.map_err(|failure| anyhow!("{} failed: {failure:?}", method.path()))?;
                }
                anyhow::Ok(())
            });
        }
        tasks.join_all().await.into_iter().collect()
    }

    /// Waits until the server applies a put. Returns false if it does not.
    async fn settle(&mut self) -> bool {
        let began = Instant::now();
        while began.elapsed() < SETTLE_MAX && self.server.is_running() {
            let probe = self.send(Method::Put, vec![framed(&put("probe".into(), 1))], 1);
            if let Ok(Ok(())) = timeout(SETTLE_MAX, probe).await {
                return true;
            }
            sleep(RETRY).await;
        }
        false
    }

    /// Runs the modest client alongside a greedy one. Returns the modest client's measurements, the
    /// greedy client's counts, and the server's peak private memory in MiB.
    async fn contest(
        &self,
        greedy: Option<Greedy>,
        args: &IsolationArgs,
    ) -> Result<(Seen, Arc<Counts>, u64)> {
        let endpoint = &self.server.endpoint;
        let counts = Arc::new(Counts::default());
        let mut tasks = JoinSet::new();
        if let Some(greedy) = greedy {
            tasks = greedy.start(endpoint, args.watchers, &counts).await?;
            sleep(WARM_UP).await;
        }
        // One of these transactions and the pause after it take several seconds.
        let duration = args.duration * if greedy == Some(Greedy::Comparisons) { 3 } else { 1 };
        let seen = modest::start(endpoint.clone(), duration, counts.clone());
        let began = Instant::now();
        let mut memory_kib = 0;
        while began.elapsed() < duration {
            let memory = self.server.memory().unwrap_or_default();
            memory_kib = memory_kib.max(memory.rss_anon_kib);
            sleep(Duration::from_millis(50)).await;
        }
        tasks.shutdown().await;
        Ok((seen.await?, counts, memory_kib / 1024))
    }

    /// Returns the requests per second of a greedy client that is alone. The time runs from one
    /// response to another, because some clients get only a few.
    async fn throughput(&self, greedy: Greedy, args: &IsolationArgs) -> Result<f64> {
        let counts = Arc::new(Counts::default());
        let mut tasks = greedy.start(&self.server.endpoint, 0, &counts).await?;
        let next_response = async || {
            let before = counts.done.load(Relaxed);
            let began = Instant::now();
            while counts.done.load(Relaxed) == before && began.elapsed() < SETTLE_MAX {
                sleep(Duration::from_millis(1)).await;
            }
            (counts.done.load(Relaxed), Instant::now())
        };
        sleep(WARM_UP).await;
        let (first, began) = next_response().await;
        sleep(args.duration).await;
        let (last, ended) = next_response().await;
        tasks.shutdown().await;
        Ok((last - first) as f64 / (ended - began).as_secs_f64())
    }

    /// Returns the server's CPU time for each of these requests, in microseconds.
    async fn cpu_per_operation(&self, method: Method, requests: Vec<Bytes>) -> Result<f64> {
        let before = self.server.cpu_time()?;
        let count = requests.len();
        self.send(method, requests, CPU_AT_ONCE).await?;
        // The backend and the audit log are written behind the responses.
        sleep(WARM_UP).await;
        Ok((self.server.cpu_time()? - before).as_secs_f64() * 1e6 / count as f64)
    }
}

/// Measures the requested tables. Returns whether the member with limited memory served throughout.
pub(crate) async fn run(args: &IsolationArgs) -> Result<bool> {
    test_ports::raise_open_files().context("failed to raise the limit on open files")?;
    let program = |name, path: &Option<std::path::PathBuf>| {
        path.as_deref().map(|path| Program::new(name, path, &args.host)).transpose()
    };
    let oxetcd = Program::new("oxetcd", &args.oxetcd, &args.host)?;
    let etcd = program("etcd", &args.etcd)?;
    let baseline = program("baseline", &args.baseline)?;
    let wants = |table| args.tables.iter().any(|wanted| wanted == table);
    if wants("latency") {
        for program in [&oxetcd].into_iter().chain(&etcd) {
            latency(program, args).await?;
        }
    }
    if wants("alone") {
        alone(&oxetcd, baseline.as_ref(), args).await?;
    }
    let survived = !wants("memory") || memory(&oxetcd, args).await?;
    if wants("cpu") {
        cpu(&oxetcd, baseline.as_ref(), args).await?;
    }
    Ok(survived)
}

/// Prints the title and the header of a table. The first column names the rows.
fn print_header(title: &str, columns: &[&str]) {
    print!("\n{title}\n\n{}", table::header(columns[0], &columns[1..], table::LEFT));
}

fn ms(sorted: &[Duration], percent: usize) -> String {
    format!("{:.1}", percentile(sorted, percent).as_secs_f64() * 1000.0)
}

async fn latency(program: &Program, args: &IsolationArgs) -> Result<()> {
    print_header(
        &format!("The modest client's latency in ms with {} ({})", program.name, program.version()),
        &[
            "greedy client",
            "put p50",
            "put p99",
            "put max",
            "get p99",
            "failed",
            "greedy requests during a put, p99",
            "greedy done / failed",
        ],
    );
    let mut member = Member::start(program, args, args.keys).await?;
    for greedy in [None].into_iter().chain(Greedy::BUSY.map(Some)) {
        if !member.settle().await {
            member = Member::start(program, args, args.keys).await?;
        }
        let (Seen { puts, gets, passed, failed }, counts, _) = member.contest(greedy, args).await?;
        let cells = [
            ms(&puts, 50),
            ms(&puts, 99),
            ms(&puts, 100),
            ms(&gets, 99),
            failed.to_string(),
            percentile(&passed, 99).to_string(),
            counts.to_string(),
        ];
        print!("{}", table::row(greedy.map_or("none", Greedy::name), &cells));
    }
    Ok(())
}

async fn alone(oxetcd: &Program, baseline: Option<&Program>, args: &IsolationArgs) -> Result<()> {
    print_header(
        "Requests per second of the greedy client alone",
        &["greedy client", "oxetcd", "baseline", "ratio"],
    );
    let mut members = Vec::new();
    for program in [oxetcd].into_iter().chain(baseline) {
        members.push(Member::start(program, args, args.keys).await?);
    }
    for greedy in Greedy::BUSY {
        let mut rates = Vec::new();
        for member in &mut members {
            rates.push(member.throughput(greedy, args).await?);
            member.settle().await;
        }
        let cells = [
            format!("{:.1}", rates[0]),
            rates.get(1).map_or("-".into(), |base| format!("{base:.1}")),
            rates.get(1).map_or("-".into(), |base| format!("{:.0} %", 100.0 * rates[0] / base)),
        ];
        print!("{}", table::row(greedy.name(), &cells));
    }
    Ok(())
}

async fn memory(oxetcd: &Program, args: &IsolationArgs) -> Result<bool> {
    print_header(
        &format!("oxetcd with its data limited to {} bytes", args.memory_limit),
        &[
            "greedy client",
            "member",
            "private memory, MiB",
            "modest put p99, ms",
            "modest failed",
            "greedy done / failed",
        ],
    );
    let program = Program { data_bytes_max: Some(args.memory_limit), ..oxetcd.clone() };
    let mut member = Member::start(&program, args, args.keys).await?;
    let mut survived = true;
    for greedy in Greedy::BUSY.into_iter().chain(Greedy::HOARDING) {
        let (seen, counts, memory) = member.contest(Some(greedy), args).await?;
        let serves = member.settle().await;
        let state = if serves { "serves" } else { "DOWN" };
        let cells = [
            state.into(),
            memory.to_string(),
            ms(&seen.puts, 99),
            seen.failed.to_string(),
            counts.to_string(),
        ];
        print!("{}", table::row(greedy.name(), &cells));
        survived &= serves && seen.failed == 0;
        if !serves {
            member = Member::start(&program, args, args.keys).await?;
        }
    }
    Ok(survived)
}

async fn cpu(oxetcd: &Program, baseline: Option<&Program>, args: &IsolationArgs) -> Result<()> {
    print_header(
        &format!("CPU time per operation in µs, the lowest of {CPU_ROUNDS} alternating rounds"),
        &["server", "put", "get", "compared with the row above"],
    );
    let logs = tempfile::tempdir_in(&args.host.dir).context("failed to create a directory")?;
    let flag = format!("--audit-log-path={}", logs.path().join("audit.log").display());
    let audited = Program { name: "oxetcd, auditing writes".into(), ..oxetcd.with(&[&flag]) };
    let keys = || (0..CPU_OPERATIONS).map(|key| format!("k/{key:08}"));
    let puts: Vec<_> = keys().map(|key| framed(&put(key, 256))).collect();
    let get = |key: String| framed(&RangeRequest { key: key.into(), ..RangeRequest::default() });
    let gets: Vec<_> = keys().chain(keys()).map(get).collect();
    let mut rows = Vec::new();
    for program in baseline.into_iter().chain([oxetcd, &audited]) {
        rows.push((&program.name, Member::start(program, args, 0).await?, [f64::MAX; 2]));
    }
    for _ in 0..CPU_ROUNDS {
        for (_, member, [put, get]) in &mut rows {
            *put = put.min(member.cpu_per_operation(Method::Put, puts.clone()).await?);
            *get = get.min(member.cpu_per_operation(Method::Range, gets.clone()).await?);
        }
    }
    let mut above: Option<[f64; 2]> = None;
    for (name, _, [put, get]) in rows {
        let change = above.replace([put, get]).map(|[put_above, get_above]| {
            format!(
                "{:+.1} % / {:+.1} %",
                100.0 * (put / put_above - 1.0),
                100.0 * (get / get_above - 1.0)
            )
        });
        let cells = [format!("{put:.1}"), format!("{get:.1}"), change.unwrap_or("-".into())];
        print!("{}", table::row(name, &cells));
    }
    Ok(())
}
