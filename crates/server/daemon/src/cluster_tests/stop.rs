//! Tests of what clients see when their member stops.

use ::backup::{catalog::Catalog, plan::Target};
use api::{
    error::Error,
    etcdserverpb::{
        LeaseKeepAliveRequest, WatchRequest, kv_client::KvClient, lease_client::LeaseClient,
        watch_client::WatchClient,
    },
    health::{HealthCheckRequest, health_client::HealthClient},
    v3electionpb::{CampaignRequest, LeaderRequest, election_client::ElectionClient},
    v3lockpb::{LockRequest, lock_client::LockClient},
};
use client_api::services::lock;
use futures_util::{future::join_all, stream::pending};
use member_runtime::{auth::Caller, operations::members};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::{Code, Response, Status, Streaming, transport::Channel};

use super::{
    races::grant,
    requests::{all, stalled},
    *,
};

async fn connect(rig: &Rig, number: usize) -> Channel {
    Channel::from_shared(rig.client_url(number)).unwrap().connect().await.unwrap()
}

async fn end_of<M>(stream: Result<Response<Streaming<M>>, Status>) -> Result<(), Status> {
    let mut stream = stream.unwrap().into_inner();
    while stream.message().await?.is_some() {}
    Ok(())
}

#[track_caller]
fn assert_stopped<T: std::fmt::Debug>(result: Result<T, Status>) {
    let status = result.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, Error::Stopped.message()));
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_and_waiting_calls_end_as_unavailable_and_leave_no_keys() {
    let rig = Rig::serving(1).launch().await;
    for lease in [1, 2, 3] {
        rig.handle(1).proposer.propose(grant(lease, 600)).await.unwrap();
    }
    let channel = connect(&rig, 1).await;
    let mut locks = LockClient::new(channel.clone());
    let mut elections = ElectionClient::new(channel.clone());
    let door = |lease| LockRequest { name: "door".into(), lease };
    locks.lock(door(1)).await.unwrap();
    let observe = elections.observe(LeaderRequest { name: "door".into() }).await;
    let renewals = pending::<LeaseKeepAliveRequest>();
    let keep_alive = LeaseClient::new(channel.clone()).lease_keep_alive(renewals).await;
    let watch = WatchClient::new(channel.clone()).watch(pending::<WatchRequest>()).await;
    let health = HealthClient::new(channel).watch(HealthCheckRequest::default()).await;
    let candidate = CampaignRequest { name: "door".into(), lease: 3, value: "".into() };
    let (lock, campaign, ()) =
        tokio::join!(locks.lock(door(2)), elections.campaign(candidate), async {
            let are_queued = || rig.value(1, "door/2").and(rig.value(1, "door/3")).is_some();
            eventually("both calls wait", are_queued).await;
            rig.handle(1).progress().set_stopping();
        });
    assert_stopped(end_of(keep_alive).await);
    assert_stopped(end_of(observe).await);
    assert_stopped(end_of(watch).await);
    assert_stopped(end_of(health).await);
    assert_stopped(lock);
    assert_stopped(campaign);
    assert_eq!([rig.value(1, "door/2"), rig.value(1, "door/3")], [None, None]);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_and_a_streamed_range_may_finish() {
    let rig = Rig::serving(1).launch().await;
    rig.put_keys(20, |_| "v".repeat(100 << 10)).await;
    let snapshot = stalled(rig.client_ports[0], "Maintenance/Snapshot", &()).await;
    let range = stalled(rig.client_ports[0], "KV/RangeStream", &all()).await;
    rig.handle(1).progress().set_stopping();
    for response in [range, snapshot] {
        let mut body = response.into_body();
        while let Some(Ok(data)) = body.data().await {
            let _closed = body.flow_control().release_capacity(data.len());
        }
        // On a slow machine, the connection may be closed first.
        if let Ok(Some(trailers)) = body.trailers().await {
            assert_eq!(trailers["grpc-status"], "0");
        }
    }
    rig.end().await;
}

/// Lets a member begin to stop between the head and the body of a request. Returns the response.
async fn post_during_stop(rig: &Rig, number: usize, path: &str, body: &str) -> String {
    let mut socket = TcpStream::connect(("127.0.0.1", rig.client_ports[number - 1])).await.unwrap();
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\n\
         content-length: {}\r\n\r\n",
        body.len()
    );
    socket.write_all(head.as_bytes()).await.unwrap();
    socket.peek(&mut [0]).await.unwrap();

    rig.handle(number).progress().set_stopping();
    socket.write_all(body.as_bytes()).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    response
}

