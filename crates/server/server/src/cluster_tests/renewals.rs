//! Streams of many renewals, as clients with many leases have them.

use api::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use http::Method;
use prost::Message as _;
use tokio::task::JoinSet;

use super::*;
use member_runtime::peers::client::lease::RENEWALS;

/// More than are taken off a stream at once.
const BURST: usize = 70_000;
const GRANTED: i64 = 5;

/// Bytes of one message with its prefix.
fn framed(id: i64) -> Bytes {
    let message = LeaseKeepAliveRequest { id }.encode_to_vec();
    let mut framed = BytesMut::new();
    framed.put_u8(0);
    framed.put_u32(u32::try_from(message.len()).unwrap());
    framed.put_slice(&message);
    framed.freeze()
}

/// Sends renewals of these leases, each in a frame of its own and without reading an answer before all
/// are on their way, as etcd's client may; returns the answers.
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
    let (answer, mut requests) = sender.send_request(request.body(()).unwrap(), false).unwrap();
    for id in ids {
        requests.send_data(framed(*id), false).unwrap();
    }
    requests.send_data(Bytes::new(), true).unwrap();
    let mut body = answer.await.unwrap().into_body();
    let (mut bytes, mut answers) = (BytesMut::new(), Vec::new());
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
            answers.push(LeaseKeepAliveResponse::decode(bytes.split_to(length)).unwrap());
        }
    }
    let status = body.trailers().await.unwrap().expect("a stream ends with its status");
    assert_eq!(status["grpc-status"], "0");
    answers
}

#[tokio::test(flavor = "multi_thread")]
async fn bursts_of_renewals_are_answered_in_order_through_any_member() {
    let mut rig = Rig::serving(3);
    rig.start_all().await;
    let (leader, follower) = (rig.leader().await, rig.follower().await);
    for id in 1..=GRANTED {
        let grant = LeaseGrantRequest { id, ttl: 600 + id };
        rig.client(leader).await.lease_grant(grant).await.unwrap();
    }
    // The last one is no lease.
    let ids: Vec<i64> = (0..BURST as i64).map(|number| 1 + number % (GRANTED + 1)).collect();
    for number in [follower, leader] {
        let port = rig.client_ports[number - 1];
        let answers = tokio::time::timeout(PATIENCE, burst(port, &ids)).await.expect("answers");
        let told: Vec<_> = answers.iter().map(|answer| (answer.id, answer.ttl)).collect();
        let ttl = |id| if id <= GRANTED { 600 + id } else { 0 };
        let right: Vec<_> = ids.iter().map(|id| (*id, ttl(*id))).collect();
        assert!(told == right, "through member {number}: {} answers", told.len());
    }
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_whose_renewals_travel_together_get_their_own_answers() {
    let mut rig = Rig::serving(3);
    rig.start_all().await;
    let port = rig.client_ports[rig.follower().await - 1];
    let client = rig.client(1).await;
    let mut streams = JoinSet::new();
    for id in 1..=40 {
        client.lease_grant(LeaseGrantRequest { id, ttl: 600 + id }).await.unwrap();
        streams.spawn(async move {
            for answer in burst(port, &[id; 50]).await {
                assert_eq!((answer.id, answer.ttl), (id, 600 + id));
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
    // Packed ids 77 and 78, neither of which is there.
    let body = b"\x0a\x02\x4d\x4e";
    let answer = rig.ask(leader, Method::POST, RENEWALS, body).await;
    assert_eq!((answer.status.as_u16(), &answer.body[..]), (200, &b"\x0a\x02\0\0"[..]));
    let answer = rig.ask(follower, Method::POST, RENEWALS, body).await;
    assert_eq!((answer.status.as_u16(), answer.text()), (400, "not a primary lessor\n".into()));
    let answer = rig.ask(leader, Method::POST, RENEWALS, b"\xff").await;
    assert_eq!(answer.status, 400);
    rig.end().await;
}
