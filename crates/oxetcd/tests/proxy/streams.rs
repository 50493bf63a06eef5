//! Tests the gRPC proxy with clients that never reopen a stream.

use std::time::Instant;

use api::{
    etcdserverpb::{
        AuthenticateRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
        RangeRequest, WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse,
        watch_request::RequestUnion,
    },
    method::Method,
};
use bytes::{Buf as _, Bytes, BytesMut};
use cluster::{
    connection::renewed_ttls,
    process::{PATIENCE, Signal},
    requests::put_request,
};
use prost::Message;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use super::{client_of, enable_auth, proxy_of, root_of, watch_key};
use crate::process::Process;

/// The TTL of all leases in seconds.
const TTL: i64 = 600;
const HAS_LEADER: Option<(&str, &str)> = Some(("hasleader", "true"));

/// A bidirectional call on its own connection.
struct Call {
    requests: h2::SendStream<Bytes>,
    responses: h2::RecvStream,
    buffer: BytesMut,
    opened: Instant,
}

impl Call {
    async fn open(proxy: &Process, method: Method, token: Option<&str>) -> Call {
        Call::open_with(proxy, method, token.map(|token| ("token", token))).await
    }

    async fn open_with(proxy: &Process, method: Method, header: Option<(&str, &str)>) -> Call {
        let socket = TcpStream::connect(proxy.address()).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
        tokio::spawn(connection);

        let mut head = http::Request::post(format!("http://{}{}", proxy.address(), method.path()));
        if let Some((name, value)) = header {
            head = head.header(name, value);
        }
        let head = head.header("content-type", "application/grpc").body(()).unwrap();
        let (response, requests) = client.send_request(head, false).unwrap();
        let response = timeout(PATIENCE, response).await.expect("the stream opens").unwrap();
        Call {
            requests,
            responses: response.into_body(),
            buffer: BytesMut::new(),
            opened: Instant::now(),
        }
    }

    fn send(&mut self, message: impl Message) {
        self.requests.send_data(framed(message), false).unwrap();
    }

    async fn read(&mut self, count: usize) -> Option<Bytes> {
        while self.buffer.len() < count {
            let data = timeout(PATIENCE, self.responses.data()).await.expect("a response arrives");
            self.buffer.extend_from_slice(&data?.unwrap());
        }
        Some(self.buffer.split_to(count).freeze())
    }

    async fn next<R: Message + Default>(&mut self) -> Option<R> {
        let length = self.read(5).await?.slice(1..).get_u32();
        Some(R::decode(self.read(length as usize).await?).unwrap())
    }

    /// Returns the lease that the next response has renewed, or `None` at the end of the stream.
    async fn renewed(&mut self) -> Option<i64> {
        let response: LeaseKeepAliveResponse = self.next().await?;
        assert!(renewed_ttls(TTL, self.opened).contains(&response.ttl), "{response:?}");
        Some(response.id)
    }

    async fn ask(&mut self, request: RequestUnion) -> WatchResponse {
        self.send(WatchRequest { request_union: Some(request) });
        self.next().await.unwrap()
    }

    async fn status(mut self) -> http::HeaderValue {
        assert_eq!(self.read(1).await, None);
        self.responses.trailers().await.unwrap().unwrap()["grpc-status"].clone()
    }
}

fn framed(message: impl Message) -> Bytes {
    let length = (message.encoded_len() as u32).to_be_bytes();
    [&[0][..], &length, &message.encode_to_vec()].concat().into()
}

