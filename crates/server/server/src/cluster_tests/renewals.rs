//! Tests of keep-alive streams with many renewals.

use api::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use bytes::{Buf as _, Bytes, BytesMut};
use http::Method;
use prost::Message as _;
use tokio::task::JoinSet;

use super::{requests::framed, *};
use member_runtime::peers::client::lease::RENEWALS;

/// More renewals than the server reads ahead from a stream.
const BURST: usize = 70_000;
const GRANTED: i64 = 5;

/// Sends one renewal per frame without reading any response, as etcd's client may, and then returns
/// the responses.
async fn burst(port: u16, ids: &[i64]) -> Vec<LeaseKeepAliveResponse> {
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let (mut sender, connection) = h2::client::Builder::new()
        .initial_window_size(16 << 20)
        .initial_connection_window_size(16 << 20)
        .handshake::<_, Bytes>(socket)
        .await
        .unwrap();
    tokio::spawn(connection);
    let url = format!("http://127.0.0.1:{port}/etcdserverpb.Lease/LeaseKeepAlive");
    let request = http::Request::post(url).header("content-type", "application/grpc");
    let (response, mut requests) = sender.send_request(request.body(()).unwrap(), false).unwrap();
    for id in ids {
        requests.send_data(framed(&LeaseKeepAliveRequest { id: *id }), false).unwrap();
    }
    requests.send_data(Bytes::new(), true).unwrap();
    let mut body = response.await.unwrap().into_body();
    let (mut bytes, mut responses) = (BytesMut::new(), Vec::new());
    while let Some(data) = body.data().await {
        let data = data.expect("the connection lives");
        body.flow_control().release_capacity(data.len()).unwrap();
        bytes.extend_from_slice(&data);
        while bytes.len() >= 5 {
            let length = u32::from_be_bytes(bytes[1..5].try_into().unwrap()) as usize;
            if bytes.len() < 5 + length {
                break;
            }
            bytes.advance(5);
            responses.push(LeaseKeepAliveResponse::decode(bytes.split_to(length)).unwrap());
        }
    }
    let status = body.trailers().await.unwrap().expect("a stream ends with its status");
    assert_eq!(status["grpc-status"], "0");
    responses
}

#[tokio::test(flavor = "multi_thread")]
async fn bursts_of_renewals_get_ordered_responses_from_any_member() {
    let rig = Rig::started_serving(3).await;
    let (leader, follower) = (rig.leader().await, rig.follower().await);
    for id in 1..=GRANTED {
        let grant = LeaseGrantRequest { id, ttl: 600 + id };
        rig.client(leader).await.lease_grant(grant).await.unwrap();
    }
    // The last ID is not a lease.
    let ids: Vec<i64> = (0..BURST as i64).map(|number| 1 + number % (GRANTED + 1)).collect();
    for number in [follower, leader] {
        let port = rig.client_ports[number - 1];
        let responses = tokio::time::timeout(PATIENCE, burst(port, &ids)).await.expect("answers");
        let actual: Vec<_> = responses.iter().map(|response| (response.id, response.ttl)).collect();
        let ttl = |id| if id <= GRANTED { 600 + id } else { 0 };
        let expected: Vec<_> = ids.iter().map(|id| (*id, ttl(*id))).collect();
        assert!(actual == expected, "through member {number}: {} answers", actual.len());
    }
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_whose_renewals_are_batched_get_their_own_responses() {
    let rig = Rig::started_serving(3).await;
    let port = rig.client_ports[rig.follower().await - 1];
    let client = rig.client(1).await;
    let mut streams = JoinSet::new();
    for id in 1..=40 {
        client.lease_grant(LeaseGrantRequest { id, ttl: 600 + id }).await.unwrap();
        streams.spawn(async move {
            for response in burst(port, &[id; 50]).await {
                assert_eq!((response.id, response.ttl), (id, 600 + id));
            }
        });
    }
    while let Some(ended) = streams.join_next().await {
        ended.unwrap();
    }
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_renews_many_leases_at_once() {
    let rig = Rig::started(3).await;
    let (leader, follower) = (rig.leader().await, rig.follower().await);
    // The packed IDs 77 and 78, neither of which exists.
    let body = b"\x0a\x02\x4d\x4e";
    let response = rig.ask(leader, Method::POST, RENEWALS, body).await;
    assert_eq!((response.status.as_u16(), &response.body[..]), (200, &b"\x0a\x02\0\0"[..]));
    let response = rig.ask(follower, Method::POST, RENEWALS, body).await;
    assert_eq!((response.status.as_u16(), response.text()), (400, "not a primary lessor\n".into()));
    let response = rig.ask(leader, Method::POST, RENEWALS, b"\xff").await;
    assert_eq!(response.status, 400);
    rig.end().await;
}
