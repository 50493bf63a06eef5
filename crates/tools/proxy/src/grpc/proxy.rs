//! Routes the proxy's requests to its services and HTTP endpoints.

use std::{convert::Infallible, sync::Arc, time::Duration};

use api::{
    etcdserverpb::{
        RangeRequest, kv_server::KvServer, lease_server::LeaseServer, watch_server::WatchServer,
    },
    method::Method,
};
use bytes::Bytes;
use client::{client::Client, endpoint::Endpoint};
use http::{HeaderMap, Request, Response, StatusCode, Version, header, request::Parts as Head};
use http_body_util::{Full, StreamBody};
use http_stack::{
    Application, Incoming, LARGE_MESSAGE_BYTES, Settings, UnaryCall, Versions, Work, framing,
    grpc::{self, ENCODING, PREFIX_BYTES, is_call, not_grpc, split_path, unknown_service},
    reply::{go_error, reply},
};
use hyper::body::Frame;
use prost::Message as _;
use tonic::{Code, Status, body::Body, metadata::MetadataMap};
use tower_service::Service as _;

use super::{
    broadcast::Broadcasts,
    cache::Cache,
    caller::Caller,
    forward::{self, Limits},
    http_paths as paths,
    kv::{KvProxy, OnDrop},
    leader::Leader,
    lease::LeaseProxy,
    metrics::Metrics,
    options::Options,
    outcome::{Cutoff, EXPIRED, Outcome, translate},
    register::ProxyList,
    security::{ServerTls, to_metrics},
    upstream::Upstream,
    watch::WatchProxy,
};
use crate::{report::ProxyError, stop::Stop};

/// What a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Surface {
    Client,
    /// `--metrics-addr`, which serves neither gRPC nor profiles.
    Metrics,
}

/// The state that all connections share.
pub(crate) struct Proxy {
    kv: KvServer<KvProxy>,
    ranges: KvProxy,
    watch: WatchServer<WatchProxy>,
    lease: LeaseServer<LeaseProxy>,
    upstream: Arc<Upstream>,
    cache: Arc<Cache>,
    broadcasts: Arc<Broadcasts>,
    metrics: Arc<Metrics>,
    proxy_list: Option<ProxyList>,
    limits: Limits,
    to_metrics: tls::Connector,
    own: Option<client::config::Config>,
    own_client: tokio::sync::OnceCell<Client>,
    pub(crate) connections: Settings,
    pprof: bool,
    log_calls: bool,
}

impl Proxy {
    /// Creates the proxy, and starts the tasks that track the leader and register it.
    pub(crate) fn new(
        upstream: Arc<Upstream>,
        options: &Options,
        server_tls: &ServerTls,
    ) -> Result<Proxy, ProxyError> {
        let cache = Arc::new(Cache::default());
        let metrics = Arc::new(Metrics::new());
        let leader = Leader::new(upstream.clone(), cache.clone());
        let kv =
            KvProxy { upstream: upstream.clone(), cache: cache.clone(), metrics: metrics.clone() };
        let broadcasts = Broadcasts::new(upstream.clone(), metrics.clone());
        let watch = WatchProxy {
            upstream: upstream.clone(),
            broadcasts: broadcasts.clone(),
            leader,
            // A member splits responses at `--max-request-bytes` plus the same overhead.
            fragment_bytes: options.max_send_bytes.saturating_add(512 << 10),
        };
        let lease = LeaseProxy { upstream: upstream.clone() };
        let own = (!options.advertise.is_empty()).then(|| {
            let endpoints = vec![Endpoint::parse(&options.advertise)];
            client::config::Config {
                tls: server_tls.to_self.clone(),
                ..client::config::Config::new(endpoints)
            }
        });
        macro_rules! limited {
            ($server:ident, $service:expr) => {
                $server::new($service)
                    .max_decoding_message_size(forward::REQUEST_MAX)
                    .max_encoding_message_size(i32::MAX as usize)
            };
        }
        Ok(Proxy {
            kv: limited!(KvServer, kv.clone()),
            ranges: kv,
            watch: limited!(WatchServer, watch),
            lease: limited!(LeaseServer, lease),
            proxy_list: ProxyList::begin(&upstream, options),
            limits: Limits {
                send_max: options.max_send_bytes,
                receive_max: options.max_recv_bytes,
            },
            to_metrics: to_metrics(options)?,
            own,
            own_client: tokio::sync::OnceCell::new(),
            connections: Settings {
                versions: Versions::All,
                concurrent_streams_max: options.concurrent_streams_max,
                ping_interval: options.ping_interval,
                ping_timeout: options.ping_timeout,
                ping_min: None,
            },
            pprof: options.pprof,
            log_calls: options.log_calls,
            upstream,
            cache,
            broadcasts,
            metrics,
        })
    }

