//! Executes steps on one of the two servers, and normalizes the responses.

use std::{collections::BTreeMap, time::Instant};

use anyhow::{Context, Result, bail, ensure};
use api::etcdserverpb as pb;
use prost::Message;
use tonic::{Code, Status};

use super::{
    normalise::Identity,
    op::{Failure, Op, Outcome, Watched, WatchedEvent},
};
use crate::{
    client::{Client, decode_one, revision},
    watching::WatchStream,
};

/// A connection to a server, with its long-lived watchers.
pub struct Target {
    url: String,
    client: Client,
    identity: Identity,
    followers: BTreeMap<usize, Follower>,
    /// For each lease, when its last grant or renewal was sent and when the response arrived.
    renewals: BTreeMap<i64, (Instant, Instant)>,
    /// Whether the server has `RangeStream`, which was added in 3.7.
    streams_ranges: bool,
}

/// A long-lived watcher.
struct Follower {
    stream: WatchStream,
    id: i64,
    /// Its start revision, before which there is nothing to gather.
    start: i64,
}

impl Target {
    /// Connects to a server of this version.
    pub async fn connect(url: &str, version: (u32, u32)) -> Result<Target> {
        let mut client = Client::connect(url).await?;
        let header = client.status().await?.header.context("a status without a header")?;
        let identity = Identity {
            cluster_id: header.cluster_id,
            member_id: header.member_id,
            raft_term: header.raft_term,
        };
        let streams_ranges = version >= (3, 7);
        let url = url.to_owned();
        let followers = BTreeMap::new();
        let renewals = BTreeMap::new();
        Ok(Target { url, client, identity, followers, renewals, streams_ranges })
    }

    /// Executes one step. An error status counts as a response, so this fails only if the server
    /// does not respond.
    pub async fn execute(&mut self, op: &Op) -> Result<Outcome> {
        let sent = Instant::now();
        let mut response = match op {
            Op::Replay(request) => Outcome::Watched(self.replay(request.clone()).await?),
            Op::Follow { slot, request } => self.follow(*slot, request.clone()).await?,
            Op::Unfollow { slot } => self.unfollow(*slot).await?,
            Op::Gather => self.gather().await?,
            call => match self.call(call).await {
                Ok(response) => response,
                Err(status) => failure(status)?,
            },
        };
        self.normalise_ttl(op, sent, &mut response);
        self.identity.normalise(op, &mut response);
        Ok(response)
    }

