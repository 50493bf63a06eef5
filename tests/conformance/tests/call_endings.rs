//! Tests how calls finish and are counted when the client disconnects, when the deadline expires,
//! and when the client never closes its side. The clients use raw HTTP/2, because gRPC libraries
//! hide these cases.

use std::{collections::BTreeMap, process::Stdio, time::Duration};

use anyhow::{Context, Result};
use bytes::Bytes;
use cluster::process::{Process, command};
use conformance::{
    PATIENCE,
    member::Member,
    plain::{WEBSOCKET_UPGRADE, ask, open},
};
use futures_util::{SinkExt as _, StreamExt as _};
use h2::{Reason, SendStream, client::ResponseFuture};
use tokio::{
    net::TcpStream,
    task::JoinHandle,
    time::{sleep, timeout},
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, protocol::Role},
};

/// A method, and a request for it with its length prefix.
type Method = (&'static str, &'static [u8]);

const EMPTY: &[u8] = b"\0\0\0\0\0";
/// A request whose first field is the key or name `k`.
const KEY: &[u8] = b"\0\0\0\0\x03\x0a\x01k";
const WATCH: Method = ("/etcdserverpb.Watch/Watch", b"\0\0\0\0\x05\x0a\x03\x0a\x01k");
const KEEP_ALIVE: Method = ("/etcdserverpb.Lease/LeaseKeepAlive", EMPTY);
const OBSERVE: Method = ("/v3electionpb.Election/Observe", KEY);
const HEALTH: Method = ("/grpc.health.v1.Health/Watch", EMPTY);
const SNAPSHOT: Method = ("/etcdserverpb.Maintenance/Snapshot", EMPTY);
const RANGE_STREAM: Method = ("/etcdserverpb.KV/RangeStream", KEY);

/// A member or a gRPC proxy.
struct Server {
    address: String,
    metrics_path: &'static str,
    _proxy: Option<Process>,
}

impl Server {
    fn member(member: &Member) -> Server {
        Server { address: member.address.clone(), metrics_path: "/metrics", _proxy: None }
    }

    async fn proxy(member: &Member) -> Result<Server> {
        let address = test_ports::reserve()?.to_string();
        let mut command = command(&member.binary.path);
        command.args(["grpc-proxy", "start", "--listen-addr", &address, "--endpoints"]);
        command.arg(member.client_url()).stderr(Stdio::null());
        let proxy = Process::spawn(command)?;
        let listening = async {
            while TcpStream::connect(&address).await.is_err() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, listening).await.context("the proxy does not listen")?;
        Ok(Server { address, metrics_path: "/proxy/metrics", _proxy: Some(proxy) })
    }

    /// Starts a call on a new connection and leaves the client's side open. `window` is the number
    /// of response bytes that the client accepts.
    async fn call(&self, method: Method, headers: &[(&str, &str)], window: u32) -> Result<Call> {
        let socket = TcpStream::connect(&self.address).await?;
        let mut builder = h2::client::Builder::new();
        let (client, connection) = builder.initial_window_size(window).handshake(socket).await?;
        let connection = tokio::spawn(connection);
        let mut request = http::Request::post(format!("http://{}{}", self.address, method.0));
        for (name, value) in [("content-type", "application/grpc")].iter().chain(headers) {
            request = request.header(*name, *value);
        }
        let (response, mut requests) =
            client.ready().await?.send_request(request.body(())?, false)?;
        requests.send_data(Bytes::from_static(method.1), false)?;
        Ok(Call { requests, response, connection })
    }

