//! Responses that are larger than the memory budget, on every path that sends them.

use std::io::{Read as _, Write as _};

use api::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, RangeRequest, RangeResponse,
    RequestOp, TxnRequest, request_op::Request as Op, response_op::Response as OpResponse,
};
use bytes::Buf as _;
use client::client::Client;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use futures_util::{SinkExt as _, StreamExt as _};
use prost::Message as _;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, protocol::Role},
};

use super::{
    requests::{Response, all, begin_call, finish, stalled},
    *,
};

/// All values together are more than the three quarters of the budget that one client can get.
const BUDGET: u64 = 16 << 20;
const KEYS: usize = 65;
const VALUE_BYTES: usize = 200 << 10;
/// `all()` as JSON.
const ALL: &str = r#"{"key":"aw==","range_end":"bA=="}"#;

/// Starts a member whose values are only in the backend.
async fn member() -> (Rig, Client) {
    let mut rig = Rig::serving(1).with("client-memory-bytes", BUDGET).launch().await;
    rig.leader().await;
    for number in 0..KEYS {
        let value = format!("QZ{number:02}XJ#{}", "v".repeat(VALUE_BYTES));
        rig.put(1, &format!("k{number:02}"), &value).await;
    }
    rig.stop(1).await;
    rig.start_all().await;
    rig.leader().await;
    let client = rig.client(1).await;
    (rig, client)
}

/// Sends a compressed request, and returns once the response has begun.
async fn ask_with_gzip(rig: &Rig, request: RangeRequest) -> Response {
    let port = rig.client_ports[0];
    let settings = h2::client::Builder::new();
    let (response, mut body) = begin_call(port, "KV/Range", &settings, Some("gzip")).await;
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&request.encode_to_vec()).unwrap();
    let message = encoder.finish().unwrap();
    let framed = [&[1], &(message.len() as u32).to_be_bytes()[..], &message].concat();
    body.send_data(framed.into(), true).unwrap();
    response.await.unwrap()
}

/// Returns whether the response to a compressed request was compressed, and its message.
async fn range_with_gzip(rig: &Rig, request: RangeRequest) -> Option<(bool, RangeResponse)> {
    let mut message = finish(ask_with_gzip(rig, request).await).await?;
    let is_compressed = message.get_u8() == 1;
    let length = message.get_u32();
    assert_eq!(length as usize, message.len());
    if is_compressed {
        let mut plain = Vec::new();
        GzDecoder::new(&message[..]).read_to_end(&mut plain).unwrap();
        message = plain.into();
    }
    Some((is_compressed, RangeResponse::decode(message).unwrap()))
}

/// Sends the head of an HTTP/1.1 request and its `rest`. Returns the status and the connection.
async fn open(rig: &Rig, line: &str, rest: &str) -> (u16, BufReader<TcpStream>) {
    let mut socket = TcpStream::connect(("127.0.0.1", rig.client_ports[0])).await.unwrap();
    let request = format!("{line} HTTP/1.1\r\nHost: localhost\r\n{rest}");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut socket = BufReader::new(socket);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(socket.read_line(&mut head).await.unwrap(), 0, "{head}");
    }
    (head[9..12].parse().unwrap(), socket)
}

/// Calls the gateway, and returns once the response has begun.
async fn post(rig: &Rig, path: &str, json: &str) -> (u16, BufReader<TcpStream>) {
    let rest = format!("Connection: close\r\nContent-Length: {}\r\n\r\n{json}", json.len());
    open(rig, &format!("POST /v3/kv/{path}"), &rest).await
}

/// Returns the rest of a response, with its chunk sizes if it has any.
async fn body_of(mut socket: BufReader<TcpStream>) -> String {
    let mut body = String::new();
    socket.read_to_string(&mut body).await.unwrap();
    body
}

/// Joins the chunks of a body, or returns `None` if it lacks the last one.
fn joined(body: &str) -> Option<String> {
    Some(body.strip_suffix("0\r\n\r\n")?.split("\r\n").skip(1).step_by(2).collect())
}

/// Reads all keys through a WebSocket.
async fn range_in_websocket(rig: &Rig) -> Option<String> {
    let rest = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    let (_, socket) = open(rig, "GET /v3/kv/range", rest).await;
    let mut socket = WebSocketStream::from_raw_socket(socket, Role::Client, None).await;
    socket.send(Message::text(ALL)).await.unwrap();
    match socket.next().await? {
        Ok(Message::Text(json)) => Some(json.as_str().to_owned()),
        _ => None,
    }
}

