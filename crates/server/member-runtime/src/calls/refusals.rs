//! Reports every request that a limit refuses: to the server log, `etcdctl doctor`, `etcdctl top` and the
//! metric that the alert uses.
//!
//! A call that fails with the error of a limit is reported automatically when it ends (see [`Limit::of`]).
//! Code that refuses something outside of a call, or whose error does not identify the limit, calls
//! [`Connection::refuse`].

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use api::{error::Error, oxetcdpb::Refusals};
use parking_lot::Mutex;
use prometheus::{IntGauge, IntGaugeVec};
use tonic::Code;

use super::clients::{Client, Clients, Connection};
use crate::common::Failure;

/// How long the refusals of a client and limit are remembered after the last one.
const KEPT: Duration = Duration::from_secs(300);
/// The number of combinations of client and limit that are kept. The least recent one is removed
/// first.
const ROWS_MAX: usize = 64;
/// Each combination is logged at most once in this period, and all together at most [`LINES_MAX`] times.
const LOG_PERIOD: Duration = Duration::from_secs(10);
const LINES_MAX: usize = 20;
/// The length to which names and errors are cut, in characters.
const TEXT_MAX: usize = 400;

/// A limit that can refuse a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The memory budget has no capacity now.
    Memory,
    /// The request, its response or its events would never fit into the memory budget.
    TooLarge,
    /// A connection or a response was ended, because it held memory or history that others needed.
    Stalled,
    /// A queue of the member is full.
    Overload,
    /// The quota of the backend or of a prefix, or the free space of the disk.
    Quota,
    /// The size of a request.
    RequestSize,
    /// The number of operations in a transaction.
    TxnOps,
    /// The number of streams of a connection.
    Streams,
    /// The audit log cannot be written.
    Audit,
    /// Any other limit, which its error names.
    Other,
}

impl Limit {
    /// Returns the limit that an error reports, if any.
    fn of(code: Code, message: &str) -> Option<Limit> {
        let is = |error: Error| message == error.message();
        Some(match code {
            _ if is(Error::TooManyRequests) => Limit::Overload,
            _ if is(Error::NoSpace) => Limit::Quota,
            _ if is(Error::RequestTooLarge) => Limit::RequestSize,
            _ if is(Error::TooManyOps) => Limit::TxnOps,
            Code::Unavailable | Code::FailedPrecondition if message.contains("the audit log") => {
                Limit::Audit
            }
            Code::ResourceExhausted if message.starts_with("grpc: ") => Limit::RequestSize,
            Code::ResourceExhausted if message.contains("--client-memory-bytes") => Limit::TooLarge,
            Code::ResourceExhausted => Limit::Other,
            _ => return None,
        })
    }

    /// Returns the name that scripts rely on, and what an operator can do.
    fn describe(self) -> (&'static str, &'static str) {
        match self {
            Limit::Memory => (
                "memory",
                "give the member more memory or raise --client-memory-bytes, or reduce the requests \
                 and watchers of the largest clients",
            ),
            Limit::TooLarge => (
                "too-large",
                "give the member more memory or raise --client-memory-bytes, because a retry will \
                 fail too",
            ),
            Limit::Stalled => (
                "stalled",
                "find out why the client reads or sends so slowly; if it held memory, raising \
                 --client-memory-bytes also helps",
            ),
            Limit::Overload => {
                ("overload", "reduce the load, or give the member a faster disk or more CPUs")
            }
            Limit::Quota => (
                "quota",
                "if this continues, free space or raise the quota of the backend or the prefix",
            ),
            Limit::RequestSize => {
                ("request-size", "send smaller requests, or raise --max-request-bytes")
            }
            Limit::TxnOps => ("txn-ops", "send shorter transactions, or raise --max-txn-ops"),
            Limit::Streams => {
                ("streams", "use more connections, or raise --max-concurrent-streams")
            }
            Limit::Audit => {
                ("audit", "if this continues, free or repair the disk of --audit-log-path")
            }
            Limit::Other => ("other", "change the request, or the limit that the error names"),
        }
    }
}

/// The refusals of one limit for one client.
struct Row {
    client: String,
    limit: Limit,
    count: IntGauge,
    last: Instant,
    error: String,
    logged: Option<Instant>,
}

pub(super) struct Recent {
    series: IntGaugeVec,
    /// Newest first.
    rows: VecDeque<Row>,
    /// The times of the log lines of the last period.
    lines: Vec<Instant>,
}

impl Recent {
    pub(super) fn new(series: IntGaugeVec) -> Mutex<Recent> {
        Mutex::new(Recent { series, rows: VecDeque::new(), lines: Vec::new() })
    }

    /// Counts a refusal. If it is to be logged, returns the count of its row.
    fn add(&mut self, now: Instant, client: &str, limit: Limit, error: &str) -> Option<i64> {
        let known = self.rows.iter().position(|row| row.limit == limit && row.client == client);
        let mut row = known.and_then(|at| self.rows.remove(at)).unwrap_or_else(|| Row {
            client: client.to_owned(),
            limit,
            count: self.series.with_label_values(&[client, limit.describe().0]),
            last: now,
            error: String::new(),
            logged: None,
        });
        row.count.inc();
        row.last = now;
        error.clone_into(&mut row.error);
        let is_recent = |at: &Instant| now.duration_since(*at) < LOG_PERIOD;
        self.lines.retain(is_recent);
        let logs = !row.logged.as_ref().is_some_and(is_recent) && self.lines.len() < LINES_MAX;
        if logs {
            row.logged = Some(now);
            self.lines.push(now);
        }
        let count = row.count.get();
        self.rows.push_front(row);
        self.expire(now);
        logs.then_some(count)
    }

