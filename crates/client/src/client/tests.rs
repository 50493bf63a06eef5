//! Tests of retries, load balancing, deadlines and metadata against scripted servers.

use api::{
    error::Error as Etcd,
    etcdserverpb::{
        AuthenticateResponse, PutRequest, PutResponse, RangeResponse, SnapshotResponse,
        StatusRequest, StatusResponse,
    },
};
use tokio::net::TcpListener;
use tonic::Code;

use super::*;
use crate::{
    fake::{Fake, Received, Step, fail, reply, send},
    kv,
};

fn config(addresses: &[std::net::SocketAddr]) -> Config {
    let endpoints = addresses.iter().map(|address| Endpoint::parse(&address.to_string()));
    Config::new(endpoints.collect())
}

async fn client(servers: &[&Fake]) -> Client {
    let addresses: Vec<_> = servers.iter().map(|server| server.address).collect();
    Client::new(config(&addresses)).await.unwrap()
}

fn put(key: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: "v".into(), ..PutRequest::default() }
}

/// A script that responds successfully to the unary calls of these tests.
fn succeed(received: &Received) -> Vec<Step> {
    match received.method.as_str() {
        "KV/Put" => reply(&PutResponse::default()),
        "KV/Range" => reply(&RangeResponse { count: 7, ..RangeResponse::default() }),
        "Maintenance/Status" => reply(&StatusResponse::default()),
        "Auth/Authenticate" => {
            let token = format!("token-{}", received.before);
            reply(&AuthenticateResponse { token, ..AuthenticateResponse::default() })
        }
        other => panic!("no script for {other}"),
    }
}

#[tokio::test]
async fn a_write_whose_connection_breaks_is_not_sent_again() {
    let server = Fake::start(|_| vec![Step::Break]).await;
    let error = client(&[&server]).await.put(put("a")).await.unwrap_err();
    assert_eq!(error.code(), Code::Unavailable);
    assert_eq!(server.received("KV/Put").len(), 1);
}

#[tokio::test]
async fn changes_of_leases_alarms_and_settings_are_not_sent_again_after_a_timeout() {
    use api::etcdserverpb::{AlarmRequest, AlarmResponse, alarm_request::AlarmAction};

    // A repeated call would succeed.
    let server = Fake::start(|received| match received.before {
        0 | 1 => fail(Etcd::Timeout),
        _ => reply(&AlarmResponse::default()),
    })
    .await;
    let client = client(&[&server]).await;
    let disarm = AlarmRequest { action: AlarmAction::Deactivate.into(), ..Default::default() };
    let errors = [
        client.lease_grant(Default::default()).await.unwrap_err(),
        client.lease_revoke(Default::default()).await.unwrap_err(),
        client.alarm(disarm).await.unwrap_err(),
        client.set_autopilot(Default::default()).await.unwrap_err(),
        client.backup_make_base(Default::default()).await.unwrap_err(),
    ];
    assert!(errors.iter().all(|error| error.is(Etcd::Timeout)), "{errors:?}");
    client.alarm(AlarmRequest::default()).await.expect("listing alarms is repeated");
    assert_eq!(server.received("Maintenance/Alarm").len(), 3);
}

#[tokio::test]
async fn reaching_a_member_needs_no_permission_for_its_status() {
    // etcd 3.5 returns the last of these for a certificate whose name is not that of a user.
    for refusal in [Etcd::PermissionDenied, Etcd::UserEmpty, Etcd::UserNotFound] {
        let server = Fake::start(move |_| fail(refusal)).await;
        client(&[&server]).await.reach(7).await.unwrap();
    }
}

#[tokio::test]
async fn a_read_whose_connection_breaks_is_sent_again() {
    let server = Fake::start(|received| match received.before {
        0 | 1 => vec![Step::Break],
        _ => succeed(received),
    })
    .await;
    let read = client(&[&server]).await.range(kv::get("a")).await.unwrap();
    assert_eq!(read.count, 7);
    assert_eq!(server.received("KV/Range").len(), 3);
}

#[tokio::test]
async fn a_write_goes_to_an_endpoint_that_is_up() {
    let dead = test_ports::reserve().unwrap();
    // This listener accepts connections but never sends the HTTP/2 preface.
    let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let live = Fake::start(succeed).await;
    let addresses = [dead, mute.local_addr().unwrap(), live.address];
    let client = Client::new(config(&addresses)).await.unwrap();
    for _ in 0..4 {
        client.put(put("a")).await.unwrap();
    }
    assert_eq!(live.received("KV/Put").len(), 4);
    assert_eq!(live.connections(), 1);
}

