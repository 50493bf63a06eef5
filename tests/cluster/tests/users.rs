//! Tests authentication in a cluster. A token from any member is valid on all of them, including
//! real etcd members, and snapshots contain the users.

use anyhow::{Context, Result, ensure};
use api::{
    authpb::{Permission, permission::Type},
    etcdserverpb::{self as pb, auth_client::AuthClient, request_op::Request as Op},
};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    connection::with_token,
    requests::{self, put_op, put_request, range_request, success},
};
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};

/// Returns three members with cheap hashes. They keep their leader and do not sync, because an
/// election or a slow disk would fail a request that cannot be repeated.
fn options() -> Result<Options> {
    Ok(Options::under_test(3)?.steady().flag("--bcrypt-cost=4").flag("--unsafe-no-fsync"))
}

fn with_one_etcd() -> Result<Options> {
    let binaries = vec![Binary::under_test()?, Binary::reference()?];
    Ok(Options { binaries, ..options()? })
}

fn auth(cluster: &Cluster, slot: usize) -> Result<AuthClient<Channel>> {
    let address = cluster.server(slot).address;
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?.timeout(READY_LIMIT);
    Ok(AuthClient::new(endpoint.connect_lazy()))
}

/// Adds root and `alice`, who may use the key `a`, and enables authentication. Each request goes to
/// the next member.
async fn set_up(cluster: &Cluster) -> Result<()> {
    let slots = cluster.running();
    let mut turn = slots.iter().cycle();
    let mut next = || auth(cluster, *turn.next().expect("a member runs"));
    for name in ["root", "alice"] {
        let password = name.to_owned();
        let name = name.to_owned();
        let request = pb::AuthUserAddRequest { name, password, ..Default::default() };
        next()?.user_add(request).await?;
    }
    next()?.role_add(pb::AuthRoleAddRequest { name: "users".into() }).await?;
    let perm =
        Permission { perm_type: Type::Readwrite as i32, key: "a".into(), ..Default::default() };
    let grant = pb::AuthRoleGrantPermissionRequest { name: "users".into(), perm: Some(perm) };
    next()?.role_grant_permission(grant).await?;
    for (user, role) in [("root", "root"), ("alice", "users")] {
        let user = user.to_owned();
        let role = role.to_owned();
        next()?.user_grant_role(pb::AuthUserGrantRoleRequest { user, role }).await?;
    }
    next()?.auth_enable(pb::AuthEnableRequest {}).await?;
    Ok(())
}

async fn login(cluster: &Cluster, slot: usize, name: &str) -> Result<String> {
    let request = pb::AuthenticateRequest { name: name.to_owned(), password: name.to_owned() };
    let response = auth(cluster, slot)?.authenticate(request).await;
    Ok(response.with_context(|| format!("log in at member {slot}"))?.into_inner().token)
}

async fn put(cluster: &Cluster, slot: usize, token: &str, key: &str) -> Result<(), Status> {
    cluster.connection(slot).kv.put(with_token(put_request(key, ""), token)).await.map(drop)
}

async fn get(cluster: &Cluster, slot: usize, token: &str, key: &str) -> Result<(), Status> {
    let range = pb::RangeRequest { serializable: true, ..range_request(key, "") };
    cluster.connection(slot).kv.range(with_token(range, token)).await.map(drop)
}

/// Logs in on each member, and immediately uses the token on every member.
async fn tokens_are_good_everywhere(cluster: &Cluster) -> Result<()> {
    for giver in cluster.running() {
        let token = login(cluster, giver, "alice").await?;
        for user in cluster.running() {
            let what = format!("token of {giver} at {user}: {token}");
            put(cluster, user, &token, "a").await.with_context(|| what.clone())?;
            get(cluster, user, &token, "a").await.with_context(|| what.clone())?;
            let denied = put(cluster, user, &token, "b").await.expect_err("not alice's");
            ensure!(denied.code() == Code::PermissionDenied, "{what}: {denied}");
        }
    }
    Ok(())
}

#[test]
fn a_token_is_valid_at_every_member() -> Result<()> {
    Cluster::with(options()?, async |cluster| {
        set_up(cluster).await?;
        tokens_are_good_everywhere(cluster).await?;
        // A change through one member applies on all of them.
        let token = login(cluster, 0, "alice").await?;
        let root = login(cluster, 1, "root").await?;
        let delete = pb::AuthUserDeleteRequest { name: "alice".into() };
        auth(cluster, 2)?.user_delete(with_token(delete, &root)).await?;
        for slot in cluster.running() {
            let refused = put(cluster, slot, &token, "a").await.expect_err("no such user");
            // A member that has not applied the deletion yet proposes the write as the deleted
            // user.
            let codes = [Code::Unauthenticated, Code::PermissionDenied, Code::InvalidArgument];
            ensure!(codes.contains(&refused.code()), "member {slot}: {refused}");
        }
        Ok(())
    })
}

