//! A connection to a server, with the clients of all services and shorthands for common calls.

use anyhow::{Context, Result};
use api::{
    etcdserverpb::{
        self as pb, auth_client::AuthClient, cluster_client::ClusterClient, kv_client::KvClient,
        lease_client::LeaseClient, maintenance_client::MaintenanceClient,
        watch_client::WatchClient,
    },
    kv::KeyValue,
    range::prefix_end,
};
use bytes::Bytes;
use tonic::{
    Status,
    transport::{Channel, Endpoint},
};

use crate::{PATIENCE, requests::range_request};

/// The clients of all services. Watches use a second HTTP/2 connection without a timeout, because
/// their first response may take arbitrarily long. Clones share both connections.
#[derive(Clone)]
pub struct Client {
    pub kv: KvClient<Channel>,
    pub watch: WatchClient<Channel>,
    pub lease: LeaseClient<Channel>,
    pub cluster: ClusterClient<Channel>,
    pub maintenance: MaintenanceClient<Channel>,
    pub auth: AuthClient<Channel>,
    /// The main connection, for services that have no client here.
    pub channel: Channel,
}

impl Client {
    /// Connects to a server at a URL such as `http://127.0.0.1:2379`.
    pub async fn connect(url: &str) -> Result<Client> {
        let endpoint = Endpoint::from_shared(url.to_owned())?.connect_timeout(PATIENCE);
        let watch_channel = endpoint.connect_lazy();
        let endpoint = endpoint.timeout(PATIENCE);
        let channel = endpoint.connect().await.with_context(|| format!("connect to {url}"))?;
        let limit = usize::MAX;
        Ok(Client {
            kv: KvClient::new(channel.clone()).max_decoding_message_size(limit),
            watch: WatchClient::new(watch_channel).max_decoding_message_size(limit),
            lease: LeaseClient::new(channel.clone()).max_decoding_message_size(limit),
            cluster: ClusterClient::new(channel.clone()).max_decoding_message_size(limit),
            maintenance: MaintenanceClient::new(channel.clone()).max_decoding_message_size(limit),
            auth: AuthClient::new(channel.clone()).max_decoding_message_size(limit),
            channel,
        })
    }

    pub async fn status(&mut self) -> Result<pb::StatusResponse, Status> {
        Ok(self.maintenance.status(pb::StatusRequest {}).await?.into_inner())
    }

    pub async fn revision(&mut self) -> Result<i64, Status> {
        Ok(revision(&self.status().await?.header))
    }

    /// Puts a key, and returns the revision.
    pub async fn put(
        &mut self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<i64, Status> {
        self.put_with(pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() })
            .await
    }

    /// Sends a put, and returns the revision.
    pub async fn put_with(&mut self, request: pb::PutRequest) -> Result<i64, Status> {
        Ok(revision(&self.kv.put(request).await?.into_inner().header))
    }

    /// Returns the current value of a key.
    pub async fn get(&mut self, key: impl Into<Bytes>) -> Result<Option<KeyValue>, Status> {
        let request = pb::RangeRequest { key: key.into(), ..Default::default() };
        Ok(decode(&self.range(request).await?.kvs).pop())
    }

    pub async fn range(&mut self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
        Ok(self.kv.range(request).await?.into_inner())
    }

    /// Returns all key-values with this prefix, which may be empty.
    pub async fn list(&mut self, prefix: &str) -> Result<Vec<KeyValue>, Status> {
        let start = if prefix.is_empty() { "\0" } else { prefix };
        let range_end = prefix_end(prefix.as_bytes());
        let request = pb::RangeRequest { range_end, ..range_request(start, "") };
        Ok(decode(&self.range(request).await?.kvs))
    }

    /// Deletes a key, and returns the revision.
    pub async fn delete(&mut self, key: impl Into<Bytes>) -> Result<i64, Status> {
        let request = pb::DeleteRangeRequest { key: key.into(), ..Default::default() };
        Ok(revision(&self.kv.delete_range(request).await?.into_inner().header))
    }

    pub async fn txn(&mut self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        Ok(self.kv.txn(request).await?.into_inner())
    }

    /// Compacts, and waits until the old revisions have been removed.
    pub async fn compact(&mut self, revision: i64) -> Result<(), Status> {
        self.kv.compact(pb::CompactionRequest { revision, physical: true }).await?;
        Ok(())
    }

    pub async fn grant(&mut self, id: i64, ttl: i64) -> Result<pb::LeaseGrantResponse, Status> {
        Ok(self.lease.lease_grant(pb::LeaseGrantRequest { id, ttl }).await?.into_inner())
    }

    pub async fn revoke(&mut self, id: i64) -> Result<pb::LeaseRevokeResponse, Status> {
        Ok(self.lease.lease_revoke(pb::LeaseRevokeRequest { id }).await?.into_inner())
    }

    /// Returns the remaining TTL of a lease, and its keys.
    pub async fn time_to_live(&mut self, id: i64) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: true };
        Ok(self.lease.lease_time_to_live(request).await?.into_inner())
    }

    /// Renews a lease once, on a new stream.
    pub async fn keep_alive(&mut self, id: i64) -> Result<pb::LeaseKeepAliveResponse, Status> {
        let request = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
        let mut responses = self.lease.lease_keep_alive(request).await?.into_inner();
        let response = responses.message().await?;
        response.ok_or_else(|| Status::internal("the keepalive stream ended without an answer"))
    }
}

/// Returns the revision in a header, or 0 if there is no header.
pub fn revision(header: &Option<pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Decodes received key-values. Panics if the server has sent malformed ones.
pub fn decode(kvs: &[api::kv::RawKeyValue]) -> Vec<KeyValue> {
    kvs.iter().map(decode_one).collect()
}

pub fn decode_one(kv: &api::kv::RawKeyValue) -> KeyValue {
    kv.decode().expect("the server sends whole key-values")
}