    /// Removes the rows that are too old or too many.
    pub(super) fn expire(&mut self, now: Instant) {
        while let Some(row) = self.rows.back()
            && (self.rows.len() > ROWS_MAX || now.duration_since(row.last) >= KEPT)
        {
            let _absent = self.series.remove_label_values(&[&row.client, row.limit.describe().0]);
            self.rows.pop_back();
        }
    }
}

fn shortened(text: &str) -> &str {
    text.char_indices().nth(TEXT_MAX).map_or(text, |(at, _)| &text[..at])
}

impl Connection {
    /// Reports that `limit` has refused something on this connection, and returns `failure`. If a call
    /// then ends with that failure, it is not reported a second time.
    pub fn refuse(&self, limit: Limit, failure: Failure) -> Failure {
        self.report_refusal(&self.anonymous, limit, failure.message());
        *self.last_refusal.lock() = Some((Instant::now(), failure.clone()));
        failure
    }

    /// Reports the failure of a call if a limit has caused it.
    pub(super) fn call_failed(
        &self,
        client: &Arc<Client>,
        began: Instant,
        code: Code,
        error: &str,
    ) {
        let Some(limit) = Limit::of(code, error) else { return };
        let is_same =
            |(at, last): &(Instant, Failure)| *at >= began && error.starts_with(last.message());
        if !self.last_refusal.lock().as_ref().is_some_and(is_same) {
            self.report_refusal(client, limit, error);
        }
    }

    fn report_refusal(&self, client: &Client, limit: Limit, error: &str) {
        let (client, error) = (shortened(&client.name), shortened(error));
        let logged = self.clients.refusals.lock().add(Instant::now(), client, limit, error);
        let (Some(count), (limit, remedy)) = (logged, limit.describe()) else { return };
        let remote = self.ends.remote.map(|address| address.to_string());
        tracing::warn!(
            client,
            remote,
            limit,
            count,
            error,
            remedy,
            "a limit refused a client's request"
        );
    }
}

impl Clients {
    /// Lists the recent refusals, newest first.
    pub(crate) fn recent_refusals(&self) -> Vec<Refusals> {
        let describe = |row: &Row| Refusals {
            client: row.client.clone(),
            limit: row.limit.describe().0.to_owned(),
            count: row.count.get() as u64,
            age_ms: row.last.elapsed().as_millis() as u64,
            error: row.error.clone(),
            remedy: row.limit.describe().1.to_owned(),
        };
        self.refusals.lock().rows.iter().map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use prometheus::core::Collector as _;

    use super::*;
    use crate::calls::{Ends, Need, Record};

    #[test]
    fn each_refusal_is_reported_once_under_its_limit_and_other_failures_are_not() {
        let clients = Arc::new(Clients::default());
        let connection = clients.connect(Ends::default(), Some("a"));
        // The user of an earlier call is not blamed.
        connection.client_of("earlier");
        let call = |work: &dyn Fn(&mut Record) -> Failure| {
            let mut record = Record::new(connection.clone(), "/KV/Put".into(), false);
            let failure = work(&mut record);
            record.end(Some(&failure.into()));
        };
        let full = connection.hold(connection.response_max());
        call(&|record| record.reserve(connection.response_max() / 2, Need::Ordinary).unwrap_err());
        drop(full);
        call(&|record| record.reserve(connection.response_max() * 2, Need::Ordinary).unwrap_err());
        for error in [Error::TooManyOps, Error::NoSpace, Error::NoSpace, Error::PermissionDenied] {
            call(&|_| error.into());
        }
        let recent = clients.recent_refusals();
        let counts: Vec<_> = recent.iter().map(|row| (&*row.limit, row.count)).collect();
        assert_eq!(counts, [("quota", 2), ("txn-ops", 1), ("too-large", 1), ("memory", 1)]);
        assert!(recent.iter().all(|row| row.client == "cert:a"));
    }

    #[test]
    fn log_lines_rows_and_series_are_bounded_and_expire() {
        let (clients, now) = (Clients::default(), Instant::now());
        let mut recent = clients.refusals.lock();
        let mut logs = |at, client: &str| recent.add(at, client, Limit::Memory, "");
        assert_eq!([logs(now, "a"), logs(now, "a")], [Some(1), None]);
        let later = now + LOG_PERIOD;
        assert_eq!(logs(later, "a"), Some(3));
        let lines = (0..1000).filter_map(|number| logs(later, &number.to_string())).count();
        assert_eq!(lines, LINES_MAX - 1);
        let series = |recent: &Recent| recent.series.collect()[0].get_metric().len();
        assert_eq!(series(&recent), ROWS_MAX);
        recent.expire(later + KEPT);
        assert_eq!(series(&recent), 0);
    }
}