    /// Waits until the counter `name` has reached `total` for a method, and returns its parts by
    /// code.
    async fn counted(&self, name: &str, path: &str, total: u64) -> Result<BTreeMap<String, u64>> {
        let (service, method) = path[1..].split_once('/').context("a method's path")?;
        let labels = format!("grpc_method=\"{method}\",grpc_service=\"{service}\"");
        let request = format!("GET {}", self.metrics_path);
        let counted = async {
            loop {
                let page = cluster::http::ask(&self.address, &request, &[], "").await?.body;
                let mut codes = BTreeMap::new();
                for line in page.lines().filter(|it| it.starts_with(name) && it.contains(&labels)) {
                    let count = line.rsplit(' ').next().context("a value")?.parse()?;
                    codes.insert(line.split('"').nth(1).context("a code")?.to_owned(), count);
                }
                codes.retain(|_, count| *count > 0);
                if codes.values().sum::<u64>() >= total {
                    return Ok(codes);
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, counted).await.with_context(|| format!("{path} is missing in {name}"))?
    }

    async fn assert_handled(&self, path: &str, code: &str, total: u64) -> Result<()> {
        let codes = self.counted("grpc_server_handled_total", path, total).await?;
        assert_eq!(codes, BTreeMap::from([(code.to_owned(), total)]), "{path}");
        Ok(())
    }

    /// Abandons a call by disconnecting and by resetting its stream. The client accepts no data, so
    /// no call can finish first.
    async fn assert_departures_are_canceled(&self, method: Method) -> Result<()> {
        for (total, reset) in (1..).zip([None, Some(Reason::CANCEL), Some(Reason::INTERNAL_ERROR)])
        {
            let mut call = self.call(method, &[], 0).await?;
            self.counted("grpc_server_started_total", method.0, total).await?;
            match reset {
                Some(reason) => call.requests.send_reset(reason),
                None => call.connection.abort(),
            }
            self.assert_handled(method.0, "Canceled", total).await?;
        }
        Ok(())
    }
}

struct Call {
    requests: SendStream<Bytes>,
    response: ResponseFuture,
    connection: JoinHandle<Result<(), h2::Error>>,
}

impl Call {
    /// Reads the whole response, and returns its `grpc-status`.
    async fn status(self) -> Result<String> {
        let read = async {
            let (head, mut body) = self.response.await?.into_parts();
            while body.data().await.transpose()?.is_some() {}
            let headers = body.trailers().await?.unwrap_or(head.headers);
            Ok(headers.get("grpc-status").context("no status")?.to_str()?.to_owned())
        };
        timeout(PATIENCE, read).await.context("the call is still open")?
    }
}

#[tokio::test]
async fn a_client_that_leaves_is_counted_as_canceled() -> Result<()> {
    const INCOMPLETE_PUT: Method = ("/etcdserverpb.KV/Put", b"\0\0\0\0\x09part");
    const INCOMPLETE_GRANT: Method = ("/etcdserverpb.Lease/LeaseGrant", INCOMPLETE_PUT.1);
    let member = Member::under_test(&[]).await;
    member.client().await.put("k", vec![7; 100_000]).await?;
    let server = Server::member(&member);
    for method in [KEEP_ALIVE, WATCH, OBSERVE, HEALTH, SNAPSHOT, RANGE_STREAM, INCOMPLETE_GRANT] {
        server.assert_departures_are_canceled(method).await?;
    }
    let metrics = ask(&member, "GET /metrics", &[], "").await?.body;
    assert!(!metrics.contains("etcd_network_server_stream_failures_total{"), "{metrics}");
    let proxy = Server::proxy(&member).await?;
    for method in [KEEP_ALIVE, WATCH, OBSERVE, SNAPSHOT, INCOMPLETE_PUT] {
        proxy.assert_departures_are_canceled(method).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_gateway_client_that_leaves_is_counted_as_canceled() -> Result<()> {
    let member = Member::under_test(&[]).await;
    let server = Server::member(&member);
    for (method, path, json) in [
        (KEEP_ALIVE.0, "/v3/lease/keepalive", "{}"),
        (WATCH.0, "/v3/watch", r#"{"create_request":{"key":"YQ=="}}"#),
    ] {
        let mut exchange = open(&member, &format!("POST {path}"), &[], None).await?;
        exchange.send(json).await?;
        assert_eq!(exchange.head().await?.status, 200);
        exchange.chunk().await?;
        drop(exchange);
        server.assert_handled(method, "Canceled", 1).await?;

        let mut exchange =
            open(&member, &format!("GET {path}"), &WEBSOCKET_UPGRADE, Some("")).await?;
        assert_eq!(exchange.head().await?.status, 101);
        let stream = exchange.into_stream();
        let mut socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
        socket.send(Message::text(json)).await?;
        socket.next().await.context("a response")??;
        drop(socket);
        server.assert_handled(method, "Canceled", 2).await?;
    }
    Ok(())
}

#[tokio::test]
async fn streams_close_at_their_deadline() -> Result<()> {
    const DEADLINE: [(&str, &str); 1] = [("grpc-timeout", "200m")];
    let member = Member::under_test(&[]).await;
    let server = Server::member(&member);
    let proxy = Server::proxy(&member).await?;
    for (server, methods) in [
        (&server, &[WATCH, KEEP_ALIVE, OBSERVE, HEALTH][..]),
        (&proxy, &[WATCH, KEEP_ALIVE, OBSERVE]),
    ] {
        for method in methods {
            let call = server.call(*method, &DEADLINE, 1 << 20).await?;
            assert_eq!(call.status().await?, "4", "{}", method.0);
            server.assert_handled(method.0, "DeadlineExceeded", 1).await?;
        }
    }
    // A client that does not read cannot keep a snapshot open either.
    let _unread = server.call(SNAPSHOT, &DEADLINE, 0).await?;
    server.counted("grpc_server_handled_total", SNAPSHOT.0, 1).await?;

    let watch = r#"{"create_request":{"key":"YQ=="}}"#;
    let lines = ask(&member, "POST /v3/watch", &DEADLINE, watch).await?.body;
    let error = "{\"code\":4,\"message\":\"context deadline exceeded\"}";
    assert!(lines.lines().last().is_some_and(|line| line.contains(error)), "{lines}");
    Ok(())
}

#[tokio::test]
async fn a_unary_call_is_served_before_its_client_closes_its_side() -> Result<()> {
    let member = Member::under_test(&[]).await;
    for server in [Server::member(&member), Server::proxy(&member).await?] {
        for method in [
            ("/etcdserverpb.KV/Put", KEY),
            ("/etcdserverpb.KV/Range", KEY),
            ("/etcdserverpb.Maintenance/Status", EMPTY),
        ] {
            let call = server.call(method, &[], 1 << 20).await?;
            assert_eq!(call.status().await?, "0", "{}", method.0);
        }
    }
    Ok(())
}
