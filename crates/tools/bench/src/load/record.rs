//! Records the results of requests: a latency histogram, counts per second, and errors.

use crate::grpc::{CallError, TRANSPORT};
use anyhow::{Result, bail};
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant, SystemTime},
};

/// Longer latencies are recorded as this value.
const LATENCY_MAX: Duration = Duration::from_secs(3600);
/// The significant decimal digits of the histogram.
const LATENCY_DIGITS: u8 = 3;
/// The most distinct errors that are counted separately. The rest are counted together.
const ERROR_KINDS_MAX: usize = 64;
/// The most slow requests that are listed.
const SLOW_REQUESTS_MAX: usize = 1_000_000;

/// A latency histogram in nanoseconds.
#[derive(Clone, Debug)]
pub(crate) struct Latencies(Histogram<u64>);

impl Latencies {
    pub(crate) fn new() -> Self {
        let max = LATENCY_MAX.as_nanos() as u64;
        Self(Histogram::new_with_max(max, LATENCY_DIGITS).expect("constants within its bounds"))
    }

    pub(crate) fn record(&mut self, latency: Duration) {
        let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        self.0.saturating_record(nanos);
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.len()
    }

    pub(crate) fn count_above(&self, limit: Duration) -> u64 {
        self.count() - self.0.count_between(0, limit.as_nanos() as u64)
    }

    pub(crate) fn summary(&self) -> Summary {
        let at = |quantile| nanos_to_us(self.0.value_at_quantile(quantile));
        Summary {
            count: self.0.len(),
            mean_us: self.0.mean() / 1e3,
            min_us: nanos_to_us(self.0.min()),
            p50_us: at(0.5),
            p90_us: at(0.9),
            p99_us: at(0.99),
            p999_us: at(0.999),
            max_us: nanos_to_us(self.0.max()),
        }
    }
}

fn nanos_to_us(nanos: u64) -> f64 {
    nanos as f64 / 1e3
}

/// The percentiles of a histogram.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) count: u64,
    pub(crate) mean_us: f64,
    pub(crate) min_us: f64,
    pub(crate) p50_us: f64,
    pub(crate) p90_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
    pub(crate) max_us: f64,
}

/// The operations that completed in one second of a load.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Second {
    /// The second, counted from 0.
    pub(crate) at: u64,
    pub(crate) ops: u64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) max_us: f64,
}

/// A request whose time can be compared with the logs of the members.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SlowRequest {
    pub(crate) ended_unix_us: u64,
    pub(crate) latency_us: u64,
}

/// The number of errors with one code and text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ErrorCount {
    /// The name of the gRPC code, or `Transport`.
    pub(crate) code: String,
    pub(crate) text: String,
    pub(crate) count: u64,
}

impl fmt::Display for ErrorCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} x {}: {}", self.count, self.code, self.text)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Recorder {
    begun: Instant,
    last: Instant,
    /// The latencies of the successful operations.
    pub(crate) latencies: Latencies,
    series: BTreeMap<&'static str, Latencies>,
    counters: BTreeMap<&'static str, u64>,
    errors: BTreeMap<CallError, u64>,
    /// The number and the latencies of the current second.
    current: (u64, Latencies),
    seconds: Vec<Second>,
    /// Operations that take longer than this are listed.
    pub(crate) slow_above: Option<Duration>,
    slow_requests: Vec<SlowRequest>,
    response_bytes: u64,
    /// The number of operations that have succeeded or failed.
    pub(crate) finished: u64,
}

impl Recorder {
    pub(crate) fn new(begun: Instant) -> Self {
        Self {
            begun,
            last: begun,
            latencies: Latencies::new(),
            series: BTreeMap::new(),
            counters: BTreeMap::new(),
            errors: BTreeMap::new(),
            current: (0, Latencies::new()),
            seconds: Vec::new(),
            slow_above: None,
            slow_requests: Vec::new(),
            response_bytes: 0,
            finished: 0,
        }
    }

    /// Records an operation that was due at `start` and completed at `now`.
    pub(crate) fn done(&mut self, start: Instant, now: Instant, response_bytes: usize) {
        let latency = now.saturating_duration_since(start);
        self.latencies.record(latency);
        if self.slow_above.is_some_and(|limit| latency > limit) {
            self.list_slow(latency);
        }

        let second = now.saturating_duration_since(self.begun).as_secs();
        if second != self.current.0 {
            self.seconds.extend(self.current_second());
            self.current.0 = second;
            self.current.1.0.reset();
        }
        self.current.1.record(latency);
        self.response_bytes += response_bytes as u64;
        self.finished += 1;
        self.last = now;
    }