    /// Replaces a remaining TTL by the granted one if it agrees with the time that has passed on
    /// this server. The other server handles the same requests at other moments, so its figure can
    /// differ by any amount.
    fn normalise_ttl(&mut self, op: &Op, sent: Instant, response: &mut Outcome) {
        match (op, response) {
            (Op::LeaseGrant(pb::LeaseGrantRequest { id, .. }), Outcome::LeaseGrant(_))
            | (Op::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id }), Outcome::LeaseKeepAlive(_)) => {
                self.renewals.insert(*id, (sent, Instant::now()));
            }
            (_, Outcome::LeaseTimeToLive(lease)) if lease.ttl > 0 => {
                let Some(&(earliest, latest)) = self.renewals.get(&lease.id) else { return };
                // The server rounds the remaining TTL down.
                let possible = (sent - latest).as_secs()..=earliest.elapsed().as_secs() + 1;
                let passed = u64::try_from(lease.granted_ttl.saturating_sub(lease.ttl));
                if passed.is_ok_and(|passed| possible.contains(&passed)) {
                    lease.ttl = lease.granted_ttl;
                }
            }
            _ => {}
        }
    }

    async fn grant_and_revoke(
        &mut self,
        request: pb::LeaseGrantRequest,
    ) -> Result<pb::LeaseGrantResponse, Status> {
        let sent = Instant::now();
        let mut granted = self.client.grant(request.id, request.ttl).await?;
        if let Err(status) = self.client.revoke(granted.id).await {
            let is_due = sent.elapsed().as_secs() >= granted.ttl.unsigned_abs();
            if !is_due || status.code() != Code::NotFound {
                return Err(status);
            }
        }
        if request.id == 0 {
            // The server may choose any positive ID.
            granted.id = granted.id.signum();
        }
        Ok(granted)
    }

    async fn call(&mut self, op: &Op) -> Result<Outcome, Status> {
        let Client { kv, lease, cluster, maintenance, .. } = &mut self.client;
        Ok(match op.clone() {
            Op::Range(request) => Outcome::Range(kv.range(request).await?.into_inner()),
            Op::RangeStream(request) if !self.streams_ranges => {
                Outcome::Range(kv.range(request).await?.into_inner())
            }
            Op::RangeStream(request) => Outcome::Range(self.range_stream(request).await?),
            Op::Put(request) => Outcome::Put(kv.put(request).await?.into_inner()),
            Op::DeleteRange(request) => {
                Outcome::DeleteRange(kv.delete_range(request).await?.into_inner())
            }
            Op::Txn(request) => Outcome::Txn(kv.txn(request).await?.into_inner()),
            Op::Compact(request) => Outcome::Compact(kv.compact(request).await?.into_inner()),
            Op::LeaseGrant(request) => {
                Outcome::LeaseGrant(lease.lease_grant(request).await?.into_inner())
            }
            Op::LeaseGrantAndRevoke(request) => {
                Outcome::LeaseGrant(self.grant_and_revoke(request).await?)
            }
            Op::LeaseRevoke(request) => {
                Outcome::LeaseRevoke(lease.lease_revoke(request).await?.into_inner())
            }
            Op::LeaseKeepAlive(request) => {
                Outcome::LeaseKeepAlive(self.client.keep_alive(request.id).await?)
            }
            Op::LeaseTimeToLive(request) => {
                Outcome::LeaseTimeToLive(lease.lease_time_to_live(request).await?.into_inner())
            }
            Op::LeaseLeases => {
                let request = pb::LeaseLeasesRequest {};
                Outcome::LeaseLeases(lease.lease_leases(request).await?.into_inner())
            }
            Op::MemberList(request) => {
                Outcome::MemberList(cluster.member_list(request).await?.into_inner())
            }
            Op::AlarmGet(request) => Outcome::Alarm(maintenance.alarm(request).await?.into_inner()),
            Op::HashKv(request) => {
                Outcome::HashKv(maintenance.hash_kv(request).await?.into_inner())
            }
            Op::Replay(_) | Op::Follow { .. } | Op::Unfollow { .. } | Op::Gather => {
                unreachable!("watches are not calls; `execute` keeps them")
            }
        })
    }

    /// Joins the chunks of a streamed range. Only the last one may have a header.
    async fn range_stream(
        &mut self,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, Status> {
        let mut chunks = self.client.kv.range_stream(request).await?.into_inner();
        let mut joined = pb::RangeResponse::default();
        while let Some(chunk) = chunks.message().await? {
            let Some(chunk) = chunk.range_response else {
                return Err(Status::internal("a chunk without a range"));
            };
            if joined.header.is_some() {
                return Err(Status::internal("a chunk after the one with the header"));
            }
            joined.merge(&chunk.encode_to_vec()[..]).map_err(|error| {
                Status::internal(format!("a chunk that does not join the others: {error}"))
            })?;
        }
        Ok(joined)
    }

    async fn replay(&mut self, request: pb::WatchCreateRequest) -> Result<Watched> {
        let mut now = self.client.revision().await?;
        if request.start_revision > now {
            // A watcher that starts in the future never reports progress.
            now = 0;
        }
        let (mut stream, created) = WatchStream::create(&self.client, request).await?;
        let mut watched = Watched { created: Some(created.clone()), ..Watched::default() };
        if !created.canceled && now > 0 {
            collect(&mut stream, created.watch_id, now, &mut watched).await?;
        }
        Ok(watched)
    }

    async fn follow(&mut self, slot: usize, request: pb::WatchCreateRequest) -> Result<Outcome> {
        self.followers.remove(&slot);
        // It gets its own connection, because its unread events can fill the flow control window.
        let client = Client::connect(&self.url).await?;
        let (stream, created) = WatchStream::create(&client, request.clone()).await?;
        if !created.canceled {
            let id = created.watch_id;
            let start = request.start_revision;
            self.followers.insert(slot, Follower { stream, id, start });
        }
        Ok(Outcome::Watched(Watched { created: Some(created), ..Watched::default() }))
    }

    async fn unfollow(&mut self, slot: usize) -> Result<Outcome> {
        let Some(mut follower) = self.followers.remove(&slot) else { return Ok(Outcome::Nothing) };
        follower.stream.send_cancel(follower.id)?;
        loop {
            let response = follower.stream.next().await?;
            if response.canceled {
                let watched = Watched { cancelled: Some(response), ..Watched::default() };
                return Ok(Outcome::Watched(watched));
            }
        }
    }

    async fn gather(&mut self) -> Result<Outcome> {
        let now = self.client.revision().await?;
        let mut gathered = Vec::new();
        for (slot, follower) in &mut self.followers {
            if follower.start > now {
                continue;
            }
            let mut watched = Watched::default();
            collect(&mut follower.stream, follower.id, now, &mut watched)
                .await
                .with_context(|| format!("standing watcher {slot}"))?;
            gathered.push((*slot, watched));
        }
        let ended = gathered.iter().filter(|(_, watched)| watched.cancelled.is_some());
        for (slot, _) in ended {
            self.followers.remove(slot);
        }
        Ok(Outcome::Gathered(gathered))
    }
}

/// Collects the events of a stream's only watcher, up to revision `now`.
async fn collect(stream: &mut WatchStream, id: i64, now: i64, watched: &mut Watched) -> Result<()> {
    for mut response in stream.until_progress(now, 1).await? {
        ensure!(response.watch_id == id, "a message for watcher {}", response.watch_id);
        let at = revision(&response.header);
        for event in std::mem::take(&mut response.events) {
            let kv = event.kv.as_ref().map(decode_one);
            let newest = kv.as_ref().map_or(0, |kv| kv.mod_revision);
            ensure!(newest <= at, "an event of {newest} in a message of {at}");
            let prev_kv = event.prev_kv.as_ref().map(decode_one);
            watched.events.push(WatchedEvent { kind: event.r#type, kv, prev_kv });
        }
        if response.canceled {
            watched.cancelled = Some(response);
        }
    }
    Ok(())
}

/// Turns an error status into a response, unless it shows that the server is unreachable.
fn failure(status: Status) -> Result<Outcome> {
    let gone = matches!(status.code(), Code::Unavailable | Code::Cancelled);
    if gone || status.message().contains("transport error") {
        bail!("the server does not answer: {status}");
    }
    Ok(Outcome::Error(Failure { code: status.code(), message: status.message().to_owned() }))
}
