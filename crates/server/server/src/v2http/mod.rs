//! The v2 API on the client port, with `--enable-v2` (`docs/internals/spec/http.md`, section 5): keys,
//! members, machines, statistics, users and roles.

mod auth;
mod form;
mod keys;
mod members;
mod requester;
mod roles;
mod router;
mod stats;
mod users;
mod watch;

use std::sync::{Arc, atomic::AtomicBool};

use http::{HeaderValue, Response, StatusCode};
use http_stack::reply::reply;
use tonic::body::Body;
use v2store::text;

pub(crate) use form::Form;
use member_runtime::{
    auth::Authenticator,
    handle::Handle,
    operations::{members::Members, v2::V2Keys},
    status::MemberStatus,
    telemetry::Observers,
};
use requester::Requester;

/// The ports behind the v2 API.
#[derive(Clone)]
pub(crate) struct Ports {
    status: Arc<MemberStatus>,
    auth: Arc<Authenticator>,
    keys: V2Keys,
    members: Members,
    observers: Arc<Observers>,
}

impl From<&Handle> for Ports {
    fn from(handle: &Handle) -> Ports {
        Ports {
            status: handle.status.clone(),
            auth: handle.auth.clone(),
            keys: V2Keys::from(handle),
            members: Members::from(handle),
            observers: handle.observers().clone(),
        }
    }
}

const KEYS: &str = "/v2/keys";

/// Serves the v2 API.
#[derive(Clone)]
pub(crate) struct V2 {
    ports: Arc<Ports>,
    /// `--client-cert-auth`: a certificate's common name identifies a user.
    cert_auth: bool,
    /// Whether the directories of users and roles are known to exist.
    ensured: Arc<AtomicBool>,
}

impl V2 {
    pub(crate) fn new(ports: Ports, cert_auth: bool) -> V2 {
        V2 { ports: Arc::new(ports), cert_auth, ensured: Arc::default() }
    }
}

fn json(status: StatusCode, body: String) -> Response<Body> {
    reply(status, "application/json", body)
}

/// Returns an error response that does not come from the v2 store.
fn message(status: StatusCode, text: &str) -> Response<Body> {
    let mut body = String::from("{\"message\":");
    text::push_string(&mut body, text);
    body.push('}');
    json(status, body)
}

/// Returns etcd's response for an error whose details are hidden from clients.
fn internal_error() -> Response<Body> {
    message(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error")
}

fn header(number: u64) -> HeaderValue {
    HeaderValue::from(number)
}

fn cluster_id(ports: &Ports) -> HeaderValue {
    HeaderValue::from_str(&ports.status.cluster.to_string()).expect("digits are a header")
}

fn with_cluster_id(ports: &Ports, mut response: Response<Body>) -> Response<Body> {
    response.headers_mut().insert("x-etcd-cluster-id", cluster_id(ports));
    response
}

/// Adds the headers with the v2 index, the Raft index and the Raft term.
fn add_indexes(ports: &Ports, response: &mut Response<Body>, index: u64) {
    let headers = response.headers_mut();
    headers.insert("x-etcd-index", header(index));
    headers.insert("x-raft-index", header(ports.status.progress.committed().0));
    headers.insert("x-raft-term", header(ports.status.progress.term().0));
}