fn txn(ops: Vec<Op>) -> TxnRequest {
    let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
    TxnRequest { success, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_path_serves_a_response_that_exceeds_the_budget() {
    let (rig, client) = member().await;
    let kvs = rig.handle(1).shared().store.range(&(&all()).into()).unwrap().kvs;
    let response = client.range(all()).await.unwrap();
    assert!(response.kvs == kvs && response.count == KEYS as i64 && !response.more);
    assert!(client.range_collected(all()).await.unwrap().kvs == kvs);

    assert!(range_with_gzip(&rig, all()).await == Some((false, response.clone())));
    let (is_compressed, page) =
        range_with_gzip(&rig, RangeRequest { limit: 3, ..all() }).await.unwrap();
    assert!(is_compressed && page.kvs == kvs[..3] && page.more);

    let schema = go_text::protojson::method("/etcdserverpb.KV/Range").unwrap().output;
    let json = Some(go_text::protojson::encode(schema, &response.encode_to_vec()).unwrap());
    assert!(joined(&body_of(post(&rig, "range", ALL).await.1).await) == json);
    assert!(range_in_websocket(&rig).await == json);

    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    let range = Op::RequestRange(all());
    let inner = Op::RequestTxn(txn(vec![Op::RequestDeleteRange(delete)]));
    let responses = client.txn(txn(vec![range.clone(), inner, range])).await.unwrap().responses;
    let ops: Vec<_> = responses.into_iter().filter_map(|op| op.response).collect();
    let [
        OpResponse::ResponseRange(before),
        OpResponse::ResponseTxn(inner),
        OpResponse::ResponseRange(after),
    ] = &ops[..]
    else {
        panic!("the operations have the wrong responses");
    };
    let Some(OpResponse::ResponseDeleteRange(deleted)) = &inner.responses[0].response else {
        panic!("the deletion has the wrong response");
    };
    assert!(before.kvs == kvs && deleted.prev_kvs == kvs && after.kvs.is_empty());
    drop(client);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_survives_a_deletion_a_compaction_and_a_defragmentation() {
    let (rig, client) = member().await;
    let expected = client.range(all()).await.unwrap();
    let response = stalled(rig.client_ports[0], "KV/Range", &all()).await;
    client.defragment(DefragmentRequest {}).await.unwrap();
    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let revision = client.delete_range(delete).await.unwrap().header.unwrap().revision;
    client.compact(CompactionRequest { revision, physical: false }).await.unwrap();
    let message = finish(response).await.expect("the response is complete");
    assert!(RangeResponse::decode(message.slice(5..)).unwrap() == expected);
    rig.handle(1).store.wait_compacted(revision).await;
    drop(client);
    rig.end().await;
}

/// Asserts that a write reports its effect, with a status that no client retries.
async fn assert_applied(rig: &Rig, path: &str, json: &str) {
    let revision = rig.handle(1).shared().store.revision();
    let (status, socket) = post(rig, path, json).await;
    let body = body_of(socket).await;
    assert!(status == 400 && body.contains("has been applied"), "{status} {body}");
    assert_eq!(rig.handle(1).shared().store.revision(), revision + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_response_never_looks_complete_or_invites_repeating_a_write() {
    let (rig, client) = member().await;
    // These ranges together exceed the length of a gRPC message.
    let ranges = vec![format!(r#"{{"request_range":{ALL}}}"#); 60].join(",");
    let nested = vec![format!(r#"{{"request_txn":{{"success":[{ranges}]}}}}"#); 3].join(",");
    let txn = format!(r#"{{"success":[{nested},{{"request_put":{{"key":"am9i"}}}}]}}"#);
    assert_applied(&rig, "txn", &txn).await;

    let plain = stalled(rig.client_ports[0], "KV/Range", &all()).await;
    let gzip = ask_with_gzip(&rig, all()).await;
    let (status, json) = post(&rig, "range", ALL).await;
    // This is the value of the last key, `k64`, which none of these responses has reached.
    rig.corrupt(1, b"QZ64XJ#");
    assert_applied(&rig, "put", r#"{"key":"azY0","prev_kv":true}"#).await;
    assert!(finish(plain).await.is_none() && finish(gzip).await.is_none());
    let json = body_of(json).await;
    assert!(status == 200 && joined(&json).is_none() && !json.contains("count"));
    drop(client);
    rig.end().await;
}
