//! Tests `etcd gateway` and `etcd grpc-proxy` in front of a member.

mod access;
mod streams;

use std::time::{Duration, Instant};

use api::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserDeleteRequest, AuthUserGrantRoleRequest, DeleteRangeRequest, LeaseGrantRequest,
    LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseTimeToLiveRequest, MemberListRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use client::{
    client::Client,
    config::{Config, Credentials},
    endpoint::Endpoint,
    watch::{WatchResponse, Watcher},
};
use cluster::{connection::renewed_ttls, process::PATIENCE, requests::put_request};

use crate::process::{Process, await_text, free_ports, get, oxetcd, poll, testdata};

/// Starts a gRPC proxy for an endpoint.
fn proxy_of(endpoint: &str, extra: &[&str]) -> Process {
    let arguments = ["grpc-proxy", "start", "--endpoints", endpoint];
    let addresses = ["--listen-addr=127.0.0.1:{0}", "--advertise-client-url=127.0.0.1:{0}"];
    let arguments = arguments.iter().chain(&addresses).chain(extra);
    Process::start(arguments.map(ToString::to_string).collect(), "started gRPC proxy")
}

async fn client_of(process: &Process) -> Client {
    Client::new(Config::new(vec![Endpoint::parse(&process.address())])).await.unwrap()
}

/// Returns a client that logs in as the root user that [`enable_auth`] creates.
async fn root_of(process: &Process) -> Client {
    user_of(process, "root").await
}

async fn user_of(process: &Process, name: &str) -> Client {
    let name = name.to_owned();
    let password = "pw".to_owned();
    let config = Config {
        credentials: Some(Credentials::Password { name, password }),
        ..Config::new(vec![Endpoint::parse(&process.address())])
    };
    Client::new(config).await.unwrap()
}

async fn enable_auth(client: &Client) {
    let name = "root".to_owned();
    let password = "pw".to_owned();
    let user = AuthUserAddRequest { name: name.clone(), password, ..Default::default() };
    client.user_add(user).await.unwrap();
    client.role_add(AuthRoleAddRequest { name: name.clone() }).await.unwrap();
    let grant = AuthUserGrantRoleRequest { user: name.clone(), role: name };
    client.user_grant_role(grant).await.unwrap();
    client.auth_enable(AuthEnableRequest {}).await.unwrap();
}

fn read(key: &str, serializable: bool) -> RangeRequest {
    RangeRequest { serializable, ..client::kv::get(key.to_owned()) }
}

async fn value(client: &Client, key: &str, serializable: bool) -> String {
    let response = client.range(read(key, serializable)).await.unwrap();
    let kv = response.kvs.first().map(|kv| kv.decode().unwrap());
    String::from_utf8(kv.map(|kv| kv.value.to_vec()).unwrap_or_default()).unwrap()
}

async fn receive(watcher: &mut Watcher) -> WatchResponse {
    let response = tokio::time::timeout(PATIENCE, watcher.next()).await;
    response.expect("a response arrives").expect("the watch stays open")
}

/// Returns a request to watch one key from `start_revision` on, or from now on for 0.
fn watch_key(key: &'static str, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest { key: key.into(), start_revision, ..Default::default() }
}

/// Receives the events of revisions `first..=last`, and checks that each arrives exactly once.
async fn follow(watcher: &mut Watcher, first: i64, last: i64) {
    let mut next = first;
    while next <= last {
        let response = receive(watcher).await;
        assert_eq!(response.error(), None);
        for event in &response.events {
            assert_eq!(event.kv.as_ref().unwrap().decode().unwrap().mod_revision, next);
            next += 1;
        }
    }
}

