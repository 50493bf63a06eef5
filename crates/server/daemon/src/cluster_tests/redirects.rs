//! Tests of how a follower that is cut off sends clients to other members.

use api::{
    etcdserverpb::{
        AuthenticateRequest, LeaseGrantRequest, LeaseKeepAliveRequest, RangeRequest, StatusRequest,
        WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
        auth_client::AuthClient, kv_client::KvClient, lease_client::LeaseClient,
        maintenance_client::MaintenanceClient, watch_client::WatchClient,
        watch_request::RequestUnion,
    },
    raftpb::{Message, MessageType},
    v3electionpb::{LeaderRequest, election_client::ElectionClient},
};
use client::{Client, endpoint::Endpoint, mutex::Mutex, session::Session};
use futures_util::{StreamExt as _, stream};
use member_runtime::{common::RpcError, operations::members};
use tokio::{sync::mpsc, task::JoinSet};
use tonic::{Request, Status, Streaming, transport::Channel};

use super::*;

/// Starts a cluster, and connects to a follower.
async fn follower_of(rig: Rig) -> (Rig, usize, Channel) {
    let rig = rig.launch().await;
    let follower = rig.follower().await;
    let channel = Channel::from_shared(rig.client_url(follower)).unwrap().connect().await.unwrap();
    (rig, follower, channel)
}

/// Isolates a member, and waits until it knows that. This takes an election timeout of real time.
async fn cut_off(rig: &Rig, number: usize) {
    retry("catch up", || rig.handle(number).reader.linearizable()).await;
    rig.isolate(number);
    eventually("the member is cut off", || rig.handle(number).progress().is_cut_off()).await;
}

/// Lets a follower miss the leader's entries but not its heartbeats, as if its link lost large
/// packets, until the returned tasks are dropped. The third member sends those heartbeats.
fn lose_entries(rig: &Rig, leader: usize, follower: usize) -> JoinSet<()> {
    let transport = |number| rig.handle(number).status.network.transport().unwrap();
    transport(leader).pause(rig.handle(follower).member());

    let heartbeat = Message {
        r#type: MessageType::MsgHeartbeat as i32,
        from: rig.handle(leader).member().0,
        to: rig.handle(follower).member().0,
        term: rig.handle(leader).progress().term().0,
        // This announces the last entry that was sent.
        vote: 1_000_000,
        ..Message::default()
    };
    let third = transport(6 - leader - follower);
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        loop {
            third.send(vec![heartbeat.clone()]);
            sleep(Duration::from_millis(20)).await;
        }
    });
    tasks
}

