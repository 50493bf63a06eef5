//! Tests of many concurrent logins.

use api::{
    authpb::UserAddOptions,
    etcdserverpb::{
        AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
        AuthenticateRequest, InternalRaftRequest,
    },
};

use super::*;
use member_runtime::limits::LOGINS_AT_ONCE_MAX;

/// Starts a cluster with authentication enabled and the user root, whose password is `r`.
pub(super) async fn with_root(rig: Rig) -> Rig {
    let rig = rig.launch().await;
    rig.leader().await;
    let hash = auth::password::hash(b"r", 4, [7; 16]).unwrap();
    let user = AuthUserAddRequest {
        name: "root".into(),
        hashed_password: auth::password::encode(&hash),
        options: Some(UserAddOptions { no_password: false }),
        ..Default::default()
    };
    let grant = AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    let none = InternalRaftRequest::default;
    for request in [
        InternalRaftRequest { auth_user_add: Some(user), ..none() },
        InternalRaftRequest {
            auth_role_add: Some(AuthRoleAddRequest { name: "root".into() }),
            ..none()
        },
        InternalRaftRequest { auth_user_grant_role: Some(grant), ..none() },
        InternalRaftRequest { auth_enable: Some(AuthEnableRequest {}), ..none() },
    ] {
        rig.handle(1).proposer.propose(request).await.unwrap();
    }
    rig
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_logins_are_limited_and_all_complete() {
    let rig = with_root(Rig::new(1)).await;
    let logins = u32::try_from(LOGINS_AT_ONCE_MAX).unwrap();
    let handle = rig.handle(1).clone();
    let turns = handle.auth.logins.acquire_many(logins).await.unwrap();
    let mut waiting = tokio::task::JoinSet::new();
    for _ in 0..4 * LOGINS_AT_ONCE_MAX {
        let handle = handle.clone();
        waiting.spawn(async move {
            let request = AuthenticateRequest { name: "root".into(), password: "r".into() };
            handle.auth.authenticate(request).await
        });
    }
    // While all permits are taken, no login completes, but other requests do.
    for _ in 0..10 {
        handle.reader.linearizable().await.unwrap();
    }
    assert!(waiting.try_join_next().is_none());
    drop(turns);
    while let Some(login) = waiting.join_next().await {
        assert!(!login.unwrap().unwrap().token.is_empty());
    }
    assert_eq!(handle.auth.logins.available_permits(), LOGINS_AT_ONCE_MAX);
    drop(handle);
    rig.end().await;
}
