//! The answers on the peer port: this member's standing, and a leader's steps of a healing.

use std::sync::Arc;

use api::{error::Error, ids::MemberId};
use futures_util::future::join_all;
use http::{Method, Response, StatusCode};
use http_server::reply::{go_error, method_not_allowed, reply};
use hyper::body::Incoming;
use member_runtime::{
    failure::Failure, handle::Handle, member_status::MemberStatus, peer_client::PeerClient,
    proposal::Proposer, reader::Reader, store_handle::StoreHandle,
};
use repair::{
    healing::{self, Answer, Request, Step, View},
    standing::{self, Fault, Position, Standing, State},
};
use tokio::time::timeout;
use tonic::body::Body;

use super::ask::{self, HEAL_PATH, Reply};
use crate::peer_http;

/// The ports behind these answers.
#[derive(Clone)]
pub(crate) struct Routes {
    pub(crate) status: Arc<MemberStatus>,
    other_paths: peer_http::PeerPaths,
    peers: Arc<PeerClient>,
    proposer: Arc<Proposer>,
    reader: Arc<Reader>,
    store: StoreHandle,
}

impl From<&Handle> for Routes {
    fn from(handle: &Handle) -> Routes {
        Routes {
            status: handle.status().clone(),
            other_paths: peer_http::PeerPaths::from(handle),
            peers: handle.peers().clone(),
            proposer: handle.proposer().clone(),
            reader: handle.reader().clone(),
            store: handle.store().clone(),
        }
    }
}

/// Answers a request that is not one of raft's. `heals` is `--self-heal`.
pub(crate) async fn route(
    ports: &Routes,
    heals: bool,
    request: http::Request<Incoming>,
) -> Response<Body> {
    let answered = match (request.uri().path(), request.method()) {
        (standing::PATH, &Method::GET) => {
            tell(ports, request.uri().query() == Some(standing::QUORUM_QUERY)).await
        }
        (standing::PATH, _) => return method_not_allowed("GET"),
        (HEAL_PATH, &Method::POST) if heals => heal(ports, request).await,
        _ => return peer_http::route(&ports.other_paths, request).await,
    };
    answered.unwrap_or_else(|failure| go_error(StatusCode::SERVICE_UNAVAILABLE, failure.message()))
}

fn json(status: StatusCode, value: &impl serde::Serialize) -> Response<Body> {
    reply(
        status,
        "application/json",
        serde_json::to_vec(value).expect("numbers and texts are JSON"),
    )
}

async fn tell(ports: &Routes, tries_quorum: bool) -> Result<Response<Body>, Failure> {
    // An election that is under way has ended by then.
    let patience = 3 * ports.status.limits().election_timeout;
    let serves = tries_quorum && timeout(patience, ports.reader.linearizable()).await == Ok(Ok(()));
    let status = ports.proposer.inspect().await.ok_or(Error::Stopped)?.status;
    let mut standing = Standing {
        cluster: ports.status.cluster().0,
        member: ports.status.member().0,
        state: if serves { State::Serving } else { State::Running },
        last: Some(Position { term: status.last_term.0, index: status.positions.last.0 }),
        commit: status.positions.committed.0,
        fault: ports.store.damaged().reason().map(Fault::Rows),
        ..Standing::default()
    };
    standing.read_state(ports.status.shared(), status.positions.applied.0);
    Ok(json(StatusCode::OK, &standing))
}

async fn heal(ports: &Routes, request: http::Request<Incoming>) -> Result<Response<Body>, Failure> {
    let body = peer_http::read(request).await.unwrap_or_default();
    let Ok(request) = serde_json::from_slice::<Request>(&body) else {
        return Ok(go_error(StatusCode::BAD_REQUEST, "error unmarshalling request"));
    };
    if let Err(why) = membership::urls::parse(request.urls.iter().map(String::as_str)) {
        return Ok(go_error(StatusCode::BAD_REQUEST, &why));
    }
    if request.cluster != ports.status.cluster().0 {
        return Ok(go_error(StatusCode::PRECONDITION_FAILED, "cluster ID mismatch"));
    }
    match lead(ports, &request).await {
        Ok(answer) => Ok(json(StatusCode::OK, &answer)),
        // Any member can tell a removed one that there is no way back to its old id.
        Err(_) if ports.status.shared().membership().is_removed(MemberId(request.member)) => {
            Ok(json(StatusCode::ACCEPTED, &Answer::GoOn))
        }
        Err(failure) => Err(failure),
    }
}

/// Takes one step, as the leader.
async fn lead(ports: &Routes, request: &Request) -> Result<Answer, Failure> {
    if !ports.status.leads() {
        return Err(Error::NotLeader.into());
    }
    let named = ports.status.shared().membership().member(MemberId(request.member)).cloned();
    let is_running = match named.filter(|named| ports.status.active_since(named.id).is_some()) {
        Some(named) => {
            !matches!(ask::standing(&ports.peers, &named.peer_urls).await, Reply::Silent)
        }
        None => false,
    };
    let sound = sound_members(ports, request).await;
    ports.reader.linearizable().await?;
    let seen = ports.proposer.inspect().await.filter(|seen| !seen.peers.is_empty());
    let seen = seen.ok_or(Error::NotLeader)?;
    let members = ports.status.shared().membership().clone();
    let sound = seen.peers.iter().filter(|peer| sound.contains(&peer.id));
    let sound = sound.map(|peer| (peer.id, peer.matched.0)).collect();
    let commit = seen.status.positions.committed.0;
    let view = View { leader: ports.status.member(), members: &members, commit, sound, is_running };
    match healing::next_step(&view, request) {
        Step::Answer(answer) => return Ok(answer),
        Step::Propose(_) if request.dry_run => {}
        Step::Propose(change) => {
            tracing::info!(
                "damaged-member-id" = %MemberId(request.member),
                "changed-member-id" = %MemberId(change.node_id),
                change = change.r#type().as_str_name(),
                "replacing a corrupt member"
            );
            ports.proposer.change_as_leader(change, &seen.status).await?;
        }
    }
    Ok(Answer::GoOn)
}

/// Returns the members that are connected, have started, answer now and know of no damage.
async fn sound_members(ports: &Routes, request: &Request) -> Vec<MemberId> {
    let mut others: Vec<_> = ports.status.shared().membership().members().cloned().collect();
    others.retain(|other| {
        other.id.0 != request.member
            && other.is_started()
            && ports.status.active_since(other.id).is_some()
    });
    let asked: Vec<_> =
        others.iter().map(|other| ask::standing(&ports.peers, &other.peer_urls)).collect();
    let replies = join_all(asked).await;
    let sound = others.iter().zip(replies).filter(|(other, reply)| match reply {
        Reply::Told(standing) => standing.member == other.id.0 && standing.fault.is_none(),
        Reply::Untold => true,
        Reply::Silent => false,
    });
    let own = ports.store.damaged().reason().is_none().then(|| ports.status.member());
    sound.map(|(other, _)| other.id).chain(own).collect()
}
