//! Tests of the console's API for keys, history, secrets and edits.

use client::proto::*;
use serde_json::{Value, json};

use super::browser::{Browser, add_users, builder, enable_auth};
use crate::tests::{eventually, kv};

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

#[tokio::test]
async fn secrets_are_hidden_everywhere_and_each_reveal_is_audited() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("audit.log");
    let builder = builder().flag("audit-log-path", log.display()).flag("console-allow-edits", true);
    let member = builder.start().await.unwrap();
    let client = member.client().await.unwrap();
    for password in ["hunter1", "hunter22"] {
        let secret =
            json!({ "apiVersion": "v1", "kind": "Secret", "stringData": { "p": password } });
        client.kv().put("/s", secret.to_string()).await.unwrap();
    }
    enable_auth(&client).await;
    let mut browser = Browser::of(&member);
    browser.login("root", "root").await;
    for path in [
        "key?key=/s&whole=true&reveal=true",
        "key?key=/s&revision=2",
        "diff?key=/s&to=3",
        "history?key=/s",
        "changes?after=1",
        "tree?prefix=/",
    ] {
        assert!(!browser.read(path).await.to_string().contains("hunter"), "{path}");
    }
    let preview = "edit/preview?key=/s&mod_revision=3";
    let restore = json!({ "action": "restore", "revision": "2" });
    let hidden = browser.post(preview, restore.clone()).await.body;
    assert!(hidden.contains("(hidden, 7 bytes)") && !hidden.contains("hunter"), "{hidden}");

    for path in ["key/reveal?key=/s", "diff/reveal?key=/s&to=3", &format!("{preview}&reveal=true")]
    {
        assert!(browser.post(path, restore.clone()).await.body.contains("hunter22"), "{path}");
    }
    let reveals = || {
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        assert!(!text.contains("hunter"));
        text.lines()
            .filter(|line| line.contains("Console/Reveal") && line.contains("user:root"))
            .count()
    };
    // The diff revealed two revisions.
    eventually(async || reveals() >= 4).await;
    assert_eq!(reveals(), 4);
}

#[tokio::test]
async fn the_history_has_deletions_writers_and_the_version_that_a_compaction_kept() {
    let member = builder().start().await.unwrap();
    let client = member.client().await.unwrap();
    let browser = Browser::of(&member);
    for (key, value) in [("/k", "one"), ("/k", "two"), ("/other", ""), ("/k", "three")] {
        client.kv().put(key, value).await.unwrap();
    }
    client.kv().delete("/k").await.unwrap();
    client.kv().put("/k", "four").await.unwrap();
    let versions = &browser.read("history?key=/k&writers=true").await["versions"];
    assert_eq!(column(versions, "revision"), json!(["7", "6", "5", "3", "2"]));
    assert_eq!(
        column(versions, "event"),
        json!(["created", "deleted", "updated", "updated", "created"])
    );
    assert_eq!(versions[1]["writer"]["client"], "addr:127.0.0.1");
    let changes = browser.read("changes?prefix=/k&after=3").await;
    assert_eq!(column(&changes["changes"], "revision"), json!(["7", "6", "5"]));
    assert_eq!(browser.read("changes?prefix=/none&after=3").await["revision"], "7");

    client.compact(CompactionRequest { revision: 4, physical: false }).await.unwrap();
    assert_eq!(
        column(&browser.read("history?key=/k&before=6").await["versions"], "revision"),
        json!(["5", "3"])
    );
    assert_eq!(
        column(&browser.read("diff?key=/k&from=3&to=7").await["lines"], "text"),
        json!(["two", "four"])
    );
    let kept = &browser.read("history?key=/k&before=4&writers=true").await["versions"];
    assert_eq!(column(kept, "revision"), json!(["3"]));
    assert_eq!(kept[0]["writer"]["client"], "addr:127.0.0.1");
    assert_eq!(browser.read("history?key=/k&before=3").await["versions"], json!([]));
    assert_eq!(browser.get("key?key=/k&revision=2").await.status, 410);
    assert_eq!(browser.read("changes?after=1").await["has_skipped"], true);
}

