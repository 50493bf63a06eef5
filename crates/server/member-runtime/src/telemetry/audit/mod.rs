//! The audit log, which has one line of JSON for each selected call, with its client, its keys and
//! its outcome (docs/operate/audit.md).
//!
//! No request is ever formatted as a whole. A line is built from [`Details`], which cannot hold a
//! value, a password or a token, and from error texts that are constants.

mod anonymous;
mod filter;
mod line;
mod log;
mod restart;
mod results;
pub(crate) mod subjects;
mod writer;
mod writes;

use std::{
    borrow::Cow,
    path::Path,
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};

use anyhow::Context as _;
use api::{error::Error, method::Method, range::KeyRange};
use bytes::Bytes;
use config::Config;
use tonic::Code;

pub use self::filter::Class;
use self::{
    line::{Event, Line},
    log::Log,
    restart::Note,
    subjects::key_use,
    writes::Writes,
};
use crate::{
    calls::{self, CallKind, CallRequest, Connection, Details, KeyOp, Record, short_method},
    common::{Limit, RpcError},
    status::MemberStatus,
};

const WATCH: CallKind = CallKind::Grpc(Method::Watch);
/// The error of an audited call that cannot be recorded.
const UNAVAILABLE_TEXT: &str =
    "oxetcd: the request was rejected because the audit log cannot be written";
const UNAVAILABLE: RpcError =
    RpcError::new(api::error::Code::Unavailable, Cow::Borrowed(UNAVAILABLE_TEXT))
        .caused_by(Limit::Audit);
/// The same error for a snapshot, which clients would retry without end if it were `Unavailable`.
const NO_SNAPSHOT: RpcError =
    RpcError::new(api::error::Code::FailedPrecondition, Cow::Borrowed(UNAVAILABLE_TEXT))
        .caused_by(Limit::Audit);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stats {
    pub(crate) written: u64,
    pub(crate) dropped: u64,
    pub(crate) rejected: u64,
    pub(crate) is_failing: bool,
}

/// The audit log of a member. It writes nothing unless it has been opened.
pub struct Audit {
    member: String,
    writes: Writes,
    log: OnceLock<Log>,
}

impl Audit {
    pub(crate) fn new(member: &str) -> Audit {
        Audit { member: member.to_owned(), writes: Writes::default(), log: OnceLock::new() }
    }

    /// Opens the file and starts its thread, if the flags ask for an audit log. `has_served` says
    /// whether the member may have served requests before this start.
    pub(crate) fn open(
        &self,
        config: &Config,
        rpcs: &[(Method, Class)],
        status: &Arc<MemberStatus>,
        snap_dir: &Path,
        has_served: bool,
    ) -> anyhow::Result<()> {
        let config = config.audit();
        let note = Note::of(snap_dir);
        // A run without an audit log removes the note too, so that the next log begins with a gap.
        let lost = note.take().context("failed to read the state of the audit log")?;
        if config.path.is_empty() {
            if config.on_failure == "reject" {
                conditions::raise!(
                    WARN,
                    SETTING_IGNORED,
                    "--audit-log-on-failure=reject has no effect without --audit-log-path, and \
                     nothing is audited"
                );
            }
            return Ok(());
        }
        let log = Log::open(&self.member, config, rpcs, status, note, lost, has_served)?;
        assert!(self.log.set(log).is_ok(), "a member opens its audit log once");
        Ok(())
    }

    /// Writes the queued records. It blocks until they are written or a write fails, for ten
    /// seconds at most.
    pub fn close(&self) {
        if let Some(log) = self.log.get() {
            log.close();
        }
    }

    /// Adds to the details of the current call, if there is an audit log.
    pub fn note(&self, add: impl FnOnce(&mut Details)) {
        if self.log.get().is_some() {
            calls::note(|call| add(call.details_mut()));
        }
    }

    /// Rejects a call to an audited method while the log cannot be written, if that is the policy.
    pub fn admit(&self, kind: CallKind) -> Result<(), RpcError> {
        match self.log.get() {
            Some(log) if log.must_reject(kind) => log.reject().map_err(|failure| {
                if kind == CallKind::Grpc(Method::Snapshot) { NO_SNAPSHOT } else { failure }
            }),
            _ => Ok(()),
        }
    }

    /// Like [`Audit::admit`], for the current call once its client and keys are known.
    pub(crate) fn admit_proposal(&self) -> Result<(), RpcError> {
        let Some(log) = self.log.get().filter(|log| log.rejects && log.queue.is_failing()) else {
            return Ok(());
        };
        let is_audited = calls::note(|call| {
            let Some(details) = call.details() else { return false };
            log.filter.class(call.kind) == Class::Proposal
                && log.filter.has_method(call.kind, details.is_read)
                && log.filter.has_client(&call.client().name, &call.connection.anonymous.name)
                && log.filter.has_keys(&details.keys)
        });
        if is_audited == Some(true) { log.reject() } else { Ok(()) }
    }

