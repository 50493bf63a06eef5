//! Serves the peer requests other than Raft's (`docs/internals/spec/http.md`, section 4): members,
//! promotions, hashes, leases and versions.
//!
//! Texts and statuses match etcd's, because members that run other releases parse them.

use std::time::Duration;

use api::{
    error::Error,
    etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse},
    ids::{LeaseId, MemberId},
    leasepb::{LeaseInternalRequest, LeaseInternalResponse},
};
use bytes::Bytes;
use http::{
    Extensions, HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header,
};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use http_stack::reply::{go_error, method_not_allowed, reply};
use hyper::body::Incoming;
use prost::Message;
use tonic::{body::Body, metadata::MetadataMap};

use member_runtime::{
    auth::Caller,
    common::Failure,
    handle::Handle,
    operations::{
        leases::{self, LeaseFailure},
        members,
    },
    peers::client::{
        CLUSTER_ID,
        hash_kv::{HashHeader, HashRequest, HashResponse},
        lease::{ManyRenewals, ManyRenewed, RENEWALS},
        promote::{IN_SYNC, NOT_LEARNER},
    },
};

use crate::{http::plain::peer_version_json, periodic::corruption};

const JSON: &str = "application/json";
const PROTOBUF: &str = "application/protobuf";
const PROMOTE: &str = "/members/promote/";
/// The limit on request bodies, which contain only IDs and flags.
const REQUEST_MAX: usize = 64 * 1024;

/// Responds to a request that is not one of Raft's.
pub(crate) async fn route(handle: &Handle, request: Request<Incoming>) -> Response<Body> {
    let path = request.uri().path();
    match path {
        "/members" => get(&request).unwrap_or_else(|| list_members(handle)),
        "/members/hashkv" => match get(&request) {
            Some(refusal) => refusal,
            None => hash_kv(handle, request).await,
        },
        "/leases" | "/leases/internal" | RENEWALS => lease(handle, request).await,
        "/downgrade/enabled" => match get(&request) {
            Some(refusal) => refusal,
            None => downgrade_enabled(handle).await,
        },
        "/version" => get(&request)
            .unwrap_or_else(|| reply(StatusCode::OK, JSON, peer_version_json(&handle.store))),
        _ if path.starts_with(IN_SYNC) => match get(&request) {
            Some(refusal) => refusal,
            None => in_sync(handle, &path[IN_SYNC.len()..]).await,
        },
        _ => match path.strip_prefix(PROMOTE) {
            Some(_) if request.method() != Method::POST => method_not_allowed("POST"),
            Some(id) => promote(handle, id, request.headers()).await,
            None => go_error(StatusCode::NOT_FOUND, "404 page not found"),
        },
    }
}

/// Returns an error response unless the method is GET.
fn get(request: &Request<Incoming>) -> Option<Response<Body>> {
    (request.method() != Method::GET).then(|| method_not_allowed("GET"))
}

/// Adds the cluster ID header.
fn with_cluster(handle: &Handle, mut response: Response<Body>) -> Response<Body> {
    let id = HeaderValue::from_str(&handle.cluster().to_string()).expect("hex digits are a value");
    response.headers_mut().insert(CLUSTER_ID, id);
    response
}

fn list_members(handle: &Handle) -> Response<Body> {
    let json = members_json(handle.shared().membership().members());
    with_cluster(handle, reply(StatusCode::OK, JSON, json))
}

/// Encodes members as Go's JSON encoder does, with a trailing newline.
fn members_json<'a>(members: impl IntoIterator<Item = &'a membership::Member>) -> Vec<u8> {
    let mut json = membership::members_to_json(members);
    json.push(b'\n');
    json
}

async fn promote(handle: &Handle, id: &str, headers: &HeaderMap) -> Response<Body> {
    let Ok(id) = id.parse().map(MemberId) else {
        let text = format!("member {id} not found in cluster");
        return with_cluster(handle, go_error(StatusCode::NOT_FOUND, &text));
    };
    let token = headers.get(header::AUTHORIZATION);
    let promoted = async {
        handle.auth.require_admin(&caller(token)).await?;
        members::promote(&handle.into(), id, token).await
    };
    let response = match promoted.await {
        Ok(members) => reply(StatusCode::OK, JSON, members_json(&members)),
        Err(failure) => {
            let error = failure.message();
            tracing::warn!("member-id" = %id, %error, "failed to promote a member");
            refuse_promotion(&failure)
        }
    };
    with_cluster(handle, response)
}

