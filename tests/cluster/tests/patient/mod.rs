//! Requests that are repeated until they succeed. On a busy machine, an election can fail any single one.
#![allow(dead_code, reason = "not every test executable uses every method")]

use anyhow::{Result, ensure};
use cluster::cluster::{Cluster, READY_LIMIT, until};

pub(crate) trait Patient {
    /// Puts a key through the member in `slot`, possibly more than once, and returns the last revision.
    async fn put_patiently(&self, slot: usize, key: &str, value: &str) -> Result<i64>;

    /// Reads a key linearizably from the member in `slot`.
    async fn get_patiently(&self, slot: usize, key: &str) -> Result<Option<String>>;

    /// Waits until the member in `slot` has logged `text`. A line is written a moment after its event.
    async fn wait_logged(&mut self, slot: usize, text: &str) -> Result<()>;
}

impl Patient for Cluster {
    async fn put_patiently(&self, slot: usize, key: &str, value: &str) -> Result<i64> {
        patiently(async || Ok(self.connection(slot).put(key, value).await?)).await
    }

    async fn get_patiently(&self, slot: usize, key: &str) -> Result<Option<String>> {
        patiently(async || Ok(self.connection(slot).get(key, false).await?)).await
    }

    async fn wait_logged(&mut self, slot: usize, text: &str) -> Result<()> {
        let look = async || {
            ensure!(self.member(slot).log().contains(text), "slot {slot} has not logged {text:?}");
            Ok(())
        };
        until(look, READY_LIMIT).await
    }
}

/// Repeats a request until it succeeds, and returns its result.
pub(crate) async fn patiently<T>(mut request: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let mut result = None;
    until(async || request().await.map(|value| result = Some(value)), READY_LIMIT).await?;
    Ok(result.expect("the last request succeeded"))
}
