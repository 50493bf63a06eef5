//! A running member's responses on the peer port: its report, and a leader's steps of healing and rejoining.

use std::sync::Arc;

use api::{error::Error, ids::MemberId};
use datadir::Superseded;
use futures_util::future::join_all;
use http::{Method, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use http_stack::reply::{go_error, method_not_allowed, reply};
use hyper::body::Incoming;
use member_runtime::{
    admission::{Proposer, Reader},
    common::Failure,
    disk::StoreHandle,
    handle::Handle,
    peers::client::PeerClient,
    status::MemberStatus,
};
use repair::{
    fence,
    healing::{self, Answer, Request, Step, View},
    rejoin,
    standing::{self, Fault, Position, Standing, State},
};
use tokio::time::timeout;
use tonic::body::Body;

use super::{
    fenced,
    local::Local,
    peers::{self, FENCE_PATH, HEAL_PATH, REJOIN_PATH, Reply},
};
use crate::{
    peer_http,
    peer_trust::{self, Sender},
};

/// The parts of a member that these responses need.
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

impl Routes {
    /// Returns the peer URLs of all members.
    pub(crate) fn member_urls(&self) -> Vec<String> {
        let members = self.status.shared().membership();
        members.members().flat_map(|member| member.peer_urls.clone()).collect()
    }
}

/// Responds to a request that is not one of Raft's.
pub(crate) async fn route(
    ports: &Routes,
    local: &Local,
    sender: &Sender,
    request: http::Request<Incoming>,
) -> Response<Body> {
    let response = match (request.uri().path(), request.method()) {
        (standing::PATH, &Method::GET) => {
            respond_with_report(ports, local, request.uri().query() == Some(standing::QUORUM_QUERY))
                .await
        }
        (standing::PATH, _) => return method_not_allowed("GET"),
        (FENCE_PATH, &Method::POST) => accept_fence(ports, local, sender, request).await,
        (HEAL_PATH | REJOIN_PATH, &Method::POST) if local.heals => {
            replace(ports, local, sender, request).await
        }
        _ => return peer_http::route(&ports.other_paths, request).await,
    };
    response.unwrap_or_else(|failure| go_error(StatusCode::SERVICE_UNAVAILABLE, failure.message()))
}

fn json(status: StatusCode, value: &impl serde::Serialize) -> Response<Body> {
    let json = serde_json::to_vec(value).expect("numbers and strings are valid JSON");
    reply(status, "application/json", json)
}

/// Returns this member's report.
pub(super) async fn report(ports: &Routes, local: &Local) -> Result<Standing, Failure> {
    let status = ports.proposer.inspect().await.ok_or(Error::Stopped)?.status;
    let mut own = Standing {
        cluster: ports.status.cluster().0,
        member: ports.status.member().0,
        state: State::Running,
        last: Some(Position { term: status.last_term.0, index: status.positions.last.0 }),
        commit: status.positions.committed.0,
        fault: ports.store.damaged().reason().map(Fault::Rows),
        self_heal: local.heals,
        ..Standing::default()
    };
    let (backend, shared, local) =
        (ports.store.backend().clone(), ports.status.shared().clone(), local.clone());
    let read = move || {
        own.read_state(&shared, status.positions.applied.0);
        // A corrupt row is reported by the scrub, and leaves the record empty.
        let _ = own.read_recoveries(&*backend, &shared);
        local.add_origin(&mut own);
        own
    };
    Ok(executor::blocking(read).await.map_err(|_| Error::Stopped)?)
}

async fn respond_with_report(
    ports: &Routes,
    local: &Local,
    checks_quorum: bool,
) -> Result<Response<Body>, Failure> {
    // An election that is under way has ended by then.
    let patience = 3 * ports.status.limits().election_timeout;
    let serves =
        checks_quorum && timeout(patience, ports.reader.linearizable()).await == Ok(Ok(()));
    let state = if serves { State::Serving } else { State::Running };
    Ok(json(StatusCode::OK, &Standing { state, ..report(ports, local).await? }))
}

/// Marks the data directory if the sender's cluster has replaced this member's. The monitor then
/// stops the member.
///
/// Without the certificate of a member of that cluster, the request is only a hint. This member
/// then queries those of the named peer URLs that it already knows, and trusts only their
/// responses.
async fn accept_fence(
    ports: &Routes,
    local: &Local,
    sender: &Sender,
    request: http::Request<Incoming>,
) -> Result<Response<Body>, Failure> {
    let body = Limited::new(request.into_body(), standing::ANSWER_BYTES_MAX).collect().await;
    let Some(other) =
        body.ok().and_then(|body| serde_json::from_slice::<Standing>(&body.to_bytes()).ok())
    else {
        return Ok(go_error(StatusCode::BAD_REQUEST, "error unmarshalling request"));
    };
    let (own, claimed) = (report(ports, local).await?, Superseded::of(&other));
    let mark = if !fence::yields_to(&own, &other) {
        None
    } else if sender.certificate.is_some() && sender.may_be_at(&claimed.peer_urls) {
        Some(claimed)
    } else {
        let (_, mut urls) = local.addresses(&own, &[]);
        urls.retain(|url| claimed.peer_urls.contains(url));
        let replies = peers::ask(&ports.peers, &urls, None).await;
        fenced::find(&ports.peers, &own, &urls, &replies).await
    };
    let Some(mark) = mark else { return Ok(json(StatusCode::OK, &false)) };
    let dir = local.dir.clone();
    let is_marked = matches!(executor::blocking(move || dir.write(&mark)).await, Ok(Ok(())));
    Ok(json(StatusCode::OK, &is_marked))
}

async fn replace(
    ports: &Routes,
    local: &Local,
    sender: &Sender,
    request: http::Request<Incoming>,
) -> Result<Response<Body>, Failure> {
    let rejoins = request.uri().path() == REJOIN_PATH;
    let body = peer_http::read(request).await.unwrap_or_default();
    let Ok(request) = serde_json::from_slice::<Request>(&body) else {
        return Ok(go_error(StatusCode::BAD_REQUEST, "error unmarshalling request"));
    };
    if let Err(why) = membership::urls::parse(request.urls.iter().map(String::as_str)) {
        return Ok(go_error(StatusCode::BAD_REQUEST, &why));
    }
    // A member that is being replaced is temporarily not in the membership, so it is checked
    // against the URLs in its request.
    if !sender.may_be_at(&request.urls) && !sender.is_at(&ports.member_urls()) {
        return Ok(peer_trust::refusal());
    }
    if request.cluster != ports.status.cluster().0 {
        return Ok(go_error(StatusCode::PRECONDITION_FAILED, "cluster ID mismatch"));
    }
    match lead(ports, local, &request, rejoins).await {
        Ok(answer) => Ok(json(StatusCode::OK, &answer)),
        // Any member can tell a removed one that it cannot return to its old ID.
        Err(_)
            if !rejoins
                && ports.status.shared().membership().is_removed(MemberId(request.member)) =>
        {
            Ok(json(StatusCode::ACCEPTED, &Answer::GoOn))
        }
        Err(failure) => Err(failure),
    }
}

/// Takes the next step of healing or rejoining, as the leader.
async fn lead(
    ports: &Routes,
    local: &Local,
    request: &Request,
    rejoins: bool,
) -> Result<Answer, Failure> {
    if !ports.status.leads() {
        return Err(Error::NotLeader.into());
    }
    let (is_running, intact, recoveries) = match rejoins {
        true => (false, Vec::new(), report(ports, local).await?.recoveries),
        false => (
            is_running(ports, MemberId(request.member)).await,
            intact_members(ports, request).await,
            Vec::new(),
        ),
    };
    ports.reader.linearizable().await?;
    let seen = ports.proposer.inspect().await.filter(|seen| !seen.peers.is_empty());
    let seen = seen.ok_or(Error::NotLeader)?;
    let members = ports.status.shared().membership().clone();
    let sound = seen.peers.iter().filter(|peer| intact.contains(&peer.id));
    let sound = sound.map(|peer| (peer.id, peer.matched.0)).collect();
    let commit = seen.status.positions.committed.0;
    let view = View { leader: ports.status.member(), members: &members, commit, sound, is_running };
    let step = match rejoins {
        true => rejoin::next_step(&recoveries, &members, &request.urls),
        false => healing::next_step(&view, request),
    };
    match step {
        Step::Answer(answer) => return Ok(answer),
        Step::Propose(_) if request.dry_run => {}
        Step::Propose(change) => {
            tracing::info!(
                "former-member-id" = %MemberId(request.member),
                "changed-member-id" = %MemberId(change.node_id),
                "peer-urls" = %logging::strings(&request.urls),
                change = change.r#type().as_str_name(),
                "changing the membership for self-healing"
            );
            ports.proposer.change_as_leader(change, &seen.status).await?;
        }
    }
    Ok(Answer::GoOn)
}

/// Returns the reply of a member that is connected and takes part in Raft.
async fn ask_running(ports: &Routes, id: MemberId) -> Option<Reply> {
    ports.status.active_since(id)?;
    let urls = ports.status.shared().membership().member(id)?.peer_urls.clone();
    peers::ask(&ports.peers, &urls, None).await.into_iter().find(|reply| match reply {
        Reply::Report(report) => report.member == id.0 && report.state != State::Stopped,
        Reply::Unsupported => true,
        Reply::Silent => false,
    })
}

async fn is_running(ports: &Routes, id: MemberId) -> bool {
    ask_running(ports, id).await.is_some()
}

/// Returns the members that have started, respond now, and know of no corruption.
async fn intact_members(ports: &Routes, request: &Request) -> Vec<MemberId> {
    let others: Vec<MemberId> = {
        let members = ports.status.shared().membership();
        let started = members.members().filter(|other| other.is_started());
        started.map(|other| other.id).filter(|id| id.0 != request.member).collect()
    };
    let asked: Vec<_> = others.iter().map(|id| ask_running(ports, *id)).collect();
    let intact = others.iter().zip(join_all(asked).await).filter(|(_, reply)| match reply {
        Some(Reply::Report(report)) => report.fault.is_none(),
        reply => reply.is_some(),
    });
    let own = ports.store.damaged().reason().is_none().then(|| ports.status.member());
    intact.map(|(id, _)| *id).chain(own).collect()
}