#[tokio::test]
async fn a_search_reads_a_bounded_number_of_names_and_continues_without_a_gap() {
    let member = builder().flag("max-txn-ops", 20_000).start().await.unwrap();
    let put = |number| {
        let put = PutRequest { key: format!("/k/Item-{number:05}").into(), ..Default::default() };
        RequestOp { request: Some(request_op::Request::RequestPut(put)) }
    };
    let txn = TxnRequest { success: (0..10_300).map(put).collect(), ..Default::default() };
    member.client().await.unwrap().txn(txn).await.unwrap();
    let browser = Browser::of(&member);
    for (text, pages) in [("item-10299", [0, 1]), ("item-001", [100, 0]), ("item-102", [0, 100])] {
        let first = browser.read(&format!("search?prefix=/k/&text={text}")).await;
        assert!(first["searched"].as_u64().unwrap() <= 10_000, "{text}");
        let from = first["next"]["url"].as_str().unwrap();
        let second = browser.read(&format!("search?prefix=/k/&text={text}&from={from}")).await;
        assert_eq!([&first, &second].map(|it| it["keys"].as_array().unwrap().len()), pages);
    }
    let first = browser.read("search?text=ITEM").await;
    assert_eq!(first["keys"][99]["text"], "/k/Item-00099");
    assert_eq!(first["next"]["text"], "/k/Item-00100");
    assert_eq!(browser.get("search?text=").await.status, 400);
}

#[tokio::test]
async fn a_search_finds_exactly_the_keys_that_the_user_may_read() {
    use client::api::authpb::{
        Permission,
        permission::Type::{Read, Write},
    };
    let member = builder().start().await.unwrap();
    let client = member.client().await.unwrap();
    for key in ["/a/x", "/one/x", "/one/xx", "/team/x", "/team/y", "/team0/x", "/w/x", "/z/x"] {
        client.kv().put(key, "x").await.unwrap();
    }
    add_users(&client).await;
    // Alice may already read /team/.
    for (kind, key, end) in [
        (Read, "/one/x", ""),
        (Read, "/team/w", "/team/y"),
        (Write, "/w/", "/w0"),
        (Read, "/z", "\0"),
    ] {
        let perm = Permission { perm_type: kind.into(), key: key.into(), range_end: end.into() };
        let request = AuthRoleGrantPermissionRequest { name: "team".into(), perm: Some(perm) };
        client.role_grant_permission(request).await.unwrap();
    }
    client.auth_enable(AuthEnableRequest {}).await.unwrap();
    let mut browser = Browser::of(&member);
    assert_eq!(browser.get("search?text=x").await.status, 401);
    browser.login("alice", "alice").await;
    let found = browser.read("search?text=x").await;
    assert_eq!(column(&found["keys"], "text"), json!(["/one/x", "/team/x", "/z/x"]));
    assert_eq!((&found["searched"], &found["next"]), (&json!(4), &Value::Null));
    let found = browser.read("search?text=x&prefix=/te&from=/a").await;
    assert_eq!(column(&found["keys"], "text"), json!(["/team/x"]));
    assert_eq!(browser.get("search?text=x&prefix=/w/").await.status, 403);
    browser.login("nobody", "nobody").await;
    assert_eq!(browser.get("search?text=x").await.status, 403);
}

#[tokio::test]
async fn a_lease_shows_its_key_count_and_shows_its_holder_to_root() {
    let member = builder().start().await.unwrap();
    let client = member.client().await.unwrap();
    client.lease_grant(LeaseGrantRequest { id: -2, ttl: 3600 }).await.unwrap();
    for key in ["/team/a", "/team/b"] {
        client.put(PutRequest { key: key.into(), lease: -2, ..Default::default() }).await.unwrap();
    }
    enable_auth(&client).await;
    let mut browser = Browser::of(&member);
    for (user, is_shown) in [("root", true), ("alice", false)] {
        browser.login(user, user).await;
        let listed = browser.read("leases").await["leases"][0].clone();
        for lease in [listed, browser.read("lease?id=fffffffffffffffe").await] {
            let has_holder = lease["holder"].as_str().is_some_and(|it| it.starts_with("addr:"));
            assert_eq!((has_holder, &lease["count"]), (is_shown, &json!(2)), "{lease}");
        }
    }
}

