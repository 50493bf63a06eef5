//! What a load is reported as: one value that is printed, written as JSON, and compared.

pub(crate) mod figures;
pub(crate) mod text;

use crate::{
    load::record::{ErrorCount, Outcome},
    probe::Costs,
};
use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The verb that tolerates no error.
pub(crate) const KUBERNETES: &str = "kubernetes";
/// The share of an open loop's rate at which it counts as reached.
const REACHED_SHARE: f64 = 0.95;

/// Returns whether a throughput of `ops_per_second` keeps up with `rate`.
pub(crate) fn reached(ops_per_second: f64, rate: f64) -> bool {
    ops_per_second >= rate * REACHED_SHARE
}

/// The report of one load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The verb.
    pub(crate) verb: String,
    /// The server.
    pub(crate) endpoint: String,
    /// Clients.
    pub(crate) clients: usize,
    /// Connections they shared.
    pub(crate) connections: usize,
    /// Requests per second of an open loop.
    pub(crate) rate: Option<f64>,
    /// What was done and how fast.
    pub(crate) outcome: Outcome,
    /// What it cost.
    pub(crate) costs: Costs,
}

impl Report {
    /// Returns the error that makes the run a failure. Most verbs only count refused requests.
    pub(crate) fn failure(&self) -> Option<&ErrorCount> {
        if self.verb == KUBERNETES { self.outcome.errors.first() } else { self.outcome.broken() }
    }

    /// Returns a warning if this is an open loop that did not reach its rate.
    pub(crate) fn shortfall(&self) -> Option<String> {
        let (rate, ops) = (self.rate?, self.outcome.ops_per_second);
        (!reached(ops, rate))
            .then(|| format!("the rate was not reached: {ops:.0} of {rate} requests/s"))
    }

    /// Returns the number of operations for each write, if the workload tells writes apart.
    pub(crate) fn ops_per_write(&self) -> Option<f64> {
        Some(self.outcome.ops as f64 / self.outcome.series.get("write")?.count as f64)
    }
}

/// Prints `text`, and writes `value` as JSON when a file is named; `-` replaces the text.
pub(crate) fn emit(value: &impl Serialize, text: &str, json: Option<&Path>) -> Result<()> {
    let Some(path) = json else {
        print!("{text}");
        return Ok(());
    };
    let mut encoded = serde_json::to_string_pretty(value).context("failed to encode the report")?;
    encoded.push('\n');
    if path == Path::new("-") {
        print!("{encoded}");
        return Ok(());
    }
    print!("{text}");
    std::fs::write(path, encoded).with_context(|| format!("failed to write {}", path.display()))
}
