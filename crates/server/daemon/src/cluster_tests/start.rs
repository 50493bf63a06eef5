//! Tests of starts, restarts and refused starts.

use super::*;

use member_runtime::{disk, operations::members, reports::exposition};

#[tokio::test(flavor = "multi_thread")]
async fn three_members_become_one_cluster() {
    let rig = Rig::new(3).launch().await;
    let follower = rig.follower().await;
    rig.put(follower, "a", "1").await;
    rig.put(rig.leader().await, "b", "2").await;
    rig.assert_equal().await;
    for number in 1..=3 {
        assert_eq!(rig.value(number, "a").as_deref(), Some("1"));
        let membership = rig.handle(number).shared().membership().clone();
        let mut names: Vec<_> = membership.members().map(|member| member.name.clone()).collect();
        names.sort();
        assert_eq!(names, ["m1", "m2", "m3"]);
        assert!(membership.members().all(|member| !member.client_urls.is_empty()));
    }
    retry("read on a follower", || rig.handle(follower).reader.linearizable()).await;
    let transport = || rig.handle(follower).status.network.transport().unwrap();
    let connected = || transport().active_peers() == 2;
    eventually("the follower is connected to both other members", connected).await;
    let series = String::from_utf8(exposition::text(rig.handle(follower)));
    let series = series.unwrap();
    for name in [
        "etcd_server_heartbeat_send_failures_total",
        "etcd_server_read_indexes_failed_total",
        "etcd_server_slow_read_indexes_total",
        "etcd_server_snapshot_apply_in_progress_total",
        "etcd_server_is_leader",
    ] {
        assert!(series.lines().any(|line| line.starts_with(&format!("{name} "))), "{name}");
    }
    let active = series.lines().filter(|line| line.starts_with("etcd_network_active_peers{"));
    assert_eq!(active.filter(|line| line.ends_with(" 1")).count(), 2, "{series}");
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_keep_their_data_across_restarts() {
    let mut rig = Rig::new(3).launch().await;
    rig.put(1, "a", "1").await;
    let follower = rig.follower().await;
    rig.stop(follower).await;
    for i in 0..20 {
        rig.put(rig.leader().await, &format!("k{i}"), "while it was away").await;
    }
    rig.start_ready(follower).await;
    rig.assert_equal().await;
    assert_eq!(rig.value(follower, "k19").as_deref(), Some("while it was away"));
    for number in 1..=3 {
        rig.stop(number).await;
    }
    rig.start_all().await;
    rig.put(2, "b", "2").await;
    rig.assert_equal().await;
    assert_eq!(rig.value(3, "a").as_deref(), Some("1"));
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_data_cannot_rejoin() {
    let mut rig = Rig::new(3).launch().await;
    rig.stop(2).await;
    std::fs::remove_dir_all(rig.data_dir(2)).unwrap();
    let id = rig.handle(1).shared().membership().member_by_name("m2").unwrap().id;
    let error = rig.try_start(2, rig.settings(2)).await.unwrap_err();
    assert_eq!(error.to_string(), format!("member {id} has already been bootstrapped"));
    rig.end().await;
}

/// Creates a WAL that contains only the member's and the cluster's IDs.
fn leave_empty_log(rig: &Rig, number: usize, id: MemberId, cluster: api::ids::ClusterId) {
    let fs: std::sync::Arc<dyn vfs::Fs> = std::sync::Arc::new(vfs::os::OsFs);
    let metadata = api::walpb::Metadata { node_id: id.0, cluster_id: cluster.0 };
    let options = wal::Options { sync: false, ..wal::Options::default() };
    let wal_dir = rig.data_dir(number).join("member/wal");
    drop(wal::Wal::create(fs, &wal_dir, &metadata, options).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_first_start_continues() {
    let mut rig = Rig::new(3);
    let settings = rig.settings(1);
    let initial = ::membership::InitialCluster::parse(settings.config.initial_cluster()).unwrap();
    let members = initial.members(settings.config.initial_cluster_token()).unwrap();
    let cluster = ::membership::cluster_id(members.iter().map(|member| member.id));
    for member in &members {
        let number = member.name[1..].parse().unwrap();
        leave_empty_log(&rig, number, member.id, cluster);
    }
    drop(settings);
    rig.start_all().await;
    rig.put(2, "a", "1").await;
    rig.assert_equal().await;
    rig.end().await;
}

/// Starts member 1 with one key, and adds member 2 as a learner that has only an empty WAL.
async fn with_interrupted_join() -> Rig {
    let mut rig = Rig::new(2);
    rig.try_start(1, rig.settings_of(1, [1], "new")).await.unwrap();
    rig.wait_ready().await;
    rig.put(1, "a", "1").await;
    let learner = members::new_member(&[rig.peer_url(2)], true).unwrap();
    members::add(rig.handle(1), &learner).await.unwrap();
    leave_empty_log(&rig, 2, learner.id, rig.handle(1).cluster());
    rig
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_join_continues() {
    let mut rig = with_interrupted_join().await;
    // The member's identity comes from the WAL, even if the flags have changed.
    rig.try_start(2, rig.settings_of(2, [1, 2], "new")).await.unwrap();
    eventually("the learner has the key", || rig.value(2, "a").is_some()).await;
    rig.assert_equal().await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_leader_transfers_leadership() {
    let mut rig = Rig::new(3).launch().await;
    let leader = rig.leader().await;
    let term = rig.handle(leader).progress().term();
    rig.stop(leader).await;
    // After a transfer, there is exactly one election and no timeout.
    let next = rig.leader().await;
    assert_ne!(next, leader);
    assert_eq!(rig.handle(next).progress().term().0, term.0 + 1);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_is_ignored_at_a_first_start() {
    let rig = Rig::serving(1).with("force-new-cluster", true).launch().await;
    rig.put(1, "a", "1").await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_leaves_one_member() {
    let mut rig = Rig::new(3).launch().await;
    rig.put(1, "a", "1").await;
    rig.assert_equal().await;
    let id = rig.handle(2).member();
    let cluster = rig.handle(2).cluster();
    for number in 1..=3 {
        rig.stop(number).await;
    }
    rig.config.set("force-new-cluster", true).unwrap();
    rig.start_ready(2).await;
    assert_eq!((rig.handle(2).member(), rig.handle(2).cluster()), (id, cluster));
    rig.put(2, "b", "2").await;
    assert_eq!(rig.value(2, "a").as_deref(), Some("1"));
    let members: Vec<_> =
        rig.handle(2).shared().membership().members().map(|member| member.id).collect();
    assert_eq!(members, [id]);
    rig.stop(2).await;
    rig.config.set("force-new-cluster", false).unwrap();
    rig.start_ready(2).await;
    rig.put(2, "c", "3").await;
    rig.end().await;
}

/// Self-healing leaves such a WAL, in a process that may once have been started with the flag.
#[tokio::test(flavor = "multi_thread")]
async fn force_does_not_split_off_a_member_with_an_empty_wal() {
    let mut rig = with_interrupted_join().await;
    rig.config.set("force-new-cluster", true).unwrap();
    rig.try_start(2, rig.settings_of(2, [1, 2], "existing")).await.unwrap();
    eventually("the learner has the key", || rig.value(2, "a").is_some()).await;
    rig.assert_equal().await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_write_is_never_stored_without_the_storage_version() {
    let mut rig = Rig::new(1);
    rig.config.set("backend-batch-interval", "1h").unwrap();
    rig.start_with(1, |it| it.version_check = Duration::from_secs(3600)).await;
    rig.wait_ready().await;
    rig.put(1, "a", "1").await;
    disk::flush(&rig.handle(1).store);
    let version =
        member_runtime::operations::storage_version::version(&rig.handle(1).store).unwrap();
    assert_eq!(version, Some(member_runtime::peers::versions::server().minor_only()));
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sizes_include_writes_that_wait_for_their_commit() {
    let mut rig = Rig::new(1);
    rig.start_with(1, |it| it.limits.commits.lazy_interval = Duration::from_secs(3600)).await;
    rig.wait_ready().await;
    let handle = rig.handle(1).clone();
    let flush = || disk::flush(&handle.store);
    // The metadata of the startup is applied before the first write.
    rig.put(1, "a", "1").await;
    // The size can be too low while two threads commit, so a round counts only if no commit that
    // was left over from the startup took part in it.
    let counted = loop {
        flush();
        for _ in 0..20 {
            rig.put(1, "a", &"x".repeat(1000)).await;
        }
        let counted = handle.progress().db_counted();
        if handle.store.window.queued().0.ops >= 20 {
            break counted;
        }
    };
    flush();
    assert_eq!(counted, handle.store.backend.size().unwrap().counted());
    assert_eq!(counted, handle.progress().db_counted());

    rig.put(1, "b", "1").await;
    let store = &handle.shared().store;
    member_runtime::reports::usage::top(&handle).await;
    eventually("the prefixes are counted", || store.sizes().is_complete(None)).await;
    drop(handle);
    rig.end().await;
}
