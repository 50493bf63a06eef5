//! Questions to other members: for their standing, and for the next step of a healing.

use std::time::Duration;

use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use http::{HeaderMap, Method};
use member_runtime::peer_client::{self, Ask, PeerClient};
use repair::{
    healing::{Answer, Request},
    standing::{self, Standing},
};

/// The path on the peer port that takes a [`Request`].
pub(super) const HEAL_PATH: &str = "/oxetcd/heal";
/// The time for a member to tell its standing. A start waits so long for a peer that drops packets.
const STANDING_LIMIT: Duration = Duration::from_secs(1);
/// The time for a leader to ask all members and commit a change.
const STEP_LIMIT: Duration = Duration::from_secs(10);

/// The reply of a member that was asked for its standing.
pub(super) enum Reply {
    Told(Standing),
    /// It runs etcd, or an earlier release.
    Untold,
    Silent,
}

async fn send(
    client: &PeerClient,
    (method, url, path): (Method, &str, &str),
    body: Vec<u8>,
    limit: Duration,
) -> Option<peer_client::Answer> {
    let (headers, answer_max) = (HeaderMap::new(), standing::ANSWER_BYTES_MAX);
    client.ask(Ask { method, url, path, headers, body: body.into(), limit, answer_max }).await.ok()
}

/// Asks one member, at all of its URLs.
pub(super) async fn standing(client: &PeerClient, urls: &[String]) -> Reply {
    let targets = urls.iter().map(|url| (Method::GET, url.as_str(), standing::PATH));
    let asked: Vec<_> = targets.map(|to| send(client, to, Vec::new(), STANDING_LIMIT)).collect();
    match join_all(asked).await.into_iter().flatten().next() {
        Some(answer) if answer.status == http::StatusCode::NOT_FOUND => Reply::Untold,
        Some(answer) => serde_json::from_slice(&answer.body).map_or(Reply::Silent, Reply::Told),
        None => Reply::Silent,
    }
}

/// Sends a request to all of these URLs, and returns the answer of the leader.
pub(super) async fn heal(client: &PeerClient, urls: &[String], request: &Request) -> Answer {
    let body = serde_json::to_vec(request).expect("numbers and texts are JSON");
    let mut asked = FuturesUnordered::new();
    for url in urls {
        asked.push(send(client, (Method::POST, url, HEAL_PATH), body.clone(), STEP_LIMIT));
    }
    let mut best = Answer::Wait("no leader that runs with --self-heal has responded".to_owned());
    while let Some(answer) = asked.next().await {
        let Some(answer) = answer else { continue };
        let Ok(told) = serde_json::from_slice(&answer.body) else { continue };
        if answer.status == http::StatusCode::OK {
            return told;
        }
        best = told;
    }
    best
}