    /// Records that a client read a key outside of the API, as in the console, regardless of the
    /// filters. After an error, the key must not be shown.
    pub fn record(
        &self,
        client: &str,
        method: &str,
        key: &[u8],
        revision: i64,
    ) -> Result<(), RpcError> {
        let Some(log) = self.log.get() else { return Ok(()) };
        if log.rejects && log.queue.is_failing() {
            return log.reject();
        }
        log.push(&Line {
            client,
            remote: None,
            event: Event::Reveal,
            method,
            keys: &[key_use(KeyOp::Get, &Bytes::copy_from_slice(key), &Bytes::new())],
            details: &Details::default(),
            revision,
            code: Code::Ok,
            error: None,
            took: Duration::ZERO,
        });
        Ok(())
    }

    /// Returns why the log cannot be written, if it cannot.
    pub fn error(&self) -> Option<String> {
        self.log.get()?.queue.error()
    }

    /// Returns the counters, if there is an audit log.
    pub(crate) fn stats(&self) -> Option<Stats> {
        self.log.get().map(|log| Stats {
            written: log.queue.written.load(Ordering::Relaxed),
            dropped: log.queue.dropped.load(Ordering::Relaxed),
            rejected: log.rejected.load(Ordering::Relaxed),
            is_failing: log.queue.is_failing(),
        })
    }

    /// Records the creation of a watcher, or the reason why it was denied.
    pub(crate) fn watcher(
        &self,
        (connection, client): (&Connection, &str),
        range: &KeyRange,
        denied: Option<Error>,
    ) {
        let Some(log) = self.log.get() else { return };
        let keys = [key_use(KeyOp::Watch, range.start(), &range.end())];

        let filter = &log.filter;
        if filter.has_method(WATCH, true)
            && filter.has_client(client, &connection.anonymous.name)
            && filter.has_keys(&keys)
        {
            log.push(&Line {
                client,
                remote: connection.ends.remote,
                event: Event::Call(WATCH),
                method: short_method(WATCH.path()),
                keys: &keys,
                details: &Details::default(),
                revision: 0,
                code: denied.map_or(Code::Ok, |error| Code::from(error.code() as i32)),
                error: denied.map(Error::message),
                took: Duration::ZERO,
            });
        }
    }

    /// Records a finished call, if the filters select it.
    pub(crate) fn finished(&self, call: &Record) {
        let Some(log) = self.log.get() else { return };
        let empty = Details::default();
        let details = call.details().unwrap_or(&empty);
        Self::record_call(log, call, details);
        for (write, changes) in details.pending.iter().filter_map(|id| self.writes.release(*id)) {
            self.record_changes(&write, &changes);
        }
    }

    fn record_call(log: &Log, call: &Record, details: &Details) {
        let is_read = details.is_read
            || details.keys.is_empty() && matches!(call.request(), Some(CallRequest::Reads(_)));
        // Calls that were rejected because the log is failing are only counted, so that they cannot
        // fill the queue.
        if call.kind == WATCH
            || !log.filter.has_method(call.kind, is_read)
            || !log.filter.has_client(&call.client().name, &call.connection.anonymous.name)
            || call.refusal.is_some_and(|refusal| refusal.limit == Limit::Audit)
        {
            return;
        }

        let mut keys = Cow::Borrowed(&details.keys[..]);
        if keys.is_empty() && details.succeeded.is_none() {
            keys = subjects::of_read(call).into();
        }

        // A request of the v2 API, or one that was rejected before it was examined.
        let mut details = Cow::Borrowed(details);
        let is_examined = call.response.is_some()
            || details.succeeded.is_some()
            || details.names.iter().any(|(field, _)| *field == "prefix");
        if let Some(key) = call.key().filter(|_| keys.is_empty() && !is_examined) {
            match call.kind.is_v2() {
                true => keys = subjects::of_v2(key, details.to_mut()).into(),
                false => {
                    keys =
                        vec![key_use(KeyOp::Request, &Bytes::copy_from_slice(key), &Bytes::new())]
                            .into()
                }
            }
        }
        if !log.filter.has_keys(&keys) {
            return;
        }

        let read_at = call.response.map_or(0, |response| response.revision);
        log.push(&Line {
            client: &call.client().name,
            remote: call.connection.ends.remote,
            event: Event::Call(call.kind),
            method: short_method(&call.method),
            keys: &keys,
            details: &details,
            revision: if details.revision == 0 { read_at } else { details.revision },
            code: call.code,
            error: call.error().and_then(Error::from_message).map(Error::message),
            took: call.elapsed(),
        });
    }
}

impl Log {
    fn must_reject(&self, kind: CallKind) -> bool {
        self.rejects
            && self.queue.is_failing()
            && self.filter.has_method(kind, false)
            && matches!(self.filter.class(kind), Class::Read | Class::Write)
    }

    fn reject(&self) -> Result<(), RpcError> {
        self.rejected.fetch_add(1, Ordering::Relaxed);
        Err(UNAVAILABLE)
    }
}
