//! Tests logins, tokens, the persistence of users, and that passwords are never stored.

use std::time::{Duration, Instant};

use anyhow::Result;
use api::{
    authpb::{UserAddOptions, permission::Type},
    etcdserverpb::{self as pb, watch_request::RequestUnion},
    oxetcdpb::{self as own, operations_client::OperationsClient, usage_client::UsageClient},
};
use conformance::{
    authentication::{add_user, allow, enable, login, login_with, with_token},
    client::Client,
    member::Member,
    requests::{assert_error, put_request, range_request, watch_request},
    watching::{WatchStream, watch_key},
};
use tonic::{Code, Request, Status};

/// Makes password hashes cheap, for tests in which their cost is irrelevant.
const CHEAP: &str = "--bcrypt-cost=4";

async fn get_as(client: &mut Client, token: &str, key: &str) -> Result<(), Status> {
    client.kv.range(with_token(range_request(key, ""), token)).await.map(drop)
}

async fn put_as(client: &mut Client, token: &str, key: &str) -> Result<(), Status> {
    client.kv.put(with_token(put_request(key, ""), token)).await.map(drop)
}

#[track_caller]
fn refused<T>(result: Result<T, Status>) -> (Code, String) {
    let status = result.err().expect("the request is rejected");
    (status.code(), status.message().to_owned())
}

/// Starts a member with authentication enabled, and the users root and `alice`, who may read and
/// write `a`.
async fn member_with_auth(extra: &[&str]) -> Result<(Member, Client)> {
    let (member, mut client) = Member::with_client(extra).await;
    add_user(&mut client, "alice").await?;
    allow(&mut client, "alice", Type::Readwrite, "a", "").await?;
    enable(&mut client).await?;
    Ok((member, client))
}

#[tokio::test]
async fn a_simple_token_is_letters_and_the_index_of_its_entry() -> Result<()> {
    let (_member, mut client) = member_with_auth(&[CHEAP]).await?;
    let token = login(&mut client, "alice").await?;
    let (letters, index) = token.split_once('.').expect("two parts");
    assert!(letters.len() == 16 && letters.chars().all(|c| c.is_ascii_alphabetic()), "{token}");
    let root = login(&mut client, "root").await?;
    let status = client.maintenance.status(with_token(pb::StatusRequest {}, &root)).await?;
    let index = index.parse::<u64>()?;
    let applied = status.into_inner().raft_applied_index;
    assert!(index > 8 && index < applied, "{index} before {applied}");
    put_as(&mut client, &token, "a").await?;
    let denied = get_as(&mut client, &token, "b").await;
    assert_error(denied, Code::PermissionDenied, "etcdserver: permission denied");
    Ok(())
}

#[tokio::test]
async fn tokens_are_accepted_in_two_headers() -> Result<()> {
    let (_member, mut client) = member_with_auth(&[CHEAP]).await?;
    let token = login(&mut client, "alice").await?;
    for value in [token.clone(), format!("Bearer {token}")] {
        let mut request = Request::new(range_request("a", ""));
        request.metadata_mut().insert("authorization", value.parse()?);
        client.kv.range(request).await?;
    }
    Ok(())
}

