//! Tests of the console's authentication, permissions, and host and origin checks.

use client::{Client, Config, proto::*};
use serde_json::json;

use super::browser::{Browser, READS, builder, enable_auth};
use crate::{
    Member,
    tests::{eventually, kv},
};

fn refusal(status: u16, code: &str) -> (u16, String) {
    (status, code.to_owned())
}

#[tokio::test]
async fn the_console_is_off_by_default_and_needs_tls_beyond_loopback() {
    assert!(Member::start().await.unwrap().console_urls().is_empty());
    for (flag, value, words) in [
        ("listen-console-urls", "http://0.0.0.0:0", "loopback address"),
        ("listen-console-urls", "unix://console:1", "loopback address"),
        ("listen-console-urls", "https://127.0.0.1:0", "needs --cert-file"),
        ("console-allowed-hosts", "*", "without scheme, port or wildcard"),
    ] {
        let error = builder().flag(flag, value).start().await.unwrap_err().to_string();
        assert!(error.contains(words), "{value}: {error}");
    }
}

#[tokio::test]
async fn foreign_hosts_and_origins_are_refused_for_reads_too() {
    let member = builder().flag("console-allowed-hosts", "proxy.test").start().await.unwrap();
    let browser = Browser::of(&member);
    let api = READS.iter().chain(&["session"]).map(|path| format!("GET /api/{path}"));
    for line in api.chain(["GET /", "GET /main.js", "POST /api/login"].map(str::to_owned)) {
        let rebound = browser.try_send(&line, "Host: evil.test\r\n", b"").await.unwrap();
        let foreign = browser.send(&line, "Origin: http://evil.test\r\n", "").await;
        assert_eq!((rebound.status, foreign.status), (403, 403), "{line}");
        assert!(!foreign.head.contains("access-control"));
    }
    let embedded = browser.send("GET /api/tree", "Sec-Fetch-Site: same-site\r\n", "").await;
    assert_eq!(embedded.refusal(), refusal(403, "origin"));
    assert_eq!(browser.try_send("GET /", "Host: proxy.test\r\n", b"").await.unwrap().status, 200);
}

#[tokio::test]
async fn every_response_forbids_inline_script_framing_and_sniffing() {
    let member = builder().start().await.unwrap();
    let browser = Browser::of(&member);
    for (path, status) in [
        ("/", 200),
        ("/icon.svg", 200),
        ("/api/tree", 200),
        ("/api/key", 400),
        ("/../Cargo.toml", 404),
    ] {
        let response = browser.send(&format!("GET {path}"), "", "").await;
        assert_eq!(response.status, status, "{path}");
        for words in [
            "default-src 'none'; script-src 'self';",
            "frame-ancestors 'none'",
            "x-frame-options: deny",
            "nosniff",
        ] {
            assert!(response.head.contains(words), "{path}: {}", response.head);
        }
        assert!(!response.head.contains("unsafe-"));
        assert!(!path.starts_with("/api") || response.head.contains("cache-control: no-store"));
    }
}

#[tokio::test]
async fn edits_need_the_flag() {
    let member = builder().start().await.unwrap();
    let mut browser = Browser::of(&member);
    browser.load().await;
    let response =
        browser.post("edit?key=/a&mod_revision=0", json!({ "action": "put", "value": "x" })).await;
    assert_eq!(response.refusal(), refusal(403, "read-only"));
    assert_eq!(kv(&member).await.get("/a").await.unwrap(), None);
}

#[tokio::test]
async fn every_change_needs_the_csrf_token_of_its_own_session() {
    let member = builder().flag("console-allow-edits", true).start().await.unwrap();
    enable_auth(&member.client().await.unwrap()).await;
    let [mut root, mut alice, mut stranger] = [(); 3].map(|()| Browser::of(&member));
    root.login("root", "root").await;
    alice.login("alice", "alice").await;
    stranger.load().await;
    let edit = "edit?key=/a&mod_revision=0";
    let put = json!({ "action": "put", "value": "x" });
    for token in [String::new(), alice.csrf_token, stranger.csrf_token] {
        let mut forged = root.clone();
        forged.csrf_token = token;
        for path in [edit, "edit/preview", "key/reveal", "diff/reveal", "login", "logout"] {
            assert_eq!(
                forged.post(path, put.clone()).await.refusal(),
                refusal(403, "csrf"),
                "{path}"
            );
        }
    }
    for path in [edit, "key/reveal?key=/a", "logout"] {
        assert_eq!(root.get(path).await.status, 404, "{path}");
    }
    assert_eq!(root.post(edit, put).await.status, 200);
}

