//! Tests that taking access away ends it, at a member and through the gRPC proxy.

use api::{
    error::Error,
    etcdserverpb::{AuthUserListRequest, AuthenticateRequest, HashRequest},
};
use cluster::http::{Exchange, ask};

use super::*;

/// Starts a member with authentication. Returns it, and clients of root and of the administrator
/// `u`.
async fn with_user(flags: &[&str]) -> (Process, Client, Client) {
    let member = Process::member(&[&["--bcrypt-cost=4"], flags].concat());
    enable_auth(&client_of(&member).await).await;
    let root = root_of(&member).await;
    let user = AuthUserAddRequest { name: "u".into(), password: "pw".into(), ..Default::default() };
    root.user_add(user).await.unwrap();
    let grant = AuthUserGrantRoleRequest { user: "u".into(), role: "root".into() };
    root.user_grant_role(grant).await.unwrap();
    let user = user_of(&member, "u").await;
    (member, root, user)
}

async fn delete_user(root: &Client) {
    root.user_delete(AuthUserDeleteRequest { name: "u".into() }).await.unwrap();
}

async fn set_password(root: &Client, name: &str, password: &str) {
    let change = AuthUserChangePasswordRequest {
        name: name.into(),
        password: password.into(),
        ..Default::default()
    };
    root.user_change_password(change).await.unwrap();
}

async fn token_of(client: &Client, name: &str) -> String {
    let login = AuthenticateRequest { name: name.into(), password: "pw".into() };
    client.authenticate(login).await.unwrap().token
}