/// Creates a watch that requires a leader. A new proxy refuses it until a member has responded.
async fn watch_with_leader(client: &Client, request: &WatchCreateRequest) -> Watcher {
    let until = Instant::now() + PATIENCE;
    loop {
        let watcher = client.require_leader().watch(request.clone()).await;
        if watcher.header().revision != 0 {
            return watcher;
        }
        assert!(Instant::now() < until, "the proxy never finds the leader");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Requests a health check of the proxy until it succeeds. Its own read times out after one second.
fn healthy(port: u16, path: &str) -> (u16, String) {
    poll(|| match get(port, path) {
        response @ (200, _) => Ok(response),
        response => Err(format!("{path}: {response:?}")),
    })
}

/// Waits until the metrics at `path` contain `line`.
#[track_caller]
fn wait_for_series(port: u16, path: &str, line: &str) {
    await_text(|| get(port, path).1, |page| page.lines().any(|found| found == line));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_forwards_connections_and_skips_failed_endpoints() {
    let member = Process::member(&[]);
    let [nobody] = free_ports();
    let endpoints = format!("http://127.0.0.1:{nobody},{}", member.address());
    let arguments = ["gateway", "start", "--endpoints", &endpoints, "--listen-addr=127.0.0.1:{0}"];
    let arguments = arguments.map(str::to_owned).to_vec();
    let gateway = Process::start(arguments, "ready to proxy client requests");
    for at in 0..4 {
        let client = client_of(&gateway).await;
        client.put(put_request("a", at.to_string())).await.unwrap();
        assert_eq!(value(&client, "a", false).await, at.to_string());
    }
    gateway.wait_for("deactivated endpoint");
    let log = gateway.log();
    assert_eq!(log.matches("deactivated endpoint").count(), 1, "{log}");
    assert_eq!(get(gateway.port(), "/health").0, 200);
}

#[test]
fn a_gateway_does_not_reset_a_client_whose_member_has_closed() {
    use std::io::{Read as _, Write as _};

    let member = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = member.local_addr().unwrap().to_string();
    let line = "gateway start --listen-addr=127.0.0.1:{0} --endpoints";
    let arguments = line.split(' ').map(str::to_owned).chain([address]).collect();
    let gateway = Process::start(arguments, "ready to proxy client requests");

    let mut client = std::net::TcpStream::connect(gateway.address()).unwrap();
    member.accept().unwrap().0.write_all(b"response").unwrap();
    client.peek(&mut [0]).unwrap();
    // This is more than the sockets can buffer, so the gateway fails to pass it on.
    client.write_all(&vec![0; 32 << 20]).unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).unwrap();
    assert_eq!(response, "response");
}

/// Returns a transaction of `count` operations, which each contain `inner`.
fn wide(count: usize, inner: Option<TxnRequest>) -> TxnRequest {
    let request = inner.map(api::etcdserverpb::request_op::Request::RequestTxn);
    TxnRequest { success: vec![RequestOp { request }; count], ..Default::default() }
}

/// Returns the most memory that a process has had, in bytes.
fn peak_memory(process: &Process) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.child.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<usize>().unwrap() << 10
}

#[tokio::test(flavor = "multi_thread")]
async fn the_operations_of_a_transaction_are_counted_before_they_are_decoded() {
    const COUNT: usize = 700_000;
    let member = Process::member(&["--client-memory-bytes=33554432"]);
    let proxy = proxy_of(&member.address(), &[]);
    for process in [&member, &proxy] {
        let client = client_of(process).await;
        client.txn(wide(0, None)).await.unwrap();
        let before = peak_memory(process);
        for txn in [wide(COUNT, None), wide(1, Some(wide(COUNT, None)))] {
            let refused = client.txn(txn).await.unwrap_err();
            assert!(refused.is(api::error::Error::TooManyOps), "{refused}");
        }
        let growth = peak_memory(process) - before;
        assert!(growth < COUNT * size_of::<RequestOp>() / 2, "{growth}");
    }

    // This is within `--max-txn-ops`, and only reads.
    let tree = (0..4).fold(wide(0, None), |inner, _| wide(20, Some(inner)));
    let refused = client_of(&member).await.txn(tree).await.unwrap_err();
    assert!(refused.message().contains("the request needs"), "{refused}");
}

#[test]
fn a_gateway_serves_as_soon_as_a_member_has_returned() {
    let mut member = Process::member(&[]);
    let line = "gateway start --retry-delay=1h --listen-addr=127.0.0.1:{0} --endpoints";
    let arguments = line.split(' ').map(str::to_owned).chain([member.address()]).collect();
    let gateway = Process::start(arguments, "ready to proxy client requests");

    member.kill();
    drop(std::net::TcpStream::connect(gateway.address()).unwrap());
    gateway.wait_for("deactivated endpoint");

    member.restart();
    assert_eq!(gateway.get("/version").0, 200);
}

#[test]
fn members_and_proxies_announce_no_setting_that_java_reads_as_negative() {
    use std::io::{Read as _, Write as _};

    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    for server in [&member, &proxy] {
        let mut connection = std::net::TcpStream::connect(server.address()).unwrap();
        connection.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
        let mut head = [0; 9];
        connection.read_exact(&mut head).unwrap();
        assert_eq!(head[3], 4, "the first frame has the settings");

        let mut settings = vec![0; head[2].into()];
        connection.read_exact(&mut settings).unwrap();
        for setting in settings.chunks(6) {
            assert!(i32::from_be_bytes(setting[2..].try_into().unwrap()) >= 0, "{setting:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn serializable_reads_are_cached_until_a_write() {
    let mut member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    let direct = client_of(&member).await;
    let proxied = client_of(&proxy).await;
    proxied.put(put_request("a", "1")).await.unwrap();
    assert_eq!(value(&proxied, "a", false).await, "1");
    assert_eq!(value(&proxied, "a", true).await, "1");
    assert_eq!(value(&proxied, "a", true).await, "1");
    proxied.put(put_request("a", "3")).await.unwrap();
    assert_eq!(value(&proxied, "a", true).await, "3");
    wait_for_series(proxy.port(), "/proxy/metrics", "etcd_grpc_proxy_cache_hits_total 2");
    wait_for_series(proxy.port(), "/proxy/metrics", "etcd_grpc_proxy_cache_misses_total 1");

    direct.put(put_request("a", "2")).await.unwrap();
    let until = Instant::now() + PATIENCE;
    while value(&proxied, "a", true).await != "2" {
        assert!(Instant::now() < until, "the read stays in the cache");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    for path in ["/health", "/proxy/health"] {
        let health = (200, r#"{"health":"true","reason":""}"#.to_owned());
        assert_eq!(healthy(proxy.port(), path), health, "{path}");
    }
    assert!(get(proxy.port(), "/metrics").1.contains("etcd_server_has_leader 1"));
    assert_eq!(get(proxy.port(), "/version").0, 404);

    member.kill();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(value(&proxied, "a", true).await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_of_one_range_share_one_watch_of_the_member() {
    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    let client = client_of(&proxy).await;
    let first = client.put(put_request("w/0", "")).await.unwrap().header.unwrap().revision;
    let request = WatchCreateRequest { range_end: "w0".into(), ..watch_key("w/", first) };
    let mut watchers = Vec::new();
    for _ in 0..10 {
        watchers.push(client.watch(request.clone()).await);
    }
    for at in 1..=50 {
        client.put(put_request(&format!("w/{at}"), "")).await.unwrap();
    }
    for watcher in &mut watchers {
        follow(watcher, first, first + 50).await;
    }
    // Apart from the proxy's own watch for the leader, the member has a single watcher.
    client.put(put_request("w/51", "")).await.unwrap();
    wait_for_series(proxy.port(), "/proxy/metrics", "etcd_grpc_proxy_watchers_coalescing_total 9");
    drop(watchers);
    wait_for_series(proxy.port(), "/proxy/metrics", "etcd_grpc_proxy_watchers_coalescing_total 0");
    wait_for_series(member.port(), "/metrics", "etcd_debugging_mvcc_watcher_total 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn requested_progress_is_current_and_follows_all_events() {
    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    let direct = client_of(&member).await;
    let client = client_of(&proxy).await;
    let request = watch_key("p", 0);
    let mut watcher = client.watch(request.clone()).await;
    let from_now = watcher.header().revision + 1;
    let request = WatchCreateRequest { start_revision: from_now, progress_notify: true, ..request };
    let mut bystander = client.watch(request).await;
    for _ in 0..20 {
        // The last revision changes another key, so the proxy has to ask the member for it.
        let mut revision = 0;
        for key in ["p", "p", "other"] {
            revision = direct.put(put_request(key, "v")).await.unwrap().header.unwrap().revision;
        }
        watcher.progress_handle().request().await;
        let mut events = 0;
        let progress = loop {
            let response = receive(&mut watcher).await;
            if response.is_progress() {
                break response;
            }
            events += response.events.len();
        };
        assert_eq!((events, progress.header.revision, progress.requested), (2, revision, true));
    }
    let mut events = 0;
    while events < 40 {
        let response = receive(&mut bystander).await;
        assert!(!response.is_progress(), "another client's request was answered here");
        events += response.events.len();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_header_names_no_revision_whose_events_are_still_to_come() {
    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    let client = client_of(&proxy).await;
    // This history is larger than one read of the member.
    for _ in 0..8 {
        client.put(put_request("k", "v".repeat(400_000))).await.unwrap();
    }
    let mut watcher = client.watch(watch_key("k", 2)).await;
    let mut next = 2;
    while next <= 9 {
        let response = receive(&mut watcher).await;
        assert!((1..8).contains(&response.events.len()), "the member splits the history");
        next += response.events.len() as i64;
        assert_eq!(response.header.revision, next - 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_revision_is_fragmented_for_watchers_that_ask() {
    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    let endpoints = vec![Endpoint::parse(&proxy.address())];
    let config = Config { max_recv_bytes: 4 << 20, ..Config::new(endpoints) };
    let client = Client::new(config).await.unwrap();
    for key in 0..5 {
        client.put(put_request(&format!("f/{key}"), "v".repeat(1 << 20))).await.unwrap();
    }
    let key = "f/".into();
    let range_end = "f0".into();
    let request = WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() };
    let mut whole = client.watch(request.clone()).await;
    let mut split = client.watch(WatchCreateRequest { fragment: true, ..request.clone() }).await;
    let key = request.key;
    let range_end = request.range_end;
    client.delete_range(DeleteRangeRequest { key, range_end, prev_kv: false }).await.unwrap();
    // The client joins the fragments.
    let response = receive(&mut split).await;
    assert_eq!((response.error(), response.events.len()), (None, 5));
    let response = receive(&mut whole).await;
    assert!(response.error().is_some(), "5 MiB in one message exceed the client's limit");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_read_delays_no_other_client_and_loses_no_events() {
    const PUTS: i64 = 1500;
    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &["--debug"]);
    let client = client_of(&proxy).await;
    let first = client.put(put_request("s", "")).await.unwrap().header.unwrap().revision + 1;
    let request = watch_key("s", first);
    let mut slow = client.watch(request.clone()).await;
    let mut fast = client.watch(request.clone()).await;
    let writing = tokio::spawn(async move {
        let direct = client_of(&member).await;
        let value = "v".repeat(30_000);
        for _ in 0..PUTS / 50 {
            let puts: Vec<_> = (0..50)
                .map(|_| {
                    let direct = direct.clone();
                    let value = value.clone();
                    tokio::spawn(async move { direct.put(put_request("s", value)).await.unwrap() })
                })
                .collect();
            for put in puts {
                put.await.unwrap();
            }
        }
        member
    });
    // The events exceed every queue between the member and the slow client.
    for watcher in [&mut fast, &mut slow] {
        follow(watcher, first, first + PUTS - 1).await;
    }
    drop(writing.await.unwrap());
    proxy.wait_for("moved a slow watcher to its own upstream watch");
    let log = proxy.log();
    assert!(!log.contains("is not reading"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_and_calls_resume_when_the_member_restarts() {
    let mut member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    let client = client_of(&proxy).await;
    let first = client.put(put_request("r", "0")).await.unwrap().header.unwrap().revision;
    let request = watch_key("r", first);
    let mut watchers = [client.watch(request.clone()).await, client.watch(request).await];
    for restarts in 0..3 {
        member.restart();
        let waiting = client.with_timeout(PATIENCE);
        while waiting.put(put_request("r", restarts.to_string())).await.is_err() {}
    }
    let last = client.range(read("r", false)).await.unwrap().kvs[0].decode().unwrap().mod_revision;
    for watcher in &mut watchers {
        follow(watcher, first, last).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_that_require_a_leader_close_without_one() {
    let [one, other] = Process::pair();
    let proxy = proxy_of(&one.address(), &[]);
    let client = client_of(&proxy).await;
    let request = watch_key("a", 0);
    let mut wanting = watch_with_leader(&client, &request).await;
    let mut patient = client.watch(request).await;
    client.put(put_request("a", "1")).await.unwrap();
    for watcher in [&mut wanting, &mut patient] {
        assert_eq!(receive(watcher).await.events.len(), 1);
    }
    drop(other);
    let end = receive(&mut wanting).await;
    assert!(end.failure.is_some_and(|failure| failure.is(api::error::Error::NoLeader)));
    let more = tokio::time::timeout(Duration::from_millis(300), patient.next()).await;
    assert!(more.is_err(), "{more:?}");
}

/// Another cluster stands in for the members that keep their leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_requires_a_leader_moves_if_only_its_own_member_has_none() {
    let mut healthy = Process::member(&[]);
    let [one, other] = Process::pair();

    // This watch and the one with which the proxy checks for a leader go to the member that runs.
    healthy.kill();
    let proxy = proxy_of(&format!("{},{}", healthy.address(), one.address()), &[]);
    let client = client_of(&proxy).await;
    let mut watcher = watch_with_leader(&client, &watch_key("a", 0)).await;
    healthy.restart();

    // Both clusters are at revision 1, so the watch misses this event unless it resumes at 2.
    client_of(&healthy).await.put(put_request("a", "1")).await.unwrap();
    let until = Instant::now() + PATIENCE;
    while value(&client, "a", false).await.is_empty() {
        assert!(Instant::now() < until, "the proxy never uses the restarted member");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    drop(other);
    follow(&mut watcher, 2, 2).await;

    // The streams close once no member has a leader.
    healthy.kill();
    let end = receive(&mut watcher).await;
    assert!(end.failure.is_some_and(|failure| failure.is(api::error::Error::NoLeader)));
}

/// The proxy has no credentials, so the member rejects the request with which it checks for a
/// leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_started_with_authentication_enabled_knows_the_leader() {
    let [one, other] = Process::pair();
    enable_auth(&client_of(&one).await).await;
    let proxy = proxy_of(&one.address(), &[]);
    let client = root_of(&proxy).await;
    let request = watch_key("a", 0);
    let mut watcher = watch_with_leader(&client, &request).await;
    client.put(put_request("a", "1")).await.unwrap();
    let response = receive(&mut watcher).await;
    assert_eq!((response.error(), response.events.len()), (None, 1));
    healthy(proxy.port(), "/health");
    healthy(proxy.port(), "/proxy/health");
    drop(other);
    assert_eq!(proxy.get("/health").0, 503);
    let failure = receive(&mut watcher).await.failure;
    assert!(
        failure.as_ref().is_some_and(|failure| failure.is(api::error::Error::NoLeader)),
        "{failure:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_is_not_seen_by_its_clients() {
    let member = Process::member(&[]);
    let flags = [
        "--namespace=ns/",
        "--experimental-serializable-ordering",
        "--experimental-enable-grpc-logging",
        "--endpoints-auto-sync-interval=20ms",
    ];
    let proxy = proxy_of(&member.address(), &flags);
    let direct = client_of(&member).await;
    let proxied = client_of(&proxy).await;
    let lease = proxied.lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await.unwrap().id;
    proxied.put(PutRequest { lease, ..put_request("a", "1") }).await.unwrap();
    direct.put(PutRequest { lease, ..put_request("other", "x") }).await.unwrap();
    assert_eq!(value(&direct, "ns/a", false).await, "1");
    let all = RangeRequest { range_end: "\0".into(), ..read("\0", false) };
    let all = proxied.range(all).await.unwrap();
    assert_eq!(all.kvs.iter().map(|kv| kv.decode().unwrap().key).collect::<Vec<_>>(), ["a"]);
    let left = LeaseTimeToLiveRequest { id: lease, keys: true };
    assert_eq!(proxied.lease_time_to_live(left).await.unwrap().keys, ["a"]);
    let request = watch_key("a", 2);
    let response = proxied.watch(request).await.next().await.unwrap();
    assert_eq!(response.events[0].kv.as_ref().unwrap().decode().unwrap().key, "a");
    let refused = proxied.put(put_request("", "x")).await.unwrap_err();
    assert!(refused.is(api::error::Error::EmptyKey), "{refused}");
    proxy.wait_for(r#""grpc.method":"Put","grpc.code":"InvalidArgument""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_of_a_lease_reach_the_member_until_it_ends() {
    const TTL: i64 = 9;
    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    // The dial timeout is also how long a client waits for the first response.
    let endpoints = vec![Endpoint::parse(&proxy.address())];
    let config = Config { dial_timeout: Some(PATIENCE), ..Config::new(endpoints) };
    let client = Client::new(config).await.unwrap();
    let id = client.lease_grant(LeaseGrantRequest { ttl: TTL, id: 0 }).await.unwrap().id;
    let began = Instant::now();
    let renew_twice = async || {
        let mut keep_alive = client.keep_alive(id);
        for _ in 0..2 {
            let sent = Instant::now();
            let response: LeaseKeepAliveResponse = keep_alive.next().await.unwrap();
            assert!(renewed_ttls(TTL, sent).contains(&response.ttl), "{response:?}");
        }
    };
    // A client that closes its side gets a response, and the stream ends.
    let (once, (), ()) = tokio::join!(client.keep_alive_once(id), renew_twice(), renew_twice());
    assert!(renewed_ttls(TTL, began).contains(&once.unwrap().ttl));
    client.lease_revoke(LeaseRevokeRequest { id }).await.unwrap();
    assert!(client.keep_alive_once(id).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_still_renewed_after_its_token_has_ended() {
    let member = Process::member(&["--bcrypt-cost=4"]);
    enable_auth(&client_of(&member).await).await;
    let proxy = proxy_of(&member.address(), &[]);
    let client = root_of(&proxy).await;
    let id = client.lease_grant(LeaseGrantRequest { ttl: 15, id: 0 }).await.unwrap().id;
    let mut keep_alive = client.keep_alive(id);
    keep_alive.next().await.unwrap();

    // Setting a password ends the user's tokens.
    let same = AuthUserChangePasswordRequest {
        name: "root".into(),
        password: "pw".into(),
        ..Default::default()
    };
    root_of(&member).await.user_change_password(same).await.unwrap();
    let sent = Instant::now();
    let response = keep_alive.next().await.unwrap();
    assert!(renewed_ttls(15, sent).contains(&response.ttl), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_user_gets_no_cached_reads() {
    let member = Process::member(&["--bcrypt-cost=4"]);
    enable_auth(&client_of(&member).await).await;
    let proxy = proxy_of(&member.address(), &[]);
    let root = root_of(&proxy).await;
    let user = AuthUserAddRequest { name: "u".into(), password: "pw".into(), ..Default::default() };
    root.user_add(user).await.unwrap();
    let grant = AuthUserGrantRoleRequest { user: "u".into(), role: "root".into() };
    root.user_grant_role(grant).await.unwrap();

    // No write invalidates a read at a fixed revision.
    let request = RangeRequest { revision: 1, ..read("a", true) };
    let user = user_of(&proxy, "u").await;
    user.range(request.clone()).await.unwrap();

    root.user_delete(AuthUserDeleteRequest { name: "u".into() }).await.unwrap();
    let refused = user.range(request).await.unwrap_err();
    assert!(refused.is(api::error::Error::AuthFailed), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn registered_proxies_are_listed_as_members() {
    let member = Process::member(&[]);
    let flags = ["--resolver-prefix", "proxies", "--resolver-ttl", "60"];
    let proxies = [proxy_of(&member.address(), &flags), proxy_of(&member.address(), &flags)];
    let client = client_of(&proxies[0]).await;
    let until = Instant::now() + PATIENCE;
    let mut wanted: Vec<String> = proxies.iter().map(Process::address).collect();
    wanted.sort();
    loop {
        let list = client.member_list(MemberListRequest::default()).await.unwrap();
        let mut found: Vec<String> =
            list.members.iter().flat_map(|member| member.client_urls.clone()).collect();
        found.sort();
        if found == wanted {
            break;
        }
        assert!(Instant::now() < until, "{found:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let direct = client_of(&member).await;
    let value = value(&direct, &format!("proxies/{}", proxies[1].address()), false).await;
    let start = format!(r#"{{"Op":0,"Addr":"{}","Metadata":"{{"#, proxies[1].address());
    assert!(value.starts_with(&start), "{value}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_forwarded_and_responses_are_not_shared_between_users() {
    let member = Process::member(&[]);
    let proxy = proxy_of(&member.address(), &[]);
    let direct = client_of(&member).await;
    direct.put(put_request("a", "secret")).await.unwrap();
    enable_auth(&direct).await;
    let root = root_of(&proxy).await;
    assert_eq!(value(&root, "a", true).await, "secret");
    assert_eq!(value(&root, "a", true).await, "secret");
    let stranger = client_of(&proxy).await;
    let refused = stranger.range(read("a", true)).await.unwrap_err();
    assert!(refused.is(api::error::Error::UserEmpty), "{refused}");
    let request = watch_key("a", 0);
    let refused = stranger.watch(request).await.next().await.unwrap();
    assert!(refused.canceled && refused.failure.is_some(), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn both_sides_may_have_tls() {
    let cert = testdata("kubeadm-server.crt");
    let key = testdata("kubeadm-server.key");
    let member = Process::secure("kubeadm-server", &[]);
    let ca = testdata("bundle.crt");
    let flags = [
        ["--cacert", &ca],
        ["--cert-file", &cert],
        ["--key-file", &key],
        ["--metrics-addr", "http://127.0.0.1:{1}"],
    ];
    let proxy = proxy_of(&format!("https://{}", member.address()), flags.as_flattened());
    let options =
        tls::ClientOptions { trusted_ca_file: Some(ca.into()), ..tls::ClientOptions::default() };
    let config = Config {
        tls: Some(client::config::connector(options).unwrap()),
        ..Config::new(vec![Endpoint::parse(&format!("https://{}", proxy.address()))])
    };
    let client = Client::new(config).await.unwrap();
    client.put(put_request("a", "1")).await.unwrap();
    assert_eq!(value(&client, "a", false).await, "1");
    assert_eq!(healthy(proxy.ports[1], "/health").0, 200);
    wait_for_series(proxy.ports[1], "/proxy/metrics", "etcd_grpc_proxy_cache_keys_total 1");
}

#[test]
fn invalid_arguments_get_etcds_error_messages() {
    let run = |arguments: &[&str]| {
        let output = oxetcd().args(arguments).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    let (code, out, _) = run(&["gateway", "start", "--endpoints=abc"]);
    assert_eq!((code, out.as_str()), (Some(1), "error parsing endpoint \"abc\""));
    let (code, out, _) = run(&["gateway", "start", "--endpoints="]);
    assert_eq!((code, out.as_str()), (Some(1), "no endpoints found\n"));
    let (_, out, _) = run(&["gateway", "start", "--endpoints=127.0.0.1:23790"]);
    let same = "SRV or endpoint (127.0.0.1:23790->127.0.0.1:23790) should not resolve to the \
                gateway listen addr (127.0.0.1:23790)\n";
    assert_eq!(out, same);
    let (code, _, err) = run(&["grpc-proxy", "start", "--bogus"]);
    assert_eq!(code, Some(1));
    assert!(err.starts_with("Error: unknown flag: --bogus\nUsage:\n"), "{err}");
    let (_, _, err) = run(&["grpc-proxy", "start", "--resolver-prefix=p"]);
    assert_eq!(err, "invalid resolver-ttl 0\n");
    let cert = testdata("kubeadm-client.crt");
    let key = testdata("kubeadm-client.key");
    let (code, _, err) =
        run(&["grpc-proxy", "start", "--cert", &cert, "--key", &key, "--listen-addr=127.0.0.1:0"]);
    assert_eq!(code, Some(1));
    assert!(err.contains("cert has non empty Common Name ("), "{err}");
    for help in [&["gateway", "--help"][..], &["gateway"], &["grpc-proxy", "start", "--help"]] {
        let (code, out, _) = run(help);
        assert!(code == Some(0) && out.contains("\nUsage:\n  etcd "), "{help:?}: {out}");
    }
}
