//! The proxy's HTTP/1 endpoints: the metrics and the health of the cluster and of the proxy itself.

use std::{os::unix::ffi::OsStrExt as _, time::Duration};

use api::{error::Error as Etcd, etcdserverpb::WatchCreateRequest};
use bytes::Bytes;
use client::{
    client::Client,
    endpoint::{Address, Endpoint, Security},
    kv::get,
};
use go_text::url::split_host_port;
use http::{Method, Request, Response, StatusCode, header};
use http_stack::reply::{go_error, method_not_allowed, reply};
use rand::seq::IndexedRandom as _;
use tonic::body::Body;

use super::{caller::Caller, upstream::Upstream};

const TEXT: &str = "text/plain; charset=utf-8";
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(30);
const SCRAPE_BYTES_MAX: usize = 64 << 20;
/// The profiles that Go's pprof index lists.
const PROFILES: [&str; 9] =
    ["allocs", "block", "goroutine", "heap", "mutex", "profile", "symbol", "threadcreate", "trace"];

/// Responds to a health check, which has succeeded unless there is a `problem`.
pub(crate) fn health<B>(request: &Request<B>, problem: Option<String>) -> Response<Body> {
    if request.method() != Method::GET {
        return method_not_allowed("GET");
    }
    let Some(reason) = problem else {
        return reply(StatusCode::OK, TEXT, r#"{"health":"true","reason":""}"#);
    };
    tracing::warn!(%reason, "serving /health false");
    let reason = serde_json::Value::from(reason);
    let body = format!(r#"{{"health":"false","reason":{reason}}}"#);
    go_error(StatusCode::SERVICE_UNAVAILABLE, &body)
}

/// Reads from the cluster, and returns the reason if that fails.
pub(crate) async fn cluster_problem(upstream: &Upstream) -> Option<String> {
    let caller = Caller::default();
    let read = tokio::time::timeout(READ_TIMEOUT, upstream.range(&caller, get("a")));
    match read.await {
        Ok(result) => read_failure(result.map(drop)),
        Err(_) => Some("GET ERROR:context deadline exceeded".to_owned()),
    }
}

/// The proxy has no user, so a refusal is the response of a healthy cluster with authentication.
fn read_failure(result: Result<(), client::error::Error>) -> Option<String> {
    match result {
        Err(error) if !error.is(Etcd::PermissionDenied) && !error.is(Etcd::UserEmpty) => {
            Some(format!("GET ERROR:{error}"))
        }
        _ => None,
    }
}

/// Reads and watches through the proxy's own address, and returns the reason if that fails.
pub(crate) async fn own_problem(own: Option<&Client>) -> Option<String> {
    let Some(own) = own else { return Some("no connection to proxy".to_owned()) };
    let read = own.with_timeout(READ_TIMEOUT).range(get("a")).await.map(drop);
    if let Some(problem) = read_failure(read) {
        return Some(problem);
    }
    let request = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
    match tokio::time::timeout(WATCH_TIMEOUT, own.watch(request)).await {
        Ok(_) => None,
        Err(_) => Some("WATCH TIMEOUT".to_owned()),
    }
}

/// Responds with the metrics of a random member.
pub(crate) async fn member_metrics(
    connector: &tls::Connector,
    endpoints: &[Endpoint],
    encrypted: bool,
) -> Response<Body> {
    let endpoint = endpoints.choose(&mut rand::rng());
    let scraped = async { scrape(connector, endpoint?, encrypted).await };
    match tokio::time::timeout(SCRAPE_TIMEOUT, scraped).await {
        Ok(Some(text)) => reply(StatusCode::OK, "text/plain; version=0.0.4", text),
        _ => go_error(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error"),
    }
}

async fn scrape(connector: &tls::Connector, endpoint: &Endpoint, encrypted: bool) -> Option<Bytes> {
    let Address::Tcp(address) = &endpoint.address else { return None };
    let (host, port) = split_host_port(address)?;
    let scheme = match endpoint.security {
        Security::Required => tls::Scheme::Tls,
        Security::Optional if encrypted => tls::Scheme::Tls,
        Security::Optional | Security::Plain => tls::Scheme::Plain,
    };
    let stream = connector.connect(scheme, host, port.parse().ok()?).await.ok()?;
    let mut connection = http_stack::base::Connection::over(Box::new(stream)).await.ok()?;
    let request = Request::get("/metrics").header(header::HOST, &endpoint.authority);
    let response = connection.send(request.body(http_stack::base::empty()).ok()?).await.ok()?;
    connection.collect(response.into_body(), SCRAPE_BYTES_MAX).await.ok()
}

/// Serves `/debug/pprof/`. Only `cmdline` is supported, because the profiles are specific to Go's
/// runtime.
pub(crate) fn profile<B>(request: &Request<B>) -> Option<Response<Body>> {
    let name = request.uri().path().strip_prefix("/debug/pprof/")?;
    if name == "cmdline" {
        let line: Vec<Vec<u8>> =
            std::env::args_os().map(|arg| arg.as_os_str().as_bytes().to_vec()).collect();
        return Some(reply(StatusCode::OK, TEXT, line.join(&0)));
    }
    Some(match name.is_empty() || PROFILES.contains(&name) {
        true => go_error(
            StatusCode::NOT_IMPLEMENTED,
            "the oxetcd proxy does not provide Go runtime profiles; profile the process with perf(1) instead",
        ),
        false => go_error(StatusCode::NOT_FOUND, "Unknown profile"),
    })
}
