//! Starting, stopping and restarting members and clusters.

use client::{Client, Config, EtcdError, TlsOptions, proto};

use super::*;

#[tokio::test]
async fn a_member_keeps_its_data_and_ports_across_stops_and_kills() {
    let mut member = Member::start().await.unwrap();
    let kv = kv(&member).await;
    let id = member.id().unwrap();
    let dir = member.data_dir().to_owned();
    put(&kv, "a", "1").await;
    member.stop().await.unwrap();
    assert!(!member.is_running() && !listens(&member));
    assert_eq!(member.ready().await, Err(Error::Stopped));
    member.restart().await.unwrap();
    put(&kv, "b", "2").await;
    member.kill().await.unwrap();
    assert!(!listens(&member));
    member.restart().await.unwrap();
    assert_eq!(member.id(), Some(id));
    assert_eq!(soon(kv.get_prefix("")).await.unwrap().count, 2);
    drop(member);
    assert!(!dir.parent().unwrap().exists());
}

#[tokio::test]
async fn a_data_directory_outlives_its_member_and_is_used_by_one_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Builder::new().data_dir(dir.path());
    let first = builder.clone().start().await.unwrap();
    let refused = builder.clone().start().await.unwrap_err();
    assert!(matches!(refused, Error::Start(_)), "{refused}");
    let taken = Builder::new().flag("listen-client-urls", &first.endpoints()[0]).start().await;
    assert!(matches!(&taken, Err(Error::Start(why)) if why.contains("in use")), "{taken:?}");
    put(&kv(&first).await, "a", "1").await;
    drop(first);
    let second = builder.start().await.unwrap();
    assert_eq!(value(&kv(&second).await, "a").await.unwrap(), "1");
}

#[tokio::test]
async fn invalid_flags_are_errors_that_name_the_mistake() {
    for (name, value, expected) in [
        ("no-such-flag", "1", "no-such-flag"),
        ("--snapshot-count", "many", "snapshot-count"),
        ("election-timeout", "1", "--election-timeout"),
        ("log-level", "loud", "loud"),
        ("version", "true", "do not start a member"),
        ("listen-client-urls", "http://localhost:0", "needs an IP address"),
    ] {
        let error = Builder::new().flag(name, value).start().await.unwrap_err();
        assert!(matches!(&error, Error::Config(why) if why.contains(expected)), "{name}: {error}");
    }
    assert!(matches!(Cluster::start(0).await, Err(Error::Config(_))));
    let named = Builder::new().flag("name", "x").start_cluster(2).await;
    assert!(matches!(named, Err(Error::Config(_))));
    let file = Builder::new().data_dir(std::env::current_exe().unwrap());
    assert!(matches!(file.start().await, Err(Error::Start(_))));
}

#[tokio::test]
async fn members_in_one_process_have_their_own_keys_flags_and_metrics() {
    let small = Builder::new().flag("max-request-bytes", 1000).start().await.unwrap();
    let other = Member::start().await.unwrap();
    let large = vec![0; 10_000];
    assert!(kv(&small).await.put("a", &large).await.unwrap_err().is(EtcdError::RequestTooLarge));
    kv(&other).await.put("a", &large).await.unwrap();
    assert_eq!(value(&kv(&small).await, "a").await, None);
    assert!(http_get(&small, "/metrics").contains("\netcd_mvcc_put_total 0\n"));
    assert!(http_get(&other, "/metrics").contains("\netcd_mvcc_put_total 1\n"));
}

#[tokio::test]
async fn a_member_without_a_quorum_times_out_and_can_be_stopped() {
    let mut ports = crate::ports::Ports::default();
    let [own, absent] = [(); 2].map(|()| ports.assign("http://127.0.0.1:0").unwrap());
    let limit = Duration::from_millis(300);
    let builder = Builder::new().flag("listen-peer-urls", &own).start_timeout(limit);
    let cluster = format!("default={own},absent={absent}");
    let mut member = builder.flag("initial-cluster", cluster).spawn().unwrap();
    assert_eq!(member.ready().await, Err(Error::Timeout(limit)));
    soon(member.stop()).await.unwrap();
}

