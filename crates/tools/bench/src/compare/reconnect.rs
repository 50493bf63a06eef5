//! The workload `tls-reconnect`: all clients of a server come back at once after its restart.

use super::mutual_tls::MutualTls;
use crate::{
    args::compare::HostArgs,
    grpc::target,
    launch::{Home, Ports, Program, Server, read_once},
    probe::procfs,
    report::figures::{Better, Figures},
};
use anyhow::{Context as _, Result, ensure};
use std::{
    cell::RefCell,
    rc::Rc,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::timeout};

/// How long no further client may be served.
const STALL: Duration = Duration::from_secs(60);

/// Kills a server and starts it again. Once it serves, each client makes a connection, a full handshake
/// and a linearizable read, and stays connected. A client that fails, fails the run.
pub(crate) async fn measure(program: &Program, host: &HostArgs, clients: usize) -> Result<Figures> {
    ensure!(clients > 0, "--reconnect-clients must be greater than zero");
    test_ports::raise_open_files().context("failed to raise the open file limit")?;
    let (home, ports, tls) = (Home::create(host)?, Ports::free()?, MutualTls::new()?);
    let mut program = program.clone();
    let endpoint = tls.serve(&mut program, ports)?;
    let target = target::open(&[endpoint], &tls.security()).await?.remove(0);
    let mut server = Server::start(&program, &home, ports)?;
    server.ready(&home).await?;

    let killed = Instant::now();
    server.kill()?;
    server = Server::start(&program, &home, ports)?;
    server.ready(&home).await?;
    let cpu = |pid| procfs::cpu_time(pid).context("failed to read the CPU time");
    let (serving, theirs, ours) = (Instant::now(), cpu(server.pid())?, cpu(std::process::id())?);
    let (mut tasks, outcomes) = (JoinSet::new(), Rc::new(RefCell::new(Vec::new())));
    for _ in 0..clients {
        let (target, outcomes) = (target.clone(), Rc::clone(&outcomes));
        tasks.spawn_local(async move {
            let outcome = read_once(&target).await;
            outcomes.borrow_mut().push(outcome);
        });
    }
    while timeout(STALL, tasks.join_next())
        .await
        .context("failed to wait for the clients")?
        .is_some()
    {}

    let mut figures = Figures::default();
    let each = 1e6 / clients as f64;
    for (name, time, unit, better) in [
        ("kill -9 to all served, ms", killed.elapsed(), 1e3, Better::Lower),
        ("first to all served, ms", serving.elapsed(), 1e3, Better::Lower),
        ("server CPU, us/client", cpu(server.pid())?.since(theirs), each, Better::Lower),
        ("generator CPU, us/client", cpu(std::process::id())?.since(ours), each, Better::Neither),
    ] {
        figures.push(name, time.as_secs_f64() * unit, better);
    }
    figures.push_memory(
        &procfs::memory(server.pid()).context("failed to read the server's memory usage")?,
    );
    for outcome in outcomes.take() {
        outcome?;
    }
    Ok(figures)
}