/// oxetcd and etcd use the same token format.
#[test]
#[ignore = "needs etcd"]
fn a_token_is_valid_at_members_that_are_real_etcd() -> Result<()> {
    Cluster::with(with_one_etcd()?, async |cluster| {
        set_up(cluster).await?;
        tokens_are_good_everywhere(cluster).await
    })
}

/// etcd 3.5 omits some checks when it applies an entry, so these requests must not reach it as they
/// are.
#[test]
#[ignore = "needs etcd"]
fn a_rejected_request_has_no_effect_on_members_that_are_real_etcd() -> Result<()> {
    let write = requests::put("a");
    let keep = put_op(pb::PutRequest { ignore_value: true, ..put_request("a", "") });
    let read = |key, revision| {
        requests::op(Op::RequestRange(pb::RangeRequest { revision, ..range_request(key, "") }))
    };
    let delete = requests::delete("a", "\0");
    let alarm = |alarm| pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate as i32,
        member_id: 1,
        alarm,
    };

    Cluster::with(with_one_etcd()?, async |cluster| {
        set_up(cluster).await?;
        let root = login(cluster, 0, "root").await?;
        let alice = login(cluster, 0, "alice").await?;
        for _ in 0..3 {
            put(cluster, 0, &alice, "a").await?;
        }
        let mut own = cluster.connection(0);
        let etcd = cluster.connection(1);
        let compaction = pb::CompactionRequest { revision: 3, physical: false };
        own.kv.compact(with_token(compaction, &root)).await?;
        let kv = own.kv.clone();
        let rejected = async |token: &str, ops, expected: &str| {
            let status = kv.clone().txn(with_token(success(ops), token)).await.err();
            ensure!(status.is_some_and(|it| it.message().contains(expected)), "not {expected}");
            let range = range_request("a", "");
            let found = etcd.kv.clone().range(with_token(range, &root)).await?.into_inner();
            let revision = found.header.map(|header| header.revision);
            ensure!(revision == Some(4), "{expected}: etcd is at revision {revision:?}");
            Ok(())
        };
        rejected(&alice, vec![write.clone(), read("a", 99)], "future revision").await?;
        rejected(&alice, vec![write.clone(), read("a", 2)], "has been compacted").await?;
        rejected(&alice, vec![write.clone(), read("b", 0)], "permission denied").await?;
        rejected(&root, vec![delete.clone(), keep], "key not found").await?;
        if Binary::reference()?.release() < (3, 7) {
            ensure!(own.maintenance.alarm(with_token(alarm(77), &root)).await.is_err());
        }
        own.maintenance.alarm(with_token(alarm(pb::AlarmType::Nospace as i32), &root)).await?;
        let nested = requests::nested(success(vec![write.clone()]));
        rejected(&alice, vec![nested], "database space exceeded").await?;
        rejected(&alice, vec![delete.clone()], "permission denied").await
    })
}

/// The cluster version does not tell whether a member runs etcd 3.7, or will after a rollback.
#[test]
fn a_transaction_that_would_crash_etcd_is_never_proposed() -> Result<()> {
    Cluster::with(Options::of(Binary::under_test()?, 1), async |cluster| {
        let keep = put_op(pb::PutRequest { ignore_value: true, ..put_request("a", "") });
        // The state machine would accept this, because the branch does not run.
        let txn = pb::TxnRequest {
            failure: vec![requests::delete("a", "\0"), keep],
            ..Default::default()
        };
        let status = cluster.connection(0).kv.txn(txn).await.expect_err("it is rejected");
        ensure!(status.message().contains("key not found"), "{status}");
        Ok(())
    })
}

#[test]
fn a_snapshot_includes_the_users() -> Result<()> {
    let binary = Binary::under_test()?;
    let mut options = options()?;
    options.flags.extend(binary.short_log_flags(50, 20));
    Cluster::with(options, async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let away = (leader + 1) % 3;
        cluster.member(away).kill();
        set_up(cluster).await?;
        let token = login(cluster, leader, "alice").await?;
        for _ in 0..200 {
            put(cluster, leader, &token, "a").await?;
        }
        cluster.trim_raft_logs(Some(&login(cluster, leader, "root").await?)).await?;
        cluster.member(away).start()?;
        // Snapshots contain users and passwords but no tokens, so log in again.
        let token = patiently(async || login(cluster, away, "alice").await).await?;
        cluster.wait_logged(away, "applied snapshot").await?;
        put(cluster, away, &token, "a").await?;
        get(cluster, away, &token, "a").await?;
        let denied = get(cluster, away, &token, "b").await.expect_err("not alice's");
        ensure!(denied.code() == Code::PermissionDenied, "{denied}");
        Ok(())
    })
}