#[tokio::test]
async fn the_history_names_the_field_manager_of_each_version() {
    let member = builder().start().await.unwrap();
    let client = member.client().await.unwrap();
    // The last write changes no entry, like one that only sets a deletion timestamp.
    let first = ("kubectl", 5);
    let second = ("kubelet", 5);
    for entries in
        [&[first][..], &[first, second], &[("kubectl", 9), second], &[("kubectl", 9), second]]
    {
        let entry = |(name, second): &(&str, u8)| json!({ "manager": name, "time": format!("2026-01-01T00:00:0{second}Z") });
        let metadata = json!({ "managedFields": entries.iter().map(entry).collect::<Value>() });
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata });
        for key in ["/pod", "/secrets/pod"] {
            client.kv().put(key, pod.to_string()).await.unwrap();
        }
    }
    let browser = Browser::of(&member);
    let managers = column(&browser.read("history?key=/pod").await["versions"], "manager");
    assert_eq!(column(&managers, "name"), json!(["kubectl", "kubectl", "kubelet", "kubectl"]));
    assert_eq!(column(&managers, "is_certain"), json!([false, true, true, true]));
    assert!(!browser.read("history?key=/secrets/pod").await.to_string().contains("kube"));
}

#[tokio::test]
async fn an_edit_is_conditional_and_keeps_a_lease_whose_id_needs_all_64_bits() {
    let member = builder().flag("console-allow-edits", true).start().await.unwrap();
    let client = member.client().await.unwrap();
    client.lease_grant(LeaseGrantRequest { id: i64::MAX, ttl: 3600 }).await.unwrap();
    client
        .put(PutRequest { key: "/k".into(), lease: i64::MAX, ..Default::default() })
        .await
        .unwrap();
    let mut browser = Browser::of(&member);
    browser.load().await;
    for (condition, status) in
        [("", 400), ("&mod_revision=0", 409), ("&mod_revision=2", 200), ("&mod_revision=2", 409)]
    {
        let put = json!({ "action": "put", "value": status.to_string() });
        assert_eq!(browser.post(&format!("edit?key=/k{condition}"), put).await.status, status);
    }
    let entry = browser.read("key?key=/k").await;
    assert_eq!(
        (&entry["value"]["source"], &entry["lease"]),
        (&json!("200"), &json!("7fffffffffffffff"))
    );
    assert_eq!(browser.read("lease?id=7fffffffffffffff").await["keys"][0]["text"], "/k");
    client.lease_revoke(LeaseRevokeRequest { id: i64::MAX }).await.unwrap();
    let restore = json!({ "action": "restore", "revision": "2" });
    let refused = browser.post("edit?key=/k&mod_revision=0", restore).await;
    assert!(refused.body.contains("never expires"), "{}", refused.body);
}

#[tokio::test]
async fn any_bytes_name_a_key_and_bad_parameters_are_errors() {
    let member = builder().start().await.unwrap();
    let kv = kv(&member).await;
    let browser = Browser::of(&member);
    for key in
        [&b"/d/"[..], b"/d/\x00", b"/d/a+b &=%", b"/d/a/1", b"/d/a/2", b"/d/\xff", b"/d/\xff/\xff"]
    {
        kv.put(key, "v").await.unwrap();
    }
    let children = browser.read("tree?prefix=/d/").await["children"].as_array().unwrap().clone();
    assert_eq!(children.len(), 6);
    for (at, child) in children.iter().enumerate() {
        let url = child["key"]["url"].as_str().unwrap();
        assert_eq!(
            browser.read(&format!("tree?prefix=/d/&after={url}")).await["children"],
            json!(children[at + 1..])
        );
        let exists = browser.get(&format!("key?key={url}")).await.status == 200;
        assert_eq!(exists, child["count"].is_null(), "{url}");
    }
    for path in [
        "key",
        "key?key=",
        "key?key=a&revision=-1",
        "diff?key=a",
        "history?key=a&before=x",
        "lease?id=g",
        "changes?after=99999999999999999999",
    ] {
        assert_eq!(browser.get(path).await.status, 400, "{path}");
    }
    for path in [
        "history?key=a&before=0",
        "access?page=9223372036854775807",
        "changes?after=9223372036854775807",
        "tree?prefix=/d/&after=x",
    ] {
        browser.read(path).await;
    }
}