#[tokio::test]
async fn calls_take_turns_and_wait_for_a_server_that_comes_late() {
    let address = test_ports::reserve().unwrap();
    let early = Client::new(config(&[address])).await.unwrap();
    let waiting = tokio::spawn(async move { early.put(put("a")).await });
    tokio::task::yield_now().await;
    let late = Fake::serve(TcpListener::bind(address).await.unwrap(), succeed);
    waiting.await.unwrap().unwrap();

    let other = Fake::start(succeed).await;
    let both = client(&[&late, &other]).await;
    while late.received("Maintenance/Status").is_empty()
        || other.received("Maintenance/Status").is_empty()
    {
        both.status(StatusRequest {}).await.unwrap();
    }
}

#[tokio::test]
async fn a_learner_is_skipped() {
    let learner = Fake::start(|_| fail(Etcd::NotSupportedForLearner)).await;
    let voter = Fake::start(succeed).await;
    let client = client(&[&learner, &voter]).await;
    while learner.received("KV/Put").is_empty() {
        client.put(put("a")).await.unwrap();
    }
}

#[tokio::test]
async fn a_rejected_token_is_refreshed_with_the_password() {
    let server = Fake::start(|received| match received.method.as_str() {
        "KV/Put" if received.header("token") == Some("token-0") => fail(Etcd::InvalidAuthToken),
        _ => succeed(received),
    })
    .await;
    let mut config = config(&[server.address]);
    config.credentials =
        Some(Credentials::Password { name: "u".to_owned(), password: "p".to_owned() });
    let client = Client::new(config).await.unwrap();
    client.put(put("a")).await.unwrap();
    client.put(put("b")).await.unwrap();
    let tokens: Vec<_> = server
        .received("KV/Put")
        .iter()
        .map(|put| put.header("token").map(str::to_owned))
        .collect();
    let [old, new] = ["token-0", "token-1"].map(|token| Some(token.to_owned()));
    assert_eq!(tokens, [old, new.clone(), new]);
    assert_eq!(server.received("Auth/Authenticate").len(), 2);
}

#[tokio::test]
async fn a_rejected_token_of_another_caller_is_tried_only_a_few_times() {
    for refusal in [Etcd::InvalidAuthToken, Etcd::AuthOldRevision] {
        let server = Fake::start(move |_| fail(refusal)).await;
        let proxy = client(&[&server]).await.with_token("expired".parse().unwrap());
        assert!(proxy.put(put("a")).await.unwrap_err().is(refusal));
        assert_eq!(server.received("KV/Put").len(), 5);
    }
}

#[tokio::test]
async fn wrong_credentials_make_no_client_and_none_are_needed_without_authentication() {
    let refusing = Fake::start(|_| fail(Etcd::AuthFailed)).await;
    let mut settings = config(&[refusing.address]);
    settings.credentials =
        Some(Credentials::Password { name: "u".to_owned(), password: "p".to_owned() });
    let error = Client::new(settings.clone()).await.err().unwrap();
    assert!(error.is(Etcd::AuthFailed));
    let open = Fake::start(|_| fail(Etcd::AuthNotEnabled)).await;
    settings.endpoints = config(&[open.address]).endpoints;
    assert!(Client::new(settings.clone()).await.is_ok());
    settings.endpoints.clear();
    assert_eq!(Client::new(settings).await.err(), Some(Error::NoEndpoints));
}

#[tokio::test]
async fn metadata_of_calls() {
    let server = Fake::start(succeed).await;
    let client = client(&[&server]).await;
    client.put(put("a")).await.unwrap();
    let full = client.require_leader().with_v2_keys().with_timeout(Duration::from_secs(60));
    full.put(put("b")).await.unwrap();
    let [plain, full] = &server.received("KV/Put")[..] else { panic!("two puts") };
    assert_eq!(plain.header("client-api-version"), Some("3.7"));
    assert_eq!((plain.header("hasleader"), plain.header("grpc-timeout")), (None, None));
    assert_eq!(full.header("hasleader"), Some("true"));
    assert_eq!(
        (plain.header("oxetcd-v2-keys"), full.header("oxetcd-v2-keys")),
        (None, Some("true"))
    );
    assert!(full.header("grpc-timeout").is_some());
}

#[tokio::test]
async fn a_deadline_error_includes_the_connection_error() {
    let silent = Fake::start(|_| Vec::new()).await;
    let timeout = Duration::from_millis(100);
    let error = client(&[&silent]).await.with_timeout(timeout).put(put("a")).await.unwrap_err();
    assert_eq!(error, Error::DeadlineExceeded { connecting: None });
    let dead = test_ports::reserve().unwrap();
    let nobody = Client::new(config(&[dead])).await.unwrap();
    let why =
        format!("transport: Error while dialing: dial tcp {dead}: connect: connection refused");
    // On a busy machine, a deadline can pass before the first attempt to connect has failed.
    let mut error = Error::DeadlineExceeded { connecting: None };
    for _ in 0..600 {
        error = nobody.with_timeout(timeout).range(kv::get("a")).await.unwrap_err();
        if error != (Error::DeadlineExceeded { connecting: None }) {
            break;
        }
    }
    assert_eq!(error, Error::DeadlineExceeded { connecting: Some(why) });
}