#[tokio::test]
async fn tokens_are_invalidated_when_their_credentials_change() -> Result<()> {
    let (_member, mut client) = member_with_auth(&[CHEAP]).await?;
    add_user(&mut client, "eve").await.expect_err("authentication is on");
    let root = login(&mut client, "root").await?;
    let alice = login(&mut client, "alice").await?;
    get_as(&mut client, &alice, "a").await?;
    // A simple token stays valid when permissions change.
    let role = pb::AuthRoleAddRequest { name: "other".into() };
    client.auth.role_add(with_token(role, &root)).await?;
    get_as(&mut client, &alice, "a").await?;
    let change = pb::AuthUserChangePasswordRequest {
        name: "alice".into(),
        password: "new".into(),
        ..Default::default()
    };
    client.auth.user_change_password(with_token(change, &root)).await?;
    let invalid = (Code::Unauthenticated, "etcdserver: invalid auth token".to_owned());
    assert_eq!(refused(get_as(&mut client, &alice, "a").await), invalid);
    assert_eq!(refused(login(&mut client, "alice").await).0, Code::InvalidArgument);
    let alice = login_with(&mut client, "alice", "new").await?;
    get_as(&mut client, &alice, "a").await?;
    let delete = pb::AuthUserDeleteRequest { name: "alice".into() };
    client.auth.user_delete(with_token(delete, &root)).await?;
    assert_eq!(refused(get_as(&mut client, &alice, "a").await), invalid);
    client.auth.auth_disable(with_token(pb::AuthDisableRequest {}, &root)).await?;
    // With authentication disabled, even an invalid token is ignored.
    get_as(&mut client, &alice, "a").await?;
    let off = refused(login(&mut client, "root").await);
    assert_eq!(off, (Code::FailedPrecondition, "etcdserver: authentication is not enabled".into()));
    client.auth.auth_enable(pb::AuthEnableRequest {}).await?;
    assert_eq!(refused(get_as(&mut client, &root, "a").await), invalid);
    Ok(())
}

/// Watches a key as alice, revokes her role, and returns the next watch message within `limit`.
async fn watch_and_revoke_role(
    extra: &[&str],
    limit: Duration,
) -> Result<Option<pb::WatchResponse>> {
    let (_member, mut client) = member_with_auth(&[&[CHEAP], extra].concat()).await?;
    let root = login(&mut client, "root").await?;
    let alice = login(&mut client, "alice").await?;
    let create = RequestUnion::CreateRequest(watch_key("a"));
    let mut stream = WatchStream::open_with(&client, create, |call| {
        call.metadata_mut().insert("token", alice.parse().expect("tokens are ASCII"));
    })?;
    assert!(stream.next().await?.created);
    // This change does not affect her permissions.
    let role = pb::AuthRoleAddRequest { name: "other".into() };
    client.auth.role_add(with_token(role, &root)).await?;
    put_as(&mut client, &root, "a").await?;
    assert_eq!(stream.next().await?.events.len(), 1);
    let name = "alice".to_owned();
    let role = "alice-a-READWRITE".to_owned();
    let revoke = pb::AuthUserRevokeRoleRequest { name, role };
    client.auth.user_revoke_role(with_token(revoke, &root)).await?;
    stream.next_within(limit).await
}

#[tokio::test]
async fn watches_are_cancelled_when_their_permission_is_revoked() -> Result<()> {
    let end = watch_and_revoke_role(&[], conformance::PATIENCE).await?.expect("the watch ends");
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert!(end.canceled && end.cancel_reason == reason, "{end:?}");
    let as_in_etcd = ["--watch-requires-permission=false"];
    assert_eq!(watch_and_revoke_role(&as_in_etcd, Duration::from_secs(3)).await?, None);
    Ok(())
}

#[tokio::test]
async fn an_unused_token_expires_and_a_used_one_does_not() -> Result<()> {
    let (_member, mut client) = member_with_auth(&[CHEAP, "--auth-token-ttl=2"]).await?;
    let idle = login(&mut client, "alice").await?;
    let mut last_use = Instant::now();
    let used = login(&mut client, "alice").await?;
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let sent = Instant::now();
        match get_as(&mut client, &used, "a").await {
            Ok(()) => last_use = sent,
            // On a slow machine, the pause between two uses can be longer than the token's life.
            Err(status) => assert!(last_use.elapsed() > Duration::from_millis(1900), "{status}"),
        }
    }
    assert_eq!(refused(get_as(&mut client, &idle, "a").await).0, Code::Unauthenticated);
    Ok(())
}

