//! Reports every request that a limit refuses: to the server log, `etcdctl doctor`, `etcdctl top`
//! and the metric that the alert uses.
//!
//! A call whose failure names a limit is reported when it ends (see [`Refusal::of`]). Code that
//! refuses something outside of a call, or whose failure may not end one, calls
//! [`Connection::refuse`].

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use api::oxetcdpb::Refusals;
use parking_lot::Mutex;
use prometheus::{IntGauge, IntGaugeVec};

use super::clients::{Client, Clients, Connection};
use crate::common::{Failure, Limit, Refusal};

/// How long the refusals of a client and limit are remembered after the last one.
const KEPT: Duration = Duration::from_secs(300);
/// The number of combinations of client and limit that are kept. The least recent one is removed
/// first, but expired tokens go before all others, because every correct client has them.
const ROWS_MAX: usize = 64;
/// Each combination is logged at most once in this period, and all together at most [`LINES_MAX`]
/// times.
const LOG_PERIOD: Duration = Duration::from_secs(10);
const LINES_MAX: usize = 20;
/// The length to which names and errors are cut, in characters.
const TEXT_MAX: usize = 400;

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
        while self.rows.back().is_some_and(|row| now.duration_since(row.last) >= KEPT) {
            self.remove(self.rows.len() - 1);
        }
        while self.rows.len() > ROWS_MAX {
            let harmless = self.rows.iter().rposition(|row| row.limit == Limit::StricterToken);
            self.remove(harmless.unwrap_or(self.rows.len() - 1));
        }
    }

    fn remove(&mut self, at: usize) {
        let row = self.rows.remove(at).expect("the row exists");
        let _absent = self.series.remove_label_values(&[&row.client, row.limit.describe().0]);
    }
}

fn shortened(text: &str) -> &str {
    text.char_indices().nth(TEXT_MAX).map_or(text, |(at, _)| &text[..at])
}

impl Connection {
    /// Reports that `limit` has refused something on this connection, and returns `failure`. If a
    /// call then ends with that failure, it is not reported a second time.
    pub fn refuse(&self, limit: Limit, failure: Failure) -> Failure {
        self.report_refusal(&self.anonymous, limit, failure.message());
        failure.reported(limit)
    }

    /// Reports the failure of a call if a limit has caused it.
    pub(super) fn call_failed(&self, client: &Client, refusal: Option<Refusal>, error: &str) {
        if let Some(Refusal { limit, is_reported: false }) = refusal {
            self.report_refusal(client, limit, error);
        }
    }

    /// Reports that `limit` has refused a request of `client` with `error`.
    pub fn report_refusal(&self, client: &Client, limit: Limit, error: &str) {
        let client = shortened(&client.name);
        let error = shortened(error);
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
    use std::sync::Arc;

    use api::error::{Code, Error};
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
            let put = crate::calls::CallKind::Grpc(api::method::Method::Put);
            let mut record = Record::new(connection.clone(), put, false);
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
        // The wording does not matter.
        call(&|_| Failure::new(Code::Unavailable, "the audit log".into()));
        call(&|_| Failure::new(Code::Unavailable, "no".into()).caused_by(Limit::Quota));
        let recent = clients.recent_refusals();
        let counts: Vec<_> = recent.iter().map(|row| (&*row.limit, row.count)).collect();
        assert_eq!(counts, [("quota", 3), ("txn-ops", 1), ("too-large", 1), ("memory", 1)]);
        assert!(recent.iter().all(|row| row.client == "cert:a"));
    }

    #[test]
    fn expired_tokens_of_many_clients_displace_no_other_refusal() {
        let clients = Clients::default();
        let now = Instant::now();
        let mut recent = clients.refusals.lock();
        recent.add(now, "patroni", Limit::StricterLogin, "");
        for number in 0..2 * ROWS_MAX {
            recent.add(now, &number.to_string(), Limit::StricterToken, "");
        }
        assert_eq!(recent.rows.len(), ROWS_MAX);
        assert_eq!(recent.rows.back().unwrap().client, "patroni");
    }

    #[test]
    fn log_lines_rows_and_series_are_bounded_and_expire() {
        let clients = Clients::default();
        let now = Instant::now();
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
