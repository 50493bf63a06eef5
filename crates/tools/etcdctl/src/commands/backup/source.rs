//! Reads keys page by page, in the same way from a restored state and from the running cluster.

use std::collections::VecDeque;

use api::{etcdserverpb::RangeRequest, kv::KeyValue};
use backup::plan::Selection;
use bytes::Bytes;
use client::kv::get;
use go_flags::exit::Failure;
use key_view::{
    keyspace::{decoded, range_of},
    values::{PageSize, RESPONSE_BYTES_MAX},
};
use restore::{Fetch, State};

use crate::session::Session;

/// The most keys in one request.
const PAGE: i64 = 1000;

/// The keys of one response, and whether there are more.
type Page = Result<(Vec<KeyValue>, bool), Failure>;

/// A key space at one revision.
pub(super) struct Source<'a> {
    read: Box<dyn Fn(&RangeRequest) -> Page + 'a>,
}

impl<'a> Source<'a> {
    /// Reads a restored state.
    pub(super) fn backup(state: &'a State) -> Result<Source<'a>, Failure> {
        let keys = state.keys()?;
        Ok(Source { read: Box::new(move |request| Ok(keys.range(request)?)) })
    }

    /// Reads the running cluster at its current revision, which is also returned. The user must
    /// have permission to read `key`.
    pub(super) fn cluster(session: &'a Session, key: &[u8]) -> Result<(Source<'a>, i64), Failure> {
        let client = session.client()?;
        let request = RangeRequest { count_only: true, ..get(Bytes::copy_from_slice(key)) };
        let response = session.run(client.with_timeout(session.timeout()).range(request))?;
        let revision = response.header.unwrap_or_default().revision;
        let read = move |request: &RangeRequest| -> Page {
            let client = client.with_timeout(session.timeout());
            let request = RangeRequest { revision, ..request.clone() };
            let page = client.with_response_limit(RESPONSE_BYTES_MAX);
            let mut response = match session.run(page.range(request.clone())) {
                Err(error) if error.is_too_large() => {
                    session.run(client.range(RangeRequest { limit: 1, ..request }))?
                }
                response => response?,
            };
            // Callers keep single keys, which must not keep their whole page in memory.
            for kv in &mut response.kvs {
                kv.0 = Bytes::copy_from_slice(&kv.0);
            }
            Ok((decoded(&response)?, response.more))
        };
        Ok((Source { read: Box::new(read) }, revision))
    }

    /// Serves the given keys in pages of two.
    #[cfg(test)]
    pub(super) fn of(mut kvs: Vec<KeyValue>) -> Source<'a> {
        kvs.sort_by(|one, other| one.key.cmp(&other.key));
        let read = move |request: &RangeRequest| -> Page {
            let range = api::range::KeyRange::new(request.key.clone(), request.range_end.clone());
            let mut found = kvs.iter().filter(|kv| range.contains(&kv.key)).cloned();
            Ok((found.by_ref().take(2).collect(), found.next().is_some()))
        };
        Source { read: Box::new(read) }
    }

    pub(super) fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Failure> {
        Ok((self.read)(&get(Bytes::copy_from_slice(key.as_ref())))?.0.pop())
    }

    /// Returns the keys of a range in ascending order.
    pub(super) fn range(&self, request: RangeRequest) -> Keys<'_> {
        Keys {
            request,
            size: PageSize::new(PAGE),
            read: &*self.read,
            page: VecDeque::new(),
            is_done: false,
        }
    }
}

/// Restores the selected state. A backup that ends at the cluster's current revision is up to date,
/// however old its last timestamp is.
pub(super) fn restored(
    session: &Session,
    fetch: &Fetch,
    selection: Selection,
    key: &[u8],
) -> Result<State, Failure> {
    let (_, revision) = Source::cluster(session, key)?;
    let selection = Selection { live_revision: Some(revision), ..selection };
    let catalog = fetch.catalog()?;
    if selection.live_timeline.is_some()
        && let Some(newest) = catalog.timelines(&selection).unwrap_or_default().pop()
    {
        eprintln!(
            "Warning: the backup has conflicting timelines, and this reads only {newest} and those \
             that it continues. To read another one that `etcdctl backup ls` shows, as after a \
             rollback or a loss of data, pass --timeline."
        );
    }
    let plan = fetch.plan(&catalog, &selection).map_err(restore_cli::failure)?;
    Ok(State::temporary(fetch, &plan)?)
}

/// Returns the request for all keys with a prefix.
pub(super) fn prefixed(prefix: impl AsRef<[u8]>) -> RangeRequest {
    let (key, range_end) = range_of(prefix.as_ref());
    RangeRequest { range_end, ..get(key) }
}

/// A cursor over the keys of a range.
pub(super) struct Keys<'a> {
    request: RangeRequest,
    size: PageSize,
    read: &'a (dyn Fn(&RangeRequest) -> Page + 'a),
    page: VecDeque<KeyValue>,
    is_done: bool,
}

impl Keys<'_> {
    /// Returns the next key without advancing.
    pub(super) fn peek(&mut self) -> Result<Option<&KeyValue>, Failure> {
        if self.page.is_empty() && !self.is_done {
            self.request.limit = self.size.keys();
            let (kvs, has_more) = (self.read)(&self.request)?;
            // A response that would be too large has only its first key.
            if has_more && kvs.len() == 1 {
                self.size.restart();
            }
            self.size.adapt(&kvs);
            if let Some(last) = kvs.last() {
                self.request.key = [&last.key[..], &[0]].concat().into();
            }
            self.is_done = !has_more || kvs.is_empty();
            self.page = kvs.into();
        }
        Ok(self.page.front())
    }

    /// Advances to a key, and returns it if it exists.
    pub(super) fn seek(&mut self, key: &[u8]) -> Result<Option<KeyValue>, Failure> {
        while self.peek()?.is_some_and(|kv| kv.key < key) {
            self.page.pop_front();
        }
        Ok(self.page.pop_front_if(|kv| kv.key == key))
    }

    /// Returns the next key and advances.
    pub(super) fn pop(&mut self) -> Result<Option<KeyValue>, Failure> {
        self.peek()?;
        Ok(self.page.pop_front())
    }
}
