//! Asks other members for their reports, from which `repair` decides.

use std::time::Duration;

use futures_util::future::join_all;
use http::{Method, StatusCode};
use repair::{
    life::{REPORT_MS, Reply},
    reports,
};

use super::{PeerClient, PeerRequest, PeerResponse};

pub const REPORT_LIMIT: Duration = Duration::from_millis(REPORT_MS);

/// Sends a request whose response may be as large as a report.
pub async fn send(client: &PeerClient, request: PeerRequest<'_>) -> Option<PeerResponse> {
    client
        .send(PeerRequest { response_bytes_max: reports::RESPONSE_BYTES_MAX, ..request })
        .await
        .ok()
}

/// Asks all of these URLs at once. With `quorum`, each member has that long to find out whether it
/// has quorum.
pub async fn ask(client: &PeerClient, urls: &[String], quorum: Option<Duration>) -> Vec<Reply> {
    let path = match quorum {
        Some(_) => format!("{}?{}", reports::PATH, reports::QUORUM_QUERY),
        None => reports::PATH.to_owned(),
    };
    let limit = REPORT_LIMIT + quorum.unwrap_or_default();
    let pending: Vec<_> = urls
        .iter()
        .map(|url| send(client, PeerRequest::new(Method::GET, url, &path, limit)))
        .collect();
    let read = |response: Option<PeerResponse>| match response {
        Some(response) if response.status == StatusCode::NOT_FOUND => Reply::Unsupported,
        Some(response) => {
            serde_json::from_slice(&response.body).map_or(Reply::Silent, Reply::Report)
        }
        None => Reply::Silent,
    };
    join_all(pending).await.into_iter().map(read).collect()
}