#[tokio::test]
async fn users_outlive_a_crash_and_simple_tokens_do_not() -> Result<()> {
    let (mut member, mut client) = member_with_auth(&[CHEAP]).await?;
    let token = login(&mut client, "alice").await?;
    put_as(&mut client, &token, "a").await?;
    let mut client = member.crash_and_restart().await?;
    // Entries that the backend had not committed are replayed, including logins, so the token may
    // still be valid.
    let replayed = get_as(&mut client, &token, "a").await;
    assert!(replayed.is_ok() || refused(replayed).0 == Code::Unauthenticated);
    let token = login(&mut client, "alice").await?;
    get_as(&mut client, &token, "a").await?;
    assert_eq!(refused(get_as(&mut client, &token, "b").await).0, Code::PermissionDenied);
    member.terminate().await?;
    member.restart().await?;
    let mut client = member.client().await;
    let status = client.auth.auth_status(pb::AuthStatusRequest {}).await?.into_inner();
    assert!(status.enabled && status.auth_revision == 7, "{status:?}");
    Ok(())
}

#[tokio::test]
async fn simple_tokens_outlive_a_graceful_restart_unless_they_are_outdated() -> Result<()> {
    use std::os::unix::fs::PermissionsExt;

    let (mut member, mut client) = member_with_auth(&[CHEAP]).await?;
    let token = login(&mut client, "alice").await?;
    let path = member.data_dir().join("member/oxetcd.tokens");
    member.terminate().await?;
    assert_eq!(std::fs::metadata(&path)?.permissions().mode() & 0o777, 0o600);
    member.restart().await?;
    let mut client = member.client().await;
    get_as(&mut client, &token, "a").await?;
    assert_eq!(refused(get_as(&mut client, &token, "b").await).0, Code::PermissionDenied);
    assert!(!path.exists());

    // This is also the fixture of the file's format.
    let now_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis();
    let file = |revision: u64, saved_ms: u128| {
        format!(
            r#"{{"auth_revision":{revision},"saved_unix_ms":{saved_ms},"users":{{"alice":{{"a.1":300000}}}}}}"#
        )
    };
    for (case, text, is_valid) in [
        ("intact", file(7, now_ms), true),
        ("other users", file(6, now_ms), false),
        ("expired", file(7, now_ms - 300_001), false),
        ("clock set back", file(7, now_ms + 3_600_000), false),
        ("torn", file(7, now_ms)[..40].to_owned(), false),
    ] {
        member.terminate().await?;
        std::fs::write(&path, text)?;
        member.restart().await?;
        assert_eq!(
            get_as(&mut member.client().await, "a.1", "a").await.is_ok(),
            is_valid,
            "{case}"
        );
    }
    Ok(())
}

/// A token whose index is in the future is refused once the member knows that it is up to date.
#[tokio::test]
async fn tokens_from_the_future_are_refused() -> Result<()> {
    let (_member, mut client) = member_with_auth(&[CHEAP]).await?;
    let mut waiting = client.clone();
    let future = tokio::spawn(async move {
        get_as(&mut waiting, &format!("abcdefghijklmnop.{}", u64::MAX), "a").await
    });
    for bad in ["", ".", "a", "a.b", "a.1.2", "a.-1", "abcdefghijklmnop.1"] {
        let refusal = refused(get_as(&mut client, bad, "a").await);
        assert_eq!(refusal.0, Code::Unauthenticated, "{bad:?}");
    }
    assert_eq!(refused(future.await?).0, Code::Unauthenticated);
    Ok(())
}

fn testdata(name: &str) -> String {
    let directory = "../../crates/server/member-runtime/src/auth/jwt/testdata";
    format!("{}/{directory}/{name}", env!("CARGO_MANIFEST_DIR"))
}

