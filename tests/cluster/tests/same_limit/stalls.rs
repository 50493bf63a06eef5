//! Sends the cases in which a client holds memory or history while something else waits for it.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use api::{
    etcdserverpb::{
        self as pb,
        kv_client::KvClient,
        range_request::{SortOrder, SortTarget},
    },
    oxetcdpb::{Quota, SetQuotaRequest, usage_client::UsageClient},
};
use cluster::{
    binary::Kind,
    cluster::patiently,
    connection::Connection,
    dataset::{Dataset, verify, watch},
    measure::noise,
    requests::{delete_request, put_op, put_request, range_request, success},
    throttle::{Pace, Throttle},
};
use tokio::task::JoinSet;
use tonic::{
    Code,
    transport::{Channel, Endpoint},
};

use super::cases::{CALL_LIMIT, Target, join};

/// The keys of a sorted list. Sorting them takes about as much memory as two pages of a response.
const SORTED_KEYS: usize = 3500;
/// How long the client of sorted lists waits before it reads them.
const PAUSE: Duration = Duration::from_secs(5);

impl Target {
    /// Returns a channel on which a stream that is not read takes little, and delays no other.
    fn channel(&self) -> Result<Channel> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.server.address))?;
        let endpoint = endpoint.initial_stream_window_size(64 << 10);
        Ok(endpoint.initial_connection_window_size(1 << 30).connect_lazy())
    }

    pub(super) async fn sorted_lists(&self, lists: usize) -> Result<()> {
        let mut connection = self.connect()?;
        let put = |number| put_op(put_request(&format!("sorted/{number:04}"), vec![7; 60]));
        for first in (0..SORTED_KEYS).step_by(100) {
            connection.kv.txn(success((first..first + 100).map(put).collect())).await?;
        }
        let request = pb::RangeRequest {
            sort_target: SortTarget::Mod.into(),
            sort_order: SortOrder::Descend.into(),
            ..range_request("sorted/", "sorted0")
        };
        let alone = Arc::new(connection.kv.range(request.clone()).await?.into_inner().kvs);
        verify(alone.len() == SORTED_KEYS, || format!("a list has {} keys", alone.len()))?;
        let throttle = Throttle::new(Pace::Paused);
        let connection = Connection::throttled(&self.server, CALL_LIMIT, &throttle)?;
        let mut tasks = JoinSet::new();
        for _ in 0..lists {
            let mut kv = connection.kv.clone();
            let request = request.clone();
            let alone = alone.clone();
            tasks.spawn(async move {
                let is_same = kv.range(request).await?.get_ref().kvs == *alone;
                verify(is_same, || "a list differs from the one that was read alone".to_owned())
            });
        }
        tokio::time::sleep(PAUSE).await;
        while !throttle.has_begun() && !tasks.is_empty() {
            tasks.try_join_next().transpose().expect("a reader does not panic").transpose()?;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        throttle.release()?;
        join(tasks).await
    }

    pub(super) async fn range_streams(&self, streams: usize, keys: usize) -> Result<()> {
        let mut kv = KvClient::new(self.channel()?).max_decoding_message_size(usize::MAX);
        let request = pb::RangeRequest { limit: keys as i64, ..Dataset::range() };
        let mut data = self.data.clone();
        data.keys = keys;
        if self.kind == Kind::Etcd {
            // Lists judge range streams, which etcd lacks before 3.7.
            let mut tasks = JoinSet::new();
            for _ in 0..streams {
                let mut kv = kv.clone();
                let request = request.clone();
                let data = data.clone();
                tasks
                    .spawn(async move { data.check_list(&kv.range(request).await?.get_ref().kvs) });
            }
            return join(tasks).await;
        }
        let mut open = Vec::new();
        for _ in 0..streams {
            open.push(kv.range_stream(request.clone()).await?.into_inner());
        }
        for (number, mut stream) in open.into_iter().enumerate() {
            let mut kvs = Vec::new();
            while let Some(chunk) = stream.message().await.context(format!("stream {number}"))? {
                kvs.extend(chunk.range_response.unwrap_or_default().kvs);
            }
            data.check_list(&kvs)?;
        }
        Ok(())
    }

    /// etcd has no prefix quotas, so it gets the same puts and accepts all of them.
    pub(super) async fn prefix_quota(&self, bytes: usize, value_bytes: usize) -> Result<()> {
        let mut connection = self.connect()?;
        let put = put_request("quota/key", noise(value_bytes));
        if self.kind == Kind::Oxetcd {
            let quota = Some(Quota { pattern: "quota/".into(), limit: bytes as u64 });
            let request = SetQuotaRequest { quota, remove: false };
            UsageClient::new(self.channel()?).set_quota(request).await?;
        }
        let create = pb::WatchCreateRequest { key: put.key.clone(), ..Default::default() };
        let _stalled = watch(&connection, create, 1).await?;
        let mut is_full = false;
        for _ in 0..=bytes / value_bytes {
            match connection.kv.put(put.clone()).await {
                Err(status) if status.code() == Code::ResourceExhausted => is_full = true,
                result => drop(result?),
            }
        }
        ensure!(is_full == (self.kind == Kind::Oxetcd), "the quota has refused no put");
        connection.kv.delete_range(delete_request("quota/key", "")).await?;
        let revision = connection.put("other", "").await?;
        connection.kv.compact(pb::CompactionRequest { revision, physical: false }).await?;
        let put = async || Ok(connection.kv.clone().put(put.clone()).await.map(drop)?);
        patiently(put).await.context("the prefix stays full after its compaction")
    }
}