const PUT: &str = r#"{"key":"aw==","value":"dg=="}"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_was_on_its_way_is_served() {
    let rig = Rig::serving(3).launch().await;
    let follower = rig.follower().await;
    let response = post_during_stop(&rig, follower, "/v3/kv/put", PUT).await;
    assert!(response.contains("HTTP/1.1 200 OK"), "{response}");
    assert!(rig.value(follower, "k").is_some());
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_was_on_its_way_does_not_wait_for_a_leader() {
    let rig = Rig::serving(3).launch().await;
    let follower = rig.follower().await;
    rig.isolate(follower);
    rig.time_out(follower).await;
    let response = post_during_stop(&rig, follower, "/v3/kv/put", PUT).await;
    assert!(response.contains(Error::Stopped.message()), "{response}");
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_that_was_on_its_way_leaves_no_key() {
    let rig = Rig::serving(1).launch().await;
    rig.handle(1).proposer.propose(grant(1, 600)).await.unwrap();
    let response = post_during_stop(&rig, 1, "/v3/lock/lock", r#"{"name":"aw==","lease":1}"#).await;
    assert!(response.contains(Error::Stopped.message()), "{response}");
    assert_eq!(rig.value(1, "k/1"), None);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_of_the_gateway_do_not_end_as_if_they_had_finished() {
    let rig = Rig::serving(1).launch().await;
    rig.put(1, "/leader", "").await;
    let observe = async |method: &str, rest: &[u8]| {
        let mut socket = TcpStream::connect(("127.0.0.1", rig.client_ports[0])).await.unwrap();
        let head = format!("{method} /v3/election/observe HTTP/1.1\r\nhost: localhost\r\n");
        socket.write_all(&[head.as_bytes(), rest].concat()).await.unwrap();
        socket.peek(&mut [0]).await.unwrap();
        socket
    };
    let plain = observe("POST", b"content-length: 2\r\n\r\n{}").await;
    let upgrade = b"connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
        sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    let websocket = observe("GET", upgrade).await;
    rig.handle(1).progress().set_stopping();
    let text_of = async |mut socket: TcpStream| {
        let mut all = Vec::new();
        socket.read_to_end(&mut all).await.unwrap();
        String::from_utf8_lossy(&all).into_owned()
    };
    let text = text_of(plain).await;
    assert!(text.contains(r#"{"error":{"code":14,"#), "{text}");
    let text = text_of(websocket).await;
    assert!(text.starts_with("HTTP/1.1 101") && text.ends_with("\r\n\r\n"), "{text:?}");
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_fails_its_writes_instead_of_waiting_for_them() {
    let rig = Rig::serving(3).with("strict-reconfig-check", false).launch().await;
    let leader = rig.leader().await;
    let gone = rig.follower().await;
    let kv = KvClient::new(connect(&rig, gone).await);
    // The writes are large enough for some to wait in the fair queue.
    let put =
        PutRequest { key: "k".into(), value: vec![0; 200 << 10].into(), ..Default::default() };
    rig.isolate(gone);
    let writes = join_all((0..20).map(|_| async { kv.clone().put(put.clone()).await }));
    let (results, ()) = tokio::join!(writes, async {
        let pending = &rig.handle(gone).observers().metrics.proposals_pending;
        eventually("writes are in flight", || pending.get() > 1).await;
        members::remove(rig.handle(leader), rig.handle(gone).member()).await.unwrap();
    });
    results.into_iter().for_each(assert_stopped);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_deletes_the_key_of_a_cancelled_call_before_it_stops() {
    let mut rig = Rig::new(3).launch().await;
    let leader = rig.leader().await;
    let follower = rig.follower().await;
    let member = rig.handle(follower).clone();
    let caller = Caller::default();
    let door = || LockRequest { name: "door".into(), lease: 0 };
    lock::lock(&member, &caller, door()).await.unwrap();
    let before = member.shared().store.revision();
    let is_queued = eventually("the call waits", || member.shared().store.revision() > before);
    tokio::select! {
        won = lock::lock(&member, &caller, door()) => panic!("{won:?}"),
        () = async {
            is_queued.await;
            member.progress().set_stopping();
        } => {}
    }
    drop(member);
    rig.stop(follower).await;

    let store = &rig.handle(leader).shared().store;
    eventually("the key is deleted", || store.revision() == before + 2).await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_a_write_times_out_before_its_connection_is_closed() {
    // The request timeout is 8 s, and thus longer than by default.
    let rig = Rig::serving(2).with("election-timeout", 1500).launch().await;
    let mut kv = KvClient::new(connect(&rig, 1).await);
    let put = PutRequest { key: "k".into(), ..Default::default() };
    rig.make_leader(1).await;
    rig.put(1, "k", "").await;
    rig.isolate(1);
    let (result, ()) = tokio::join!(kv.put(put), async {
        let pending = &rig.handle(1).observers().metrics.proposals_pending;
        eventually("the write is proposed", || pending.get() > 0).await;
        rig.handle(1).progress().set_stopping();
    });

    // On a busy machine, the member may have stepped down before it got the write.
    let status = result.unwrap_err();
    let is_timeout = status.message().starts_with(Error::Timeout.message());
    assert!(is_timeout || status.code() == Code::DeadlineExceeded, "{status}");
    rig.end().await;
}

/// Returns the last entry that can be restored from a backup in a directory, or 0.
fn end_of_backup(root: &std::path::Path) -> u64 {
    let mut names = Vec::new();
    let mut paths = vec![root.to_owned()];
    while let Some(path) = paths.pop() {
        match std::fs::read_dir(&path) {
            Ok(children) => paths.extend(children.flatten().map(|child| child.path())),
            Err(_) => names.push((path.strip_prefix(root).unwrap().display().to_string(), 1)),
        }
    }
    Catalog::read(names).plan(Target::Latest, None).map_or(0, |plan| plan.end().0)
}

/// Stops a leader during writes, and returns whether the backup has all that it has committed.
/// Returns `None` if the stop took so long that the backup may have given up.
async fn is_backed_up_after_stop() -> Option<bool> {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("file://{}", bucket.path().display());
    let rig = Rig::new(2).with("backup-url", url).with("backup-upload-interval", "1m");
    let mut rig = rig.launch().await;
    eventually("there is a full backup", || end_of_backup(bucket.path()) > 0).await;

    let leader = rig.leader().await;
    let follower = rig.handle(rig.follower().await).clone();
    let write = async || loop {
        let _unanswered = follower.proposer.propose(put_request("k", "")).await;
        tokio::task::yield_now().await;
    };
    let began = std::time::Instant::now();
    let stop = async {
        rig.put(leader, "k", "").await;
        // This keeps it from handing over its leadership.
        rig.handle(leader).progress().set_stopping();
        rig.stop(leader).await;
    };
    tokio::select! {
        _ = join_all((0..4).map(|_| write())) => {}
        () = stop => {}
    }

    let is_in_time = began.elapsed() < Duration::from_secs(5);
    let is_complete = end_of_backup(bucket.path()) >= follower.progress().committed().0;
    drop(follower);
    rig.end().await;
    (is_complete || is_in_time).then_some(is_complete)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_uploads_every_write_that_it_commits_while_it_stops() {
    for _ in 0..5 {
        if let Some(is_complete) = is_backed_up_after_stop().await {
            return assert!(is_complete);
        }
    }
    panic!("the backup has never finished in time");
}
