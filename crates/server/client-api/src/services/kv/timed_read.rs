//! Times a range or a read-only transaction, and logs it if it was slow, however it ends.

use std::time::Instant;

use api::etcdserverpb::{RangeRequest, TxnRequest};
use apply::RequestKind;
use member_runtime::{
    handle::Handle,
    telemetry::{describe, metrics::READ_ONLY_TXN, slow},
};

use crate::services::Result;

pub(super) enum ReadRequest<'a> {
    Range(&'a RangeRequest),
    Txn(&'a TxnRequest),
}

/// A read in progress. If it is dropped before [`TimedRead::end`], it counts as failed.
pub(super) struct TimedRead<'a> {
    member: &'a Handle,
    /// `None` once the read has been counted.
    request: Option<ReadRequest<'a>>,
    began: Instant,
    /// `None` while the read waits for its read index.
    reading_since: Option<Instant>,
}

impl<'a> TimedRead<'a> {
    pub(super) fn begin(member: &'a Handle, request: ReadRequest<'a>) -> TimedRead<'a> {
        let began = Instant::now();
        TimedRead { member, request: Some(request), began, reading_since: Some(began) }
    }

    pub(super) async fn linearizable(&mut self) -> Result<()> {
        self.reading_since = None;
        self.member.reader.linearizable().await?;
        self.reading_since = Some(Instant::now());
        Ok(())
    }

    pub(super) fn end<T>(&mut self, result: &Result<T>, summary: impl FnOnce(&T) -> String) {
        let error = result.as_ref().err().map(|failure| failure.message());
        self.count(error, || result.as_ref().map_or(String::new(), summary));
    }

    fn count(&mut self, error: Option<&str>, summary: impl FnOnce() -> String) {
        let Some(request) = self.request.take() else { return };
        let (name, prefix) = match request {
            ReadRequest::Range(_) => (RequestKind::Range.name(), "read-only range "),
            ReadRequest::Txn(_) => (READ_ONLY_TXN, "read-only txn "),
        };
        let observers = self.member.observers();
        let took = self.began.elapsed();
        observers.metrics.observe_request(name, error.is_none(), took);

        slow::warn_of_apply(observers.slow_apply(), prefix, took, error, || {
            let request = match request {
                ReadRequest::Range(range) => describe::range(range),
                ReadRequest::Txn(txn) => describe::txn(txn),
            };
            let period = self.began..self.began + took;
            let stages = slow::stages_of_read(&observers.outcomes, period, self.reading_since);
            (request, summary(), Some(stages))
        });
    }
}

impl Drop for TimedRead<'_> {
    fn drop(&mut self) {
        self.count(Some("context canceled"), String::new);
    }
}
