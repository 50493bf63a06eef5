//! Repeats requests and commands, but only after errors that an allowance covers.

use std::time::Instant;

use anyhow::{Context, Result, anyhow};
use tonic::Status;

use super::run::{PATIENCE, PAUSE, Run};
use crate::{
    connection::Connection,
    ledger::{Allowance, Claim, errors::Needs},
};

/// What a command prints if it meets an election, or a peer that is not ready for it.
const CLUSTER_NOT_READY: &[&str] = &[
    "did not respond",
    "failed to connect",
    "i/o timeout",
    "deadline exceeded",
    "no leader",
    "etcdserver: leader changed",
    "etcdserver: request timed out",
    "etcdserver: too many requests",
    "etcdserver: unhealthy cluster",
    "not enough started members",
    "the peer has not applied the new member yet",
    "the peer has only applied index",
];

/// What `etcdutl recover` prints if a running member is not ready for it.
const SURVIVOR_NOT_READY: &[&str] = &[
    "did not report its Raft state",
    "by a member that is starting",
    "has quorum",
    "the recovery was cancelled",
    "is already recovering the cluster",
    "run this command on that member's machine",
];

impl Run<'_> {
    /// Repeats a request to one member until it succeeds.
    pub(super) async fn ask<T>(
        &self,
        slot: usize,
        request: impl AsyncFn(Connection) -> Result<T, Status>,
    ) -> Result<T> {
        let ledger = &self.cluster.ledger;
        let deadline = Instant::now() + PATIENCE;
        loop {
            let connection = self.cluster.connection(slot);
            let result = ledger.request(slot, Needs::Nothing, request(connection)).await;
            if result.is_ok() || Instant::now() > deadline {
                return result.with_context(|| format!("a request to slot {slot} keeps failing"));
            }

            ledger.ensure_clean()?;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Repeats a command that needs the other members until it succeeds, as the manual advises.
    pub(super) async fn run_patiently(&self, words: &str, flags: &[String]) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let output = self.tool(words, flags).await?;
            if output.succeeded {
                return Ok(());
            }

            pause_for(CLUSTER_NOT_READY, &output.transcript, deadline).await?;
            self.excuse(Allowance::ClusterNotReady);
        }
    }

    /// Fails unless a recovery of running members may be repeated after this transcript.
    pub(super) async fn await_survivor(&self, transcript: &str, deadline: Instant) -> Result<()> {
        pause_for(SURVIVOR_NOT_READY, transcript, deadline).await?;
        self.excuse(Allowance::SurvivorNotReady);
        Ok(())
    }
}

/// Pauses before another attempt. Fails if the time is over, or the last one had another error.
async fn pause_for(errors: &[&str], transcript: &str, deadline: Instant) -> Result<()> {
    if Instant::now() > deadline || !errors.iter().any(|error| transcript.contains(error)) {
        return Err(anyhow!("a command failed:\n{transcript}").context(Claim::Commands));
    }
    tokio::time::sleep(PAUSE).await;
    Ok(())
}
