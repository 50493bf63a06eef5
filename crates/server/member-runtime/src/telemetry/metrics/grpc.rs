//! Counts gRPC calls, messages and bytes by method (`grpc_server_*`). The counters of every method
//! are created at startup, so a call needs only one lookup.

use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    sync::Arc,
    time::Instant,
};

use api::error::CODE_NAMES;
use parking_lot::RwLock;
use prometheus::{Histogram, IntCounter, IntCounterVec, Registry};
use tonic::Status;

use crate::{common::series::series, telemetry::trace::Span};

const CANCELED: usize = 1;
/// The methods of the health service, and their streaming types.
const HEALTH: [(&str, &str); 2] = [("Check", "unary"), ("Watch", "server_stream")];
/// The most client versions that get their own series. Further ones count as unknown, because a
/// client could send a new version with every call.
const VERSIONS_MAX: usize = 64;

series! {
    Grpc(r) {
        started: IntCounterVec "grpc_server_started_total"
            ["grpc_type", "grpc_service", "grpc_method"]
            "RPCs started.";
        received: IntCounterVec "grpc_server_msg_received_total"
            ["grpc_type", "grpc_service", "grpc_method"]
            "gRPC messages received from clients.";
        sent: IntCounterVec "grpc_server_msg_sent_total"
            ["grpc_type", "grpc_service", "grpc_method"]
            "gRPC messages sent to clients.";
        handled: IntCounterVec "grpc_server_handled_total"
            ["grpc_type", "grpc_service", "grpc_method", "grpc_code"]
            "RPCs completed, by status code.";
        requests: IntCounterVec "etcd_server_client_requests_total" ["type", "client_api_version"]
            "Client requests, by type and by the API version that the client reports.";
        received_bytes: IntCounter "etcd_network_client_grpc_received_bytes_total"
            "Bytes received from gRPC clients.";
        sent_bytes: IntCounter "etcd_network_client_grpc_sent_bytes_total"
            "Bytes sent to gRPC clients.";
    }

    /// Registered only with `--metrics=extensive`.
    GrpcExtensive(r) {
        seconds: HistogramVec "grpc_server_handling_seconds"
            ["grpc_type", "grpc_service", "grpc_method"]
            "Latency of RPCs. Requires --metrics=extensive.";
    }
}

struct Method {
    is_stream: bool,
    started: IntCounter,
    received: Traffic,
    sent: Traffic,
    handled: [IntCounter; CODE_NAMES.len()],
    seconds: Option<Histogram>,
}

pub struct GrpcMetrics {
    methods: HashMap<String, Arc<Method>>,
    requests: IntCounterVec,
    /// The counters of unary and streaming calls, by the version that the client reports.
    versions: RwLock<BTreeMap<String, [IntCounter; 2]>>,
}

impl GrpcMetrics {
    pub(super) fn new(r: &Registry, extensive: bool) -> GrpcMetrics {
        let Grpc { started, received, sent, handled, requests, received_bytes, sent_bytes } =
            Grpc::new(r);
        let seconds = extensive.then(|| GrpcExtensive::new(r).seconds);

        let mut methods = HashMap::new();
        for (path, kind) in all() {
            let (service, method) = path[1..].split_once('/').expect("a method is in a service");
            let values = [kind, service, method];
            let of_code = |code| handled.with_label_values(&[kind, service, method, code]);
            let counters = Method {
                is_stream: kind != "unary",
                started: started.with_label_values(&values),
                received: Traffic {
                    messages: received.with_label_values(&values),
                    bytes: received_bytes.clone(),
                },
                sent: Traffic {
                    messages: sent.with_label_values(&values),
                    bytes: sent_bytes.clone(),
                },
                handled: CODE_NAMES.map(of_code),
                seconds: seconds.as_ref().map(|seconds| seconds.with_label_values(&values)),
            };
            methods.insert(path, Arc::new(counters));
        }

        GrpcMetrics { methods, requests, versions: RwLock::default() }
    }

    /// Starts counting a call. Returns `None` for an unknown method.
    pub fn start(&self, path: &str) -> Option<Call> {
        let method = self.methods.get(path)?.clone();
        method.started.inc();
        Some(Call { method, began: Instant::now(), code: CANCELED, span: None, message: None })
    }

