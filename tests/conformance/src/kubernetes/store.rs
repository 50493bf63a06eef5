//! A small version of the API server's storage layer. Each operation sends the same request as
//! Kubernetes.

use anyhow::{Result, bail};
use api::{
    etcdserverpb::{self as pb, compare, response_op::Response},
    kv::{KeyValue, RawKeyValue},
    range::prefix_end,
};
use bytes::Bytes;
use tonic::Status;

use crate::{
    client::{Client, decode, decode_one, revision},
    requests::{delete, put_op, put_request, range, range_request},
};

/// The key on which API servers coordinate their compactions.
const COMPACT_KEY: &str = "compact_rev_key";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    pub key: String,
    pub value: Bytes,
    /// The resource version, which is the revision of the last change.
    pub revision: i64,
}

/// The result of a conditional write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// It succeeded at this revision.
    Done(i64),
    /// The comparison failed. This is the current object, if there is one.
    Conflict(Option<Object>),
}

/// One page of a list.
#[derive(Clone, Debug)]
pub struct Page {
    pub objects: Vec<Object>,
    /// The revision of the whole list, at which further pages are read.
    pub revision: i64,
    /// The number of objects from the start of this page to the end of the list.
    pub count: i64,
    pub more: bool,
}

#[derive(Clone)]
pub struct Store {
    client: Client,
}

impl Store {
    pub fn new(client: Client) -> Store {
        Store { client }
    }

    /// Creates an object if its key does not exist, with a comparison of `mod_revision` to 0.
    pub async fn create(&mut self, key: &str, value: Bytes, lease: i64) -> Result<Write> {
        self.put_if(key, value, lease, 0).await
    }

    /// Replaces an object if it is still at revision `expected`.
    pub async fn update(&mut self, key: &str, value: Bytes, expected: i64) -> Result<Write> {
        self.put_if(key, value, 0, expected).await
    }

    /// Deletes an object if it is still at revision `expected`.
    pub async fn delete(&mut self, key: &str, expected: i64) -> Result<Write> {
        self.conditional(key, delete(key, ""), expected).await
    }

    /// Returns an object and the current revision.
    pub async fn get(&mut self, key: &str) -> Result<(Option<Object>, i64)> {
        let response = self.client.range(range_request(key, "")).await?;
        let at = revision(&response.header);
        Ok((objects(&response.kvs).pop(), at))
    }

    /// Reads one page of the objects under `prefix`, from key `start` on, at revision `at` (0 for
    /// the current one).
    pub async fn page(
        &mut self,
        prefix: &str,
        start: &str,
        limit: i64,
        at: i64,
    ) -> Result<Page, Status> {
        let request = pb::RangeRequest {
            key: start.to_owned().into(),
            range_end: prefix_end(prefix.as_bytes()),
            limit,
            revision: at,
            ..Default::default()
        };
        let response = self.client.range(request).await?;
        Ok(Page {
            objects: objects(&response.kvs),
            revision: if at == 0 { revision(&response.header) } else { at },
            count: response.count,
            more: response.more,
        })
    }

    /// Reads all pages of a list at the revision of the first one.
    pub async fn list(&mut self, prefix: &str, limit: i64) -> Result<(Vec<Object>, i64)> {
        let mut page = self.page(prefix, prefix, limit, 0).await?;
        let at = page.revision;
        let mut all = Vec::new();
        loop {
            let left = page.count;
            let got = page.objects.len() as i64;
            if page.more != (got < left) || (page.more && got != limit) {
                bail!("a page of {got} of {left} objects with more={}", page.more);
            }
            all.append(&mut page.objects);
            if !page.more {
                return Ok((all, at));
            }
            let next = format!("{}\0", all.last().expect("a page with more is not empty").key);
            page = self.page(prefix, &next, limit, at).await?;
        }
    }

    /// Returns the number of objects under `prefix`.
    pub async fn count(&mut self, prefix: &str) -> Result<i64> {
        let request = pb::RangeRequest {
            key: prefix.to_owned().into(),
            range_end: prefix_end(prefix.as_bytes()),
            count_only: true,
            ..Default::default()
        };
        Ok(self.client.range(request).await?.count)
    }

    /// Returns the watch that follows a list at revision `from`, with previous values and progress
    /// notifications.
    pub fn watch_request(prefix: &str, from: i64) -> pb::WatchCreateRequest {
        pb::WatchCreateRequest {
            start_revision: from + 1,
            prev_kv: true,
            progress_notify: true,
            ..crate::watching::watch_prefix(prefix)
        }
    }

    /// Runs one round of the compactor. If the shared key still has version `turn`, this increments
    /// it and compacts at `target`. Returns the key's version and the revision afterwards.
    pub async fn compact(&mut self, turn: i64, target: i64) -> Result<(i64, i64)> {
        let request = pb::TxnRequest {
            compare: vec![pb::Compare {
                target: compare::CompareTarget::Version as i32,
                target_union: Some(compare::TargetUnion::Version(turn)),
                key: COMPACT_KEY.into(),
                ..Default::default()
            }],
            success: vec![put_op(put_request(COMPACT_KEY, target.to_string()))],
            failure: vec![range(COMPACT_KEY)],
        };
        let response = self.client.txn(request).await?;
        let now = revision(&response.header);
        if !response.succeeded {
            let Some(Response::ResponseRange(range)) = first(response) else {
                bail!("the failure branch answers with a range")
            };
            let current = range.kvs.first().map(decode_one);
            return Ok((current.map_or(0, |kv| kv.version), now));
        }
        if target > 0 {
            let request = pb::CompactionRequest { revision: target, physical: false };
            self.client.kv.compact(request).await?;
        }
        Ok((turn + 1, now))
    }

    async fn put_if(&mut self, key: &str, value: Bytes, lease: i64, at: i64) -> Result<Write> {
        let put = pb::PutRequest { lease, ..put_request(key, value) };
        self.conditional(key, put_op(put), at).await
    }

    async fn conditional(
        &mut self,
        key: &str,
        change: pb::RequestOp,
        expected: i64,
    ) -> Result<Write> {
        let request = pb::TxnRequest {
            compare: vec![pb::Compare {
                result: compare::CompareResult::Equal as i32,
                target: compare::CompareTarget::Mod as i32,
                target_union: Some(compare::TargetUnion::ModRevision(expected)),
                key: key.to_owned().into(),
                ..Default::default()
            }],
            success: vec![change],
            failure: vec![range(key)],
        };
        let response = self.client.txn(request).await?;
        if response.succeeded {
            return Ok(Write::Done(revision(&response.header)));
        }
        match first(response) {
            Some(Response::ResponseRange(range)) => Ok(Write::Conflict(objects(&range.kvs).pop())),
            other => bail!("the failure branch answers with a range, not {other:?}"),
        }
    }
}

fn first(response: pb::TxnResponse) -> Option<Response> {
    response.responses.into_iter().next()?.response
}

fn objects(kvs: &[RawKeyValue]) -> Vec<Object> {
    let object = |kv: KeyValue| Object {
        key: String::from_utf8_lossy(&kv.key).into_owned(),
        value: kv.value,
        revision: kv.mod_revision,
    };
    decode(kvs).into_iter().map(object).collect()
}
