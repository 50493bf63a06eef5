//! The greedy clients. Each repeats one request as fast as the server responds.

use crate::grpc::{Channel, Endpoint, Keep, Method, framed, watch_request};
use anyhow::{Context as _, Result, ensure};
use api::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    range_request::{SortOrder, SortTarget},
    request_op::Request as Op,
};
use bytes::Bytes;
use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpSocket, TcpStream},
    task::JoinSet,
};

/// A kind of greedy client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Greedy {
    Lists,
    Newest,
    RangesInWrite,
    Comparisons,
    SmallPuts,
    LargePuts,
    ManyRanges,
    StalledWatchers,
    StalledGatewayWatchers,
}

/// The requests of a greedy client that have succeeded and failed.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) done: AtomicU64,
    failed: AtomicU64,
}

impl Counts {
    fn add(&self, succeeded: bool) {
        if succeeded { &self.done } else { &self.failed }.fetch_add(1, Relaxed);
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} / {}", self.done.load(Relaxed), self.failed.load(Relaxed))
    }
}

/// Returns a put of a random value, which the backend cannot compress.
pub(super) fn put(key: String, bytes: usize) -> PutRequest {
    let mut value = vec![0; bytes];
    rand::fill(&mut value[..]);
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

pub(super) fn op(request: Op) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// Returns a read of all keys of the initial fill.
fn all() -> RangeRequest {
    RangeRequest { key: "k/".into(), range_end: "k0".into(), ..RangeRequest::default() }
}

impl Greedy {
    /// The clients that compete for time.
    pub(super) const BUSY: [Greedy; 6] = [
        Greedy::Lists,
        Greedy::Newest,
        Greedy::RangesInWrite,
        Greedy::Comparisons,
        Greedy::SmallPuts,
        Greedy::LargePuts,
    ];
    /// The clients that try to exhaust memory.
    pub(super) const HOARDING: [Greedy; 3] =
        [Greedy::ManyRanges, Greedy::StalledWatchers, Greedy::StalledGatewayWatchers];

    pub(super) fn name(self) -> &'static str {
        match self {
            Greedy::Lists => "lists all keys on 50 connections",
            Greedy::Newest => "asks the gateway for the newest key, 16 at once",
            Greedy::RangesInWrite => "a put and 20 sorted ranges in a transaction, 2 at once",
            Greedy::Comparisons => "a put behind 20 comparisons of all values, 2 at once",
            Greedy::SmallPuts => "small puts, 2,000 at once",
            Greedy::LargePuts => "puts of 1 MB, 32 at once",
            Greedy::ManyRanges => "a transaction of 63 x 63 ranges through the gateway",
            Greedy::StalledWatchers => "watchers that do not read",
            Greedy::StalledGatewayWatchers => "watchers that do not read, through the gateway",
        }
    }

    /// Starts the client, which runs until the returned tasks are dropped.
    pub(super) async fn start(
        self,
        endpoint: &Endpoint,
        watchers: usize,
        counts: &Arc<Counts>,
    ) -> Result<JoinSet<()>> {
        let mut load = Load { endpoint, counts, tasks: JoinSet::new() };
        let write = op(Op::RequestPut(put("g/txn".into(), 8)));
        match self {
            Greedy::Lists => load.grpc(50, 50, Method::Range, |_| framed(&all())).await?,
            Greedy::Newest => {
                let body = r#"{"key":"ay8=","range_end":"azA=","limit":1,"sort_order":"DESCEND","sort_target":"MOD"}"#;
                load.gateway(16, "kv/range", body).await?;
            }
            Greedy::RangesInWrite => {
                let sort_order = SortOrder::Descend.into();
                let sort_target = SortTarget::Mod.into();
                let newest = RangeRequest { limit: 1, sort_order, sort_target, ..all() };
                let success = [vec![write], vec![op(Op::RequestRange(newest)); 20]].concat();
                let txn = framed(&TxnRequest { success, ..TxnRequest::default() });
                load.grpc(1, 2, Method::Txn, |_| txn.clone()).await?;
            }
            Greedy::Comparisons => {
                let compare = Compare {
                    key: all().key,
                    range_end: all().range_end,
                    result: CompareResult::NotEqual.into(),
                    target: CompareTarget::Value.into(),
                    target_union: Some(TargetUnion::Value("other".into())),
                };
                let txn = TxnRequest {
                    compare: vec![compare; 20],
                    success: vec![write],
                    failure: Vec::new(),
                };
                load.grpc(1, 2, Method::Txn, |_| framed(&txn)).await?;
            }
            Greedy::SmallPuts => {
                load.grpc(4, 2000, Method::Put, |at| framed(&put(format!("g/{at}"), 256))).await?;
            }
            Greedy::LargePuts => {
                load.grpc(4, 32, Method::Put, |at| framed(&put(format!("l/{at}"), 1_000_000)))
                    .await?;
            }
            Greedy::ManyRanges => {
                let txn = |op: &str| format!(r#"{{"success":[{}]}}"#, [op; 63].join(","));
                let inner = txn(r#"{"request_range":{"key":"ay8=","range_end":"azA="}}"#);
                load.gateway(1, "kv/txn", &txn(&format!(r#"{{"request_txn":{inner}}}"#))).await?;
            }
            Greedy::StalledWatchers | Greedy::StalledGatewayWatchers => {
                for _ in 0..watchers {
                    load.stalled_watcher(self == Greedy::StalledGatewayWatchers).await?;
                }
                load.grpc(1, 4, Method::Put, |at| framed(&put(format!("w/{at}"), 32 << 10)))
                    .await?;
            }
        }
        Ok(load.tasks)
    }
}

/// The tasks of one client.
struct Load<'a> {
    endpoint: &'a Endpoint,
    counts: &'a Arc<Counts>,
    tasks: JoinSet<()>,
}

impl Load<'_> {
    /// Keeps `at_once` calls in flight, spread over `connections` connections.
    async fn grpc(
        &mut self,
        connections: usize,
        at_once: usize,
        method: Method,
        request: impl Fn(usize) -> Bytes,
    ) -> Result<()> {
        let mut channels = Vec::new();
        for _ in 0..connections {
            channels.push(Channel::plain(self.endpoint.clone()).await?);
        }
        for at in 0..at_once {
            let mut channel = channels[at % connections].clone();
            let request = request(at);
            let counts = self.counts.clone();
            self.tasks.spawn_local(async move {
                loop {
                    let succeeded =
                        channel.unary(method, request.clone(), Keep::Nothing).await.is_ok();
                    counts.add(succeeded);
                    if !succeeded {
                        tokio::time::sleep(super::RETRY).await;
                    }
                }
            });
        }
        Ok(())
    }

    /// Keeps one request in flight on each of `connections` HTTP/1 connections.
    async fn gateway(&mut self, connections: usize, path: &str, body: &str) -> Result<()> {
        for _ in 0..connections {
            let mut socket = TcpStream::connect(&self.endpoint.authority).await?;
            socket.set_nodelay(true)?;
            let request = self.post(path, body);
            let counts = self.counts.clone();
            self.tasks.spawn_local(async move {
                while let Ok(succeeded) = exchange(&mut socket, &request).await {
                    counts.add(succeeded);
                }
                counts.add(false);
            });
        }
        Ok(())
    }

    fn post(&self, path: &str, body: &str) -> String {
        let host = &self.endpoint.authority;
        let length = body.len();
        format!(
            "POST /v3/{path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n{body}"
        )
    }

    /// Watches `w/` on a new connection. It waits for the response to begin, and never reads the
    /// events.
    async fn stalled_watcher(&mut self, through_gateway: bool) -> Result<()> {
        let mut socket = narrow_socket(self.endpoint).await?;
        if through_gateway {
            let body = r#"{"create_request":{"key":"dy8=","range_end":"dzA="}}"#;
            socket.write_all(self.post("watch", body).as_bytes()).await?;
            socket.read_u8().await.context("the server closed a watcher's connection")?;
            self.tasks.spawn_local(async move {
                let _open = socket;
                std::future::pending::<()>().await;
            });
            return Ok(());
        }
        let (sender, connection) = h2::client::handshake(socket).await?;
        let url = format!("http://{}{}", self.endpoint.authority, Method::Watch.path());
        let head = http::Request::post(url).header("content-type", "application/grpc").body(())?;
        let mut sender = sender.ready().await?;
        let (response, mut body) = sender.send_request(head, false)?;
        let create =
            WatchCreateRequest { key: "w/".into(), range_end: "w0".into(), ..Default::default() };
        body.send_data(watch_request(create), false)?;
        self.tasks.spawn_local(async move { drop(connection.await) });
        let response = response.await.context("the server closed a watcher's stream")?;
        self.tasks.spawn_local(async move {
            let _open = (sender, response, body);
            std::future::pending::<()>().await;
        });
        Ok(())
    }
}

/// Connects with small segments and a small receive buffer. On the loopback interface, the kernel
/// would otherwise buffer megabytes for each connection and hide the server's own behaviour.
async fn narrow_socket(endpoint: &Endpoint) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(16 << 10)?;
    socket2::SockRef::from(&socket).set_tcp_mss(1400).context("failed to set the segment size")?;
    socket.connect(endpoint.authority.parse()?).await.context("failed to connect a watcher")
}

/// Sends one request and reads its response, which must state its length. Returns whether it
/// succeeded.
async fn exchange(socket: &mut TcpStream, request: &str) -> Result<bool> {
    socket.write_all(request.as_bytes()).await?;
    let mut received = Vec::with_capacity(4096);
    loop {
        ensure!(socket.read_buf(&mut received).await? > 0, "the server closed the connection");
        let Some(end) = received.windows(4).position(|bytes| bytes == b"\r\n\r\n") else {
            continue;
        };
        let head = String::from_utf8_lossy(&received[..end]).to_ascii_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length:"));
        let length: usize = length.context("the response has no length")?.trim().parse()?;
        if received.len() >= end + 4 + length {
            return Ok(head.starts_with("http/1.1 200"));
        }
    }
}
