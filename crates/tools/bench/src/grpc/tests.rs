//! Tests calls against a server that sends scripted responses.

use crate::grpc::{CallError, Channel, Endpoint, Keep, Method};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use tokio::net::TcpListener;

/// The response of the server: the chunks of the body, and then the status in trailers. Without
/// chunks, the status is in the headers.
#[derive(Clone)]
struct Script {
    chunks: Vec<Vec<u8>>,
    status: &'static str,
    text: &'static str,
}

async fn connect(endpoint: &str) -> anyhow::Result<Channel> {
    Channel::plain(Endpoint::parse(endpoint).expect("host:port")).await
}

fn framed(body: &[u8]) -> Vec<u8> {
    let mut out = vec![0];
    out.extend_from_slice(&(body.len() as u32).to_be_bytes());
    out.extend_from_slice(body);
    out
}

/// Serves one connection with `script`, and returns the endpoint.
async fn serve(script: Script) -> String {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("loopback");
    let endpoint = listener.local_addr().expect("bound").to_string();
    tokio::task::spawn_local(async move {
        let (stream, _) = listener.accept().await.expect("a client");
        let mut connection = h2::server::handshake(stream).await.expect("HTTP/2");
        while let Some(Ok((request, respond))) = connection.accept().await {
            assert_eq!(request.headers()["te"], "trailers");
            tokio::task::spawn_local(send_response(script.clone(), respond));
        }
    });
    endpoint
}

async fn send_response(script: Script, mut respond: h2::server::SendResponse<Bytes>) {
    let mut status = HeaderMap::new();
    status.insert("grpc-status", HeaderValue::from_static(script.status));
    status.insert("grpc-message", HeaderValue::from_static(script.text));
    let mut head = Response::new(());
    if script.chunks.is_empty() {
        *head.headers_mut() = status;
        respond.send_response(head, true).expect("open");
        return;
    }
    let mut body = respond.send_response(head, false).expect("open");
    for chunk in script.chunks {
        body.send_data(chunk.into(), false).expect("open");
    }
    body.send_trailers(status).expect("open");
}

async fn call(script: Script, keep: Keep) -> Result<(usize, Bytes), CallError> {
    let mut channel = connect(&serve(script).await).await.expect("connects");
    let reply = channel.unary(Method::Put, framed(b"ask").into(), keep).await?;
    Ok((reply.bytes, reply.message))
}

#[tokio::test(flavor = "local")]
async fn a_response_is_counted_or_kept() {
    let whole = framed(b"some message");
    let cut = vec![whole[..3].to_vec(), whole[3..9].to_vec(), whole[9..].to_vec()];
    for chunks in [vec![whole.clone()], cut] {
        let script = Script { chunks, status: "0", text: "" };
        assert_eq!(call(script.clone(), Keep::Nothing).await, Ok((17, Bytes::new())));
        assert_eq!(
            call(script, Keep::Message).await,
            Ok((17, Bytes::from_static(b"some message")))
        );
    }
}

#[tokio::test(flavor = "local")]
async fn a_response_larger_than_the_window_arrives_complete() {
    let script = Script { chunks: vec![framed(&vec![7; 6 << 20])], status: "0", text: "" };
    assert_eq!(call(script, Keep::Message).await.map(|(_, message)| message.len()), Ok(6 << 20));
}

#[tokio::test(flavor = "local")]
async fn a_status_is_read_from_trailers_and_from_the_head() {
    let failure = Err(CallError::Status { code: 11, text: "etcdserver: past %".into() });
    let text = "etcdserver: past %25";
    let alone = Script { chunks: vec![], status: "11", text };
    assert_eq!(call(alone, Keep::Nothing).await, failure);
    let trailing = Script { chunks: vec![framed(b"x")], status: "11", text };
    assert_eq!(call(trailing, Keep::Message).await, failure);
}

#[tokio::test(flavor = "local")]
async fn a_missing_message_fails_only_if_the_caller_keeps_it() {
    let empty = Script { chunks: vec![vec![]], status: "0", text: "" };
    assert_eq!(call(empty.clone(), Keep::Nothing).await, Ok((0, Bytes::new())));
    assert!(matches!(call(empty, Keep::Message).await, Err(CallError::Transport(_))));
}

#[tokio::test(flavor = "local")]
async fn a_stream_returns_its_messages_and_then_none() {
    let both = [framed(b"one"), framed(b"two")].concat();
    let chunks = vec![both[..4].to_vec(), both[4..].to_vec()];
    let endpoint = serve(Script { chunks, status: "0", text: "" }).await;
    let mut channel = connect(&endpoint).await.expect("connects");
    let (mut sender, mut receiver) = channel.open(Method::Watch).await.expect("opens");
    sender.send(framed(b"ask").into()).expect("open");
    assert_eq!(receiver.next().await, Ok(Some(Bytes::from_static(b"one"))));
    assert_eq!(receiver.next().await, Ok(Some(Bytes::from_static(b"two"))));
    assert_eq!(receiver.next().await, Ok(None));
    assert_eq!(receiver.next().await, Ok(None));
    assert!(sender.close().is_err(), "the server has ended the call");
}

#[tokio::test(flavor = "local")]
async fn a_refused_connection_is_an_error() {
    let endpoint = test_ports::reserve().expect("a port").to_string();
    assert!(connect(&endpoint).await.is_err());
}