/// Reports whether a learner has caught up with this leader.
async fn in_sync(handle: &Handle, id: &str) -> Response<Body> {
    let id = MemberId(id.parse().unwrap_or(0));
    let response = match members::check_in_sync(&handle.into(), id).await {
        Ok(()) => reply(StatusCode::NO_CONTENT, JSON, ""),
        Err(failure) => refuse_promotion(&failure),
    };
    with_cluster(handle, response)
}

/// Returns the original caller of a forwarded request.
fn caller(token: Option<&HeaderValue>) -> Caller {
    let headers = token.map(|token| (HeaderName::from_static("token"), token.clone()));
    Caller::new(&MetadataMap::from_headers(headers.into_iter().collect()), &Extensions::new())
}

/// Refuses a forwarded promotion. The forwarding member retries errors that it does not recognize.
fn refuse_promotion(failure: &Failure) -> Response<Body> {
    if failure.is(Error::MemberNotFound) {
        go_error(StatusCode::NOT_FOUND, "membership: ID not found")
    } else if failure.is(Error::MemberNotLearner) {
        go_error(StatusCode::PRECONDITION_FAILED, NOT_LEARNER)
    } else if failure.is(Error::LearnerNotReady) || failure.is(Error::NotEnoughStartedMembers) {
        go_error(StatusCode::PRECONDITION_FAILED, failure.message())
    } else {
        let json = r#"{"message":"Internal Server Error"}"#;
        reply(StatusCode::INTERNAL_SERVER_ERROR, JSON, json)
    }
}

async fn hash_kv(handle: &Handle, request: Request<Incoming>) -> Response<Body> {
    let cluster = request.headers().get(CLUSTER_ID).map_or(&b""[..], HeaderValue::as_bytes);
    if !cluster.is_empty() && cluster != handle.cluster().to_string().as_bytes() {
        return go_error(StatusCode::PRECONDITION_FAILED, "cluster ID mismatch");
    }
    let Ok(body) = read(request).await else {
        return go_error(StatusCode::BAD_REQUEST, "error reading body");
    };
    let Ok(request) = serde_json::from_slice::<HashRequest>(&body) else {
        return go_error(StatusCode::BAD_REQUEST, "error unmarshalling request");
    };
    match corruption::hash(&handle.status, request.revision).await {
        Ok(hash) => {
            let response = HashResponse {
                header: HashHeader { revision: handle.shared().store.revision() },
                hash: hash.hash,
                compact_revision: hash.compact_revision,
                hash_revision: hash.revision,
            };
            let json = serde_json::to_vec(&response).expect("numbers always serialize");
            with_cluster(handle, reply(StatusCode::OK, JSON, json))
        }
        Err(error) => {
            let revision = request.revision;
            tracing::warn!("requested-revision" = revision, %error, "failed to get hashKV");
            let text = match error {
                mvcc::ReadError::Compacted => "mvcc: required revision has been compacted",
                mvcc::ReadError::Future => "mvcc: required revision is a future revision",
                mvcc::ReadError::Storage(error) if error.is_corruption() => {
                    api::error::Error::Corrupt.message()
                }
                // Any other backend error is fatal.
                mvcc::ReadError::Storage(error) => {
                    member_runtime::common::fatal("failed to read the backend", &error)
                }
            };
            go_error(StatusCode::BAD_REQUEST, text)
        }
    }
}

/// Serves the lease paths, which succeed only on the primary lessor.
async fn lease(handle: &Handle, request: Request<Incoming>) -> Response<Body> {
    if request.method() != Method::POST {
        return go_error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    }
    let path = request.uri().path().to_owned();
    let body = match read(request).await {
        Ok(body) => body,
        Err(ReadError::TooLarge) => {
            return go_error(StatusCode::PAYLOAD_TOO_LARGE, "request body too large");
        }
        Err(ReadError::Broken) => return go_error(StatusCode::BAD_REQUEST, "error reading body"),
    };
    let unreadable = || go_error(StatusCode::BAD_REQUEST, "error unmarshalling request");
    match &path[..] {
        "/leases" => match LeaseKeepAliveRequest::decode(body) {
            Ok(request) => renew(handle, request).await,
            Err(_) => unreadable(),
        },
        RENEWALS => match ManyRenewals::decode(body) {
            Ok(request) => renew_all(handle, request).await,
            Err(_) => unreadable(),
        },
        _ => match LeaseInternalRequest::decode(body) {
            Ok(request) => time_to_live(handle, request).await,
            Err(_) => unreadable(),
        },
    }
}