    /// Counts a call by its client's version, whether or not it is then served.
    pub fn count_request(&self, call: Option<&Call>, version: &str) {
        let Some(call) = call else { return };
        let kind = usize::from(call.method.is_stream);
        if let Some(counters) = self.versions.read().get(version) {
            counters[kind].inc();
            return;
        }
        let mut versions = self.versions.write();
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b".+-".contains(&byte);
        let is_valid = versions.len() < VERSIONS_MAX
            && !version.is_empty()
            && version.len() <= 32
            && version.bytes().all(plain);
        let version = if is_valid { version } else { "unknown" };
        let counters = versions.entry(version.to_owned()).or_insert_with(|| {
            ["unary", "stream"].map(|kind| self.requests.with_label_values(&[kind, version]))
        });
        counters[kind].inc();
    }
}

/// Returns the path and the streaming type of every method.
fn all() -> Vec<(String, &'static str)> {
    let mut all: Vec<(String, &'static str)> = go_text::protojson::METHODS
        .iter()
        .map(|method| {
            let kind = match (method.client_streams, method.server_streams) {
                (false, false) => "unary",
                (true, false) => "client_stream",
                (false, true) => "server_stream",
                (true, true) => "bidi_stream",
            };
            (method.path.to_owned(), kind)
        })
        .collect();
    let health = |(method, kind)| (format!("/grpc.health.v1.Health/{method}"), kind);
    all.extend(HEALTH.map(health));
    all
}

/// Counts the messages of one method in one direction.
#[derive(Clone)]
pub struct Traffic {
    messages: IntCounter,
    bytes: IntCounter,
}

impl Traffic {
    /// Counts complete `messages`, and `bytes` that do not include gRPC's prefixes.
    pub fn add(&self, messages: u64, bytes: usize) {
        self.messages.inc_by(messages);
        self.bytes.inc_by(bytes as u64);
    }
}

/// A call in progress. If it is dropped without [`Call::end`], it counts as cancelled by its
/// client.
pub struct Call {
    method: Arc<Method>,
    began: Instant,
    code: usize,
    /// The span of a traced call, and its status message.
    span: Option<Span>,
    message: Option<String>,
}

impl Call {
    /// Attaches `span`, which ends with the call, and returns it for use as the current span.
    pub fn begin_span(&mut self, span: Span, at: Option<SocketAddr>) -> Option<Span> {
        if let Some(address) = at {
            span.received_at(address);
        }
        self.span = Some(span.clone());
        Some(span)
    }

    pub fn received(&self) -> &Traffic {
        &self.method.received
    }

    pub fn sent(&self) -> &Traffic {
        &self.method.sent
    }

    /// Ends the call, which has succeeded if there is no `status`.
    pub fn end(mut self, status: Option<&Status>) {
        self.code = status.map_or(0, |status| status.code() as usize);
        self.message = self.span.is_some().then(|| status.map_or("", Status::message).to_owned());
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if let Some(span) = self.span.take() {
            span.ended(self.code, self.message.as_deref());
        }
        self.method.handled[self.code].inc();
        if let Some(seconds) = &self.method.seconds {
            seconds.observe(self.began.elapsed().as_secs_f64());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_counted_from_start_to_end() {
        let registry = Registry::new();
        let metrics = GrpcMetrics::new(&registry, true);
        let method = &metrics.methods["/etcdserverpb.KV/Range"];
        let call = metrics.start("/etcdserverpb.KV/Range");
        metrics.count_request(call.as_ref(), "3.5.0");
        metrics.count_request(call.as_ref(), "\u{1}");
        call.unwrap().end(Some(&Status::invalid_argument("")));
        drop(metrics.start("/etcdserverpb.KV/Range"));
        assert_eq!(method.started.get(), 2);
        assert_eq!((method.handled[3].get(), method.handled[CANCELED].get()), (1, 1));
        assert_eq!(method.seconds.as_ref().unwrap().get_sample_count(), 2);
        for version in ["3.5.0", "unknown"] {
            assert_eq!(metrics.requests.with_label_values(&["unary", version]).get(), 1);
        }
        assert!(metrics.start("/etcdserverpb.KV/None").is_none());
    }
}
