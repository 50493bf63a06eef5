//! Sends plain HTTP/1.1 requests to a member.

use anyhow::Result;

use crate::member::Member;

pub use cluster::http::{Exchange, Response};

/// The headers that upgrade a connection to a WebSocket, with the sample key of RFC 6455.
pub const WEBSOCKET_UPGRADE: [(&str, &str); 4] = [
    ("Connection", "Upgrade"),
    ("Upgrade", "websocket"),
    ("Sec-WebSocket-Version", "13"),
    ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="),
];

/// Sends a request. If `body` is `None`, the body is chunked and follows with [`Exchange::send`].
pub async fn open(
    member: &Member,
    line: &str,
    headers: &[(&str, &str)],
    body: Option<&str>,
) -> Result<Exchange> {
    Exchange::open(&member.address, line, headers, body).await
}

/// Sends a request and reads its response.
pub async fn ask(
    member: &Member,
    line: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<Response> {
    open(member, line, headers, Some(body)).await?.whole().await
}

/// Calls a path of the JSON gateway.
pub async fn call(member: &Member, path: &str, json: &str) -> Result<Response> {
    ask(member, &format!("POST {path}"), &[], json).await
}