#[tokio::test]
async fn a_cluster_survives_a_lost_member_and_reopens_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Builder::new().data_dir(dir.path());
    let mut cluster = builder.clone().start_cluster(3).await.unwrap();
    let all = cluster.client().await.unwrap().kv();
    cluster.members_mut()[0].kill().await.unwrap();
    put(&all, "a", "1").await;
    cluster.resume().await.unwrap();
    assert_eq!(value(&kv(&cluster.members()[0]).await, "a").await.unwrap(), "1");
    soon(cluster.stop()).await.unwrap();
    assert!(!cluster.members().iter().any(listens));

    let error = builder.clone().start_cluster(2).await.unwrap_err();
    assert!(error.to_string().contains("a cluster of 3 members, not 2"), "{error}");
    // The stopped cluster still reserves the ports, so no other test can have taken them.
    let reopened = builder.start_cluster(3).await.unwrap();
    assert_eq!(value(&reopened.client().await.unwrap().kv(), "a").await.unwrap(), "1");
}

#[tokio::test]
async fn a_removed_member_stops_and_reports_it() {
    let builder = Builder::new().flag("strict-reconfig-check", false);
    let cluster = builder.start_cluster(3).await.unwrap();
    let [removed, kept, _] = cluster.members() else { unreachable!() };
    let client = kept.client().await.unwrap();
    let request = proto::MemberRemoveRequest { id: removed.id().unwrap() };
    eventually(async || match client.member_remove(request).await {
        Ok(_) => true,
        Err(error) => error.is(EtcdError::MemberNotFound),
    })
    .await;
    assert_eq!(soon(removed.wait()).await, Err(Error::Removed));
    put(&client.kv(), "a", "1").await;
}

#[tokio::test]
async fn a_client_connects_with_tls_and_a_password() {
    let builder = Builder::new().flag("listen-client-urls", "https://127.0.0.1:0");
    let member = builder.flag("auto-tls", true).flag("bcrypt-cost", 4).start().await.unwrap();
    let options = TlsOptions { insecure_skip_verify: true, ..TlsOptions::default() };
    let config = Config::from_endpoints(member.endpoints()).with_tls(options).unwrap();
    let anonymous = Client::new(config.clone()).await.unwrap();
    let name = String::from("root");
    let password = String::from("secret");
    let user = proto::AuthUserAddRequest { name: name.clone(), password, ..Default::default() };
    soon(anonymous.user_add(user)).await.unwrap();
    let grant = proto::AuthUserGrantRoleRequest { user: name.clone(), role: name };
    anonymous.user_grant_role(grant).await.unwrap();
    anonymous.auth_enable(Default::default()).await.unwrap();
    assert!(anonymous.kv().get("a").await.unwrap_err().is(EtcdError::UserEmpty));
    assert!(anonymous.kv().watch("a").await.is_err());
    let root = Client::new(config.with_password("root", "secret")).await.unwrap();
    assert_eq!(value(&root.kv(), "a").await, None);
}

/// The binary executes itself again when it finds a recovery request. This one is invalid, so the
/// restarted member reports that and continues with its data.
#[tokio::test]
async fn a_recovery_request_restarts_the_member_in_process() {
    let mut member = Builder::new().flag("self-heal", true).start().await.unwrap();
    let kv = kv(&member).await;
    put(&kv, "a", "1").await;
    let dir = member.data_dir().join("member");
    std::fs::write(dir.join("oxetcd.recover"), "invalid").unwrap();
    eventually(async || dir.join("oxetcd.recover-failed").exists() || !member.is_running()).await;
    member.ready().await.unwrap();
    assert_eq!(value(&kv, "a").await.unwrap(), "1");
    member.stop().await.unwrap();
}
