//! Tests the checkers with valid and invalid histories.

mod broken;
mod random;
mod search;
mod watches;

use crate::history::{
    History, Options, Report, check,
    operations::{Event, Kv, Operation, Outcome, Request, Response, Step, StepResult, watch},
};

/// Builds a history with times in milliseconds.
#[derive(Default)]
struct Builder {
    history: History,
}

impl Builder {
    /// Adds a completed operation.
    fn done(mut self, from: u64, to: u64, request: Request, response: Response) -> Builder {
        self.push(from, to * MS, request, Outcome::Done(response));
        self
    }

    /// Adds an operation without a response.
    fn open(mut self, from: u64, request: Request) -> Builder {
        self.push(from, u64::MAX, request, Outcome::Unknown);
        self
    }

    /// Adds a watcher of all keys that received these events at time `at`, with one message per
    /// revision.
    fn watched(mut self, at: u64, events: &[Event]) -> Builder {
        let mut messages = vec![message(at, 1, watch::Kind::Created, &[])];
        for group in events.chunk_by(|a, b| a.revision() == b.revision()) {
            let kind = watch::Kind::Events { more: false };
            messages.push(message(at, group[0].revision(), kind, group));
        }
        let record = watch::Record { messages, start_revision: 1, ..everything() };
        self.history.watches.push(record);
        self
    }

    fn push(&mut self, from: u64, returned: u64, request: Request, outcome: Outcome) {
        let client = self.history.operations.len() as u32;
        let invoked = from * MS;
        self.history.operations.push(Operation { client, invoked, returned, request, outcome });
    }

    fn check(mut self) -> Report {
        check(&mut self.history, Options::default())
    }

    #[track_caller]
    fn passes(self) {
        let report = self.check();
        assert!(report.is_ok(), "{report}");
    }

    /// Asserts that both linearizability checkers find a violation.
    #[track_caller]
    fn fails(self) -> Report {
        let report = self.check();
        assert!(!report.serial.violations.is_empty(), "by revisions: {report}");
        assert!(!report.linear.violations.is_empty(), "by search: {report}");
        report
    }
}

/// Returns a history that begins with a put of `a=1` at revision 2.
fn after_first_put() -> Builder {
    Builder::default().done(0, 1, put("a", "1"), ok(2))
}

const MS: u64 = 1_000_000;

fn everything() -> watch::Record {
    watch::Record {
        name: "all".into(),
        key: "\0".into(),
        end: "\0".into(),
        ..watch::Record::default()
    }
}

fn message(at: u64, revision: i64, kind: watch::Kind, events: &[Event]) -> watch::Message {
    let events = events.iter().map(|event| watch::Watched { event: event.clone(), prev: None });
    watch::Message { at: at * MS, revision, kind, events: events.collect() }
}

fn kv(key: &str, value: &str, create: i64, modified: i64, version: i64) -> Kv {
    Kv {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        create_revision: create,
        mod_revision: modified,
        version,
        lease: 0,
    }
}

fn put(key: &str, value: &str) -> Request {
    Request::put(key.to_owned(), value.to_owned())
}

fn get(key: &str) -> Request {
    Request::get(key.to_owned())
}

fn delete(key: &str) -> Request {
    Request::delete(key.to_owned())
}

fn cas(key: &str, mod_revision: i64, value: &str) -> Request {
    Request::compare_and_put(key.to_owned(), mod_revision, value.to_owned())
}

fn succeeded(revision: i64, result: StepResult) -> Response {
    Response { revision, succeeded: true, results: vec![result] }
}

/// Returns the response to a put.
fn ok(revision: i64) -> Response {
    succeeded(revision, StepResult::Put { prev: None })
}

/// Returns the response to [`put_both`].
fn both_ok(revision: i64) -> Response {
    Response { revision, succeeded: true, results: vec![StepResult::Put { prev: None }; 2] }
}

fn deleted(revision: i64, deleted: i64) -> Response {
    succeeded(revision, StepResult::Delete { deleted })
}

fn read(revision: i64, kvs: &[Kv]) -> Response {
    succeeded(revision, StepResult::Range(kvs.to_vec()))
}

/// Returns the response to a transaction whose comparison failed, and which then read `kvs`.
fn lost(revision: i64, kvs: &[Kv]) -> Response {
    Response { succeeded: false, ..read(revision, kvs) }
}

fn put_both(a: &str, b: &str, value: &str) -> Request {
    let step = |key: &str| Step::Put {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        lease: 0,
    };
    Request { success: vec![step(a), step(b)], ..Request::default() }
}
