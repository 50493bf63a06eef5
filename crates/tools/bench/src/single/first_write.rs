//! The workload `first-write`: the time from starting a new single member to its first write.

use crate::{
    args::compare::HostArgs,
    launch::{Home, Ports, Program, Server},
    probe::procfs,
    report::figures::{Better, Figures},
};
use anyhow::{Context as _, Result};

/// Starts `program` with an empty data directory, and tries to put a key until that succeeds.
pub(crate) async fn measure(program: &Program, host: &HostArgs) -> Result<Figures> {
    let home = Home::create(host)?;
    let mut server = Server::start(program, &home, Ports::free()?)?;
    let written = server.first_write(&home).await?;
    let cpu = procfs::cpu_time(server.pid()).context("failed to read the server's CPU time")?;
    server.stop().await?;

    let mut figures = Figures::default();
    figures.push("start to first write, ms", written.as_secs_f64() * 1e3, Better::Lower);
    figures.push("CPU until then, ms", cpu.0.as_secs_f64() * 1e3, Better::Lower);
    Ok(figures)
}