    async fn route(
        self: &Arc<Self>,
        surface: Surface,
        encrypted: bool,
        stop: &Stop,
        request: Request<Incoming>,
    ) -> Response<Body> {
        if surface == Surface::Client && request.version() == Version::HTTP_2 {
            return match is_call(&request) {
                true => self.call(request.map(Body::new), stop).await,
                false => not_grpc(request.headers().get(header::CONTENT_TYPE)),
            };
        }

        match request.uri().path() {
            "/metrics" => {
                let endpoints = self.upstream.client.endpoints();
                paths::member_metrics(&self.to_metrics, &endpoints, encrypted).await
            }
            "/health" => {
                let problem = paths::cluster_problem(&self.upstream).await;
                paths::health(&request, problem)
            }
            "/proxy/metrics" => {
                let kept = i64::try_from(self.cache.len()).unwrap_or(i64::MAX);
                self.metrics.cache_keys.set(kept);
                self.broadcasts.count();
                let kind = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";
                reply(StatusCode::OK, kind, self.metrics.text())
            }
            "/proxy/health" => {
                let problem = paths::own_problem(self.own_client().await).await;
                paths::health(&request, problem)
            }
            _ if self.pprof && surface == Surface::Client => paths::profile(&request)
                .unwrap_or_else(|| go_error(StatusCode::NOT_FOUND, "404 page not found")),
            _ => go_error(StatusCode::NOT_FOUND, "404 page not found"),
        }
    }

    /// Returns a client that connects to this proxy, or `None` if it advertises no address.
    async fn own_client(&self) -> Option<&Client> {
        let config = self.own.clone()?;
        self.own_client.get_or_try_init(|| Client::new(config)).await.ok()
    }

    async fn call(self: &Arc<Self>, request: Request<Body>, stop: &Stop) -> Response<Body> {
        let path = request.uri().path().to_owned();
        let method = go_text::protojson::method(&path);
        let is_stream = method.is_some_and(|method| method.server_streams);
        let outcome = method.map(|method| {
            let kind = match (method.client_streams, method.server_streams) {
                (false, false) => "unary",
                (true, false) => "client_stream",
                (false, true) => "server_stream",
                (true, true) => "bidi_stream",
            };
            let (service, name) = split_path(method.path);
            self.count([kind, service, name])
        });
        let mut cutoff = cutoff(&path, is_stream, grpc::deadline(request.headers()), stop);
        let encoding = request.headers().get(ENCODING).cloned();
        let called = self.dispatch(&path, is_stream, request);
        let mut response = match &mut cutoff {
            None => called.await,
            Some(cutoff) => tokio::select! {
                // The upstream call expires at about the same time, but may report another status.
                biased;
                status = cutoff => status.into_http(),
                response = called => response,
            },
        };
        translate(&path, encoding.as_ref(), response.headers_mut());
        match outcome {
            Some(outcome) => outcome.follow(response, cutoff.filter(|_| is_stream)),
            None => response,
        }
    }

