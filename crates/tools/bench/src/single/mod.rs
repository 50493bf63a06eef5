//! The measurements that start one server and measure it once.

pub(crate) mod idle;
pub(crate) mod reconnect;
pub(crate) mod restart;

use crate::{
    args::compare::HostArgs,
    launch::{Program, Server},
    report::figures::Figures,
};
use anyhow::Result;

/// Measures the time from starting a new single member to its first write.
pub(crate) async fn first_write(program: &Program, host: &HostArgs) -> Result<Figures> {
    let mut server = Server::spawn(program, host)?;
    let mut figures = Figures::default();
    figures.push_ms("start to first write, ms", server.first_write().await?);
    figures.push_ms("CPU until then, ms", server.cpu_time()?);
    server.stop().await?;
    Ok(figures)
}
