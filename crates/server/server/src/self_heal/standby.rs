//! Responds on the peer port while the member examines, recovers or replaces its data, or waits to.
//!
//! A port that accepts connections and never responds could belong to a member with quorum, so it would make
//! `etcdutl recover` refuse to run.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures_util::future::select_all;
use http::{Response, StatusCode};
use http_stack::reply::{go_error, reply};
use parking_lot::Mutex;
use repair::member_report::{self, Activity, MemberReport};
use tls::Acceptor;
use tokio::{task::JoinSet, time::timeout};
use tonic::body::Body;

use crate::{
    listen::Listener,
    peer_trust::{self, Sender, Trust},
};

/// The number of connections that may be open at a time.
const CONNECTIONS_MAX: usize = 256;
/// The time for which a connection may be idle.
const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// The report of a member that has not started Raft yet.
#[derive(Clone)]
pub(super) struct Standby {
    report: Arc<Mutex<MemberReport>>,
    trust: Trust,
}

impl Standby {
    pub(super) fn new(report: MemberReport, trust: Trust) -> Standby {
        Standby { report: Arc::new(Mutex::new(report)), trust }
    }

    /// Replaces the report.
    pub(super) fn report(&self, report: &MemberReport, activity: Activity) {
        let mut current = self.report.lock();
        *current = MemberReport { activity, self_heal: current.self_heal, ..report.clone() };
    }

    /// Reports why the member waits, and logs it if the reason has changed.
    pub(super) fn wait_for(&self, reason: &str) {
        let mut current = self.report.lock();
        if current.waiting_for != reason {
            tracing::warn!(reason, "the member is {}", current.activity);
            reason.clone_into(&mut current.waiting_for);
        }
    }

    /// Serves the report until the future is dropped, which closes its connections.
    pub(super) async fn serve(&self, listeners: &[(Listener, Acceptor)]) -> Infallible {
        if listeners.is_empty() {
            return std::future::pending().await;
        }
        let each =
            listeners.iter().map(|(listener, acceptor)| Box::pin(self.accept(listener, acceptor)));
        select_all(each.collect::<Vec<_>>()).await.0
    }

    async fn accept(&self, listener: &Listener, acceptor: &Acceptor) -> Infallible {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                    Ok(socket) => drop(connections.spawn(self.clone().converse(socket, acceptor.clone()))),
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }

    async fn converse(self, socket: tls::Socket, acceptor: Acceptor) {
        let remote = socket.remote_address();
        let (stream, certificate) = match timeout(IDLE_LIMIT, acceptor.accept(socket)).await {
            Ok(Ok((stream, identity))) => (stream, identity.certificate),
            Ok(Err(error)) => return crate::tls_setup::log_refusal("peer", remote, &error),
            Err(_) => return,
        };
        let sender = Sender { trust: self.trust.clone(), certificate };
        let respond = |request: http::Request<_>| {
            std::future::ready(self.respond(&sender, request.uri().path()))
        };
        let _closed =
            rafthttp::serve_connection(stream, IDLE_LIMIT, respond, std::future::pending()).await;
    }

    fn respond(&self, sender: &Sender, path: &str) -> Response<Body> {
        if !sender.may_be_member() {
            return peer_trust::refusal();
        }
        let report = self.report.lock();
        if path != member_report::PATH {
            return go_error(
                StatusCode::SERVICE_UNAVAILABLE,
                &format!("the member is {}", report.activity),
            );
        }
        let json = serde_json::to_vec(&*report).expect("numbers and strings are valid JSON");
        reply(StatusCode::OK, "application/json", json)
    }
}