    fn list_slow(&mut self, latency: Duration) {
        if self.slow_requests.len() < SLOW_REQUESTS_MAX {
            let ended = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            self.slow_requests.push(SlowRequest {
                ended_unix_us: ended.as_micros() as u64,
                latency_us: latency.as_micros() as u64,
            });
        }
    }

    /// Returns the summary of the current second, unless it has no operations.
    fn current_second(&self) -> Option<Second> {
        let (at, latencies) = &self.current;
        let summary = latencies.summary();
        (summary.count > 0).then_some(Second {
            at: *at,
            ops: summary.count,
            p50_us: summary.p50_us,
            p99_us: summary.p99_us,
            max_us: summary.max_us,
        })
    }

    pub(crate) fn failed(&mut self, mut failure: CallError) {
        self.finished += 1;
        self.last = Instant::now();
        if self.errors.len() >= ERROR_KINDS_MAX && !self.errors.contains_key(&failure) {
            failure = CallError::Transport("(other errors)".into());
        }
        *self.errors.entry(failure).or_default() += 1;
    }

    /// Adds a latency to the series `name`, which is kept separately from the operations.
    pub(crate) fn record_in(&mut self, name: &'static str, latency: Duration) {
        self.series.entry(name).or_insert_with(Latencies::new).record(latency);
    }

    pub(crate) fn count(&mut self, name: &'static str, by: u64) {
        *self.counters.entry(name).or_default() += by;
    }

    pub(crate) fn error_count(&self) -> u64 {
        self.errors.values().sum()
    }

    pub(crate) fn outcome(&self) -> Outcome {
        let seconds = self.last.saturating_duration_since(self.begun).as_secs_f64();
        let ops = self.latencies.count();
        let errors = self.errors.iter().map(|(failure, count)| ErrorCount {
            code: failure.code_name().to_owned(),
            text: failure.text().to_owned(),
            count: *count,
        });
        Outcome {
            seconds,
            ops,
            ops_per_second: ratio(ops as f64, seconds),
            response_bytes_per_op: ratio(self.response_bytes as f64, ops as f64),
            latency: self.latencies.summary(),
            series: self.series.iter().map(|(k, v)| ((*k).to_owned(), v.summary())).collect(),
            counters: self.counters.iter().map(|(k, v)| ((*k).to_owned(), *v)).collect(),
            ratios: BTreeMap::new(),
            errors: errors.collect(),
            seconds_of: self.seconds.iter().copied().chain(self.current_second()).collect(),
            slow_requests: self.slow_requests.clone(),
        }
    }
}

/// Returns `a / b`, or zero if `b` is not positive.
pub(crate) fn ratio(a: f64, b: f64) -> f64 {
    if b > 0.0 { a / b } else { 0.0 }
}

impl Outcome {
    /// Returns the first transport error. If there is one, the requested load was not fully
    /// generated.
    pub(crate) fn broken(&self) -> Option<&ErrorCount> {
        self.errors.iter().find(|error| error.code == TRANSPORT)
    }

    /// Returns an error if no operation succeeded.
    pub(crate) fn require_success(&self) -> Result<()> {
        if self.ops > 0 {
            return Ok(());
        }
        let why = self
            .errors
            .iter()
            .max_by_key(|error| error.count)
            .map_or_else(|| "the duration was too short".to_owned(), ErrorCount::to_string);
        bail!("no request succeeded, so nothing was measured: {why}")
    }
}

