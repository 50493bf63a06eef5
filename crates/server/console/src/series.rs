//! The last hour of this member's rates and latencies.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use member_runtime::telemetry::metrics::totals::{Latency, Totals};
use serde::Serialize;
use serde_json::{Value, json};

/// The time between two samples.
pub(crate) const STEP: Duration = Duration::from_secs(5);
const POINTS_MAX: usize = 720;

/// One step. A latency is missing if nothing was measured in it.
#[derive(Debug, PartialEq, Serialize)]
struct Point {
    unix_ms: u64,
    reads_per_second: f64,
    writes_per_second: f64,
    changes_per_second: f64,
    events_per_second: f64,
    read_mean_ms: Option<f64>,
    read_p99_ms: Option<f64>,
    write_mean_ms: Option<f64>,
    write_p99_ms: Option<f64>,
    fsync_mean_ms: Option<f64>,
    fsync_p99_ms: Option<f64>,
    size_bytes: u64,
}

/// The points, oldest first.
#[derive(Default)]
pub(crate) struct Series {
    points: VecDeque<Point>,
    last: Option<(Instant, Totals)>,
}

impl Series {
    /// Adds the step that ends now.
    pub(crate) fn add(&mut self, now: Instant, unix_ms: u64, new: Totals) {
        let Some((then, old)) = self.last.replace((now, new.clone())) else { return };
        let seconds = now.duration_since(then).as_secs_f64().max(0.001);
        let rate = |old: u64, new: u64| rounded(new.saturating_sub(old) as f64 / seconds);
        let (read_mean_ms, read_p99_ms) = latency(&old.reads, &new.reads).unzip();
        let (write_mean_ms, write_p99_ms) = latency(&old.writes, &new.writes).unzip();
        let (fsync_mean_ms, fsync_p99_ms) = latency(&old.syncs, &new.syncs).unzip();

        // Points stay in order even if the clock was set back.
        self.points.retain(|point| point.unix_ms < unix_ms);
        if self.points.len() == POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(Point {
            unix_ms,
            reads_per_second: rate(old.reads.count, new.reads.count),
            writes_per_second: rate(old.writes.count, new.writes.count),
            changes_per_second: rate(old.changes, new.changes),
            events_per_second: rate(old.events, new.events),
            read_mean_ms,
            read_p99_ms,
            write_mean_ms,
            write_p99_ms,
            fsync_mean_ms,
            fsync_p99_ms,
            size_bytes: new.size_bytes,
        });
    }

    /// Returns the points after a time.
    pub(crate) fn after(&self, unix_ms: u64) -> Value {
        let points: Vec<_> = self.points.iter().filter(|point| point.unix_ms > unix_ms).collect();
        json!({ "step_ms": STEP.as_millis() as u64, "points": points })
    }
}

/// Returns the mean and the 99th percentile, in milliseconds, of what was observed between two
/// readings. The percentile is interpolated within its bucket. In the first bucket, it is the upper
/// bound.
fn latency(old: &Latency, new: &Latency) -> Option<(f64, f64)> {
    let count = new.count.checked_sub(old.count).filter(|count| *count > 0)? as f64;
    let rank = count * 0.99;
    let mean = (new.seconds - old.seconds) / count;
    let mut p99 = 0.0;
    let mut below = 0.0;
    for (index, &(bound, total)) in new.buckets.iter().enumerate() {
        let through = total.saturating_sub(old.buckets.get(index).map_or(0, |it| it.1)) as f64;
        if through >= rank {
            let share = if index == 0 { 1.0 } else { (rank - below) / (through - below) };
            p99 += (bound - p99) * share;
            break;
        }
        p99 = bound;
        below = through;
    }
    // Beyond the last bucket, the mean may be the better estimate.
    let is_beyond = new.buckets.last().is_some_and(|(bound, _)| p99 >= *bound);
    let p99 = if is_beyond { f64::max(p99, mean) } else { p99 };
    Some((rounded(mean * 1e3), rounded(p99 * 1e3)))
}

fn rounded(number: f64) -> f64 {
    (number * 1e3).round() / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(seconds: f64, counts: [u64; 3]) -> Latency {
        let buckets = [0.001, 0.002, 0.004].into_iter().zip(counts).collect();
        Latency { count: counts[2], seconds, buckets }
    }

    #[test]
    fn a_latency_covers_only_its_step() {
        let old = histogram(9.0, [0, 0, 3000]);
        assert_eq!(latency(&old, &old), None);
        assert_eq!(latency(&old, &histogram(9.02, [100, 100, 3100])), Some((0.2, 1.0)));
        assert_eq!(latency(&old, &histogram(9.05, [90, 98, 3100])), Some((0.5, 3.0)));
    }

    #[test]
    fn one_hour_is_kept() {
        let mut series = Series::default();
        let start = Instant::now();
        for step in 0..1000u32 {
            let totals = Totals { changes: u64::from(step) * 10, ..Totals::default() };
            series.add(start + STEP * step, u64::from(step), totals);
        }
        assert_eq!(STEP * series.points.len() as u32, Duration::from_secs(3600));
        assert_eq!(series.after(998)["points"][0]["changes_per_second"], 2.0);
    }
}