fn create(watch_id: i64) -> RequestUnion {
    RequestUnion::CreateRequest(WatchCreateRequest { watch_id, ..watch_key("a", 0) })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unread_snapshot_ends_as_clients_expect_at_its_deadline() {
    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    client_of(&member).await.put(put_request("large", "x".repeat(1 << 20))).await.unwrap();

    for server in [&member, &proxy] {
        let socket = TcpStream::connect(server.address()).await.unwrap();
        let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
        tokio::spawn(connection);
        let url = format!("http://{}{}", server.address(), Method::Snapshot.path());
        let head = http::Request::post(url).header("content-type", "application/grpc");
        let head = head.header("grpc-timeout", "2S").body(()).unwrap();
        let (response, mut requests) = client.send_request(head, false).unwrap();
        requests.send_data(framed(()), true).unwrap();

        let end = async {
            let (head, mut body) = response.await?.into_parts();
            while body.data().await.transpose()?.is_some() {}
            Ok::<_, h2::Error>(body.trailers().await?.unwrap_or(head.headers))
        };
        match timeout(PATIENCE, end).await.unwrap() {
            Err(reset) => assert_eq!(reset.reason(), Some(h2::Reason::CANCEL)),
            // On a busy machine, the deadline may pass before flow control blocks the response.
            Ok(trailers) => assert_eq!(trailers["grpc-status"], "4"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_of_renewals_stays_open_while_its_member_restarts() {
    let mut member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    let mut call = Call::open(&proxy, Method::LeaseKeepAlive, None).await;
    for id in [1, 2] {
        client_of(&member).await.lease_grant(LeaseGrantRequest { ttl: TTL, id }).await.unwrap();
        call.send(LeaseKeepAliveRequest { id });
        assert_eq!(call.renewed().await, Some(id));
    }

    member.terminate();
    call.send(LeaseKeepAliveRequest { id: 2 });
    member.restart();
    assert_eq!(call.renewed().await, Some(2));

    // A client that has closed its side still gets one response for each renewal.
    member.kill();
    [1, 1, 2].into_iter().for_each(|id| call.send(LeaseKeepAliveRequest { id }));
    call.requests.send_data(Bytes::new(), true).unwrap();
    member.restart();
    for id in [1, 1, 2] {
        assert_eq!(call.renewed().await, Some(id));
    }
    assert_eq!(call.status().await, "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_served_beyond_the_members_limit_on_streams() {
    for (limit, clients) in [(100, 120), (2, 5)] {
        let member =
            Process::member(&["--bcrypt-cost=4", &format!("--max-concurrent-streams={limit}")]);
        enable_auth(&client_of(&member).await).await;
        let proxy = proxy_of(&member.address(), &[]);
        let root = root_of(&proxy).await;
        root.lease_grant(LeaseGrantRequest { ttl: TTL, id: 1 }).await.unwrap();

        // Clients with different tokens can share no stream.
        let mut calls = Vec::new();
        for _ in 0..clients {
            let login = AuthenticateRequest { name: "root".into(), password: "pw".into() };
            let token = root.with_timeout(PATIENCE).authenticate(login).await.unwrap().token;
            let renewals = Call::open(&proxy, Method::LeaseKeepAlive, Some(&token)).await;
            let mut watch = Call::open(&proxy, Method::Watch, Some(&token)).await;
            assert!(!watch.ask(create(0)).await.canceled);
            calls.push((renewals, watch));
        }

        root.with_timeout(PATIENCE).put(put_request("a", "1")).await.unwrap();
        for (renewals, watch) in &mut calls {
            renewals.send(LeaseKeepAliveRequest { id: 1 });
            assert_eq!(renewals.renewed().await, Some(1));
            assert_eq!(watch.next::<WatchResponse>().await.unwrap().events.len(), 1);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watcher_keeps_the_id_that_its_client_chose() {
    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    let mut call = Call::open(&proxy, Method::Watch, None).await;
    for (requested, assigned) in [(7, 7), (1, 1), (0, 0), (0, 2)] {
        assert_eq!(call.ask(create(requested)).await.watch_id, assigned);
    }

    let refused = call.ask(create(7)).await;
    assert_eq!(refused.cancel_reason, "mvcc: duplicate watch ID provided on the WatchStream");

    let canceled = call.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 7 })).await;
    assert_eq!((canceled.watch_id, canceled.canceled), (7, true));
    assert_eq!(call.ask(create(7)).await.watch_id, 7);
}

/// Plays a member behind an MTU hole, which renews lease 1 and fails all else with `no leader`.
async fn serve_only_renewals(socket: TcpStream) {
    let mut connection = h2::server::handshake(socket).await.unwrap();
    while let Some(Ok((request, mut reply))) = connection.accept().await {
        let head = http::Response::builder().header("content-type", "application/grpc");
        if request.uri().path() != Method::LeaseKeepAlive.path() {
            let text = api::error::Error::NoLeader.message();
            let head = head.header("grpc-status", "14").header("grpc-message", text);
            let _gone = reply.send_response(head.body(()).unwrap(), true);
            continue;
        }

        let mut responses = reply.send_response(head.body(()).unwrap(), false).unwrap();
        let mut renewals = request.into_body();
        tokio::spawn(async move {
            while let Some(Ok(_)) = renewals.data().await {
                let renewed = LeaseKeepAliveResponse { header: None, id: 1, ttl: TTL };
                let _gone = responses.send_data(framed(renewed), false);
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_that_require_a_leader_reach_a_member_that_refuses_watches() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve_only_renewals(socket));
        }
    });

    let proxy = proxy_of(&address, &[]);
    let mut call = Call::open_with(&proxy, Method::LeaseKeepAlive, HAS_LEADER).await;
    call.send(LeaseKeepAliveRequest { id: 1 });
    assert_eq!(call.renewed().await, Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_that_require_a_leader_fail_without_one() {
    let [one, other] = Process::pair();
    let proxy = proxy_of(&one.address(), &[]);
    drop(other);

    // The first stream ends when the leader is lost, and the second is refused.
    for _ in 0..2 {
        let call = Call::open_with(&proxy, Method::LeaseKeepAlive, HAS_LEADER).await;
        assert_eq!(call.status().await, "14");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_proxy_ends_its_watches_and_delivers_a_large_response() {
    let member = Process::member(&[]);
    let client = client_of(&member).await;
    for number in 0..3 {
        client.put(put_request(&format!("k{number}"), "x".repeat(1 << 20))).await.unwrap();
    }
    let mut proxy = proxy_of(&member.address(), &[]);
    let mut watch = Call::open(&proxy, Method::Watch, None).await;
    assert!(watch.ask(create(1)).await.created);

    let socket = TcpStream::connect(proxy.address()).await.unwrap();
    let (mut calls, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let head = http::Request::post(format!("http://{}{}", proxy.address(), Method::Range.path()));
    let head = head.header("content-type", "application/grpc").body(()).unwrap();
    let (response, mut requests) = calls.send_request(head, false).unwrap();
    let all = RangeRequest { range_end: "l".into(), ..client::kv::get("k") };
    requests.send_data(framed(all), true).unwrap();
    // Flow control holds back most of the response until the stop has begun.
    let mut body = response.await.unwrap().into_body();

    proxy.child.signal(Signal::TERM).unwrap();
    assert_eq!(watch.status().await, "14");
    let mut received = 0;
    while let Some(data) = body.data().await.transpose().unwrap() {
        received += data.len();
        body.flow_control().release_capacity(data.len()).unwrap();
    }
    assert!(received > 3 << 20, "{received}");
    assert_eq!(body.trailers().await.unwrap().unwrap()["grpc-status"], "0");
    assert!(proxy.wait().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_gateway_delivers_what_the_member_has_sent() {
    const BYTES: usize = 16 << 20;
    let member = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = member.local_addr().unwrap().to_string();
    let arguments = ["gateway", "start", "--endpoints", &endpoint, "--listen-addr=127.0.0.1:{0}"];
    let mut gateway = Process::start(arguments.map(str::to_owned).to_vec(), "ready to proxy");
    let mut client = TcpStream::connect(gateway.address()).await.unwrap();
    let (mut served, _) = member.accept().await.unwrap();
    tokio::spawn(async move {
        served.write_all(&vec![7; BYTES]).await.unwrap();
        tokio::io::copy(&mut served, &mut tokio::io::sink()).await
    });
    client.read_u8().await.unwrap();

    gateway.child.signal(Signal::TERM).unwrap();
    gateway.wait_for("received signal");
    client.write_all(b"a window update").await.unwrap();
    let rest = tokio::io::copy(&mut client, &mut tokio::io::sink()).await.unwrap();
    assert_eq!(rest + 1, BYTES as u64);
    drop(client);
    assert!(gateway.wait().success());
}
