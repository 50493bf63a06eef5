//! Tests of the statuses and signals on which client libraries act by themselves.

use api::{
    error::Error,
    etcdserverpb::{
        AuthenticateRequest, WatchRequest, auth_client::AuthClient, watch_client::WatchClient,
    },
};
use client::{client::Client, config::Config as ClientConfig, endpoint::Endpoint};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::{Code, Status, transport::Channel};

use super::{logins::with_root, requests::framed, *};

/// Sends a put with this `grpc-timeout`, as a client whose own deadline is later.
async fn put_within(rig: &Rig, number: usize, key: &str, timeout: &str) -> Code {
    let socket = TcpStream::connect(("127.0.0.1", rig.client_ports[number - 1])).await.unwrap();
    let (mut sender, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post(format!("{}/etcdserverpb.KV/Put", rig.client_url(number)))
        .header("content-type", "application/grpc")
        .header("grpc-timeout", timeout);
    let (response, mut body) = sender.send_request(request.body(()).unwrap(), false).unwrap();
    let put = PutRequest { key: key.to_owned().into(), ..Default::default() };
    body.send_data(framed(&put), true).unwrap();
    Status::from_header_map(response.await.unwrap().headers()).map_or(Code::Ok, |it| it.code())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_fails_with_deadline_exceeded_only_if_it_is_never_applied() {
    let rig = Rig::serving(3).launch().await;
    let leader = rig.leader().await;
    assert_eq!(put_within(&rig, leader, "late", "0n").await, Code::DeadlineExceeded);

    // On a busy machine, this deadline too can pass before the write is proposed.
    let began = std::time::Instant::now();
    loop {
        rig.isolate(leader);
        let code = put_within(&rig, leader, "sent", "500m").await;
        rig.rejoin(leader);
        rig.put(leader, "next", "").await;

        let is_applied = rig.value(leader, "sent").is_some();
        assert_eq!(code, if is_applied { Code::Unavailable } else { Code::DeadlineExceeded });
        if is_applied {
            break;
        }
        assert!(began.elapsed() < TIMEOUT, "the write is never proposed");
    }
    assert_eq!(rig.value(leader, "late"), None);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_that_a_stop_interrupts_is_unavailable_without_one_of_etcds_texts() {
    let rig = Rig::serving(3).launch().await;
    let follower = rig.follower().await;
    let channel = Channel::from_shared(rig.client_url(follower)).unwrap().connect().await.unwrap();
    let mut auth = AuthClient::new(channel);
    rig.isolate(follower);
    let handle = rig.handle(follower);
    let permits = handle.auth.logins.available_permits();
    let (login, ()) = tokio::join!(auth.authenticate(AuthenticateRequest::default()), async {
        eventually("the login waits", || handle.auth.logins.available_permits() < permits).await;
        handle.progress().set_stopping();
    });
    let status = login.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert!(status.message().starts_with(Error::Stopped.message()), "{status}");
    assert_ne!(status.message(), Error::Stopped.message());
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_cut_off_does_not_call_a_new_token_invalid() {
    let rig = with_root(Rig::serving(3).with_short_elections()).await;
    let follower = rig.follower().await;
    retry("catch up", || rig.handle(follower).reader.linearizable()).await;
    let channel = Channel::from_shared(rig.client_url(follower)).unwrap().connect().await.unwrap();
    rig.isolate(follower);
    let other = rig.handle(rig.numbers_except(follower)[0]);
    let root = || AuthenticateRequest { name: "root".into(), password: "r".into() };
    let token = retry("log in", || other.auth.authenticate(root())).await.token;
    let mut request = tonic::Request::new(futures_util::stream::pending::<WatchRequest>());
    request.metadata_mut().insert("token", token.parse().unwrap());
    let status = WatchClient::new(channel).watch(request).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_completes_its_http2_preface_when_it_is_ready() {
    let mut rig = Rig::serving(3);
    rig.start(1).await;
    let mut socket = TcpStream::connect(("127.0.0.1", rig.client_ports[0])).await.unwrap();
    socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    let mut head = [0; 9];
    assert_eq!(socket.read(&mut head).await.unwrap(), 1);
    assert!(tokio::time::timeout(Duration::from_millis(200), socket.peek(&mut [0])).await.is_err());
    rig.start(2).await;
    rig.start_ready(3).await;
    socket.read_exact(&mut head[1..]).await.unwrap();
    assert_eq!(head[3], 4, "the frame is a SETTINGS frame");
    drop(socket);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_prefers_a_member_that_is_ready() {
    let mut starting = Rig::serving(3);
    starting.start(1).await;
    let ready = Rig::serving(1).launch().await;
    let endpoints = [&starting, &ready].map(|rig| Endpoint::parse(&rig.client_url(1)));
    let client = Client::new(ClientConfig::new(endpoints.into())).await.unwrap();
    for _ in 0..10 {
        let put = client.put(PutRequest { key: "k".into(), ..Default::default() });
        tokio::time::timeout(TIMEOUT, put).await.unwrap().unwrap();
    }
    drop(client);

    // A silent endpoint does not keep a diagnosis from the member that is not ready.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = [format!("http://{}", silent.local_addr().unwrap()), starting.client_url(1)];
    let client = Client::connect(endpoints).await.unwrap();
    client.with_timeout(Duration::from_secs(15)).inspect().await.unwrap();
    drop(client);
    starting.end().await;
    ready.end().await;
}