/// The summary of a load.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// The time from the beginning of the load until the last operation completed.
    pub(crate) seconds: f64,
    /// The number of successful operations.
    pub(crate) ops: u64,
    pub(crate) ops_per_second: f64,
    /// This includes the message prefixes.
    #[serde(rename = "answer_bytes_per_op")]
    pub(crate) response_bytes_per_op: f64,
    pub(crate) latency: Summary,
    /// Additional latencies that the load measured, by name.
    pub(crate) series: BTreeMap<String, Summary>,
    /// Additional counts, by name.
    pub(crate) counters: BTreeMap<String, u64>,
    #[serde(default)]
    pub(crate) ratios: BTreeMap<String, f64>,
    pub(crate) errors: Vec<ErrorCount>,
    /// The seconds in which at least one operation completed.
    pub(crate) seconds_of: Vec<Second>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) slow_requests: Vec<SlowRequest>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_of_a_known_distribution() {
        let mut latencies = Latencies::new();
        for us in 1..=1000 {
            latencies.record(Duration::from_micros(us));
        }
        let summary = latencies.summary();
        let near = |value: f64, wanted: f64| (value - wanted).abs() <= wanted * 0.002;
        assert_eq!(summary.count, 1000);
        assert!(near(summary.mean_us, 500.5), "{summary:?}");
        assert!(near(summary.p50_us, 500.0), "{summary:?}");
        assert!(near(summary.p90_us, 900.0), "{summary:?}");
        assert!(near(summary.p99_us, 990.0), "{summary:?}");
        assert!(near(summary.p999_us, 999.0), "{summary:?}");
        assert!(near(summary.max_us, 1000.0), "{summary:?}");
        assert!(near(summary.min_us, 1.0), "{summary:?}");
    }

    #[test]
    fn a_run_without_successes_fails_with_the_reason() {
        let mut recorder = Recorder::new(Instant::now());
        assert!(recorder.outcome().require_success().is_err());
        recorder.failed(CallError::Status { code: 14, text: "no leader".into() });
        let why = recorder.outcome().require_success().unwrap_err().to_string();
        assert!(why.ends_with("1 x Unavailable: no leader"), "{why}");
        recorder.done(Instant::now(), Instant::now(), 1);
        assert!(recorder.outcome().require_success().is_ok());
    }

    #[test]
    fn a_latency_past_the_maximum_is_kept_as_the_maximum() {
        let mut latencies = Latencies::new();
        latencies.record(Duration::from_secs(100_000));
        assert!(latencies.summary().max_us >= 3.6e9);
    }

    #[test]
    fn seconds_errors_and_series_are_recorded_separately() {
        let begun = Instant::now();
        let mut recorder = Recorder::new(begun);
        let at = |ms| begun + Duration::from_millis(ms);
        recorder.done(at(0), at(10), 20);
        recorder.done(at(100), at(999), 20);
        recorder.done(at(2000), at(2500), 50);
        recorder.record_in("put", Duration::from_millis(3));
        recorder.count("conflicts", 2);
        let failure = |text: &str| CallError::Status { code: 14, text: text.into() };
        recorder.failed(failure("no leader"));
        recorder.failed(failure("no leader"));
        recorder.failed(CallError::Transport("reset".into()));

        let outcome = recorder.outcome();
        assert_eq!(outcome.ops, 3);
        let seconds: Vec<_> = outcome.seconds_of.iter().map(|s| (s.at, s.ops)).collect();
        assert_eq!(seconds, [(0, 2), (2, 1)]);
        assert_eq!(outcome.response_bytes_per_op, 30.0);
        assert_eq!(outcome.series["put"].count, 1);
        assert_eq!(outcome.counters["conflicts"], 2);
        assert_eq!(recorder.finished, 6);
        let errors: Vec<_> =
            outcome.errors.iter().map(|e| (e.code.as_str(), e.text.as_str(), e.count)).collect();
        assert_eq!(errors, [("Unavailable", "no leader", 2), ("Transport", "reset", 1)]);
        assert_eq!(outcome.broken().expect("one").text, "reset");
    }

    #[test]
    fn requests_above_the_limit_are_listed_only_if_there_is_one() {
        let begun = Instant::now();
        let listed = |limit_ms: Option<u64>| {
            let mut recorder = Recorder::new(begun);
            recorder.slow_above = limit_ms.map(Duration::from_millis);
            for ms in [10, 50, 70] {
                recorder.done(begun, begun + Duration::from_millis(ms), 0);
            }
            Vec::from_iter(recorder.outcome().slow_requests.iter().map(|it| it.latency_us))
        };
        assert_eq!(listed(Some(50)), [70_000]);
        assert!(listed(None).is_empty());
    }

    #[test]
    fn many_kinds_of_error_are_bounded() {
        let mut recorder = Recorder::new(Instant::now());
        for i in 0..200 {
            recorder.failed(CallError::Transport(format!("error {i}")));
        }
        let outcome = recorder.outcome();
        assert_eq!(outcome.errors.len(), ERROR_KINDS_MAX + 1);
        assert_eq!(outcome.errors.iter().map(|e| e.count).sum::<u64>(), 200);
    }

    #[test]
    fn an_empty_record_has_no_rates() {
        let outcome = Recorder::new(Instant::now()).outcome();
        assert_eq!((outcome.ops, outcome.ops_per_second), (0, 0.0));
    }
}