    /// Counts the start of a call. The result counts and logs its end.
    fn count(self: &Arc<Self>, labels: [&'static str; 3]) -> Outcome {
        self.metrics.started.with_label_values(&labels).inc();
        let proxy = self.clone();
        Outcome::new(move |code: Code| {
            let [kind, service, method] = labels;
            let code = client::error::code_name(code);
            proxy.metrics.handled.with_label_values(&[kind, service, method, code]).inc();
            if proxy.log_calls {
                tracing::info!(
                    "grpc.service" = service,
                    "grpc.method" = method,
                    "grpc.code" = code,
                    "finished call"
                );
            }
        })
    }

    async fn dispatch(&self, path: &str, stream: bool, request: Request<Body>) -> Response<Body> {
        let (service, _) = split_path(path);
        let Ok(response) = match service {
            "etcdserverpb.KV" if path == Method::Txn.path() => {
                match forward::count_operations(request).await {
                    Ok(request) => self.kv.clone().call(request).await,
                    Err(status) => Ok(status.into_http()),
                }
            }
            "etcdserverpb.KV"
                if path == Method::Range.path() && !request.headers().contains_key(ENCODING) =>
            {
                Ok(self.range(request).await.unwrap_or_else(Status::into_http))
            }
            "etcdserverpb.KV" => self.kv.clone().call(request).await,
            "etcdserverpb.Watch" => self.watch.clone().call(request).await,
            "etcdserverpb.Lease" => self.lease.clone().call(request).await,
            "etcdserverpb.Cluster"
                if path == Method::MemberList.path() && self.proxy_list.is_some() =>
            {
                let members = self.proxy_list.as_ref().map(ProxyList::members).unwrap_or_default();
                Ok(one_message(members.encode_to_vec().into()))
            }
            "etcdserverpb.Cluster"
            | "etcdserverpb.Maintenance"
            | "etcdserverpb.Auth"
            | "v3electionpb.Election"
            | "v3lockpb.Lock" => {
                // This also runs if the call is canceled, because it may have been applied.
                let _after = may_revoke_access(path).then(|| OnDrop(|| self.cache.clear()));
                let client = &self.upstream.client;
                let forwarded = forward::forward(client, self.limits, stream, request).await;
                Ok(forwarded.unwrap_or_else(Status::into_http))
            }
            _ => Ok(Status::unimplemented(unknown_service(path)).into_http()),
        };
        response
    }

    /// Serves a range without decoding its response. tonic judges a request that is not exactly one
    /// valid message.
    async fn range(&self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (head, body) = request.into_parts();
        let framed = forward::read_message(body).await?;
        let message = framing::single(&framed, forward::REQUEST_MAX);
        let Some(range) = message.and_then(|message| RangeRequest::decode(message).ok()) else {
            let request = Request::from_parts(head, Body::new(Full::new(framed)));
            let Ok(response) = self.kv.clone().call(request).await;
            return Ok(response);
        };

        let caller = Caller::of(&MetadataMap::from_headers(head.headers));
        Ok(one_message(self.ranges.range_encoded(&caller, range).await?.message))
    }
}

/// The proxy as one connection sees it.
#[derive(Clone)]
pub(crate) struct ProxyConnection {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) surface: Surface,
    /// Whether the connection has TLS.
    pub(crate) encrypted: bool,
    pub(crate) stop: Stop,
}

impl Application for ProxyConnection {
    type Method = Infallible;

    async fn route(&self, request: Request<Incoming>) -> Response<Body> {
        self.proxy.route(self.surface, self.encrypted, &self.stop, request).await
    }

    fn method(&self, _: &Head) -> Option<Infallible> {
        None
    }

    fn streams_requests(&self, path: &str) -> bool {
        go_text::protojson::method(path).is_some_and(|method| method.client_streams)
    }

    fn streams_responses(&self, path: &str) -> bool {
        go_text::protojson::method(path).is_some_and(|method| method.server_streams)
    }

    fn receive_max(&self) -> usize {
        forward::REQUEST_MAX
    }

    fn serve_unary(&self, method: Infallible, _: UnaryCall) -> Work {
        match method {}
    }

    fn stopping(&self) -> impl Future<Output = ()> + Send + 'static {
        self.stop.clone().begun()
    }
}

/// Returns whether a call can take away a client's access to what is cached for it. A grant can
/// replace a wider permission.
fn may_revoke_access(path: &str) -> bool {
    use Method::*;
    let methods = [
        AuthEnable,
        UserDelete,
        UserChangePassword,
        UserRevokeRole,
        RoleDelete,
        RoleGrantPermission,
        RoleRevokePermission,
    ];
    methods.iter().any(|method| method.path() == path)
}

