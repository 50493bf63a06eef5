//! The measurements that start one server and measure it once: the commands `idle` and `restart`,
//! and the workloads `first-write` and `tls-reconnect`.

use crate::{
    args::compare::{FillArgs, HostArgs, IdleArgs, RestartArgs},
    grpc::{Keep, Method, framed, open_targets},
    launch::{Ports, Program, Server, members::MutualTls, read_once},
    load::{Filling, KeySpace, Source, Values},
    probe::resources,
    report::{
        emit,
        figures::{Better, Figures},
        table,
    },
    verbs,
};
use anyhow::{Context as _, Result, ensure};
use api::etcdserverpb::{PutRequest, RangeRequest};
use bytes::Bytes;
use std::{
    cell::RefCell,
    rc::Rc,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::timeout};

/// The light use writes and reads this many keys once.
const USED_KEYS: u64 = 1000;
const USED_VALUE_BYTES: usize = 256;
const KEY_BYTES: usize = 16;
const FILL_CLIENTS: usize = 256;
const FILL_CONNECTIONS: usize = 8;
/// The number of keys in one response when all keys are listed.
const LISTED_AT_ONCE: u64 = 10_000;
const FILL_STALL: Duration = Duration::from_secs(30);
/// `tls-reconnect` fails if no further client is served for this long.
const RECONNECT_STALL: Duration = Duration::from_secs(60);

/// Measures the time from starting a new single member to its first write.
pub(crate) async fn first_write(program: &Program, host: &HostArgs) -> Result<Figures> {
    let mut server = Server::spawn(program, host)?;
    let mut figures = Figures::default();
    figures.push_ms("start to first write, ms", server.first_write().await?);
    figures.push_ms("CPU until then, ms", server.cpu_time()?);
    server.stop().await?;
    Ok(figures)
}

pub(crate) async fn run_idle(args: &IdleArgs) -> Result<()> {
    let program = Program::new("server", &args.server, &args.host)?;
    let figures = idle(&program, &args.host, args.rest).await?;
    emit(&figures, &table::single("idle", &figures), args.json.as_deref())
}

/// Measures `program` after it has been idle for `rest`, and again after light use and another
/// `rest`.
pub(crate) async fn idle(program: &Program, host: &HostArgs, rest: Duration) -> Result<Figures> {
    let mut server = Server::spawn(program, host)?;
    let mut figures = Figures::default();
    figures.push_ms("first start to read, ms", server.ready().await?);

    let before = server.cpu_time()?;
    tokio::time::sleep(rest).await;
    let cpu = (server.cpu_time()? - before).as_secs_f64() * 1e3 / rest.as_secs_f64().max(1e-3);
    figures.push("CPU at rest, ms/s", cpu, Better::Lower);
    figures.push_memory(&server.memory()?);

    use_lightly(&server).await.context("failed to write and read the test keys")?;
    tokio::time::sleep(rest).await;
    let used = server.memory()?;
    figures.push_mib("RSS after use, MiB", used.rss_kib);
    figures.push_mib("private after use, MiB", used.rss_anon_kib);
    server.stop().await?;
    Ok(figures)
}

/// Puts some keys, reads them one by one, lists them, and disconnects.
async fn use_lightly(server: &Server) -> Result<()> {
    let mut channel = server.connect().await?;
    for (method, message) in light_requests()? {
        channel.unary(method, message, Keep::Nothing).await?;
    }
    Ok(())
}

fn light_requests() -> Result<impl Iterator<Item = (Method, Bytes)>> {
    let space = KeySpace::new("", KEY_BYTES, USED_KEYS)?;
    let mut values = Values::new(USED_VALUE_BYTES, 1);
    let keys: Vec<_> = (0..USED_KEYS).map(|number| space.key(number)).collect();
    let range_end = space.key(USED_KEYS);
    let list = RangeRequest { key: space.key(0), range_end, ..RangeRequest::default() };
    let puts = keys.clone().into_iter().map(move |key| {
        let put = PutRequest { key, value: values.next(), ..PutRequest::default() };
        (Method::Put, framed(&put))
    });
    let reads = keys.into_iter().map(|key| RangeRequest { key, ..RangeRequest::default() });
    let reads = reads.chain([list]).map(|read| (Method::Range, framed(&read)));
    Ok(puts.chain(reads))
}

pub(crate) async fn run_restart(args: &RestartArgs) -> Result<()> {
    let program = Program::new("server", &args.server, &args.host)?;
    let figures = restart(&program, &args.host, &args.fill).await?;
    emit(&figures, &table::single("restart", &figures), args.json.as_deref())
}

/// Fills a server, kills it, and measures its restart.
pub(crate) async fn restart(
    program: &Program,
    host: &HostArgs,
    fill: &FillArgs,
) -> Result<Figures> {
    let mut server = Server::start(&program.with_large_quota(), host).await?;
    let begun = Instant::now();
    for _ in 0..fill.revisions {
        put_all(&server, fill).await?;
    }
    let fill_seconds = begun.elapsed().as_secs_f64();
    let full = server.memory()?;
    server.kill()?;
    let disk = server.dir.data_bytes()?;
    if fill.cold {
        server.dir.drop_cached()?;
    }

    let mut figures = Figures::default();
    figures.push_ms("restart to read, ms", server.restart().await?);
    figures.push_ms("CPU until read, ms", server.cpu_time()?);
    let read =
        resources::read_bytes(server.pid()).context("failed to read the server's I/O counters")?;
    figures.push("read at start, MiB", read as f64 / (1024.0 * 1024.0), Better::Lower);
    figures.push_mib("RSS at first read, MiB", server.memory()?.rss_kib);
    tokio::time::sleep(fill.rest).await;
    figures.push_memory(&server.memory()?);

    list_all(&server, fill).await?;
    let listed = server.memory()?;
    server.stop().await?;
    figures.push_mib("private after a list, MiB", listed.rss_anon_kib);
    figures.push_mib("RSS after a list, MiB", listed.rss_kib);

    let puts = (fill.keys * fill.revisions) as f64;
    let payload = puts * (fill.val_size + KEY_BYTES) as f64;
    figures.push_mib("RSS peak before kill, MiB", full.peak_rss_kib);
    figures.push("fill, keys/s", puts / fill_seconds, Better::Higher);
    figures.push("disk bytes per payload byte", disk as f64 / payload, Better::Lower);
    Ok(figures)
}