#[tokio::test]
async fn a_user_has_exactly_their_own_permissions() {
    let member = builder().flag("console-allow-edits", true).start().await.unwrap();
    let client = member.client().await.unwrap();
    client.lease_grant(LeaseGrantRequest { id: 1, ttl: 3600 }).await.unwrap();
    client.put(PutRequest { key: "/a".into(), lease: 1, ..Default::default() }).await.unwrap();
    client.kv().put("/team/plan", "ship it").await.unwrap();
    enable_auth(&client).await;

    let [mut browser, mut root] = [(); 2].map(|()| Browser::of(&member));
    assert!(browser.load().await.is_null());
    root.login("root", "root").await;
    for path in READS {
        assert_eq!(browser.get(path).await.refusal(), refusal(401, "signed-out"), "{path}");
        root.read(path).await;
    }
    // The administrator's overview is now cached.
    root.until("overview", |body| body["top"].to_string().contains("/team/")).await;
    for user in ["nobody", "alice"] {
        browser.login(user, user).await;
        for path in
            READS.into_iter().filter(|path| !["overview", "series", "access"].contains(path))
        {
            assert_eq!(browser.get(path).await.refusal(), refusal(403, "denied"), "{user}: {path}");
        }
        assert_eq!(browser.post("key/reveal?key=/a", json!({})).await.status, 403);
        let overview = browser.read("overview").await;
        assert!(overview["top"].is_null() && !overview.to_string().contains("/team/"));
        assert_eq!(overview["members"].as_array().unwrap().len(), 1);
        assert!(!browser.read("access").await.to_string().contains("root"));
    }
    assert_eq!(browser.read("key?key=/team/plan").await["value"]["text"], "ship it\n");
    assert!(
        browser.read("history?key=/team/plan&writers=true").await["versions"][0]["writer"]
            .is_null()
    );
    let edit =
        browser.post("edit?key=/team/plan&mod_revision=3", json!({ "action": "delete" })).await;
    assert_eq!(edit.refusal(), refusal(403, "denied"));
    // The console's calls are accounted to the user, but only for some seconds.
    eventually(async || {
        browser.read("key?key=/team/plan").await;
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        root.read("overview").await["top"]["clients"].to_string().contains("user:alice")
    })
    .await;
}

#[tokio::test]
async fn a_session_follows_revocations_and_ends_with_a_logout_or_a_new_password() {
    let member = builder().start().await.unwrap();
    enable_auth(&member.client().await.unwrap()).await;
    let config = Config::from_endpoints(member.endpoints()).with_password("root", "root");
    let root = Client::new(config).await.unwrap();
    let mut browser = Browser::of(&member);
    let login = browser.login("alice", "alice").await;
    assert!(login.head.contains("; httponly; samesite=strict"), "{}", login.head);
    assert_eq!(browser.get("tree?prefix=/team/").await.status, 200);
    browser.post("logout", json!({})).await;
    assert_eq!(browser.get("tree?prefix=/team/").await.status, 401);

    browser.login("alice", "alice").await;
    root.user_revoke_role(AuthUserRevokeRoleRequest { name: "alice".into(), role: "team".into() })
        .await
        .unwrap();
    assert_eq!(browser.get("tree?prefix=/team/").await.status, 403);
    let request = AuthUserChangePasswordRequest {
        name: "alice".into(),
        password: "new".into(),
        ..Default::default()
    };
    root.user_change_password(request).await.unwrap();
    assert_eq!(browser.get("overview").await.status, 401);

    let login = AuthenticateRequest { name: "root".into(), password: "root".into() };
    for (token, status) in
        [(root.authenticate(login).await.unwrap().token, 200), ("forged.1".into(), 401)]
    {
        let header = format!("Authorization: Bearer {token}\r\n");
        assert_eq!(browser.send("GET /api/tree", &header, "").await.status, status);
    }
}

#[tokio::test]
async fn failed_logins_are_limited() {
    let member = builder().start().await.unwrap();
    enable_auth(&member.client().await.unwrap()).await;
    let mut browser = Browser::of(&member);
    for user in ["root", "root", "alice", "unknown", ""] {
        assert_eq!(browser.login(user, "wrong").await.refusal(), refusal(401, "wrong-password"));
    }
    assert_eq!(browser.login("root", "root").await.refusal(), refusal(429, "too-many-attempts"));
}
