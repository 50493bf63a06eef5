//! Many numbered keys under one prefix, and checks that responses and events have all of them.

use std::fmt;

use anyhow::{Context, Result, anyhow, ensure};
use api::{etcdserverpb as pb, kv::RawKeyValue, mvccpb::event::EventType};
use bytes::Bytes;
use tokio::task::JoinSet;
use tonic::Streaming;

use crate::{
    connection::Connection,
    measure::noise,
    requests::{delete_request, put_op, put_request, range_request, success, watch_request},
};

/// The length of every key.
pub const KEY_BYTES: usize = PREFIX.len() + 7;
const PREFIX: &str = "k/registry/events/some-namespace/some-deployment-5d8f7c9b6.";
/// The number of different values.
const VALUES: usize = 251;
/// The number of transactions that are in flight during a fill.
const WRITERS: usize = 4;

/// The context of an error about a result that is incomplete or false although its call has
/// succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Wrong;

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("wrong result")
    }
}

/// Fails with [`Wrong`] unless the condition holds.
pub fn verify(holds: bool, otherwise: impl FnOnce() -> String) -> Result<()> {
    if holds { Ok(()) } else { Err(anyhow!(otherwise()).context(Wrong)) }
}

/// Keys that begin with `k`, with values of one size that do not compress.
#[derive(Clone)]
pub struct Dataset {
    pub keys: usize,
    /// Every value is a slice of this.
    noise: Bytes,
}

impl Dataset {
    /// Every dataset has the same keys, and new values.
    pub fn new(keys: usize, value_bytes: usize) -> Dataset {
        Dataset { keys, noise: noise(value_bytes + VALUES) }
    }

    pub fn range() -> pb::RangeRequest {
        range_request("k", "l")
    }

    pub fn deletion(prev_kv: bool) -> pb::DeleteRangeRequest {
        pb::DeleteRangeRequest { prev_kv, ..delete_request("k", "l") }
    }

    pub fn watcher(prev_kv: bool) -> pb::WatchCreateRequest {
        let pb::RangeRequest { key, range_end, .. } = Dataset::range();
        pb::WatchCreateRequest { key, range_end, prev_kv, ..Default::default() }
    }

    pub fn value_bytes(&self) -> usize {
        self.noise.len() - VALUES
    }

    pub fn puts_per_txn(&self) -> usize {
        (1_000_000 / self.value_bytes()).clamp(1, 128)
    }

    fn value(&self, number: usize) -> Bytes {
        self.noise.slice(number % VALUES..number % VALUES + self.value_bytes())
    }

    /// Puts all keys with this lease, in any order.
    pub async fn fill(&self, connection: &Connection, lease: i64) -> Result<()> {
        let mut writers = JoinSet::new();
        for writer in 0..WRITERS {
            let numbers = self.keys * writer / WRITERS..self.keys * (writer + 1) / WRITERS;
            let data = self.clone();
            let connection = connection.clone();
            writers.spawn(async move { data.put(&connection, numbers, lease).await });
        }
        writers.join_all().await.into_iter().collect()
    }

    /// Puts some keys in their order, in the largest transactions that default flags allow.
    pub async fn put(
        &self,
        connection: &Connection,
        numbers: std::ops::Range<usize>,
        lease: i64,
    ) -> Result<()> {
        let put = |&number: &usize| {
            put_op(pb::PutRequest { lease, ..put_request(&key(number), self.value(number)) })
        };
        for numbers in Vec::from_iter(numbers).chunks(self.puts_per_txn()) {
            connection.kv.clone().txn(success(numbers.iter().map(put).collect())).await?;
        }
        Ok(())
    }

    /// Checks that `count` is the number of keys.
    pub fn check_count(&self, count: usize) -> Result<()> {
        verify(count == self.keys, || format!("{count} keys instead of {}", self.keys))
    }

    /// Checks that a list has every key with its value, in order.
    pub fn check_list(&self, kvs: &[RawKeyValue]) -> Result<()> {
        self.check_count(kvs.len())?;
        let check = |(number, kv)| check_pair(Some(kv), &key(number), &self.value(number));
        kvs.iter().enumerate().try_for_each(check)
    }

    /// Receives one event for each key, in order: the puts of `after`, or else the deletions of
    /// this dataset. With `prev_kv`, each must have this dataset's value as its previous one.
    pub async fn receive(
        &self,
        mut stream: Streaming<pb::WatchResponse>,
        after: Option<&Dataset>,
        prev_kv: bool,
    ) -> Result<()> {
        let kind = if after.is_some() { EventType::Put } else { EventType::Delete };
        let expected = after.unwrap_or(self);
        let mut number = 0;
        while number < expected.keys {
            let response = next_response(&mut stream).await;
            let response = response.with_context(|| format!("after {number} events"))?;
            for event in &response.events {
                let key = key(number);
                let value = after.map(|it| it.value(number));
                verify(event.r#type == kind as i32, || format!("event {number} is no {kind:?}"))?;
                check_pair(event.kv.as_ref(), &key, &value.unwrap_or_default())?;
                if prev_kv {
                    check_pair(event.prev_kv.as_ref(), &key, &self.value(number))
                        .context("prev_kv")?;
                }
                number += 1;
            }
            if after.is_none() && !response.fragment {
                // The deletions have one revision, so they arrive together.
                break;
            }
        }
        expected.check_count(number)
    }
}

pub fn key(number: usize) -> String {
    format!("{PREFIX}{number:07}")
}

/// Checks that a key-value is present, and has this key and value.
pub fn check_pair(raw: Option<&RawKeyValue>, key: &str, value: &[u8]) -> Result<()> {
    let raw = raw.with_context(|| format!("{key} is missing")).context(Wrong)?;
    let kv = raw.decode().context(Wrong)?;
    verify(kv.key == key, || format!("{:?} came instead of {key}", kv.key))?;
    verify(kv.value == value, || format!("{key} has another value"))
}

/// Opens a stream with `watchers` copies of a watcher, and waits until all of them exist.
pub async fn watch(
    connection: &Connection,
    create: pb::WatchCreateRequest,
    watchers: usize,
) -> Result<Streaming<pb::WatchResponse>> {
    let requests = tokio_stream::iter(std::iter::repeat_n(watch_request(create), watchers));
    let mut client = connection.watch.clone();
    // With an open request side, the call would outlive its stream and burden later cases.
    let mut stream = client.watch(requests).await?.into_inner();
    for _ in 0..watchers {
        ensure!(next_response(&mut stream).await?.created, "a watcher was not created");
    }
    Ok(stream)
}

/// Returns the next response of a stream, and fails if it cancels a watcher.
pub async fn next_response(stream: &mut Streaming<pb::WatchResponse>) -> Result<pb::WatchResponse> {
    let response = stream.message().await?.context("the stream has closed")?;
    let pb::WatchResponse { canceled, cancel_reason, compact_revision, .. } = &response;
    ensure!(!canceled, "cancelled with {cancel_reason:?} and compact_revision {compact_revision}");
    Ok(response)
}