/// Reads every key once, in pages.
async fn list_all(server: &Server, fill: &FillArgs) -> Result<()> {
    let space = KeySpace::new("", KEY_BYTES, fill.keys)?;
    let mut channel = server.connect().await?;
    for from in (0..fill.keys).step_by(LISTED_AT_ONCE as usize) {
        let range = RangeRequest {
            key: space.key(from),
            range_end: space.key(fill.keys.min(from + LISTED_AT_ONCE)),
            ..RangeRequest::default()
        };
        channel.call(Method::Range, &range).await.context("failed to list the keys")?;
    }
    Ok(())
}

async fn put_all(server: &Server, fill: &FillArgs) -> Result<()> {
    ensure!(fill.keys > 0, "--keys must be greater than zero");
    ensure!(fill.txn_ops > 0, "--txn-ops must be greater than zero");
    let targets = &[server.target()];
    let filling = Filling { targets, connections: FILL_CONNECTIONS, stall: FILL_STALL };
    let space = KeySpace::new("", KEY_BYTES, fill.keys)?;
    let values = Values::new(fill.val_size, 1);
    let ops = fill.txn_ops as u64;
    if ops == 1 {
        let puts = verbs::kv::Puts(Source::filling(space, values, 1));
        return filling.run(puts, FILL_CLIENTS, fill.keys).await;
    }
    let puts = verbs::txn::Puts::filling(space, values, ops);
    filling.run(puts, FILL_CLIENTS, fill.keys.div_ceil(ops)).await
}

/// Kills and restarts a server. Once it serves, each client connects with a full handshake, makes a
/// linearizable read, and stays connected. The run fails if any client fails.
pub(crate) async fn reconnect(
    program: &Program,
    host: &HostArgs,
    clients: usize,
) -> Result<Figures> {
    ensure!(clients > 0, "--reconnect-clients must be greater than zero");
    test_ports::raise_open_files().context("failed to raise the open file limit")?;
    let ports = Ports::free()?;
    let tls = MutualTls::new()?;
    let mut program = program.clone();
    let endpoint = tls.serve(&mut program, ports)?;
    let target = open_targets(&[endpoint], &tls.security()).await?.remove(0);
    let mut server = Server::spawn_member(&program, host, &[ports], 0)?;
    server.ready().await?;

    let killed = Instant::now();
    server.kill()?;
    server.restart().await?;
    let own_cpu = || resources::cpu_time(std::process::id()).context("failed to read the CPU time");
    let serving = Instant::now();
    let theirs = server.cpu_time()?;
    let ours = own_cpu()?;
    let mut tasks = JoinSet::new();
    let outcomes = Rc::new(RefCell::new(Vec::new()));
    for _ in 0..clients {
        let target = target.clone();
        let outcomes = Rc::clone(&outcomes);
        tasks.spawn_local(async move {
            let outcome = read_once(&target).await;
            outcomes.borrow_mut().push(outcome);
        });
    }
    while timeout(RECONNECT_STALL, tasks.join_next())
        .await
        .context("failed to wait for the clients")?
        .is_some()
    {}

    let mut figures = Figures::default();
    let each = 1e6 / clients as f64;
    for (name, time, unit, better) in [
        ("kill -9 to all served, ms", killed.elapsed(), 1e3, Better::Lower),
        ("first to all served, ms", serving.elapsed(), 1e3, Better::Lower),
        ("server CPU, us/client", server.cpu_time()? - theirs, each, Better::Lower),
        ("generator CPU, us/client", own_cpu()? - ours, each, Better::Neither),
    ] {
        figures.push(name, time.as_secs_f64() * unit, better);
    }
    figures.push_memory(&server.memory()?);
    for outcome in outcomes.take() {
        outcome?;
    }
    Ok(figures)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    /// The length of gRPC's message prefix.
    const HEAD_BYTES: usize = 5;

    #[test]
    fn light_use_puts_reads_and_lists_every_key() {
        let (puts, reads): (Vec<_>, Vec<_>) =
            light_requests().expect("fits").partition(|(method, _)| *method == Method::Put);
        let put = |framed: &Bytes| PutRequest::decode(&framed[HEAD_BYTES..]).expect("a put");
        let read = |framed: &Bytes| RangeRequest::decode(&framed[HEAD_BYTES..]).expect("a read");
        let put: Vec<_> = puts.iter().map(|(_, framed)| put(framed)).collect();
        let mut read: Vec<_> = reads.iter().map(|(_, framed)| read(framed)).collect();
        let list = read.pop().expect("a list");
        assert_eq!(put.len() as u64, USED_KEYS);
        assert!(put.iter().all(|put| put.value.len() == USED_VALUE_BYTES));
        assert!(put.iter().map(|put| &put.key).eq(read.iter().map(|read| &read.key)));
        assert!(read.iter().all(|read| read.range_end.is_empty()));
        assert_eq!(list.key, put[0].key);
        assert!(put.iter().all(|put| put.key < list.range_end));
    }
}
