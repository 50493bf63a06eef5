//! A running member's responses on the peer port: its report, and requests to the leader.

use api::error::Error;
use client_api::http::body;
use datadir::Fence;
use http::{Method, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use http_stack::reply::{go_error, method_not_allowed, reply};
use hyper::body::Incoming;
use member_runtime::{common::RpcError, handle::Handle};
use membership::InitialCluster;
use repair::{
    reports::{self, Activity, Fault, MemberReport, Position},
    rules::{
        admission::{JOIN_PATH, PROMOTE_PATH, RETURN_PATH, Route},
        healing::{Decision, Request},
        resize,
    },
};
use tokio::time::timeout;
use tonic::body::Body;

use super::{
    driver::Driver,
    lead,
    local::Local,
    peers::{FENCE_PATH, HEAL_PATH, REJOIN_PATH},
};
use crate::peer_trust::{self, Sender};

/// Returns the peer URLs of all members.
pub(crate) fn member_urls(handle: &Handle) -> Vec<String> {
    handle.shared().membership().members().flat_map(|member| member.peer_urls.clone()).collect()
}

/// Responds to a request that is neither one of Raft's nor one of etcd's.
pub(crate) async fn route(
    handle: &Handle,
    local: &Local,
    sender: &Sender,
    request: http::Request<Incoming>,
) -> Response<Body> {
    let admit = |route, request| admit(handle, local, sender, route, request);
    let response = match (request.uri().path(), request.method()) {
        (reports::PATH, &Method::GET) => {
            respond_with_report(handle, local, request.uri().query() == Some(reports::QUORUM_QUERY))
                .await
        }
        (reports::PATH, _) => return method_not_allowed("GET"),
        (FENCE_PATH, &Method::POST) => accept_fence(handle, local, sender, request).await,
        (HEAL_PATH, &Method::POST) if local.heals => admit(Route::Heal, request).await,
        (REJOIN_PATH, &Method::POST) if local.heals => admit(Route::Rejoin, request).await,
        (JOIN_PATH, &Method::POST) if local.auto => admit(Route::Join, request).await,
        (RETURN_PATH, &Method::POST) if local.auto => admit(Route::Return, request).await,
        (PROMOTE_PATH, &Method::POST) if local.auto => admit(Route::Promote, request).await,
        (resize::PATH, &Method::POST) if local.auto => {
            accept_list(handle, local, sender, request).await
        }
        _ => return go_error(StatusCode::NOT_FOUND, "404 page not found"),
    };
    response.unwrap_or_else(|failure| go_error(StatusCode::SERVICE_UNAVAILABLE, failure.message()))
}

fn json(status: StatusCode, value: &impl serde::Serialize) -> Response<Body> {
    let json = serde_json::to_vec(value).expect("numbers and strings are valid JSON");
    reply(status, "application/json", json)
}

pub(super) async fn report(handle: &Handle, local: &Local) -> Result<MemberReport, RpcError> {
    let status = handle.proposer.inspect().await.ok_or(Error::Stopped)?.status;
    let mut own = MemberReport {
        cluster: handle.cluster(),
        member: handle.member(),
        activity: Activity::Running,
        last: Some(Position { term: status.last_term, index: status.positions.last }),
        commit: status.positions.committed,
        is_replaying: handle.progress().replays(),
        fault: handle.store.corrupt_rows.reason().map(Fault::Rows),
        self_heal: local.heals,
        list: local.list.clone(),
        restored_from: local.restored_from.clone(),
        ..MemberReport::default()
    };
    (own.stage, own.service) = super::driver::standing(handle, local);
    own.has_served = local.auto && handle.progress().is_ready();
    // A leader holds the lock during a membership change, and an applicant simply asks again.
    if let Ok(wanted) = local.wanted.try_lock()
        && let Some(list) = wanted.admitted()
    {
        own.admits = list.iter().flat_map(|(_, urls)| urls.to_vec()).collect();
    }
    let backend = handle.store.backend.clone();
    let shared = handle.shared().clone();
    let local = local.clone();
    let read = move || {
        own.read_state(&shared, status.positions.applied);
        // A corrupt row is reported by the scrub, and leaves the record empty.
        let _ = own.read_recoveries(&*backend, &shared);
        local.add_origin(&mut own);
        own
    };
    Ok(executor::blocking(read).await.map_err(|_| Error::Stopped)?)
}

async fn respond_with_report(
    handle: &Handle,
    local: &Local,
    checks_quorum: bool,
) -> Result<Response<Body>, RpcError> {
    // An election that is under way has ended by then.
    let limit = 3 * handle.limits().election_timeout;
    let serves = checks_quorum && timeout(limit, handle.reader.linearizable()).await == Ok(Ok(()));
    let activity = if serves { Activity::InQuorum } else { Activity::Running };
    Ok(json(StatusCode::OK, &MemberReport { activity, ..report(handle, local).await? }))
}

/// Marks the data directory if the sender's cluster has replaced this member's. The monitor then
/// stops the member.
async fn accept_fence(
    handle: &Handle,
    local: &Local,
    sender: &Sender,
    request: http::Request<Incoming>,
) -> Result<Response<Body>, RpcError> {
    let body = Limited::new(request.into_body(), reports::RESPONSE_BYTES_MAX).collect().await;
    let Some(other) =
        body.ok().and_then(|body| serde_json::from_slice::<MemberReport>(&body.to_bytes()).ok())
    else {
        return Ok(go_error(StatusCode::BAD_REQUEST, "error unmarshalling request"));
    };

    let is_proven = sender.certificate.is_some() && sender.may_be_at(&Fence::of(&other).peer_urls);
    let mark = repair::life::accept_fence(&Driver::running(handle, local), &other, is_proven).await;
    let Some(mark) = mark else { return Ok(json(StatusCode::OK, &false)) };

    let dir = local.dir.clone();
    let written = executor::blocking(move || dir.write(&mark)).await;
    let error = written.as_ref().ok().and_then(|result| result.as_ref().err());
    conditions::attempted("record that another cluster has replaced this one", error);
    Ok(json(StatusCode::OK, &matches!(written, Ok(Ok(())))))
}

async fn admit(
    handle: &Handle,
    local: &Local,
    sender: &Sender,
    route: Route,
    request: http::Request<Incoming>,
) -> Result<Response<Body>, RpcError> {
    let body = body::read(request).await.unwrap_or_default();
    let Ok(request) = serde_json::from_slice::<Request>(&body) else {
        return Ok(go_error(StatusCode::BAD_REQUEST, "error unmarshalling request"));
    };
    if let Err(why) = membership::urls::parse(request.urls.iter().map(String::as_str)) {
        return Ok(go_error(StatusCode::BAD_REQUEST, &why));
    }
    // A member that is being replaced is temporarily not in the membership, so it is checked
    // against the URLs in its request.
    if !sender.may_be_at(&request.urls) && !sender.is_at(&member_urls(handle)) {
        return Ok(peer_trust::refusal());
    }
    if request.cluster != handle.cluster() {
        return Ok(go_error(StatusCode::PRECONDITION_FAILED, "cluster ID mismatch"));
    }
    let decided = match handle.status.leads() {
        true => lead::admit(handle, local, route, &request).await,
        false => Err(Error::NotLeader.into()),
    };
    let is_removed = handle.shared().membership().is_removed(request.member);
    match decided {
        Ok(decision) => Ok(json(StatusCode::OK, &decision)),
        // Any member can tell a removed one that it cannot return to its old ID.
        Err(_) if route == Route::Heal && is_removed => {
            Ok(json(StatusCode::ACCEPTED, &Decision::Proceed))
        }
        Err(failure) => Err(failure),
    }
}

async fn accept_list(
    handle: &Handle,
    local: &Local,
    sender: &Sender,
    request: http::Request<Incoming>,
) -> Result<Response<Body>, RpcError> {
    if !sender.may_be_at(&member_urls(handle)) {
        return Ok(peer_trust::refusal());
    }
    let body = body::read(request).await.unwrap_or_default();
    let Ok(request) = serde_json::from_slice::<resize::Request>(&body) else {
        return Ok(go_error(StatusCode::BAD_REQUEST, "error unmarshalling request"));
    };
    let list = InitialCluster::parse(&request.list).ok();
    let Some(list) = list.filter(|list| list.iter().next().is_some()) else {
        return Ok(go_error(StatusCode::BAD_REQUEST, "invalid list of members"));
    };
    if request.cluster != handle.cluster() {
        return Ok(go_error(StatusCode::PRECONDITION_FAILED, "cluster ID mismatch"));
    }
    Ok(json(StatusCode::OK, &lead::shrink(handle, local, &list, request.dry_run).await?))
}
