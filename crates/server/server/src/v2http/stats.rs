//! Serves `/v2/stats`: the statistics of this member, its followers and its v2 store.

use http::{Method, Request, Response, StatusCode};
use http_stack::{Incoming, reply::method_not_allowed};
use tonic::body::Body;

use super::{V2, json, message};

pub(super) fn own(v2: &V2, request: &Request<Incoming>) -> Response<Body> {
    if *request.method() != Method::GET {
        return method_not_allowed("GET");
    }
    json(
        StatusCode::OK,
        v2.ports.observers.v2_stats.own(v2.ports.status.member, v2.ports.status.progress.leader()),
    )
}

pub(super) fn leader(v2: &V2, request: &Request<Incoming>) -> Response<Body> {
    if *request.method() != Method::GET {
        return method_not_allowed("GET");
    }
    if v2.ports.status.progress.leader() != v2.ports.status.member {
        return message(StatusCode::FORBIDDEN, "not current leader");
    }
    let membership = v2.ports.status.shared.membership();
    json(StatusCode::OK, v2.ports.observers.v2_stats.followers(v2.ports.status.member, &membership))
}

pub(super) fn store(v2: &V2, request: &Request<Incoming>) -> Response<Body> {
    if *request.method() != Method::GET {
        return method_not_allowed("GET");
    }
    json(StatusCode::OK, v2.ports.status.shared.v2().stats().to_json())
}
