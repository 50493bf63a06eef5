//! Dispatches gRPC calls by service name, and makes the checks that precede every call.

use std::{
    borrow::Cow,
    future::{Future, ready},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use api::{
    error::Error,
    etcdserverpb::{
        auth_server::AuthServer, cluster_server::ClusterServer, kv_server::KvServer,
        lease_server::LeaseServer, maintenance_server::MaintenanceServer,
        watch_server::WatchServer,
    },
    health::health_server::HealthServer,
    ids::MemberId,
    oxetcdpb::{
        backup_server::BackupServer, operations_server::OperationsServer, usage_server::UsageServer,
    },
    v3electionpb::election_server::ElectionServer,
    v3lockpb::lock_server::LockServer,
};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_stack::{
    cutoff,
    grpc::{ENCODING, deadline, split_path, translate, unknown_service},
};
use tonic::{Status, body::Body, codec::CompressionEncoding};
use tower_service::Service;

use super::{gzip, long, recorded, watch_stream};
use member_runtime::{
    admission::{
        calls::{self, Connection, Need, Record},
        checks::Admission,
    },
    common::Failure,
    handle::Handle,
    status::MemberStatus,
    telemetry::{Observers, metrics::Call},
};

use crate::services::{self, Health};

/// The methods that respond with a stream.
const STREAMS: &[&str] = &[
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Maintenance/Snapshot",
    "/etcdserverpb.KV/RangeStream",
    "/v3electionpb.Election/Observe",
    "/grpc.health.v1.Health/Watch",
];
/// This method is served before the member has joined a quorum, because it reports why it has not. So is
/// the Usage service.
pub(super) const INSPECT: &str = "/oxetcdpb.Operations/Inspect";
/// The methods that are still served when the memory budget is exhausted.
const URGENT: &[&str] = &[
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Maintenance/Alarm",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/oxetcdpb.Usage/Top",
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    INSPECT,
];
/// The memory of tonic's two buffers for each call.
const TONIC_BYTES: usize = 16 << 10;
/// The methods that a learner serves. The KV service further limits ranges to serializable ones.
const OF_LEARNERS: &[&str] = &[
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Maintenance/Snapshot",
    "/etcdserverpb.KV/Range",
    "/oxetcdpb.Backup/Status",
    "/oxetcdpb.Operations/FinalizeMigration",
    "/oxetcdpb.Usage/Top",
    "/oxetcdpb.Usage/Watchers",
    "/oxetcdpb.Usage/Writers",
    "/oxetcdpb.Usage/Quotas",
    INSPECT,
];

/// The future of a service's response.
pub(super) type Serving<'a, A> = Pin<Box<dyn Future<Output = Result<A, Status>> + Send + 'a>>;

/// All gRPC services of one member.
#[derive(Clone)]
pub(crate) struct Grpc {
    kv: KvServer<services::KvService>,
    watch: WatchServer<services::WatchService>,
    watchers: services::WatchService,
    lease: LeaseServer<services::LeaseService>,
    cluster: ClusterServer<services::ClusterService>,
    maintenance: MaintenanceServer<services::MaintenanceService>,
    auth: AuthServer<services::AuthService>,
    lock: LockServer<services::Sessions>,
    election: ElectionServer<services::Sessions>,
    health: HealthServer<Health>,
    backup: BackupServer<services::BackupService>,
    operations: OperationsServer<services::OperationsService>,
    usage: UsageServer<services::UsageService>,
    pub(super) keys: Arc<services::KvService>,
    receive_max: usize,
    status: Arc<MemberStatus>,
    pub(super) admission: Arc<Admission>,
    pub(super) observers: Arc<Observers>,
}

/// Builds a generated server with etcd's message limits.
macro_rules! server {
    ($server:ident, $service:expr, $limit:expr) => {
        $server::new($service)
            .max_decoding_message_size($limit)
            .max_encoding_message_size(i32::MAX as usize)
            .accept_compressed(CompressionEncoding::Gzip)
            .send_compressed(CompressionEncoding::Gzip)
    };
}

impl Grpc {
    /// Creates the services of a member.
    pub(crate) fn new(handle: &Handle) -> Grpc {
        let limit = handle.limits().grpc_bytes_max;
        Grpc {
            kv: server!(KvServer, handle.into(), limit),
            watch: server!(WatchServer, handle.into(), limit),
            watchers: handle.into(),
            lease: server!(LeaseServer, handle.into(), limit),
            cluster: server!(ClusterServer, handle.into(), limit),
            maintenance: server!(MaintenanceServer, handle.into(), limit),
            auth: server!(AuthServer, handle.into(), limit),
            lock: server!(LockServer, handle.into(), limit),
            election: server!(ElectionServer, handle.into(), limit),
            health: server!(HealthServer, Health(handle.status().clone()), limit),
            backup: server!(BackupServer, handle.into(), limit),
            operations: server!(OperationsServer, handle.into(), limit),
            usage: server!(UsageServer, handle.into(), limit),
            keys: Arc::new(handle.into()),
            receive_max: limit,
            status: handle.status().clone(),
            admission: handle.admission().clone(),
            observers: handle.observers().clone(),
        }
    }

    /// Serves one call through tonic.
    pub(crate) async fn call(
        &self,
        mut request: Request<Body>,
        connection: &Arc<Connection>,
    ) -> Response<Body> {
        answer_in_kind(request.headers_mut());
        let path = request.uri().path().to_owned();
        let encoding = request.headers().get(ENCODING).cloned();
        let is_gzip = encoding.as_ref().is_some_and(|encoding| encoding == "gzip");
        let is_stream = STREAMS.contains(&path.as_str());
        let needs_leader = is_stream && asks_for_leader(request.headers());
        // `run` applies the deadline until the response begins, and this timer from then on.
        let expiry = is_stream.then(|| cutoff::expiry(request.headers())).flatten();
        let (metrics, path) = (&self.observers.metrics().grpc, path.as_str());
        let record = Record::new(connection.clone(), method_name(path), is_stream);
        let received = recorded::Received::new(connection, need(path, 0), self.receive_max);
        let request = request.map(|body| received.follow(body));
        let mut work = |request, call: Option<&Call>| -> Serving<'_, _> {
            let mut request = metrics.requests(call, request);
            if is_gzip {
                request = request.map(|body| gzip::decompress(body, self.receive_max));
            }
            Box::pin(async move { Ok(self.dispatch(path, request).await) })
        };
        let (served, call, record) =
            self.run(path, record, TONIC_BYTES, request, Request::headers, &mut work).await;
        let response = match served {
            Ok(mut response) => {
                translate(path, encoding.as_ref(), self.receive_max, &mut response);
                long::unpack(&mut response, is_gzip, connection);
                if needs_leader {
                    response = response.map(|stream| cutoff::until(stream, self.leader_lost()));
                }
                if let Some(expiry) = expiry {
                    response = response.map(|stream| cutoff::until(stream, expiry));
                }
                response
            }
            Err(status) => status.into_http(),
        };
        metrics.responses(call, recorded::respond(record, received, self.slow_request(), response))
    }

    /// Resolves when there has been no leader for three election timeouts (`docs/internals/spec/grpc.md`,
    /// section 3.1).
    fn leader_lost(&self) -> impl Future<Output = Status> + Send + use<> {
        let mut leaderless = self.status.events().watch_leaderless();
        async move {
            // The sender is dropped with the member, which closes its streams anyway.
            if leaderless.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
            Failure::from(Error::NoLeader).into()
        }
    }

    /// Runs a call in etcd's order: it counts the call, starts its span, admits or rejects it, and runs
    /// `work` under the client's deadline. The call first reserves `bytes` for its request, and the
    /// service adds to `record`.
    ///
    /// The checks run synchronously, so the returned future contains only the work and no copy of the
    /// request.
    pub(super) fn run<'a, Q, A: Send + 'a>(
        &self,
        path: &'a str,
        mut record: Record,
        bytes: usize,
        request: Q,
        headers: fn(&Q) -> &HeaderMap,
        work: &mut dyn FnMut(Q, Option<&Call>) -> Serving<'a, A>,
    ) -> impl Future<Output = (Result<A, Status>, Option<Call>, Record)> + Send + use<'a, Q, A>
    {
        let metrics = &self.observers.metrics().grpc;
        let mut call = metrics.start(path);
        let span = call.as_mut().and_then(|call| {
            let span = self.observers.tracer().call(path, headers(&request))?;
            call.begin_span(span, record.connection().ends().local)
        });
        let timeout = deadline(headers(&request));
        let admitted = self.admit(path, headers(&request));
        let admitted =
            admitted.and_then(|version| record.reserve(bytes, need(path, bytes)).map(|()| version));
        let serving: Serving<'a, A> = match admitted {
            Err(refusal) => Box::pin(ready(Err(refusal.into()))),
            Ok(version) => {
                metrics.admitted(call.as_ref(), version);
                let serving = work(request, call.as_ref());
                match timeout {
                    None => serving,
                    Some(limit) => Box::pin(async move {
                        let served = tokio::time::timeout(limit, serving).await;
                        served.unwrap_or_else(|_| Err(Failure::DEADLINE.into()))
                    }),
                }
            }
        };
        let serving =
            calls::within(record, member_runtime::telemetry::trace::within(span, serving));
        async move {
            let (served, record) = serving.await;
            (served, call, record)
        }
    }

    /// Returns the duration above which a unary call is logged.
    pub(super) fn slow_request(&self) -> Duration {
        self.status.limits().slow_request
    }

    /// Returns the size of the largest message that is accepted.
    pub(super) fn receive_max(&self) -> usize {
        self.receive_max
    }

    /// Checks a call before it reaches its service, in etcd's order. Returns the API version that the
    /// client reports.
    fn admit<'a>(&self, path: &str, headers: &'a HeaderMap) -> Result<&'a str, Failure> {
        if self.status.is_learner() && !OF_LEARNERS.contains(&path) {
            return Err(Error::NotSupportedForLearner.into());
        }
        let version = headers.get("client-api-version").map_or(&b""[..], HeaderValue::as_bytes);
        let version = std::str::from_utf8(version).map_err(|_| Error::InvalidClientApiVersion)?;
        if asks_for_leader(headers) && self.status.progress().leader() == MemberId(0) {
            return Err(Error::NoLeader.into());
        }
        self.admission.admit_call(path)?;
        Ok(version)
    }

    async fn dispatch(&self, path: &str, request: Request<Body>) -> Response<Body> {
        let (service, _) = split_path(path);
        let called = match service {
            "etcdserverpb.KV" => self.kv.clone().call(request).await,
            "etcdserverpb.Watch" if watch_stream::serves(&request) => {
                Ok(watch_stream::serve(&self.watchers, request, self.receive_max).await)
            }
            "etcdserverpb.Watch" => self.watch.clone().call(request).await,
            "etcdserverpb.Lease" => self.lease.clone().call(request).await,
            "etcdserverpb.Cluster" => self.cluster.clone().call(request).await,
            "etcdserverpb.Maintenance" => self.maintenance.clone().call(request).await,
            "etcdserverpb.Auth" => self.auth.clone().call(request).await,
            "v3lockpb.Lock" => self.lock.clone().call(request).await,
            "v3electionpb.Election" => self.election.clone().call(request).await,
            "oxetcdpb.Backup" => self.backup.clone().call(request).await,
            "oxetcdpb.Operations" => self.operations.clone().call(request).await,
            "oxetcdpb.Usage" => self.usage.clone().call(request).await,
            "grpc.health.v1.Health" => self.health.clone().call(request).await,
            _ => Ok(unknown_service(path)),
        };
        match called {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }
}