#[tokio::test]
async fn signed_tokens_outlive_a_restart_but_not_a_change() -> Result<()> {
    let keys = (testdata("p256_sec1.pem"), testdata("p256_pub.pem"));
    let flag = format!(
        "--auth-token=jwt,sign-method=ES256,priv-key={},pub-key={},ttl=10m",
        keys.0, keys.1
    );
    let (mut member, mut client) = member_with_auth(&[CHEAP, &flag]).await?;
    let token = login(&mut client, "alice").await?;
    assert_eq!(token.split('.').count(), 3, "{token}");
    put_as(&mut client, &token, "a").await?;
    member.terminate().await?;
    member.restart().await?;
    let mut client = member.client().await;
    get_as(&mut client, &token, "a").await?;
    let root = login(&mut client, "root").await?;
    let role = pb::AuthRoleAddRequest { name: "other".into() };
    client.auth.role_add(with_token(role, &root)).await?;
    let old = (Code::InvalidArgument, "etcdserver: revision of auth store is old".to_owned());
    assert_eq!(refused(get_as(&mut client, &token, "a").await), old);
    assert_eq!(refused(put_as(&mut client, &token, "a").await), old);
    // etcd's administrative calls do not check the token's auth revision.
    client.auth.user_list(with_token(pb::AuthUserListRequest {}, &root)).await?;
    let token = login(&mut client, "alice").await?;
    put_as(&mut client, &token, "a").await?;
    Ok(())
}

#[tokio::test]
async fn a_public_key_alone_gives_no_tokens() -> Result<()> {
    let flag = format!("--auth-token=jwt,sign-method=RS256,pub-key={}", testdata("rsa_pub.pem"));
    let (_member, mut client) = member_with_auth(&[CHEAP, &flag]).await?;
    let text = "auth: token signing attempted with verify-only key";
    assert_error(login(&mut client, "alice").await, Code::Unknown, text);
    assert_eq!(refused(login_with(&mut client, "alice", "x").await).0, Code::InvalidArgument);
    Ok(())
}

#[tokio::test]
async fn without_a_token_provider_logins_fail() -> Result<()> {
    let (_member, mut client) = member_with_auth(&[CHEAP, "--auth-token="]).await?;
    let text = "etcdserver: authentication failed, invalid user ID or password";
    assert_error(login(&mut client, "alice").await, Code::InvalidArgument, text);
    Ok(())
}

#[tokio::test]
async fn users_without_password_do_not_log_in() -> Result<()> {
    let (_member, mut client) = Member::with_client(&[CHEAP]).await;
    let options = Some(UserAddOptions { no_password: true });
    let request = pb::AuthUserAddRequest { name: "cert".into(), options, ..Default::default() };
    client.auth.user_add(request).await?;
    enable(&mut client).await?;
    let text = "auth: authentication failed, password was given for no password user";
    assert_error(login_with(&mut client, "cert", "").await, Code::Unknown, text);
    Ok(())
}

#[tokio::test]
async fn passwords_have_72_bytes_at_most() -> Result<()> {
    let (_member, mut client) = Member::with_client(&[CHEAP]).await;
    let mut request = pb::AuthUserAddRequest {
        name: "long".into(),
        password: "p".repeat(73),
        ..Default::default()
    };
    let text = "bcrypt: password length exceeds 72 bytes";
    assert_error(client.auth.user_add(request.clone()).await, Code::Unknown, text);
    request.password.pop();
    client.auth.user_add(request).await?;
    enable(&mut client).await?;
    login_with(&mut client, "long", &"p".repeat(72)).await?;
    assert!(login_with(&mut client, "long", &"p".repeat(71)).await.is_err());
    Ok(())
}

