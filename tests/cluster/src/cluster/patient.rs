//! Requests that are repeated until they succeed. On a busy machine, an election can fail any
//! single one.

use anyhow::{Result, ensure};
use api::etcdserverpb as pb;
use bytes::Bytes;

use super::{Cluster, READY_LIMIT, until};
use crate::requests::put_op;

impl Cluster {
    /// Puts a key through the member in `slot`, exactly once, and returns a revision that has it.
    pub async fn put_patiently(&self, slot: usize, key: &str, value: &str) -> Result<i64> {
        if let Ok(revision) = self.connection(slot).put(key, value).await {
            return Ok(revision);
        }
        // The put may have taken effect, and tests count revisions, so it is repeated only if it
        // has not.
        let key = Bytes::from(key.to_owned());
        let value = Bytes::from(value.to_owned());
        let has_value = pb::Compare {
            key: key.clone(),
            target: pb::compare::CompareTarget::Value.into(),
            target_union: Some(pb::compare::TargetUnion::Value(value.clone())),
            ..Default::default()
        };
        let failure = vec![put_op(pb::PutRequest { key, value, ..Default::default() })];
        let txn = pb::TxnRequest { compare: vec![has_value], success: Vec::new(), failure };
        let response =
            patiently(async || Ok(self.connection(slot).kv.txn(txn.clone()).await?)).await?;
        Ok(response.into_inner().header.unwrap_or_default().revision)
    }

    /// Reads a key linearizably from the member in `slot`.
    pub async fn get_patiently(&self, slot: usize, key: &str) -> Result<Option<String>> {
        patiently(async || Ok(self.connection(slot).get(key, false).await?)).await
    }

    /// Waits until the member in `slot` has logged `text`. A line is written a moment after its
    /// event.
    pub async fn wait_logged(&mut self, slot: usize, text: &str) -> Result<()> {
        let look = async || {
            ensure!(self.member(slot).log().contains(text), "slot {slot} has not logged {text:?}");
            Ok(())
        };
        until(look, READY_LIMIT).await
    }
}

/// Repeats a request until it succeeds, and returns its result.
pub async fn patiently<T>(request: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    until(request, READY_LIMIT).await
}
