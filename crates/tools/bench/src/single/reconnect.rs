//! The workload `tls-reconnect`: all clients reconnect at once after a server restarts.

use crate::{
    args::compare::HostArgs,
    grpc::open_targets,
    launch::{Ports, Program, Server, mutual_tls::MutualTls, read_once},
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

/// The run fails if no further client is served for this long.
const STALL: Duration = Duration::from_secs(60);

/// Kills and restarts a server. Once it serves, each client connects with a full handshake, makes a
/// linearizable read, and stays connected. The run fails if any client fails.
pub(crate) async fn measure(program: &Program, host: &HostArgs, clients: usize) -> Result<Figures> {
    ensure!(clients > 0, "--reconnect-clients must be greater than zero");
    test_ports::raise_open_files().context("failed to raise the open file limit")?;
    let (ports, tls) = (Ports::free()?, MutualTls::new()?);
    let mut program = program.clone();
    let endpoint = tls.serve(&mut program, ports)?;
    let target = open_targets(&[endpoint], &tls.security()).await?.remove(0);
    let mut server = Server::spawn_member(&program, host, &[ports], 0)?;
    server.ready().await?;

    let killed = Instant::now();
    server.kill()?;
    server.restart().await?;
    let own_cpu = || procfs::cpu_time(std::process::id()).context("failed to read the CPU time");
    let (serving, theirs, ours) = (Instant::now(), server.cpu_time()?, own_cpu()?);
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
