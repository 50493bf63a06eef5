//! The client listener. It serves HTTP/1 and HTTP/2 on one port, and distinguishes gRPC from plain
//! HTTP by the content type (`docs/internals/spec/http.md`, section 1).

pub mod access;
pub mod body;
mod clean;
pub mod connection;
mod debug;
mod gateway;
pub mod grpc;
mod health;
pub mod plain;
mod router;

use http::{HeaderValue, Response};
use member_runtime::{handle::Handle, peers::client::CLUSTER_ID};
use tonic::body::Body;

pub fn with_cluster(handle: &Handle, mut response: Response<Body>) -> Response<Body> {
    let id = HeaderValue::from_str(&handle.cluster().to_string()).expect("hex digits are a value");
    response.headers_mut().insert(CLUSTER_ID, id);
    response
}
