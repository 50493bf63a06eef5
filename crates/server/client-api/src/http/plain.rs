//! Serves the plain HTTP paths: health checks, `/version` and `/metrics`
//! (`docs/internals/spec/http.md`, section 1).

use std::io::Write as _;

use api::version;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use http_stack::{
    Incoming,
    reply::{go_error, method_not_allowed, reply},
};
use member_runtime::{disk::StoreHandle, handle::Handle, reports::exposition};
use tonic::body::Body;

use super::health;

use crate::listener::Surface;

pub(crate) async fn route(
    member: &Handle,
    surface: Surface,
    request: Request<Incoming>,
) -> Response<Body> {
    let path = request.uri().path();
    if let Some(response) = health::route(member, &request).await {
        return response;
    }

    match path {
        "/metrics" => {
            let kind = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";
            let text = exposition::text(member);
            if accepts_gzip(request.headers()) {
                let mut response = reply(StatusCode::OK, kind, gzipped(&text));
                let gzip = HeaderValue::from_static("gzip");
                response.headers_mut().insert(header::CONTENT_ENCODING, gzip);
                return response;
            }
            reply(StatusCode::OK, kind, text)
        }
        "/version" if surface != Surface::Metrics => {
            if request.method() != Method::GET {
                return method_not_allowed("GET");
            }
            reply(StatusCode::OK, "application/json", version_json(&member.store))
        }
        _ => go_error(StatusCode::NOT_FOUND, "404 page not found"),
    }
}

/// Returns whether a client accepts gzip. `q=0` means that it does not.
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(header::ACCEPT_ENCODING).into_iter();
    let items = values.filter_map(|value| value.to_str().ok()).flat_map(|value| value.split(','));
    items.map(str::trim).any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = weight.trim().strip_prefix("q=").and_then(|q| q.parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight != Some(0.0)
    })
}

fn gzipped(text: &[u8]) -> Vec<u8> {
    // The library's level 1 uses fixed codes, with which text is a third larger.
    let mut encoder = GzEncoder::new(Vec::new(), Compression::new(2));
    encoder.write_all(text).expect("writing to a vector cannot fail");
    encoder.finish().expect("writing to a vector cannot fail")
}

/// Returns the versions of the server, the cluster and the storage schema.
pub(crate) fn version_json(handle: &StoreHandle) -> String {
    versions(handle, version::SERVER, "")
}

/// Returns the versions for peers. A reversible member reports the etcd release that it can be
/// rolled back to.
pub fn peer_version_json(handle: &StoreHandle) -> String {
    let release = handle.reversible.release(&handle.status.shared.membership());
    match release {
        Some(release) => versions(handle, &release.to_string(), r#","oxetcdReversible":true"#),
        None => version_json(handle),
    }
}

fn versions(handle: &StoreHandle, server: &str, more: &str) -> String {
    let cluster =
        handle.status.shared.membership().cluster_version().map(|version| version.to_string());
    let cluster = cluster.as_deref().unwrap_or("not_decided");
    // Peers rely on the server and cluster versions, so those are reported even if this row is
    // corrupt.
    let storage = handle.storage_version().ok().flatten().map(|version| version.to_string());
    let storage = storage.as_deref().unwrap_or("unknown");
    format!(r#"{{"etcdserver":"{server}","etcdcluster":"{cluster}","storage":"{storage}"{more}}}"#)
}
