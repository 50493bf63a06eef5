//! Tests of keep-alive streams with many renewals.

use api::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use bytes::Bytes;
use http::Method;
use http_stack::framing::Decoder;
use member_runtime::peers::client::lease::RENEWALS;
use prost::Message as _;
use tokio::task::JoinSet;

use super::{
    requests::{begin_call, finish, framed},
    *,
};

/// More renewals than the server reads ahead from a stream.
const BURST: usize = 70_000;
const GRANTED: i64 = 5;
/// The difference between the TTLs of two leases, which is longer than any wait of a test.
const TTL_STEP: i64 = 1000;

/// Returns the TTL of a lease that has this time `left`, which is less after a slow renewal.
fn granted_ttl(left: i64) -> i64 {
    left + (-left).rem_euclid(TTL_STEP)
}

/// Sends one renewal per frame without reading any response, as etcd's client may, and then returns
/// the responses.
async fn burst(port: u16, ids: &[i64]) -> Vec<LeaseKeepAliveResponse> {
    let mut settings = h2::client::Builder::new();
    settings.initial_window_size(16 << 20).initial_connection_window_size(16 << 20);
    let (response, mut requests) = begin_call(port, "Lease/LeaseKeepAlive", &settings, None).await;
    for id in ids {
        requests.send_data(framed(&LeaseKeepAliveRequest { id: *id }), false).unwrap();
    }
    requests.send_data(Bytes::new(), true).unwrap();
    let mut decoder = Decoder::default();
    decoder
        .push(finish(response.await.unwrap()).await.expect("the stream ends with the status OK"));
    let messages = std::iter::from_fn(|| decoder.next_message().unwrap());
    messages.map(|message| LeaseKeepAliveResponse::decode(message).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn bursts_of_renewals_get_ordered_responses_from_any_member() {
    let rig = Rig::serving(3).launch().await;
    let leader = rig.leader().await;
    let follower = rig.follower().await;
    for id in 1..=GRANTED {
        let grant = LeaseGrantRequest { id, ttl: TTL_STEP * id };
        rig.client(leader).await.lease_grant(grant).await.unwrap();
    }
    // The last ID is not a lease.
    let ids: Vec<i64> = (0..BURST as i64).map(|number| 1 + number % (GRANTED + 1)).collect();
    for number in [follower, leader] {
        let port = rig.client_ports[number - 1];
        let responses = tokio::time::timeout(TIMEOUT, burst(port, &ids)).await.expect("responses");
        let actual: Vec<_> =
            responses.iter().map(|response| (response.id, granted_ttl(response.ttl))).collect();
        let ttl = |id| if id <= GRANTED { TTL_STEP * id } else { 0 };
        let expected: Vec<_> = ids.iter().map(|id| (*id, ttl(*id))).collect();
        assert!(actual == expected, "through member {number}: {} responses", actual.len());
    }
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_whose_renewals_are_batched_get_their_own_responses() {
    let rig = Rig::serving(3).launch().await;
    let port = rig.client_ports[rig.follower().await - 1];
    let client = rig.client(1).await;
    let mut streams = JoinSet::new();
    for id in 1..=40 {
        client.lease_grant(LeaseGrantRequest { id, ttl: TTL_STEP * id }).await.unwrap();
        streams.spawn(async move {
            for response in burst(port, &[id; 50]).await {
                assert_eq!((response.id, granted_ttl(response.ttl)), (id, TTL_STEP * id));
            }
        });
    }
    streams.join_all().await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_renews_many_leases_at_once() {
    let rig = Rig::new(3).launch().await;
    let leader = rig.leader().await;
    let follower = rig.follower().await;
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
