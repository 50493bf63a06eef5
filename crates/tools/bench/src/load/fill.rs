//! Writes the keys or leases that a measurement needs.

use super::{Fleet, Limit, Requests, Run, UnaryLoad, drive};
use crate::grpc::Target;
use anyhow::{Result, bail, ensure};
use std::time::Duration;

#[derive(Clone, Copy)]
pub(crate) struct Filling<'a> {
    pub(crate) targets: &'a [Target],
    pub(crate) connections: usize,
    /// The fill fails if no request completes for this long.
    pub(crate) stall: Duration,
}

impl Filling<'_> {
    /// Sends `total` requests from `clients` concurrent clients. Fails if any request fails.
    pub(crate) async fn run(
        self,
        requests: impl Requests + 'static,
        clients: usize,
        total: u64,
    ) -> Result<()> {
        ensure!(total > 0, "there are no keys to write");
        let fleet = Fleet::connect(self.targets, self.connections).await?;
        let run = Run::begin(Limit::of_total(total), None)?;
        drive(&mut UnaryLoad::new(requests, clients), &fleet, &run, self.stall, "fill").await;
        if let Some(error) = run.outcome().errors.first() {
            bail!("failed to write the initial keys: {error}");
        }
        Ok(())
    }
}
