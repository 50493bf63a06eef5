//! Tests of requests about the cluster, from clients and from other members.

use api::{
    error::Error,
    etcdserverpb::{
        DowngradeRequest, LeaseGrantRequest, LeaseTimeToLiveRequest, MemberAddRequest,
        MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
        MoveLeaderRequest, RangeRequest, StatusRequest, WatchCreateRequest,
        downgrade_request::DowngradeAction,
    },
};
use client::error::Error as ClientError;
use http::Method;

use super::*;
use member_runtime::{common::RpcError, operations::members};

use crate::life_cycle::bootstrap;

#[track_caller]
fn refused<T: std::fmt::Debug>(response: Result<T, ClientError>, expected: Error) {
    let failure = response.expect_err("a refusal");
    assert_eq!(failure.message(), expected.message());
    assert_eq!(failure.code() as i32, expected.code() as i32);
}

/// Like [`refused`], for a request that goes through Raft. It is retried after a timeout, because
/// the leader may change on a busy machine.
async fn refused_through_raft<T: std::fmt::Debug, F: Future<Output = Result<T, ClientError>>>(
    ask: impl Fn() -> F,
    expected: Error,
) {
    let mut response = ask().await;
    for _ in 0..4 {
        let failure = response.as_ref().expect_err("a refusal");
        if !failure.message().starts_with(Error::Timeout.message()) {
            break;
        }
        response = ask().await;
    }
    refused(response, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_kept_alive_through_any_member() {
    let rig = Rig::serving(3).launch().await;
    let granted = rig.client(1).await.lease_grant(LeaseGrantRequest { id: 77, ttl: 600 }).await;
    assert_eq!(granted.unwrap().ttl, 600);
    for number in 1..=3 {
        let client = rig.client(number).await;
        let began = std::time::Instant::now();
        let mut alive = client.keep_alive(77);
        let response = alive.next().await.expect("it is alive");
        assert_eq!(response.id, 77);
        assert!(
            renewed_ttls(600, began).contains(&response.ttl),
            "through member {number}: {response:?}"
        );
        let request = LeaseTimeToLiveRequest { id: 77, keys: true };
        let left = client.lease_time_to_live(request).await.unwrap();
        assert_eq!((left.id, left.granted_ttl), (77, 600), "through member {number}");
        assert_eq!(left.header.unwrap().member_id, rig.handle(number).member().0);
        let unknown = LeaseTimeToLiveRequest { id: 78, keys: false };
        let left = client.lease_time_to_live(unknown).await.unwrap();
        assert_eq!((left.ttl, left.granted_ttl), (-1, 0), "through member {number}");
    }
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_leader_does_not_report_a_lease_as_missing() {
    let rig = Rig::serving(3).launch().await;
    let old = rig.leader().await;
    rig.isolate(old);
    // The other members may have granted this lease, and no quorum confirms this leader.
    for (path, body) in [("/leases", &b"\x08\x4d"[..]), ("/leases/internal", b"\x0a\x02\x08\x4d")] {
        let asked = rig.ask(old, Method::POST, path, body);
        let response = tokio::time::timeout(Duration::from_millis(300), asked).await;
        assert!(
            response.is_err() || response.is_ok_and(|response| response.status != 404),
            "{path}"
        );
    }
    rig.rejoin(old);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_of_members_are_refused_for_etcds_reasons() {
    let mut rig = Rig::serving(3).launch().await;
    let stopped = rig.follower().await;
    let stopped_id = rig.handle(stopped).member();
    rig.stop(stopped).await;
    let leader = rig.leader().await;
    let follower = rig.follower().await;
    for number in [leader, follower] {
        let is_missed = || rig.handle(number).status.active_since(stopped_id).is_none();
        eventually("the stopped member is missed", is_missed).await;
        let client = rig.client(number).await;
        let add = |url: &str, is_learner| {
            client.member_add(MemberAddRequest { peer_urls: vec![url.into()], is_learner })
        };
        // Two members are not a quorum of four, and one is not a quorum of two.
        refused(add("http://127.0.0.1:1", false).await, Error::UnhealthyCluster);
        refused(add("http://127.0.0.1:1", true).await, Error::UnhealthyCluster);
        refused(add("127.0.0.1:1", true).await, Error::MemberBadUrls);
        let id = rig.handle(follower).member().0;
        refused(client.member_remove(MemberRemoveRequest { id }).await, Error::UnhealthyCluster);
        let unknown = || client.member_remove(MemberRemoveRequest { id: 99 });
        refused_through_raft(unknown, Error::MemberNotFound).await;
        let update = |id, url: &str| {
            client.member_update(MemberUpdateRequest { id, peer_urls: vec![url.into()] })
        };
        refused_through_raft(|| update(99, "http://127.0.0.1:1"), Error::MemberNotFound).await;
        refused_through_raft(|| update(id, &rig.peer_url(leader)), Error::PeerUrlExist).await;
        refused(update(id, "nonsense").await, Error::MemberBadUrls);
        let promote = |id| client.member_promote(MemberPromoteRequest { id });
        refused_through_raft(|| promote(99), Error::MemberNotFound).await;
        refused_through_raft(|| promote(id), Error::MemberNotLearner).await;
    }
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_serves_few_requests_until_it_is_promoted() {
    let mut rig = Rig::serving(3);
    rig.config.set("strict-reconfig-check", false).unwrap();
    for number in [1, 2] {
        rig.try_start(number, rig.settings_of(number, [1, 2], "new")).await.unwrap();
    }
    rig.wait_ready().await;
    rig.wait_for_version().await;
    let first = rig.client(1).await;
    let added = MemberAddRequest { peer_urls: vec![rig.peer_url(3)], is_learner: true };
    let added = first.member_add(added).await.unwrap();
    assert_eq!((added.member.unwrap().is_learner, added.members.len()), (true, 3));
    let another = MemberAddRequest { peer_urls: vec!["http://a:1".into()], is_learner: true };
    refused(first.member_add(another).await, Error::TooManyLearners);
    rig.wait_for_same_membership().await;
    let learner = rig.handle(1).shared().membership().learners().next().unwrap().id;
    for number in [1, 2] {
        let promote = MemberPromoteRequest { id: learner.0 };
        let refusal = rig.client(number).await.member_promote(promote).await;
        refused(refusal, Error::LearnerNotReady);
    }
    let leader = rig.leader().await;
    let to_learner = MoveLeaderRequest { target_id: learner.0 };
    let refusal = rig.client(leader).await.move_leader(to_learner).await;
    refused(refusal, Error::BadLeaderTransferee);

    rig.try_start(3, rig.settings_of(3, 1..=3, "existing")).await.unwrap();
    rig.wait_ready().await;
    let client = rig.client(3).await;
    let read = |serializable| client.range(RangeRequest { serializable, ..client::kv::get("a") });
    refused(read(false).await, Error::NotSupportedForLearner);
    assert!(read(true).await.is_ok());
    assert!(client.status(StatusRequest {}).await.unwrap().is_learner);
    let list = MemberListRequest { linearizable: false };
    refused(client.member_list(list).await, Error::NotSupportedForLearner);
    // Send the request to a follower, so that it is forwarded to the leader.
    let follower = if leader == 1 { 2 } else { 1 };
    let promote = MemberPromoteRequest { id: learner.0 };
    let promoted = retry("promote the learner", || async {
        let promoted = rig.client(follower).await.member_promote(promote).await;
        promoted.map_err(|error| RpcError::from(error.etcd().expect("an error of the table")))
    })
    .await;
    assert!(promoted.members.iter().all(|member| !member.is_learner));
    refused(rig.client(follower).await.member_promote(promote).await, Error::MemberNotLearner);
    eventually("the new voter reads", || !rig.handle(3).status.is_learner()).await;
    assert!(read(false).await.is_ok());
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn move_leader_transfers_leadership_to_the_target() {
    let rig = Rig::serving(3).with("strict-responses", false).launch().await;
    let leader = rig.leader().await;
    let follower = rig.follower().await;
    let target_id = rig.handle(follower).member().0;
    let ask = |number, target_id| {
        let client = rig.client(number);
        async move { client.await.move_leader(MoveLeaderRequest { target_id }).await }
    };
    refused(ask(follower, target_id).await, Error::NotLeader);
    refused(ask(leader, 99).await, Error::BadLeaderTransferee);
    let header = ask(leader, target_id).await.unwrap().header;
    assert_eq!(header.map(|header| header.leader_id), Some(target_id));
    assert_eq!(rig.handle(leader).progress().leader().0, target_id);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_that_need_a_leader_end_without_one() {
    let rig = Rig::serving(3).with_short_elections().launch().await;
    let follower = rig.follower().await;
    let client = rig.client(follower).await;
    let watch = |key: &'static [u8]| WatchCreateRequest { key: key.into(), ..Default::default() };
    let mut bound = client.require_leader().watch(watch(b"a")).await;
    let mut free = client.watch(watch(b"a")).await;
    rig.isolate(follower);
    let ended = async { bound.next().await };
    let ended = tokio::time::timeout(TIMEOUT, ended).await.expect("the stream ends");
    let failure = ended.expect("the stream has a last response").error().expect("as an error");
    assert_eq!(failure.message(), Error::NoLeader.message());
    let request = client.require_leader().range(client::kv::get("a")).await;
    refused(request, Error::NoLeader);
    rig.rejoin(follower);
    rig.leader().await;
    rig.put(follower, "a", "1").await;
    let event =
        tokio::time::timeout(TIMEOUT, free.next()).await.expect("the other stream continues");
    let events = event.expect("an event").events;
    assert_eq!(events[0].kv.as_ref().unwrap().decode().unwrap().mod_revision, 2);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_downgrade_lowers_the_version_until_it_is_cancelled() {
    let mut rig = Rig::serving(2);
    for number in [1, 2] {
        rig.start_with(number, |it| it.version_check = Duration::from_millis(50)).await;
    }
    rig.wait_ready().await;
    let versions = |number: usize| {
        let handle = rig.handle(number);
        let cluster = handle.shared().membership().cluster_version();
        let text = |version: Option<::membership::Version>| version.map(|v| v.to_string());
        (
            text(cluster).unwrap_or_default(),
            text(handle.store.storage_version().unwrap()).unwrap_or_default(),
        )
    };
    let all_at = |version: &str| {
        (1..=2).all(|number| versions(number) == (version.to_owned(), version.to_owned()))
    };
    eventually("the cluster decides its version", || all_at("3.7.0")).await;
    let client = rig.client(1).await;
    let ask = |action: DowngradeAction, version: &str| {
        client.downgrade(DowngradeRequest { action: action as i32, version: version.into() })
    };
    let validate = DowngradeAction::Validate;
    assert_eq!(ask(validate, "3.6").await.unwrap().version, "3.7");
    refused(ask(validate, "3.5").await, Error::InvalidDowngradeTargetVersion);
    refused(ask(validate, "x").await, Error::WrongDowngradeVersionFormat);
    assert_eq!(ask(DowngradeAction::Cancel, "").await.unwrap().version, "3.7");
    assert_eq!(ask(DowngradeAction::Enable, "3.6.0").await.unwrap().version, "3.7");
    // The cluster version may already be 3.6, which makes the target invalid.
    let refusal = ask(validate, "3.6").await.expect_err("a refusal").message();
    let known = [Error::DowngradeInProcess, Error::InvalidDowngradeTargetVersion];
    assert!(known.iter().any(|error| error.message() == refusal), "{refusal}");
    eventually("the cluster is at the older version", || all_at("3.6.0")).await;
    let enabled = rig.ask(2, Method::GET, "/downgrade/enabled", b"").await;
    assert_eq!(enabled.text(), "true");
    let status = rig.client(2).await.status(StatusRequest {}).await.unwrap();
    assert_eq!(status.storage_version, "3.6.0");
    assert_eq!(status.downgrade_info.unwrap().target_version, "3.6.0");
    ask(DowngradeAction::Cancel, "").await.unwrap();
    eventually("the version rises again", || all_at("3.7.0")).await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn auto_compaction_removes_old_revisions() {
    let rig = Rig::new(2).with("auto-compaction-retention", "200ms").launch().await;
    for value in ["1", "2", "3"] {
        rig.put(1, "a", value).await;
    }
    let compacted = |number: usize| rig.handle(number).shared().store.compact_revision();
    eventually("both members have compacted", || compacted(1) == 4 && compacted(2) == 4).await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_routes_respond_as_in_etcd() {
    let rig = Rig::new(1).launch().await;
    let get = Method::GET;
    let post = Method::POST;
    let own = format!("/members/promote/{}", rig.handle(1).member().0);
    let cases: &[(&Method, &str, &[u8], u16, &str)] = &[
        (&post, "/members", b"", 405, "Method Not Allowed\n"),
        (&get, "/members/", b"", 404, "404 page not found\n"),
        (&get, "/members/hashkv", b"", 400, "error unmarshalling request\n"),
        (
            &get,
            "/members/hashkv",
            br#"{"revision":99}"#,
            400,
            "mvcc: required revision is a future revision\n",
        ),
        (&get, "/leases", b"", 405, "Method Not Allowed\n"),
        (&post, "/leases", b"\xff", 400, "error unmarshalling request\n"),
        (&post, "/leases", b"\x08\x4d", 404, "lease not found\n"),
        (&post, "/leases", &[0; 70_000], 413, "request body too large\n"),
        (&post, "/leases/internal", b"\x0a\x02\x08\x4d", 404, "lease not found\n"),
        (&post, "/leases/internal", b"", 404, "lease not found\n"),
        (&post, &own, b"", 412, "membership: can only promote a learner member\n"),
        (&post, "/members/promote/9", b"", 404, "membership: ID not found\n"),
        (&post, "/members/promote/x", b"", 404, "member x not found in cluster\n"),
        (&get, "/members/promote/9", b"", 405, "Method Not Allowed\n"),
        (&get, "/downgrade/enabled", b"", 200, "false"),
        (&get, "/elsewhere", b"", 404, "404 page not found\n"),
    ];
    for (method, path, body, status, text) in cases {
        let response = rig.ask(1, (*method).clone(), path, body).await;
        assert_eq!(
            (response.status.as_u16(), response.text().as_str()),
            (*status, *text),
            "{path}"
        );
    }
    let hash = rig.ask(1, get.clone(), "/members/hashkv", b"{}").await.text();
    assert!(hash.starts_with(r#"{"header":{"revision":1},"hash":"#), "{hash}");
    assert!(hash.ends_with(r#","compact_revision":-1,"hash_revision":1}"#), "{hash}");
    let listed = rig.ask(1, get, "/members", b"").await;
    assert_eq!(listed.headers["x-etcd-cluster-id"], rig.handle(1).cluster().to_string());
    let listed = ::membership::members_from_json(&listed.body).unwrap();
    assert_eq!(listed[0].peer_urls, [rig.peer_url(1)]);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_the_same_discovery_token_form_a_cluster() {
    let registry = Rig::serving(1).launch().await;
    let rig = Rig::new(3);
    let settings = |number: usize| {
        let mut settings = rig.settings_of(number, [number], "new");
        settings.config.set("discovery-token", "t").unwrap();
        settings.config.set("discovery-dial-timeout", "60s").unwrap();
        settings.config.set("discovery-request-timeout", "60s").unwrap();
        settings.config.set("discovery-endpoints", registry.client_url(1)).unwrap();
        settings
    };
    let mut too_early = settings(1);
    let error = bootstrap::discover(&mut too_early).await.unwrap_err().to_string();
    assert_eq!(error, "failed to join discovery cluster (discovery: size key not found)");

    registry.put(1, "/_etcd/registry/t/_config/size", "2").await;
    let mut first = settings(1);
    let mut second = settings(2);
    let (one, other) =
        tokio::join!(bootstrap::discover(&mut first), bootstrap::discover(&mut second));
    one.unwrap();
    other.unwrap();
    assert_eq!(first.config.initial_cluster(), second.config.initial_cluster());
    assert_eq!(first.config.initial_cluster_token(), "t");
    for number in [1, 2] {
        let member = format!("m{number}={}", rig.peer_url(number));
        assert!(
            first.config.initial_cluster().contains(&member),
            "{}",
            first.config.initial_cluster()
        );
    }
    let error = bootstrap::discover(&mut settings(3)).await.unwrap_err().to_string();
    assert_eq!(error, "failed to join discovery cluster (discovery: cluster is full)");
    // A registered member can run discovery again as long as it has no WAL.
    bootstrap::discover(&mut settings(1)).await.unwrap();
    registry.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_without_a_leader_times_out() {
    let rig = Rig::new(2).with_short_elections().launch().await;
    let follower = rig.follower().await;
    rig.isolate(follower);
    eventually("it has no leader", || rig.handle(follower).progress().leader().0 == 0).await;
    let failure = members::promote(rig.handle(follower), MemberId(9), None).await.unwrap_err();
    assert_eq!(failure, Error::NoLeader.into());
    rig.end().await;
}