/// The timer's resolution is a millisecond, in which a local server could respond.
#[tokio::test]
async fn a_deadline_that_has_passed_ends_a_call_before_it_begins() {
    let server = Fake::start(succeed).await;
    let client = client(&[&server]).await;
    client.put(put("a")).await.unwrap();
    let late = client.with_timeout(Duration::from_nanos(1));
    tokio::time::sleep(Duration::from_millis(1)).await;
    let error = late.put(put("b")).await.unwrap_err();
    assert_eq!(error, Error::DeadlineExceeded { connecting: None });
    assert_eq!(server.received("KV/Put").len(), 1);
}

#[tokio::test]
async fn messages_have_limits() {
    let server = Fake::start(succeed).await;
    let mut small = config(&[server.address]);
    small.max_request_bytes = 5;
    small.max_recv_bytes = 1;
    let client = Client::new(small).await.unwrap();
    let error = client.put(put("a")).await.unwrap_err();
    assert_eq!(error.message(), "trying to send message larger than max (6 vs. 5)");
    assert_eq!(error.code(), Code::ResourceExhausted);
    assert!(server.received("KV/Put").is_empty());
    let error = client.range(kv::get("a")).await.unwrap_err();
    assert_eq!(error.message(), "grpc: received message larger than max (2 vs. 1)");
}

#[tokio::test]
async fn a_response_limit_applies_only_to_its_clone() {
    let kv = api::kv::KeyValue { value: vec![7; 100_000].into(), ..Default::default() };
    let large = RangeResponse { kvs: vec![kv.to_raw(); 2], count: 2, ..RangeResponse::default() };
    let sent = large.clone();
    let server = Fake::start(move |_| reply(&sent)).await;
    let client = client(&[&server]).await;
    let error = client.with_response_limit(100_000).range(kv::get("a")).await.unwrap_err();
    assert!(error.is_too_large(), "{error}");
    assert_eq!(client.range(kv::get("a")).await.unwrap(), large);
    assert_eq!(server.received("KV/Range").len(), 2);
}

#[tokio::test]
async fn a_refused_stream_was_not_processed_and_goes_out_again() {
    let server = Fake::start(|received| match received.before {
        0 => vec![Step::Refuse],
        _ => succeed(received),
    })
    .await;
    client(&[&server]).await.put(put("a")).await.unwrap();
    assert_eq!(server.received("KV/Put").len(), 2);
}

#[tokio::test]
async fn a_snapshot_is_retried_until_its_first_chunk() {
    let piece = |text: &'static str| {
        send(&SnapshotResponse { blob: text.into(), ..SnapshotResponse::default() })
    };
    let server = Fake::start(move |received| match received.before {
        0 => vec![Step::Break],
        1 => vec![piece("one"), piece("two"), Step::Status(0, "")],
        _ => vec![piece("three"), Step::Break],
    })
    .await;
    let client = client(&[&server]).await;
    let mut whole = client.snapshot().await.unwrap();
    let mut blobs = Vec::new();
    while let Some(piece) = whole.next().await.unwrap() {
        blobs.push(piece.blob);
    }
    assert_eq!(blobs, ["one", "two"]);
    let mut torn = client.snapshot().await.unwrap();
    assert_eq!(torn.next().await.unwrap().unwrap().blob, "three");
    assert_eq!(torn.next().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn endpoints_can_be_replaced() {
    let first = Fake::start(succeed).await;
    let second = Fake::start(succeed).await;
    let client = client(&[&first]).await;
    client.put(put("a")).await.unwrap();
    client.set_endpoints(config(&[second.address]).endpoints).unwrap();
    client.put(put("b")).await.unwrap();
    assert_eq!((first.received("KV/Put").len(), second.received("KV/Put").len()), (1, 1));
    assert_eq!(client.set_endpoints(Vec::new()), Err(Error::NoEndpoints));
}

#[tokio::test]
async fn a_proxy_reaches_a_name_that_only_it_can_resolve() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let server = Fake::start(succeed).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let behind = server.address;
    tokio::spawn(async move {
        let (mut near, _) = listener.accept().await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(near.read_u8().await.unwrap().into());
        }
        assert!(head.starts_with("CONNECT inner.invalid:2379 "), "{head}");
        near.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let mut far = tokio::net::TcpStream::connect(behind).await.unwrap();
        tokio::io::copy_bidirectional(&mut near, &mut far).await
    });
    let variable = |name: &str| (name == "HTTPS_PROXY").then(|| address.to_string());
    let config = Config::new(vec![Endpoint::parse("http://inner.invalid:2379")]);
    let client =
        Client::with_proxy(config, tls::Proxy::from_variables(variable).unwrap()).await.unwrap();
    client.with_timeout(Duration::from_secs(60)).put(put("a")).await.unwrap();
    assert_eq!(server.received("KV/Put").len(), 1);
}
