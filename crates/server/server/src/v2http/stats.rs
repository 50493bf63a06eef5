//! `/v2/stats`: what this member did, how its followers are, what was asked of its store.

use http::{Method, Request, Response, StatusCode};
use http_stack::{Incoming, reply::method_not_allowed};
use tonic::body::Body;

use super::{V2, json, message};

/// Statistics of this member.
pub(super) fn own(v2: &V2, request: &Request<Incoming>) -> Response<Body> {
    if *request.method() != Method::GET {
        return method_not_allowed("GET");
    }
    json(
        StatusCode::OK,
        v2.ports
            .observers
            .v2_stats()
            .own(v2.ports.status.member(), v2.ports.status.progress().leader()),
    )
}

/// How the followers of this leader are.
pub(super) fn leader(v2: &V2, request: &Request<Incoming>) -> Response<Body> {
    if *request.method() != Method::GET {
        return method_not_allowed("GET");
    }
    if v2.ports.status.progress().leader() != v2.ports.status.member() {
        return message(StatusCode::FORBIDDEN, "not current leader");
    }
    let membership = v2.ports.status.shared().membership();
    json(
        StatusCode::OK,
        v2.ports.observers.v2_stats().followers(v2.ports.status.member(), &membership),
    )
}

/// Counts of the store's operations.
pub(super) fn store(v2: &V2, request: &Request<Incoming>) -> Response<Body> {
    if *request.method() != Method::GET {
        return method_not_allowed("GET");
    }
    json(StatusCode::OK, v2.ports.status.shared().v2().stats().to_json())
}