/// Returns what ends a call early: its deadline, and the proxy's stop if it might never end.
fn cutoff(path: &str, is_stream: bool, limit: Option<Duration>, stop: &Stop) -> Option<Cutoff> {
    use Method::{Campaign, HealthWatch, LeaseKeepAlive, Lock, Observe, Watch};
    let method = Method::find(path);
    let is_endless =
        matches!(method, Some(Watch | LeaseKeepAlive | Observe | HealthWatch | Lock | Campaign));
    if limit.is_none() && !is_endless {
        return None;
    }

    let expiry = tokio::time::sleep(limit.unwrap_or(Duration::MAX));
    let stop = stop.clone();
    Some(Box::pin(async move {
        tokio::select! {
            () = expiry => late(method, is_stream),
            () = stop.begun(), if is_endless => Status::unavailable("the gRPC proxy is stopping"),
        }
    }))
}

/// Returns the status of a call at its deadline. Go's client repeats a call that fails with
/// DeadlineExceeded before its own deadline, which a write that was passed on does not allow.
fn late(method: Option<Method>, is_stream: bool) -> Status {
    match is_stream || method.is_some_and(is_repeatable) {
        true => Status::deadline_exceeded(EXPIRED),
        false => Status::unavailable(api::error::Error::Timeout.message()),
    }
}

/// Returns whether a client may repeat a unary call without any further effect.
fn is_repeatable(method: Method) -> bool {
    use Method::*;
    match method {
        Range | LeaseTimeToLive | LeaseLeases | MemberList | Status | BackupStatus | Hash
        | HashKv | Defragment | Authenticate | Lock | Campaign | Leader => true,
        Put | DeleteRange | Txn | Compact | LeaseGrant | LeaseRevoke | MemberAdd | MemberRemove
        | MemberUpdate | MemberPromote | Alarm | MoveLeader | Downgrade | AuthEnable
        | AuthDisable | AuthStatus | UserAdd | UserGet | UserList | UserDelete
        | UserChangePassword | UserGrantRole | UserRevokeRole | RoleAdd | RoleGet | RoleList
        | RoleDelete | RoleGrantPermission | RoleRevokePermission | Unlock | Proclaim | Resign
        | HealthCheck | TakeFullBackup | Inspect | SetAutopilot | FinalizeMigration | Top
        | Watchers | Writers | Quotas | SetQuota => false,
        // These are streams.
        RangeStream | Watch | LeaseKeepAlive | Snapshot | Observe | HealthWatch => false,
    }
}

/// Returns a successful response with one message.
fn one_message(mut message: Bytes) -> Response<Body> {
    // Only the start of a large message is copied.
    let length = u32::try_from(message.len()).expect("gRPC has delivered it, or it is small");
    let start = message.split_to(message.len().min(LARGE_MESSAGE_BYTES - PREFIX_BYTES));
    let start = Bytes::from([&[0][..], &length.to_be_bytes(), &start].concat());

    let mut trailers = HeaderMap::new();
    trailers.insert(Status::GRPC_STATUS, http::HeaderValue::from_static("0"));
    let frames = [Frame::data(start), Frame::data(message), Frame::trailers(trailers)];
    grpc::response(Body::new(StreamBody::new(tokio_stream::iter(frames.map(Ok::<_, Status>)))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_at_its_deadline_gets_a_status_that_no_client_repeats() {
        let writes = ["KV/Put", "KV/DeleteRange", "KV/Txn", "KV/Compact", "Lease/LeaseGrant"];
        for method in writes {
            let status = late(Method::find(&format!("/etcdserverpb.{method}")), false);
            assert_eq!(status.code(), Code::Unavailable, "{method}");
            assert_eq!(status.message(), "etcdserver: request timed out");
        }
        assert_eq!(late(Some(Method::Range), false).code(), Code::DeadlineExceeded);
        assert_eq!(late(Some(Method::Watch), true).code(), Code::DeadlineExceeded);
    }

    #[test]
    fn only_reads_and_idempotent_calls_are_repeatable() {
        let repeatable = Method::ALL.iter().filter(|method| is_repeatable(**method));
        let names: Vec<&str> = repeatable.map(|method| split_path(method.path()).1).collect();
        assert_eq!(
            names.join(" "),
            "Range LeaseTimeToLive LeaseLeases MemberList Status Defragment Hash HashKV \
             Authenticate Lock Campaign Leader Status"
        );
    }
}