/// CVE-2021-28235 exposed a password in memory. It must not reach the disk or the server log
/// either.
#[tokio::test]
async fn no_password_reaches_the_disk() -> Result<()> {
    const SECRETS: [&str; 4] =
        ["first-password-of-all", "second-one-of-them", "nobody-asked-for-this", "wrong-one-given"];
    let (mut member, mut client) = member_with_auth(&[CHEAP]).await?;
    let root = login(&mut client, "root").await?;
    for (name, no_password, password) in [("bob", false, SECRETS[0]), ("cert", true, SECRETS[2])] {
        let request = pb::AuthUserAddRequest {
            name: name.into(),
            password: password.into(),
            options: Some(UserAddOptions { no_password }),
            ..Default::default()
        };
        client.auth.user_add(with_token(request, &root)).await?;
    }
    login_with(&mut client, "bob", SECRETS[0]).await?;
    assert!(login_with(&mut client, "bob", SECRETS[3]).await.is_err());
    let change = pb::AuthUserChangePasswordRequest {
        name: "bob".into(),
        password: SECRETS[1].into(),
        ..Default::default()
    };
    client.auth.user_change_password(with_token(change, &root)).await?;
    login_with(&mut client, "bob", SECRETS[1]).await?;
    member.terminate().await?;
    let mut files = vec![member.data_dir()];
    let mut looked_at = 0;
    while let Some(path) = files.pop() {
        if path.is_dir() {
            files.extend(std::fs::read_dir(&path)?.filter_map(|entry| Some(entry.ok()?.path())));
            continue;
        }
        // Most of a WAL segment is preallocated zeros, which are slow to search.
        let content = std::fs::read(&path)?;
        let content =
            content.chunks(4096).filter(|block| *block != [0; 4096]).collect::<Vec<_>>().concat();
        looked_at += usize::from(content.windows(3).any(|part| part == b"bob"));
        for secret in SECRETS {
            let found = content.windows(secret.len()).any(|part| part == secret.as_bytes());
            assert!(!found, "{secret} is in {}", path.display());
        }
    }
    assert!(looked_at >= 2, "the log and the store name the user");
    for secret in SECRETS {
        assert!(!member.log().contains(secret), "{secret} is in the log");
    }
    Ok(())
}

/// After a lost connection, many clients log in at once. Those with the same password share one
/// bcrypt comparison.
#[tokio::test]
async fn thousands_of_clients_come_back() -> Result<()> {
    // A login waits for its turn for 5 s and two election timeouts.
    let (_member, client) =
        member_with_auth(&["--election-timeout=20000", "--unsafe-no-fsync"]).await?;
    let mut logins = tokio::task::JoinSet::new();
    for _ in 0..2000 {
        let mut client = client.clone();
        logins.spawn(async move { login(&mut client, "alice").await });
    }
    let mut tokens = std::collections::BTreeSet::new();
    while let Some(token) = logins.join_next().await {
        // With one comparison per login at the default cost, these calls would time out.
        tokens.insert(token??);
    }
    assert_eq!(tokens.len(), 2000);
    Ok(())
}

#[tokio::test]
async fn logins_do_not_block_writes() -> Result<()> {
    let (_member, mut client) = member_with_auth(&["--unsafe-no-fsync"]).await?;
    let token = login(&mut client, "alice").await?;
    let mut logins = tokio::task::JoinSet::new();
    for n in 0..50 {
        let mut client = client.clone();
        logins.spawn(async move { login_with(&mut client, "alice", &format!("guess {n}")).await });
    }
    tokio::task::yield_now().await;
    for _ in 0..20 {
        put_as(&mut client, &token, "a").await?;
    }
    let mut done = 0;
    while let Some(ended) = logins.try_join_next() {
        assert!(ended?.is_err());
        done += 1;
    }
    assert!(done < 50, "the writes waited for all the logins");
    Ok(())
}

/// CVE-2026-33413: some methods did not check credentials.
#[tokio::test]
async fn cve_2026_33413_members_and_alarms_require_authentication() -> Result<()> {
    let (_member, mut client) = member_with_auth(&[CHEAP]).await?;
    let alice = login(&mut client, "alice").await?;
    let nobody = (Code::InvalidArgument, "etcdserver: user name is empty".to_owned());
    let list = pb::MemberListRequest { linearizable: false };
    assert_eq!(refused(client.cluster.member_list(list).await), nobody);
    client.cluster.member_list(with_token(list, &alice)).await?;
    let alarms = pb::AlarmRequest::default();
    assert_eq!(refused(client.maintenance.alarm(alarms).await), nobody);
    client.maintenance.alarm(with_token(alarms, &alice)).await?;
    assert_eq!(refused(client.maintenance.status(pb::StatusRequest {}).await), nobody);
    let grant = pb::LeaseGrantRequest { id: 0, ttl: 60 };
    assert_eq!(refused(client.lease.lease_grant(grant).await), nobody);
    let compact = pb::CompactionRequest { revision: 1, physical: false };
    assert_eq!(refused(client.kv.compact(compact).await), nobody);
    let refusal = refused(client.kv.compact(with_token(compact, &alice)).await);
    assert_eq!(refusal.0, Code::PermissionDenied);
    Ok(())
}

