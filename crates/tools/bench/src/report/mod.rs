//! The report of a load, and its output as text, tables and JSON.

pub(crate) mod comparison;
pub(crate) mod figures;
pub(crate) mod table;
pub(crate) mod text;

use crate::{
    load::{ErrorCount, Outcome},
    probe::Costs,
};
use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The name of the only load that fails on any error.
pub(crate) const KUBERNETES: &str = "kubernetes";
/// The share of an open loop's rate at which it counts as reached.
const REACHED_SHARE: f64 = 0.95;
/// The shortest round that can show a steady state.
pub(crate) const STEADY_SECONDS: f64 = 120.0;

/// Returns whether a throughput of `ops_per_second` keeps up with `rate`.
pub(crate) fn reached(ops_per_second: f64, rate: f64) -> bool {
    ops_per_second >= rate * REACHED_SHARE
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) verb: String,
    pub(crate) endpoint: String,
    pub(crate) clients: usize,
    pub(crate) connections: usize,
    /// The requests per second of an open loop.
    pub(crate) rate: Option<f64>,
    pub(crate) outcome: Outcome,
    pub(crate) costs: Costs,
}

impl Report {
    /// Returns the error that makes the run a failure. Most verbs only count refused requests.
    pub(crate) fn failure(&self) -> Option<&ErrorCount> {
        if self.verb == KUBERNETES { self.outcome.errors.first() } else { self.outcome.broken() }
    }

    /// Returns a warning if this is an open loop that did not reach its rate.
    pub(crate) fn shortfall(&self) -> Option<String> {
        let rate = self.rate?;
        let ops = self.outcome.ops_per_second;
        (!reached(ops, rate))
            .then(|| format!("the rate was not reached: {ops:.0} of {rate} requests/s"))
    }

    /// Returns a warning if the round was too short for a steady state, or lacked periodic work.
    pub(crate) fn unsteady(&self) -> Option<String> {
        let seconds = self.outcome.seconds;
        let mut reasons = Vec::new();
        if seconds.ceil() < STEADY_SECONDS {
            reasons.push(format!("lasted {seconds:.1} s instead of at least {STEADY_SECONDS} s"));
        }
        let work = self.costs.periodic_work().into_iter();
        let absent: Vec<_> =
            work.filter(|(_, count)| *count == Some(0.0)).map(|(name, _)| name).collect();
        if !absent.is_empty() {
            reasons.push(format!("had no {}", absent.join(", no ")));
        }
        (!reasons.is_empty())
            .then(|| format!("not a steady state: the round {}", reasons.join(" and ")))
    }

    /// Returns the number of operations per write, if the workload counts writes separately.
    pub(crate) fn ops_per_write(&self) -> Option<f64> {
        Some(self.outcome.ops as f64 / self.outcome.series.get("write")?.count as f64)
    }
}

/// Prints `text`, and writes `value` to the file `json` if there is one. With `-`, the JSON is
/// printed instead of the text.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_that_is_short_or_lacks_periodic_work_has_a_warning() {
        let warning = |seconds, rotations| {
            let outcome = Outcome { seconds, ..Outcome::default() };
            let costs = Costs { wal_rotations: Some(rotations), ..Costs::default() };
            Report { outcome, costs, ..Report::default() }.unsteady()
        };
        assert_eq!(warning(119.99, 1.0), None);
        assert!(warning(30.0, 1.0).is_some_and(|text| text.contains("lasted 30.0 s")));
        assert!(warning(130.0, 0.0).is_some_and(|text| text.ends_with("had no WAL rotations")));
    }
}
