//! `restart`: fills a server, kills it, and measures its restart.

use crate::{
    args::compare::{FillArgs, HostArgs, RestartArgs},
    grpc::Method,
    launch::{Program, Server},
    load::{Filling, KeySpace, Values},
    probe::procfs,
    report::{
        emit,
        figures::{Better, Figures},
        table,
    },
    verbs,
};
use anyhow::{Context as _, Result, ensure};
use api::etcdserverpb::RangeRequest;
use std::time::{Duration, Instant};

const KEY_BYTES: usize = 16;
const FILL_CLIENTS: usize = 256;
const FILL_CONNECTIONS: usize = 8;
/// The number of keys in one response when all keys are listed.
const LISTED_AT_ONCE: u64 = 10_000;
const FILL_STALL: Duration = Duration::from_secs(30);

pub(crate) async fn run(args: &RestartArgs) -> Result<()> {
    let program = Program::new("server", &args.server, &args.host)?;
    let figures = measure(&program, &args.host, &args.fill).await?;
    emit(&figures, &table::single("restart", &figures), args.json.as_deref())
}

pub(crate) async fn measure(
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
        procfs::read_bytes(server.pid()).context("failed to read the server's I/O counters")?;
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
        return filling
            .run(verbs::put::Puts::filling(space, values), FILL_CLIENTS, fill.keys)
            .await;
    }
    let puts = verbs::txn::Puts::filling(space, values, ops);
    filling.run(puts, FILL_CLIENTS, fill.keys.div_ceil(ops)).await
}
