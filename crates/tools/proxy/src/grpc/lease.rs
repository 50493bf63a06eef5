//! The proxy's Lease service. Renewals of the same lease share one upstream stream, and other calls
//! are passed on.
//!
//! The proxy renews a lease on its own schedule for as long as any client does. It responds to a
//! client's renewal with the next response from the cluster.

use std::{collections::HashMap, pin::Pin, sync::Arc, time::Duration};

use api::{
    error::Error as Etcd,
    etcdserverpb::{
        LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
        LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
        LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, lease_server::Lease,
    },
};
use bytes::Bytes;
use futures_core::Stream;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, broadcast, mpsc},
    task::JoinSet,
    time::Instant,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{
    caller::Caller,
    leader::Leader,
    upstream::{Reply, Upstream, known, status},
};

/// The capacity of the queue of responses for one client.
const QUEUE: usize = 16;

#[derive(Clone)]
pub(crate) struct LeaseProxy {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) keepers: Arc<Keepers>,
    pub(crate) leader: Leader,
}

/// The leases that are being kept alive, by ID and token.
pub(crate) type Keepers =
    Mutex<HashMap<(i64, Bytes), broadcast::WeakSender<LeaseKeepAliveResponse>>>;

impl LeaseProxy {
    /// Subscribes to the cluster's responses to renewals of a lease. The channel closes when the
    /// lease expires.
    fn responses(&self, caller: &Caller, id: i64) -> broadcast::Receiver<LeaseKeepAliveResponse> {
        let key = (id, caller.identity());
        let mut keepers = self.keepers.lock();
        if let Some(sender) = keepers.get(&key).and_then(broadcast::WeakSender::upgrade) {
            return sender.subscribe();
        }
        let (sender, receiver) = broadcast::channel(QUEUE);
        keepers.insert(key.clone(), sender.downgrade());
        let mut keep_alive = caller.client(&self.upstream.client).keep_alive(id);
        let keepers = self.keepers.clone();
        tokio::spawn(async move {
            loop {
                let response = tokio::select! {
                    response = keep_alive.next() => response,
                    () = sender.closed() => {
                        let mut all = keepers.lock();
                        if sender.receiver_count() > 0 {
                            continue;
                        }
                        all.remove(&key);
                        return;
                    }
                };
                let Some(response) = response else { break };
                // This fails if there is no subscriber at the moment.
                let _ = sender.send(response);
            }
            let mut all = keepers.lock();
            all.remove(&key);
            drop(sender);
        });
        receiver
    }
}

/// The number of a stream's renewals that await a response, by lease.
type Pending = Arc<Mutex<HashMap<i64, u64>>>;

/// One client's stream.
struct Renewals {
    proxy: LeaseProxy,
    caller: Caller,
    pending: Pending,
    /// Notified when pending renewals have got their responses, or never will.
    responded: Notify,
    out: mpsc::Sender<Result<LeaseKeepAliveResponse, Status>>,
}

impl Renewals {
    /// Serves the stream until the client closes it, or until a leader that it requires is lost.
    async fn run(self, mut requests: Streaming<LeaseKeepAliveRequest>) {
        let this = Arc::new(self);
        let mut leases = JoinSet::new();
        let leader = this.proxy.leader.clone();
        let end = loop {
            let request = tokio::select! {
                request = requests.message() => request,
                () = leader.lost(), if this.caller.requires_leader => {
                    break Some(status(known(Etcd::NoLeader)));
                }
                () = this.out.closed() => break None,
                Some(ended) = leases.join_next() => match ended {
                    Ok(Err(error)) => break Some(status(error)),
                    _ => continue,
                },
            };
            match request {
                Ok(Some(LeaseKeepAliveRequest { id })) => {
                    let mut pending = this.pending.lock();
                    let new = !pending.contains_key(&id);
                    *pending.entry(id).or_default() += 1;
                    if new {
                        let this = this.clone();
                        leases.spawn(async move { this.keep(id).await });
                    }
                }
                Ok(None) => {
                    // Renewals that are pending still get their responses.
                    break loop {
                        tokio::select! {
                            () = this.all_responded() => break None,
                            () = this.out.closed() => break None,
                            Some(ended) = leases.join_next() => {
                                if let Ok(Err(error)) = ended {
                                    break Some(status(error));
                                }
                            }
                        }
                    };
                }
                Err(error) => break Some(error),
            }
        };
        leases.abort_all();
        if let Some(end) = end {
            let _gone = this.out.send(Err(end)).await;
        }
    }