/// Waits until the committed entries are applied, or returns the response for a timeout.
async fn caught_up(handle: &Handle) -> Result<(), Response<Body>> {
    let text = "waiting for node to catch up its applied index has timed out";
    handle.status.catch_up().await.map_err(|_| go_error(StatusCode::REQUEST_TIMEOUT, text))
}

async fn renew(handle: &Handle, request: LeaseKeepAliveRequest) -> Response<Body> {
    if let Err(refusal) = caught_up(handle).await {
        return refusal;
    }
    match leases::renew_one_here(&handle.into(), LeaseId(request.id)).await {
        Ok(ttl) => {
            let response = LeaseKeepAliveResponse { header: None, id: request.id, ttl };
            reply(StatusCode::OK, PROTOBUF, response.encode_to_vec())
        }
        Err(error) => not_renewed(error),
    }
}

async fn renew_all(handle: &Handle, request: ManyRenewals) -> Response<Body> {
    if let Err(refusal) = caught_up(handle).await {
        return refusal;
    }
    let ids: Vec<LeaseId> = request.ids.into_iter().map(LeaseId).collect();
    match leases::renew_here(&handle.into(), &ids).await {
        Ok(renewed) => reply(StatusCode::OK, PROTOBUF, ManyRenewed::new(&renewed).encode_to_vec()),
        Err(error) => not_renewed(error),
    }
}

fn not_renewed(why: LeaseFailure) -> Response<Body> {
    match why {
        LeaseFailure::NotFound => go_error(StatusCode::NOT_FOUND, "lease not found"),
        LeaseFailure::NotPrimary => {
            go_error(StatusCode::BAD_REQUEST, leases::not_primary().message())
        }
        LeaseFailure::Failed(failure) => go_error(StatusCode::BAD_REQUEST, failure.message()),
    }
}

async fn time_to_live(handle: &Handle, request: LeaseInternalRequest) -> Response<Body> {
    if let Err(refusal) = caught_up(handle).await {
        return refusal;
    }
    let request = request.lease_time_to_live_request.unwrap_or_default();
    match leases::time_to_live_here(&handle.into(), request).await {
        Ok(mut found) => {
            // Older members expect a header, even an empty one.
            found.header = Some(Default::default());
            let response = LeaseInternalResponse { lease_time_to_live_response: Some(found) };
            reply(StatusCode::OK, PROTOBUF, response.encode_to_vec())
        }
        Err(LeaseFailure::NotFound) => go_error(StatusCode::NOT_FOUND, "lease not found"),
        Err(LeaseFailure::NotPrimary | LeaseFailure::Failed(_)) => {
            go_error(StatusCode::INTERNAL_SERVER_ERROR, leases::not_primary().message())
        }
    }
}

async fn downgrade_enabled(handle: &Handle) -> Response<Body> {
    let response = match handle.reader.linearizable().await {
        Ok(()) => {
            let enabled = handle.shared().membership().downgrade().enabled;
            reply(StatusCode::OK, "text/plain", enabled.to_string())
        }
        Err(failure) => {
            let text = format!("failed linearized read: {}", failure.message());
            go_error(StatusCode::INTERNAL_SERVER_ERROR, &text)
        }
    };
    with_cluster(handle, response)
}

pub(crate) enum ReadError {
    TooLarge,
    Broken,
}

/// Reads a request body, with limits on its size and on the time.
pub(crate) async fn read(request: Request<Incoming>) -> Result<Bytes, ReadError> {
    const PATIENCE: Duration = Duration::from_secs(10);
    let body = Limited::new(request.into_body(), REQUEST_MAX).collect();
    match tokio::time::timeout(PATIENCE, body).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(ReadError::TooLarge),
        Ok(Err(_)) | Err(_) => Err(ReadError::Broken),
    }
}