/// Returns the name under which a call to `path` is recorded. [`Record::end`] renames a method that
/// does not exist.
fn method_name(path: &str) -> Cow<'static, str> {
    go_text::protojson::method(path)
        .map_or_else(|| path.to_owned().into(), |method| method.path.into())
}

/// Returns the purpose of the memory that a call of `bytes` takes first. A small write may renew a
/// Kubernetes Lease object, which is known only later, when it reserves the memory of its entry.
fn need(path: &str, bytes: usize) -> Need {
    let is_write = matches!(path, "/etcdserverpb.KV/Put" | "/etcdserverpb.KV/Txn");
    if (is_write && bytes <= TONIC_BYTES) || URGENT.contains(&path) {
        Need::Urgent
    } else if STREAMS.contains(&path) {
        Need::Lasting
    } else {
        Need::Ordinary
    }
}

/// Compresses a response only if the request was compressed, regardless of the encodings that the
/// client accepts. etcd's gRPC library does the same.
fn answer_in_kind(headers: &mut HeaderMap) {
    const ACCEPTED: &str = "grpc-accept-encoding";
    let gzip = HeaderValue::from_static("gzip");
    if headers.get(ENCODING) == Some(&gzip) {
        headers.insert(ACCEPTED, gzip);
    } else {
        headers.remove(ACCEPTED);
    }
}

/// Returns whether the call requires the member to have a leader.
fn asks_for_leader(headers: &HeaderMap) -> bool {
    headers.get("hasleader").is_some_and(|value| value == "true")
}