    /// Responds to the renewals of one lease until the client stops renewing it or it expires.
    async fn keep(&self, id: i64) -> Result<(), client::error::Error> {
        let mut responses = self.proxy.responses(&self.caller, id);
        let mut idle: Option<Instant> = None;
        loop {
            let silence = async {
                match idle {
                    Some(until) => tokio::time::sleep_until(until).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                response = responses.recv() => match response {
                    Ok(response) => {
                        if self.reply(id, &response).await {
                            let ttl = u64::try_from(response.ttl).unwrap_or(0);
                            idle = Some(Instant::now() + Duration::from_secs(ttl));
                        }
                    }
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return self.ended(id).await,
                },
                () = silence => {
                    let mut pending = self.pending.lock();
                    match pending.get(&id) {
                        Some(count) if *count > 0 => idle = None,
                        _ => {
                            pending.remove(&id);
                            return Ok(());
                        }
                    }
                }
            }
        }
    }

    /// Waits until no renewal is pending.
    async fn all_responded(&self) {
        loop {
            let responded = self.responded.notified();
            if self.pending.lock().values().all(|count| *count == 0) {
                return;
            }
            responded.await;
        }
    }

    /// Responds to each pending renewal of a lease. Returns whether there was any.
    async fn reply(&self, id: i64, response: &LeaseKeepAliveResponse) -> bool {
        let mut any = false;
        loop {
            let slot = self.out.reserve().await;
            let mut pending = self.pending.lock();
            match (slot, pending.get_mut(&id)) {
                (Ok(slot), Some(count)) if *count > 0 => {
                    *count -= 1;
                    slot.send(Ok(*response));
                    any = true;
                }
                _ => {
                    self.responded.notify_one();
                    return any;
                }
            }
        }
    }

    /// Responds with the remaining TTL of a lease that is no longer kept alive.
    async fn ended(&self, id: i64) -> Result<(), client::error::Error> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let client = self.caller.client(&self.proxy.upstream.client);
        let left = client.lease_time_to_live(request).await?;
        let response = LeaseKeepAliveResponse { header: left.header, id, ttl: left.ttl };
        loop {
            self.reply(id, &response).await;
            let mut pending = self.pending.lock();
            if pending.get(&id).is_none_or(|count| *count == 0) || self.out.is_closed() {
                pending.remove(&id);
                return Ok(());
            }
        }
    }
}

#[tonic::async_trait]
impl Lease for LeaseProxy {
    type LeaseKeepAliveStream =
        Pin<Box<dyn Stream<Item = Result<LeaseKeepAliveResponse, Status>> + Send>>;

    async fn lease_grant(&self, request: Request<LeaseGrantRequest>) -> Reply<LeaseGrantResponse> {
        let client = Caller::of(request.metadata()).client(&self.upstream.client);
        client.lease_grant(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Reply<LeaseRevokeResponse> {
        let client = Caller::of(request.metadata()).client(&self.upstream.client);
        client.lease_revoke(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Reply<Self::LeaseKeepAliveStream> {
        let caller = Caller::of(request.metadata());
        if caller.requires_leader && !self.leader.is_known().await {
            return Err(status(known(Etcd::NoLeader)));
        }
        let (out, responses) = mpsc::channel(QUEUE);
        let stream = Renewals {
            proxy: self.clone(),
            caller,
            pending: Pending::default(),
            responded: Notify::new(),
            out,
        };
        tokio::spawn(stream.run(request.into_inner()));
        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Reply<LeaseTimeToLiveResponse> {
        let client = Caller::of(request.metadata()).client(&self.upstream.client);
        let mut left = client.lease_time_to_live(request.into_inner()).await.map_err(status)?;
        left.keys = left.keys.iter().filter_map(|key| self.upstream.namespace.strip(key)).collect();
        Ok(Response::new(left))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Reply<LeaseLeasesResponse> {
        let client = Caller::of(request.metadata()).client(&self.upstream.client);
        client.lease_leases(request.into_inner()).await.map(Response::new).map_err(status)
    }
}