/// CVE-2023-32082: listing the keys of a lease requires permission to read them.
#[tokio::test]
async fn cve_2023_32082_keys_of_a_lease_require_read_permission() -> Result<()> {
    let (_member, mut client) = member_with_auth(&[CHEAP]).await?;
    let root = login(&mut client, "root").await?;
    let alice = login(&mut client, "alice").await?;
    let granted = Instant::now();
    for id in [1, 2] {
        let grant = pb::LeaseGrantRequest { id, ttl: 600 };
        client.lease.lease_grant(with_token(grant, &alice)).await?;
    }
    for (key, lease) in [("a", 1), ("secret", 2)] {
        let put = pb::PutRequest { key: key.into(), lease, ..Default::default() };
        client.kv.put(with_token(put, &root)).await?;
    }
    let ask = |id, keys| with_token(pb::LeaseTimeToLiveRequest { id, keys }, &alice);
    assert_eq!(client.lease.lease_time_to_live(ask(1, true)).await?.into_inner().keys, ["a"]);
    assert_eq!(
        refused(client.lease.lease_time_to_live(ask(2, true)).await).0,
        Code::PermissionDenied
    );
    let left = client.lease.lease_time_to_live(ask(2, false)).await?.into_inner();
    // The remaining time is rounded down.
    let least = 599 - granted.elapsed().as_secs() as i64;
    assert!((least..=600).contains(&left.ttl) && left.keys.is_empty(), "{left:?}");
    Ok(())
}

/// GHSA-xg4h-6gfc-h4m8: permission for one key allowed a watch of all keys after it.
#[tokio::test]
async fn ghsa_xg4h_6gfc_h4m8_permission_for_one_key_excludes_the_following_keys() -> Result<()> {
    let (_member, mut client) = member_with_auth(&[CHEAP]).await?;
    let alice = login(&mut client, "alice").await?;
    for (range_end, allowed) in [("", true), ("\0", false), ("b", false), ("a\0", true)] {
        let create = pb::WatchCreateRequest { range_end: range_end.into(), ..watch_key("a") };
        let requests = with_token(tokio_stream::once(watch_request(create)), &alice);
        let mut responses = client.watch.watch(requests).await?.into_inner();
        let response = responses.message().await?.expect("a response");
        assert_eq!(response.canceled, !allowed, "{range_end:?}: {response:?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_methods_that_etcd_lacks_refuse_an_outdated_signed_token() -> Result<()> {
    let private = testdata("p256_sec1.pem");
    let public = testdata("p256_pub.pem");
    let flag = format!("--auth-token=jwt,sign-method=ES256,priv-key={private},pub-key={public}");
    let (_member, mut client) = member_with_auth(&[CHEAP, &flag]).await?;
    let old = login(&mut client, "root").await?;
    client.auth.role_add(with_token(pb::AuthRoleAddRequest { name: "r".into() }, &old)).await?;
    let mut usage = UsageClient::new(client.channel.clone());
    let mut operations = OperationsClient::new(client.channel.clone());
    let quota = Some(own::Quota { pattern: "/a/".into(), limit: 1000 });
    let set = own::SetQuotaRequest { quota, remove: false };
    for (code, text) in [
        refused(usage.set_quota(with_token(set.clone(), &old)).await),
        refused(operations.inspect(with_token(own::InspectRequest::default(), &old)).await),
    ] {
        assert_eq!(code, Code::InvalidArgument);
        assert_eq!(text, "etcdserver: revision of auth store is old");
    }
    client.maintenance.hash(with_token(pb::HashRequest {}, &old)).await?;
    usage.set_quota(with_token(set, &login(&mut client, "root").await?)).await?;
    Ok(())
}
