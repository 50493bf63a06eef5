//! Accepts the connections of other members, and routes their requests.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use crate::{
    life_cycle::{self, Local},
    peer_trust::{self, Sender},
    tls_setup::PEER_RETRANSMISSION_MIN,
};
use bytes::Bytes;
use client_api::{accept, listener::Listener, services::stricter};
use conditions::kinds::OTHER_LIMIT;
use console::Reporter;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use member_runtime::{handle::Handle, peers::client::lease::RENEWALS};
use rafthttp::boxed::{Body, Handler};
use tls::{Acceptor, retransmission::Tuned};
use tokio::task::JoinSet;

/// How long connections may finish their requests once the member stops.
const DRAIN: Duration = Duration::from_secs(1);
/// Connections that may be open at a time.
const CONNECTIONS_MAX: usize = 4096;
/// The timeout for a new connection's TLS handshake and first bytes. Members send a request at
/// once, and a silent connection must not occupy a slot forever.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(30);

/// The state that all peer connections share.
#[derive(Clone)]
pub(crate) struct PeerServer {
    pub(crate) handle: Handle,
    /// How long a stream between members may stall.
    pub(crate) stalled: Duration,
    pub(crate) local: Local,
    pub(crate) reporter: Reporter,
}

/// Serves other members until the last step of the shutdown.
pub(crate) async fn serve(listener: Listener, acceptor: Acceptor, server: PeerServer) {
    let server = Arc::new(server);
    let mut connections = JoinSet::new();
    loop {
        let is_full = connections.len() >= CONNECTIONS_MAX;
        let closed = async {
            let closed = connections.join_next();
            match is_full {
                true => {
                    accept::await_room(
                        &OTHER_LIMIT,
                        "peer",
                        "its peer URL",
                        CONNECTIONS_MAX,
                        closed,
                    )
                    .await
                }
                false => closed.await,
            }
        };
        let accepted = tokio::select! {
            accepted = listener.accept(), if !is_full => accepted,
            () = server.handle.progress().wait_peers_stopping() => break,
            Some(_) = closed => continue,
        };
        let stream = match accepted {
            Ok(stream) => stream,
            Err(error) => {
                accept::failed("peer", &error).await;
                continue;
            }
        };
        let connection = serve_connection(stream, acceptor.clone(), server.clone());
        connections.spawn(executor::guard_task(connection));
    }
    drop(listener);
    let drained = async { while connections.join_next().await.is_some() {} };
    let _cut_off = tokio::time::timeout(DRAIN, drained).await;
}

async fn serve_connection(stream: tls::Socket, acceptor: Acceptor, server: Arc<PeerServer>) {
    let remote = stream.remote_address();
    let (stream, certificate) = match accept_within(ACCEPT_TIMEOUT, &acceptor, stream).await {
        Some(Ok((stream, identity))) => (stream, identity.certificate),
        Some(Err(error)) => {
            if let Some((transport, remote)) = server.handle.status.network.transport().zip(remote)
            {
                transport.note_failed_handshake(remote.ip(), &error.error);
            }
            return client_api::tls_refusal::log_refusal("peer", remote, &error);
        }
        None => {
            return tracing::debug!(
                ?remote,
                "closed a peer connection that sent no request in time"
            );
        }
    };

    let has_small_messages = Arc::new(AtomicBool::new(false));
    let stream = Tuned::new(stream, PEER_RETRANSMISSION_MIN, has_small_messages.clone());

    let sender = Arc::new(Sender { trust: server.local.trust.clone(), certificate });
    let stopping = server.handle.clone();
    let stalled = server.stalled;
    let member = server.handle.clone();
    let respond: Handler = Box::new(move |request: Request<Incoming>| {
        // Members use separate connections for Raft, whose messages hold the clients' values.
        has_small_messages.store(!request.uri().path().starts_with("/raft"), Relaxed);
        let server = server.clone();
        let sender = sender.clone();
        Box::pin(async move { route(&server, &sender, request).await })
    });
    let shutdown = Box::pin(async move { stopping.progress().wait_peers_stopping().await });
    let serving = rafthttp::boxed::serve_connection(Box::new(stream), stalled, respond, shutdown);

    rafthttp::direct(async move {
        if let Err(error) = serving.await {
            http_stack::refusal::log_http1(remote, &error);
            if error.is_parse_version_h2() {
                stricter::check_grpc_at_peer_url(&member, remote);
            }
            tracing::debug!(%error, ?remote, "peer connection closed with an error");
        }
    })
    .await;
}

/// Returns `None` on a timeout. Without TLS, a client could otherwise stay silent forever.
async fn accept_within(
    limit: Duration,
    acceptor: &Acceptor,
    socket: tls::Socket,
) -> Option<Result<(tls::Stream, tls::PeerIdentity), tls::Rejected>> {
    tokio::time::timeout(limit, acceptor.accept(socket)).await.ok()
}

/// Passes Raft requests to the transport, and all others to their handlers.
async fn route(server: &PeerServer, sender: &Sender, request: Request<Incoming>) -> Response<Body> {
    let PeerServer { handle, local, reporter, .. } = server;
    let Some(transport) = handle.status.network.transport() else {
        return text(StatusCode::SERVICE_UNAVAILABLE, "server stopped\n");
    };
    if let Some(refusal) = life_cycle::screen(handle, local, sender, &request) {
        return refusal.map(boxed);
    }

    let request = match rafthttp::boxed::serve(&transport, request).await {
        Ok(response) => return response,
        Err(request) => request,
    };

    match request.uri().path() {
        // A sender that gets this 404 falls back to etcd's renewal path, so no lease expires by
        // mistake.
        RENEWALS if !sender.may_be_member() => text(StatusCode::NOT_FOUND, "404 page not found\n"),
        path if path.starts_with("/oxetcd/") && !sender.may_be_member() => {
            peer_trust::refusal().map(boxed)
        }
        console::PEER_PATH => {
            let is_member = sender.is_at(&life_cycle::member_urls(handle));
            Box::pin(reporter.respond(is_member, request)).await.map(boxed)
        }
        _ => crate::peer_http::route(handle, local, sender, request).await.map(boxed),
    }
}

fn boxed<B>(body: B) -> Body
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    body.map_err(std::io::Error::other).boxed_unsync()
}

fn text(status: StatusCode, text: &'static str) -> Response<Body> {
    let mut response = Response::new(boxed(Full::new(Bytes::from_static(text.as_bytes()))));
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::AsyncWriteExt,
        net::{TcpListener, TcpStream},
    };

    use super::*;

    #[tokio::test]
    async fn a_silent_peer_is_not_waited_for() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _silent = TcpStream::connect(address).await.unwrap();
        let (socket, _) = listener.accept().await.unwrap();
        let limit = Duration::from_millis(20);
        assert!(accept_within(limit, &Acceptor::plain(), socket.into()).await.is_none());
        let mut speaking = TcpStream::connect(address).await.unwrap();
        speaking.write_all(b"GET").await.unwrap();
        let (socket, _) = listener.accept().await.unwrap();
        let accepted = accept_within(ACCEPT_TIMEOUT, &Acceptor::plain(), socket.into()).await;
        assert!(accepted.unwrap().is_ok());
    }
}