/// Writes the watched key, and returns the error with which the watch ends instead of reporting it.
async fn error_after_put(root: &Client, watcher: &mut Watcher) -> Option<String> {
    root.put(put_request("a", "secret")).await.unwrap();
    let response = receive(watcher).await;
    assert_eq!(response.events.is_empty(), response.error().is_some());
    response.error().map(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_gets_nothing_that_is_written_after_its_user_is_deleted() {
    let (member, root, user) = with_user(&[]).await;
    let proxy = proxy_of(&member.address(), &[]);
    let mut direct = user.watch(watch_key("a", 0)).await;
    let mut proxied = user_of(&proxy, "u").await.watch(watch_key("b", 0)).await;
    root.role_add(AuthRoleAddRequest { name: "other".into() }).await.unwrap();
    assert_eq!(error_after_put(&root, &mut direct).await, None);

    delete_user(&root).await;
    let denied = Error::PermissionDenied.message();
    assert!(error_after_put(&root, &mut direct).await.unwrap().ends_with(denied));
    // An idle watch is cancelled too.
    assert!(receive(&mut proxied).await.error().unwrap().to_string().ends_with(denied));
}

/// Opens a stream of the gateway, whose request then ends, and reads its first line.
async fn stream_of(member: &Process, user: &Client, line: &str, body: &str) -> Exchange {
    let token = token_of(user, "u").await;
    let headers = [("authorization", &token[..])];
    let mut lines = Exchange::open(&member.address(), line, &headers, Some(body)).await.unwrap();
    assert_eq!(lines.head().await.unwrap().status, 200);
    assert!(lines.chunk().await.unwrap().contains("result"));
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn the_streams_of_the_gateway_end_when_their_user_is_deleted() {
    let (member, root, user) = with_user(&[]).await;
    root.put(put_request("e/1", "leader")).await.unwrap();
    let create = r#"{"create_request":{"key":"YQ=="}}"#;
    let watch = stream_of(&member, &user, "POST /v3/watch", create).await;
    let mut observe =
        stream_of(&member, &user, "POST /v3/election/observe", r#"{"name":"ZQ=="}"#).await;
    root.put(put_request("e/1", "public")).await.unwrap();
    assert!(observe.chunk().await.unwrap().contains("result"));

    delete_user(&root).await;
    root.put(put_request("e/1", "secret")).await.unwrap();
    for mut lines in [watch, observe] {
        let line = lines.chunk().await.unwrap();
        assert!(line.contains("permission denied"), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_observer_ends_when_its_password_changes() {
    let (member, root, user) = with_user(&[]).await;
    root.put(put_request("e/1", "leader")).await.unwrap();
    let mut observe =
        stream_of(&member, &user, "POST /v3/election/observe", r#"{"name":"ZQ=="}"#).await;

    set_password(&root, "u", "new").await;
    root.put(put_request("e/1", "secret")).await.unwrap();
    let line = observe.chunk().await.unwrap();
    assert!(line.contains("invalid auth token"), "{line}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_of_the_v2_api_ends_when_its_user_is_deleted() {
    let member = Process::member(&["--bcrypt-cost=4", "--enable-v2"]);
    let host = member.address();
    let as_root = async |line, body| {
        let headers =
            [("authorization", "Basic cm9vdDpwdw=="), ("content-type", "application/json")];
        let response = ask(&host, line, &headers, body).await.unwrap();
        assert!(response.status < 300, "{line}: {response:?}");
    };
    as_root("PUT /v2/auth/users/root", r#"{"user":"root","password":"pw"}"#).await;
    as_root("PUT /v2/auth/users/bob", r#"{"user":"bob","password":"b","roles":["root"]}"#).await;
    as_root("PUT /v2/auth/enable", "").await;

    let as_bob = [("authorization", "Basic Ym9iOmI=")];
    let line = "GET /v2/keys/a?wait=true&stream=true";
    let mut events = Exchange::open(&host, line, &as_bob, Some("")).await.unwrap();
    assert_eq!(events.head().await.unwrap().status, 200);
    as_root("PUT /v2/keys/a?value=public", "").await;
    assert!(events.chunk().await.unwrap().contains("public"));

    as_root("DELETE /v2/auth/users/bob", "").await;
    as_root("PUT /v2/keys/a?value=secret", "").await;
    assert_eq!(events.chunk().await.unwrap(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_outlasts_a_new_password_only_if_its_client_can_log_in() {
    let (member, root, user) = with_user(&[]).await;
    let proxy = proxy_of(&member.address(), &[]);
    let mut watcher = user.watch(watch_key("a", 0)).await;
    let mut proxied = user_of(&proxy, "u").await.watch(watch_key("a", 0)).await;
    set_password(&root, "u", "pw").await;
    assert_eq!(error_after_put(&root, &mut watcher).await, None);
    assert_eq!(receive(&mut proxied).await.events.len(), 1);

    set_password(&root, "u", "new").await;
    let error = error_after_put(&root, &mut watcher).await.unwrap();
    assert!(error.ends_with(Error::AuthFailed.message()), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_authentication_ends_only_the_watches_of_clients_without_credentials() {
    let member = Process::member(&["--bcrypt-cost=4"]);
    let anonymous = client_of(&member).await;
    let root = root_of(&member).await;
    let mut lost = anonymous.watch(watch_key("a", 0)).await;
    let mut kept = root.watch(watch_key("a", 0)).await;

    enable_auth(&anonymous).await;
    assert_eq!(error_after_put(&root, &mut kept).await, None);
    let error = receive(&mut lost).await.error().unwrap().to_string();
    assert!(error.ends_with(Error::UserEmpty.message()), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jwt_administers_until_the_password_of_its_user_changes() {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, [b'k'; 32]).unwrap();
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.path().display());
    let (member, root, user) = with_user(&[&flag]).await;
    let token = token_of(&root, "root").await;
    let holder = client_of(&member).await.with_token(token.parse().unwrap());
    set_password(&root, "u", "pw").await;
    holder.user_list(AuthUserListRequest {}).await.unwrap();

    set_password(&user, "root", "new").await;
    let proposed = holder.user_list(AuthUserListRequest {}).await.unwrap_err();
    let local = holder.hash(HashRequest {}).await.unwrap_err();
    assert!(proposed.is(Error::AuthOldRevision) && local.is(Error::AuthOldRevision));
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_reads_end_when_access_is_taken_away_behind_the_proxy() {
    let is_refused_soon = async |client: &Client, error| {
        let until = Instant::now() + PATIENCE;
        while !client.range(read("a", true)).await.is_err_and(|it| it.is(error)) {
            assert!(Instant::now() < until, "the read stays in the cache");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };

    let (member, root, _) = with_user(&[]).await;
    let proxy = proxy_of(&member.address(), &[]);
    let user = user_of(&proxy, "u").await;
    value(&user, "a", true).await;
    delete_user(&root).await;
    is_refused_soon(&user, Error::AuthFailed).await;

    let member = Process::member(&["--bcrypt-cost=4"]);
    let proxy = proxy_of(&member.address(), &[]);
    let anonymous = client_of(&proxy).await;
    watch_with_leader(&anonymous, &watch_key("a", 0)).await;
    value(&anonymous, "a", true).await;
    enable_auth(&client_of(&member).await).await;
    is_refused_soon(&anonymous, Error::UserEmpty).await;
}
