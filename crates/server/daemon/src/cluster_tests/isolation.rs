//! Tests of the memory budget and the fair queues, through the client port.

use api::etcdserverpb::{
    WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion,
};
use client::client::Client;
use http_stack::framing::Decoder;
use member_runtime::reports::exposition;
use prost::Message as _;
use tokio::time::timeout;

use super::{
    requests::{all, finish, framed, stalled},
    *,
};

const BUDGET: u64 = 16 << 20;
const KEYS: usize = 40;
const VALUE_BYTES: usize = 100 << 10;

/// Starts a member whose keys take a quarter of its budget.
async fn member() -> (Rig, Client) {
    let rig = Rig::serving(1).with("client-memory-bytes", BUDGET).launch().await;
    rig.leader().await;
    rig.put_keys(KEYS, |_| "v".repeat(VALUE_BYTES)).await;
    let client = rig.client(1).await;
    (rig, client)
}

fn metric(rig: &Rig, name: &str) -> u64 {
    let text = exposition::text(rig.handle(1));
    let text = String::from_utf8(text).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_clients_lose_their_connections_when_others_need_their_memory() {
    let (rig, client) = member().await;
    let closed = || metric(&rig, "oxetcd_client_stalled_connections_closed_total");
    let mut responses = Vec::new();
    // A stalled response holds a few pages, so it takes many of them to fill the budget.
    for _ in 0..100 {
        responses.push(stalled(rig.client_ports[0], "KV/Range", &all()).await);
    }
    eventually("a stalled connection is closed", || closed() > 0).await;
    client.put(PutRequest { key: "other".into(), ..Default::default() }).await.unwrap();
    assert_eq!(client.range(all()).await.unwrap().kvs.len(), KEYS);
    drop((responses, client));
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_that_together_exceed_the_budget_receive_every_event() {
    let (rig, client) = member().await;
    let create = WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision: 1,
        ..Default::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut readers = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let mut body = stalled(rig.client_ports[0], "Watch/Watch", &request).await.into_body();
        readers.spawn(async move {
            let mut decoder = Decoder::default();
            let mut revisions = Vec::new();
            while revisions.len() < KEYS {
                let data = body.data().await.unwrap().unwrap();
                body.flow_control().release_capacity(data.len()).unwrap();
                decoder.push(data);
                while let Some(message) = decoder.next_message().unwrap() {
                    let events = WatchResponse::decode(message).unwrap().events.into_iter();
                    revisions.extend(
                        events.map(|event| event.kv.unwrap().decode().unwrap().mod_revision),
                    );
                }
            }
            assert!(revisions.into_iter().eq(2..2 + KEYS as i64));
        });
    }
    timeout(TIMEOUT, readers.join_all()).await.unwrap();
    let is_freed = || metric(&rig, "oxetcd_client_memory_bytes") == 0;
    eventually("closed streams free their memory", is_freed).await;
    drop(client);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn range_streams_that_together_exceed_the_budget_can_be_read_one_after_another() {
    let (rig, client) = member().await;
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", rig.client_ports[0])).await.unwrap();
    socket.set_nodelay(true).unwrap();
    let mut settings = h2::client::Builder::new();
    settings.initial_connection_window_size(1 << 30);
    let (mut sender, connection) = settings.handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let mut responses = Vec::new();
    for _ in 0..50 {
        let request = http::Request::post("http://localhost/etcdserverpb.KV/RangeStream");
        let request = request.header("content-type", "application/grpc").body(()).unwrap();
        let (response, mut body) = sender.send_request(request, false).unwrap();
        body.send_data(framed(&all()), true).unwrap();
        responses.push(response.await.unwrap());
    }
    for response in responses {
        let body = timeout(TIMEOUT, finish(response)).await.expect("the stream hangs");
        assert!(body.expect("the stream ends with the status OK").len() > KEYS * VALUE_BYTES);
    }
    drop((sender, client));
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsent_responses_of_one_page_take_no_more_than_the_budget_and_its_lane() {
    let (rig, client) = member().await;
    rig.put(1, "large", &"v".repeat(1 << 20)).await;
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", rig.client_ports[0])).await.unwrap();
    let mut settings = h2::client::Builder::new();
    settings.initial_connection_window_size(1 << 30);
    let (mut sender, connection) = settings.handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let get = api::etcdserverpb::RangeRequest { key: "large".into(), ..Default::default() };
    let mut unread = Vec::new();
    for _ in 0..100 {
        let request = http::Request::post("http://localhost/etcdserverpb.KV/Range");
        let request = request.header("content-type", "application/grpc").body(()).unwrap();
        let (response, mut body) = sender.send_request(request, false).unwrap();
        body.send_data(framed(&get), true).unwrap();
        unread.push(response);
    }
    for _ in 0..20 {
        sleep(Duration::from_millis(50)).await;
        let held = metric(&rig, "oxetcd_client_memory_bytes");
        assert!(held <= BUDGET + (8 << 20), "{held} bytes are held");
    }
    drop((unread, sender, client));
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_responses_to_renewals_are_urgent_and_those_to_watchers_are_not() {
    let rig = Rig::serving(1).launch().await;
    rig.leader().await;
    for (method, is_urgent) in [("Lease/LeaseKeepAlive", true), ("Watch/Watch", false)] {
        let connection = rig.handle(1).clients.connect(Default::default(), None);
        let request = http::Request::post(format!("/etcdserverpb.{method}"));
        let request = request.body(tonic::body::Body::empty()).unwrap();
        let response =
            client_api::http::grpc::Grpc::new(rig.handle(1)).call(request, &connection).await;
        assert_eq!(response.extensions().get::<http_stack::Urgent>().is_some(), is_urgent);
    }
    rig.end().await;
}