/// Returns a request of the Go client, with these further entries in its metadata.
fn from_go<M>(message: M, entries: &[&'static str]) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("client-api-version", "3.7".parse().unwrap());
    for name in entries {
        request.metadata_mut().insert(*name, "true".parse().unwrap());
    }
    request
}

fn is_redirected<T>(result: Result<T, Status>) -> bool {
    result.is_err_and(|status| status.message() == RpcError::REDIRECT.message())
}

fn lacks_leader<T>(result: Result<T, Status>) -> bool {
    result.is_err_and(|status| status.message() == api::error::Error::NoLeader.message())
}

fn redirects(rig: &Rig, number: usize) -> u64 {
    rig.handle(number).observers().metrics.requests.redirects.get()
}

fn put(key: &'static str) -> PutRequest {
    PutRequest { key: key.into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_calls_that_would_wait_are_refused_and_they_succeed_elsewhere() {
    let (rig, follower, channel) = follower_of(Rig::serving(3)).await;
    cut_off(&rig, follower).await;

    let mut kv = KvClient::new(channel.clone());
    let range = |serializable| RangeRequest { key: "k".into(), serializable, ..Default::default() };
    assert!(is_redirected(kv.put(from_go(put("refused"), &[])).await));
    assert!(is_redirected(kv.range(from_go(range(false), &[])).await));
    let login = from_go(AuthenticateRequest::default(), &[]);
    assert!(is_redirected(AuthClient::new(channel.clone()).authenticate(login).await));
    kv.range(from_go(range(true), &[])).await.unwrap();
    MaintenanceClient::new(channel).status(from_go(StatusRequest {}, &[])).await.unwrap();
    assert_eq!(redirects(&rig, follower), 3);

    let client = Client::connect((1..=3).map(|number| rig.client_url(number))).await.unwrap();
    while redirects(&rig, follower) < 6 {
        client.put(put("k")).await.unwrap();
    }

    rig.rejoin(follower);
    rig.put(follower, "last", "").await;
    assert_eq!(rig.value(follower, "refused"), None);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_with_nowhere_else_to_go_and_other_libraries_are_served() {
    let (rig, follower, channel) = follower_of(Rig::serving(3).with_short_elections()).await;
    cut_off(&rig, follower).await;

    // The service rejects an empty key at once, which shows that the call has reached it.
    let mut kv = KvClient::new(channel);
    assert_eq!(kv.put(put("")).await.unwrap_err().code(), tonic::Code::InvalidArgument);
    let alone = Client::connect([rig.client_url(follower)]).await.unwrap();
    assert!(alone.put(put("")).await.unwrap_err().is(api::error::Error::EmptyKey));
    assert_eq!(redirects(&rig, follower), 1);

    while is_redirected(kv.put(from_go(put(""), &[])).await) {
        assert!(redirects(&rig, follower) < 100, "the client has no attempts left");
        sleep(Duration::from_millis(25)).await;
    }
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_refused_if_redirects_are_turned_off() {
    let (rig, follower, channel) =
        follower_of(Rig::serving(3).with_short_elections().with("redirect-clients", false)).await;
    cut_off(&rig, follower).await;
    let status = KvClient::new(channel).put(from_go(put(""), &[])).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::InvalidArgument);
    rig.end().await;
}

/// A stream with one watcher that names no revision.
struct Watching(mpsc::UnboundedSender<RequestUnion>, Streaming<WatchResponse>);

impl Watching {
    async fn open(channel: &Channel, key: &'static str, metadata: &[&'static str]) -> Watching {
        let (sender, mut queue) = mpsc::unbounded_channel();
        let create = WatchCreateRequest { key: key.into(), ..Default::default() };
        sender.send(RequestUnion::CreateRequest(create)).unwrap();
        let requests = stream::poll_fn(move |cx| queue.poll_recv(cx))
            .map(|request| WatchRequest { request_union: Some(request) });
        let opened = WatchClient::new(channel.clone()).watch(from_go(requests, metadata)).await;
        let mut watching = Watching(sender, opened.unwrap().into_inner());
        assert!(watching.next().await.unwrap().created);
        watching
    }

    async fn next(&mut self) -> Result<WatchResponse, Status> {
        tokio::time::timeout(TIMEOUT, self.1.next()).await.unwrap().unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_moves_only_in_place_of_being_closed() {
    let (rig, follower, channel) = follower_of(Rig::serving(3).with_short_elections()).await;
    let mut plain = Watching::open(&channel, "k", &[]).await;
    let mut with_leader = Watching::open(&channel, "k", &["hasleader"]).await;
    let mut with_token = Watching::open(&channel, "k", &["hasleader", "token"]).await;
    let mut unused = Watching::open(&channel, "unused", &["hasleader"]).await;
    rig.put(follower, "k", "").await;
    for watching in [&mut plain, &mut with_leader, &mut with_token] {
        assert_eq!(watching.next().await.unwrap().events.len(), 1);
    }

    cut_off(&rig, follower).await;
    assert!(is_redirected(with_leader.next().await));
    assert!(lacks_leader(with_token.next().await));
    assert!(lacks_leader(unused.next().await));
    plain.0.send(RequestUnion::ProgressRequest(WatchProgressRequest {})).unwrap();
    plain.next().await.unwrap();
    assert_eq!(redirects(&rig, follower), 1);

    // A client with one endpoint returns until it learns that there is no leader.
    let mut watches = WatchClient::new(channel);
    let reopened = || from_go(stream::pending::<WatchRequest>(), &["hasleader"]);
    assert!(is_redirected(watches.watch(reopened()).await));
    for attempt in 0.. {
        if lacks_leader(watches.watch(reopened()).await) {
            break;
        }
        assert!(attempt < 100, "the stream is never rejected");
        sleep(Duration::from_millis(25)).await;
    }
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_get_no_leader_and_are_counted_once_the_other_voters_have_stopped() {
    let (mut rig, follower, channel) = follower_of(Rig::serving(3)).await;
    let mut watches = WatchClient::new(channel);
    let request = || from_go(stream::pending::<WatchRequest>(), &["hasleader"]);
    let mut open = watches.watch(request()).await.unwrap().into_inner();

    for number in rig.numbers_except(follower) {
        rig.stop(number).await;
    }

    assert!(lacks_leader(tokio::time::timeout(TIMEOUT, open.message()).await.unwrap()));
    assert!(lacks_leader(watches.watch(request()).await));
    let metrics = member_runtime::reports::exposition::text(rig.handle(follower));
    let streams = r#"etcd_server_client_requests_total{client_api_version="3.7",type="stream"} 2"#;
    assert!(String::from_utf8(metrics).unwrap().lines().any(|line| line == streams));
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_watch_is_served_if_it_might_move_to_a_learner() {
    let rig = Rig::serving(3).with_short_elections().with("strict-reconfig-check", false);
    let (rig, follower, channel) = follower_of(rig).await;
    let learner =
        members::new_member(&[format!("http://127.0.0.1:{}", free_ports(1)[0])], true).unwrap();
    retry("add a learner", || members::add(rig.handle(follower), &learner)).await;
    cut_off(&rig, follower).await;
    Watching::open(&channel, "k", &[]).await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_that_require_a_leader_end_if_only_its_heartbeats_arrive() {
    for redirects in [true, false] {
        let rig = Rig::serving(3).with("election-timeout", 2000);
        let (rig, follower, channel) = follower_of(rig.with("redirect-clients", redirects)).await;
        let is_turned_away = if redirects { is_redirected::<()> } else { lacks_leader::<()> };

        let mut plain = Watching::open(&channel, "k", &[]).await;
        let mut with_leader = Watching::open(&channel, "k", &["hasleader"]).await;
        let mut with_token = Watching::open(&channel, "unused", &["hasleader", "token"]).await;
        let election = from_go(LeaderRequest { name: "e".into() }, &["hasleader"]);
        let observing = ElectionClient::new(channel.clone()).observe(election).await;
        rig.put(follower, "k", "").await;
        for watching in [&mut plain, &mut with_leader] {
            assert_eq!(watching.next().await.unwrap().events.len(), 1);
        }

        let hole = lose_entries(&rig, rig.leader().await, follower);
        assert!(is_turned_away(with_leader.next().await.map(drop)));
        assert!(lacks_leader(with_token.next().await));
        assert!(lacks_leader(observing.unwrap().into_inner().message().await));
        plain.0.send(RequestUnion::ProgressRequest(WatchProgressRequest {})).unwrap();
        plain.next().await.unwrap();

        // A client that returns does not wait in silence again.
        let reopened = from_go(stream::pending::<WatchRequest>(), &["hasleader", "token"]);
        assert!(lacks_leader(WatchClient::new(channel.clone()).watch(reopened).await));
        let mut kv = KvClient::new(channel.clone());
        let stale = RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
        assert!(lacks_leader(kv.range(from_go(stale, &["hasleader"])).await));
        assert!(is_turned_away(kv.put(from_go(put("k"), &["hasleader"])).await.map(drop)));

        drop(hole);
        rig.rejoin(follower);
        eventually("it has a leader", || !rig.handle(follower).progress().lateness().is_leaderless)
            .await;
        Watching::open(&channel, "k", &["hasleader"]).await;
        rig.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_stay_on_a_leaderless_member_while_it_knows_the_leader() {
    let (rig, follower, channel) =
        follower_of(Rig::serving(3).with("election-timeout", 2000)).await;
    let open = || async {
        let (sender, mut queue) = mpsc::unbounded_channel();
        sender.send(LeaseKeepAliveRequest { id: 7 }).unwrap();
        let renewals = from_go(stream::poll_fn(move |cx| queue.poll_recv(cx)), &["hasleader"]);
        let opened = LeaseClient::new(channel.clone()).lease_keep_alive(renewals).await;
        let mut responses = opened.unwrap().into_inner();
        responses.message().await.unwrap().unwrap();
        (sender, responses)
    };
    let early = open().await;

    let hole = lose_entries(&rig, rig.leader().await, follower);
    eventually("it is leaderless", || rig.handle(follower).progress().lateness().is_leaderless)
        .await;
    let mut streams = [early, open().await];
    for (sender, responses) in &mut streams {
        sender.send(LeaseKeepAliveRequest { id: 7 }).unwrap();
        responses.message().await.unwrap().unwrap();
    }

    drop(hole);
    for (_, responses) in &mut streams {
        assert!(lacks_leader(tokio::time::timeout(TIMEOUT, responses.message()).await.unwrap()));
    }
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_stay_until_the_member_is_leaderless() {
    let (rig, follower, channel) = follower_of(Rig::serving(3).with_short_elections()).await;
    let grant = LeaseGrantRequest { id: 7, ttl: 600 };
    let grant = InternalRaftRequest { lease_grant: Some(grant), ..Default::default() };
    retry("grant a lease", || rig.handle(follower).proposer.propose(grant.clone())).await;

    // A renewal every 50 ms keeps one waiting as soon as the member has lost its leader.
    let renewals = stream::repeat(LeaseKeepAliveRequest { id: 7 }).then(|renewal| async move {
        sleep(Duration::from_millis(50)).await;
        renewal
    });
    let opened =
        LeaseClient::new(channel).lease_keep_alive(from_go(renewals, &["hasleader"])).await;
    let mut responses = opened.unwrap().into_inner();
    rig.isolate(follower);
    let end = loop {
        if let end @ (Err(_) | Ok(None)) = responses.message().await {
            break end;
        }
    };
    assert!(lacks_leader(end));
    assert_eq!(redirects(&rig, follower), 0);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_of_the_client_leaves_a_leaderless_member_and_learns_of_its_lock() {
    // Without redirects, the waiter gets `no leader`.
    let rig = Rig::serving(3).with_short_elections().with("redirect-clients", false);
    let (rig, follower, _) = follower_of(rig).await;
    let other = rig.numbers_except(follower)[0];
    let holder = Session::new(&rig.client(other).await, 600).await.unwrap();
    Mutex::new(&holder, "lock").lock().await.unwrap();

    let client = rig.client(follower).await;
    let waiter = Session::new(&client, 600).await.unwrap();
    let mut lock = Mutex::new(&waiter, "lock");
    let release = async {
        let watches = || {
            let metrics = member_runtime::reports::exposition::text(rig.handle(follower));
            String::from_utf8_lossy(&metrics).contains("etcd_debugging_mvcc_watcher_total 1\n")
        };
        eventually("the waiter watches", watches).await;
        client.set_endpoints(vec![Endpoint::parse(&rig.client_url(other))]).unwrap();
        cut_off(&rig, follower).await;
        holder.close().await.unwrap();
    };
    let (locked, ()) = tokio::join!(tokio::time::timeout(TIMEOUT, lock.lock()), release);
    locked.expect("the waiter learns of its lock").unwrap();
    rig.end().await;
}
