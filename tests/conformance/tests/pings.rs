//! Tests that clients are disconnected if they ping more often than `--grpc-keepalive-min-time`
//! allows.
//!
//! The expectations are etcd 3.7.1's responses to the same frames.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use conformance::member::Member;
use h2::{Ping, PingPong, RecvStream, SendStream, client::SendRequest};
use http::Request;

/// An HTTP/2 connection, with its ping handle and the task that drives it.
struct Connection {
    sender: SendRequest<Bytes>,
    pings: PingPong,
    driving: tokio::task::JoinHandle<Result<(), h2::Error>>,
    url: String,
}

impl Connection {
    async fn open(member: &Member) -> Result<Connection> {
        let url = member.client_url();
        let socket = tokio::net::TcpStream::connect(&member.address).await?;
        let (sender, mut connection) = h2::client::handshake(socket).await?;
        let pings = connection.ping_pong().expect("called only once");
        Ok(Connection { sender, pings, driving: tokio::spawn(connection), url })
    }

    /// Sends up to `times` pings at intervals of `apart`, and returns how many were acknowledged.
    async fn ping(&mut self, times: usize, apart: Duration) -> usize {
        for acknowledged in 0..times {
            if self.pings.ping(Ping::opaque()).await.is_err() {
                return acknowledged;
            }
            tokio::time::sleep(apart).await;
        }
        times
    }

    /// Waits until the server has closed the connection, and returns the reason.
    async fn end(self) -> (Option<h2::Reason>, String) {
        drop(self.sender);
        let error =
            self.driving.await.expect("no panic").expect_err("the server closed the connection");
        (error.reason(), error.to_string())
    }

    async fn call(&mut self, path: &str, message: &[u8], last: bool) -> Result<Call> {
        let request = Request::post(format!("{}/etcdserverpb.{path}", self.url))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let (response, mut body) =
            self.sender.clone().ready().await?.send_request(request, false)?;
        let mut framed = vec![0, 0, 0, 0, u8::try_from(message.len())?];
        framed.extend(message);
        body.send_data(framed.into(), last)?;
        Ok(Call { _body: body, response: response.await?.into_body() })
    }

    /// Creates a watch, and waits for its first response.
    async fn watch(&mut self) -> Result<Call> {
        // WatchRequest.create_request.key
        let mut watch = self.call("Watch/Watch", b"\x0a\x03\x0a\x01k", false).await?;
        watch.response.data().await.expect("a response")?;
        Ok(watch)
    }

    /// Sends a range request, and reads its whole response.
    async fn range(&mut self) -> Result<()> {
        let mut call = self.call("KV/Range", b"\x0a\x01k", true).await?;
        while let Some(piece) = call.response.data().await {
            piece?;
        }
        call.response.trailers().await?;
        Ok(())
    }
}

struct Call {
    _body: SendStream<Bytes>,
    response: RecvStream,
}

#[track_caller]
fn assert_too_many_pings((reason, text): (Option<h2::Reason>, String)) {
    assert_eq!(reason, Some(h2::Reason::ENHANCE_YOUR_CALM), "{text}");
    assert!(text.contains("too_many_pings"), "{text}");
}

const NOT_APART: Duration = Duration::ZERO;

#[tokio::test]
async fn an_idle_client_that_pings_often_is_disconnected() -> Result<()> {
    let mut member = Member::under_test(&["--grpc-keepalive-min-time=1ms"]).await;
    let mut connection = Connection::open(&member).await?;
    // The fourth ping exceeds the limit, but may be acknowledged before the connection closes.
    let acknowledged = connection.ping(20, Duration::from_millis(5)).await;
    assert!(matches!(acknowledged, 3..=5), "{acknowledged}");
    assert_too_many_pings(connection.end().await);
    member.assert_no_crash();
    Ok(())
}

#[tokio::test]
async fn a_client_with_a_call_may_ping_as_often_as_the_flag_allows() -> Result<()> {
    let mut member = Member::under_test(&["--grpc-keepalive-min-time=1ms"]).await;
    let mut connection = Connection::open(&member).await?;
    let _watch = connection.watch().await?;
    assert_eq!(connection.ping(20, Duration::from_millis(5)).await, 20);
    connection.driving.abort();

    for flag in ["--grpc-keepalive-min-time=1h", "--grpc-keepalive-min-time=0"] {
        let mut member = Member::under_test(&[flag]).await;
        let mut connection = Connection::open(&member).await?;
        let watch = connection.watch().await?;
        // The first ping follows a response, so it is allowed, and it starts the interval for the
        // second.
        let acknowledged = connection.ping(20, NOT_APART).await;
        assert!(matches!(acknowledged, 3..=5), "{acknowledged} {flag}");
        drop(watch);
        assert_too_many_pings(connection.end().await);
        member.assert_no_crash();
    }
    member.assert_no_crash();
    Ok(())
}

#[tokio::test]
async fn a_client_may_ping_after_each_response() -> Result<()> {
    let mut member = Member::under_test(&[]).await;
    let mut connection = Connection::open(&member).await?;
    for _ in 0..20 {
        connection.range().await?;
        assert_eq!(connection.ping(2, NOT_APART).await, 2);
    }
    connection.range().await?;
    let acknowledged = connection.ping(20, NOT_APART).await;
    assert!(matches!(acknowledged, 3..=5), "{acknowledged}");
    assert_too_many_pings(connection.end().await);
    member.assert_no_crash();
    Ok(())
}
