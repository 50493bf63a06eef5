//! Tests Lock, Campaign and Observe calls whose token or permission ends while they wait.

use anyhow::{Context, Result, ensure};
use api::{
    authpb::{Permission, permission::Type},
    error::Error,
    etcdserverpb as pb,
    v3electionpb::{CampaignRequest, LeaderRequest, election_client::ElectionClient},
    v3lockpb::{LockRequest, lock_client::LockClient},
};
use cluster::cluster::{READY_LIMIT, until};
use conformance::{
    authentication::{add_user, allow, enable, login, with_token},
    client::{Client, decode_one},
    member::Member,
    requests::{assert_error, range_request},
};
use tokio::task::JoinHandle;
use tonic::{Code, Request, Status};

type Call = JoinHandle<Result<(), Status>>;

/// A name that lease 1 holds at first, and that the user alice may use.
struct Door {
    client: Client,
    token: String,
    is_election: bool,
    /// The error for a token that has ended.
    refusal: Error,
}

impl Door {
    async fn as_root<T>(&self, message: T) -> Result<Request<T>> {
        Ok(with_token(message, &login(&mut self.client.clone(), "root").await?))
    }

    fn call(&self, lease: i64) -> Call {
        let channel = self.client.channel.clone();
        let name = "door".into();
        if self.is_election {
            let request = CampaignRequest { name, lease, value: "v".into() };
            let request = with_token(request, &self.token);
            tokio::spawn(async { ElectionClient::new(channel).campaign(request).await.map(drop) })
        } else {
            let request = with_token(LockRequest { name, lease }, &self.token);
            tokio::spawn(async { LockClient::new(channel).lock(request).await.map(drop) })
        }
    }

    async fn await_keys(&self, leases: &[i64]) -> Result<()> {
        let are_there = async || {
            let request = self.as_root(range_request("door/", "door0")).await?;
            let kvs = self.client.kv.clone().range(request).await?.into_inner().kvs;
            let found: Vec<_> = kvs.iter().map(|kv| decode_one(kv).lease).collect();
            ensure!(found == leases, "the leases {found:?} have keys");
            Ok(())
        };
        until(are_there, READY_LIMIT).await
    }

    async fn revoke(&self, id: i64) -> Result<()> {
        let request = self.as_root(pb::LeaseRevokeRequest { id }).await?;
        self.client.lease.clone().lease_revoke(request).await?;
        Ok(())
    }

    /// Ends alice's token as its expiry would, but at a known moment.
    async fn end_token(&self) -> Result<()> {
        let change = pb::AuthUserChangePasswordRequest {
            name: "alice".into(),
            password: "other".into(),
            ..Default::default()
        };
        self.client.auth.clone().user_change_password(self.as_root(change).await?).await?;
        Ok(())
    }

    async fn delete_user(&self) -> Result<()> {
        let request = self.as_root(pb::AuthUserDeleteRequest { name: "alice".into() }).await?;
        self.client.auth.clone().user_delete(request).await?;
        Ok(())
    }
}

/// Runs a scenario with each service and each kind of token, once alice waits with lease 2.
async fn check(scenario: impl AsyncFn(&Door, Call) -> Result<()>) -> Result<()> {
    let key = tempfile::NamedTempFile::new()?;
    std::fs::write(&key, [b'k'; 32])?;
    let jwt = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.path().display());
    let kinds = [("--auth-token=simple", Error::InvalidAuthToken), (&jwt, Error::AuthOldRevision)];

    for (flag, refusal) in kinds {
        for is_election in [false, true] {
            let (_member, mut client) = Member::with_client(&["--bcrypt-cost=4", flag]).await;
            for lease in 1..=3 {
                client.grant(lease, 600).await?;
            }
            add_user(&mut client, "alice").await?;
            allow(&mut client, "alice", Type::Readwrite, "door/", "door0").await?;
            enable(&mut client).await?;
            let token = login(&mut client, "alice").await?;

            let door = Door { client, token, is_election, refusal };
            door.call(1).await??;
            let waiting = door.call(2);
            door.await_keys(&[1, 2]).await?;
            scenario(&door, waiting).await.context(format!("{flag}, election: {is_election}"))?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_waiter_outlasts_its_token_but_no_call_can_begin_with_it() -> Result<()> {
    check(async |door, waiting| {
        door.end_token().await?;
        for lease in 1..=3 {
            assert_error(door.call(lease).await?, Code::Unknown, door.refusal.message());
        }
        door.await_keys(&[1, 2]).await?;
        door.revoke(1).await?;
        waiting.await??;
        door.await_keys(&[2]).await
    })
    .await
}

#[tokio::test]
async fn a_waiter_that_may_no_longer_write_fails_and_leaves_no_key() -> Result<()> {
    check(async |door, waiting| {
        let perm_type = Type::Read as i32;
        let perm = Some(Permission { perm_type, key: "door/".into(), range_end: "door0".into() });
        let grant =
            pb::AuthRoleGrantPermissionRequest { name: "alice-door/-READWRITE".into(), perm };
        door.client.auth.clone().role_grant_permission(door.as_root(grant).await?).await?;
        door.revoke(1).await?;
        assert_error(waiting.await?, Code::Unknown, Error::PermissionDenied.message());
        door.await_keys(&[]).await
    })
    .await
}

#[tokio::test]
async fn a_cancelled_waiter_of_a_deleted_user_removes_only_a_key_that_it_wrote_last() -> Result<()>
{
    check(async |door, overwritten| {
        let waiting = door.call(3);
        door.await_keys(&[1, 2, 3]).await?;
        let put = pb::PutRequest { key: "door/2".into(), lease: 2, ..Default::default() };
        door.client.kv.clone().put(door.as_root(put).await?).await?;
        door.delete_user().await?;
        overwritten.abort();
        waiting.abort();
        door.await_keys(&[1, 2]).await?;

        // A wrong deletion could still be in flight, and would precede this write.
        door.revoke(1).await?;
        door.await_keys(&[2]).await
    })
    .await
}

#[tokio::test]
async fn an_observer_outlasts_its_token_but_not_its_user() -> Result<()> {
    check(async |door, _| {
        let mut elections = ElectionClient::new(door.client.channel.clone());
        let request = || with_token(LeaderRequest { name: "door".into() }, &door.token);
        let mut leaders = elections.observe(request()).await?.into_inner();
        leaders.message().await?;

        // Any change to roles outdates a JWT.
        let role = door.as_root(pb::AuthRoleAddRequest { name: "other".into() }).await?;
        door.client.auth.clone().role_add(role).await?;
        if door.refusal == Error::AuthOldRevision {
            let late = async { elections.observe(request()).await?.into_inner().message().await };
            assert_error(late.await, Code::Unknown, door.refusal.message());
        }
        door.revoke(1).await?;
        let next = leaders.message().await?.and_then(|leader| leader.kv).context("no leader")?;
        assert_eq!(decode_one(&next).lease, 2);

        door.delete_user().await?;
        door.revoke(2).await?;
        assert_error(leaders.message().await, Code::Unknown, Error::PermissionDenied.message());
        Ok(())
    })
    .await
}
