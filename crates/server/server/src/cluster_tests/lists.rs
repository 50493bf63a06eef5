//! Tests of large range responses, including those that clients do not read.

use api::etcdserverpb::RangeRequest;
use bytes::{BufMut as _, Bytes, BytesMut};
use client::{client::Client, config::Config as ClientConfig, endpoint::Endpoint};
use prost::Message;
use tokio::time::timeout;

use super::*;

const KEYS: usize = 300;
const VALUE_BYTES: usize = 16 << 10;
/// The number of stalled lists, which together cost more than the window of one reader thread.
const STALLED: usize = 8;

fn all() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

/// Calls a method on a new connection, and returns once the response headers arrive. The server can
/// send only the first flow-control window until the caller reads the body.
pub(super) async fn stalled(
    port: u16,
    method: &str,
    message: &impl Message,
) -> http::Response<h2::RecvStream> {
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let (mut sender, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post(format!("http://127.0.0.1:{port}/etcdserverpb.{method}"));
    let request = request.header("content-type", "application/grpc").body(()).unwrap();
    let (response, mut body) = sender.send_request(request, false).unwrap();
    let message = message.encode_to_vec();
    let mut framed = BytesMut::new();
    framed.put_u8(0);
    framed.put_u32(u32::try_from(message.len()).unwrap());
    framed.put_slice(&message);
    body.send_data(framed.freeze(), true).unwrap();
    response.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_do_not_read_their_lists_do_not_block_others() {
    let mut rig = Rig::serving(1);
    rig.start_all().await;
    rig.leader().await;
    let value = "v".repeat(VALUE_BYTES);
    for number in 0..KEYS {
        rig.put(1, &format!("k{number}"), &value).await;
    }
    let endpoint = Endpoint::parse(&rig.client_url(1));
    let client = Client::new(ClientConfig::new(vec![endpoint])).await.unwrap();
    let port = rig.client_ports[0];
    let mut responses = Vec::new();
    for _ in 0..STALLED {
        responses.push(
            timeout(PATIENCE, stalled(port, "KV/Range", &all())).await.expect("others wait for it"),
        );
    }
    let put = PutRequest { key: "other".into(), value: "v".into(), ..Default::default() };
    timeout(PATIENCE, client.put(put)).await.expect("a put waits").unwrap();
    let listed = timeout(PATIENCE, client.range(all())).await.expect("a list waits").unwrap();
    assert_eq!(listed.count, i64::try_from(KEYS).unwrap());
    // A client that resumes reading gets its complete response.
    for response in responses {
        let mut body = response.into_body();
        let mut bytes = 0;
        while let Some(data) = body.data().await {
            let data: Bytes = data.unwrap();
            bytes += data.len();
            body.flow_control().release_capacity(data.len()).unwrap();
        }
        assert!(bytes > KEYS * VALUE_BYTES);
        let status = body.trailers().await.unwrap().expect("an answer ends with its status");
        assert_eq!(status["grpc-status"], "0");
    }
    drop(client);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_streamed_alone_while_values_change_are_those_of_one_revision() {
    let mut rig = Rig::serving(1);
    rig.start_all().await;
    rig.leader().await;
    for number in 0..KEYS {
        rig.put(1, &format!("k{number}"), "before").await;
    }
    let endpoint = Endpoint::parse(&rig.client_url(1));
    let client = Client::new(ClientConfig::new(vec![endpoint])).await.unwrap();
    let writer = client.clone();
    let writing = tokio::spawn(async move {
        for number in 0.. {
            let key = format!("k{}", number % (2 * KEYS)).into();
            let put = PutRequest { key, value: "after".into(), ..Default::default() };
            writer.put(put).await.unwrap();
        }
    });
    for _ in 0..20 {
        let request = RangeRequest { keys_only: true, ..all() };
        let streamed = client.range_collected(request).await.unwrap();
        let revision = streamed.header.expect("an answer has a header").revision;
        let whole = client.range(RangeRequest { revision, ..all() }).await.unwrap();
        assert_eq!(streamed.count, whole.count);
        assert_eq!(streamed.kvs.len(), whole.kvs.len());
        for (key, kv) in streamed.kvs.iter().zip(&whole.kvs) {
            let mut kv = kv.decode().unwrap();
            kv.value = Bytes::new();
            assert_eq!(key.decode().unwrap(), kv);
        }
    }
    writing.abort();
    let _aborted = writing.await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_compressed_plain_and_recent_values_is_what_one_read_returns() {
    let mut rig = Rig::serving(1);
    rig.start_all().await;
    rig.leader().await;
    // Every third value is too short to be compressed.
    let value = |number: usize| number.to_string().repeat([2000, 10, 700][number % 3]);
    for number in 0..KEYS {
        rig.put(1, &format!("k{number}"), &value(number)).await;
    }
    // After a restart, the values are in the backend only.
    rig.stop(1).await;
    rig.start_all().await;
    rig.leader().await;
    for number in (0..KEYS).step_by(20) {
        rig.put(1, &format!("k{number}"), "recent").await;
    }
    let store = rig.handle(1).shared().store().clone();
    let mut meter = mvcc::Meter::up_to(usize::MAX);
    let mut cursor = store.cursor(&(&all()).into(), &mut meter).unwrap().unwrap();
    let page = cursor.read(&store, usize::MAX, &mut meter).unwrap();
    assert!(page.iter().any(|value| matches!(value, mvcc::Value::Compressed(_))));
    let endpoint = Endpoint::parse(&rig.client_url(1));
    let client = Client::new(ClientConfig::new(vec![endpoint])).await.unwrap();
    // The targets are the key, the mod revision and the value, and the order 2 is descending.
    for (sort_target, sort_order) in [(0, 0), (0, 2), (3, 2), (4, 2)] {
        let request = RangeRequest { sort_target, sort_order, ..all() };
        let expected = store.range(&(&request).into()).unwrap();
        assert_eq!(expected.kvs.len(), KEYS);
        let listed = client.range(request).await.unwrap();
        assert!(listed.kvs == expected.kvs, "target {sort_target}, order {sort_order}");
    }
    drop((client, store));
    rig.end().await;
}
