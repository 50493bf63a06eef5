//! Tests the v2 HTTP API, mainly by comparing the responses to a few hundred requests with those of
//! etcd 3.4.
//!
//! `transcripts/v2-answers.txt` has etcd 3.4's responses to `transcripts/v2-requests.txt`. To
//! record it, run `OXETCD_BIN=/path/to/etcd-3.4 UPDATE=1 cargo test -p conformance
//! v2::the_transcript`. `cargo xtask interop server-v2` checks a real etcd 3.4 against it.

use anyhow::{Result, ensure};
use conformance::{
    member::{Binary, Member},
    plain::{Response, ask},
    v2::{self, FORM, Session},
};

#[tokio::test]
async fn the_transcript_is_that_of_etcd_3_4() -> Result<()> {
    let responses = v2::responses(&Binary::under_test()?).await?;
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(v2::transcript("v2-answers.txt"), &responses)?;
    }
    v2::compare_with_recording(&responses)
}

async fn put(member: &Member, key: &str, value: &str) -> Result<Response> {
    let headers = [("content-type", FORM)];
    ask(member, &format!("PUT /v2/keys/{key}"), &headers, &format!("value={value}")).await
}

async fn keys(member: &Member) -> Result<String> {
    Ok(ask(member, "GET /v2/keys?recursive=true&sorted=true", &[], "").await?.body)
}

/// Acknowledged writes survive a crash with their indexes and history, whether they have reached
/// the backend or only the WAL.
#[tokio::test]
async fn nothing_acknowledged_is_lost_in_a_crash() -> Result<()> {
    let mut member = Member::under_test(&["--enable-v2", "--snapshot-count=50"]).await;
    for round in 0..3 {
        for key in 0..60 {
            let response =
                put(&member, &format!("r{round}/k{}", key % 20), &key.to_string()).await?;
            ensure!(response.status == 200 || response.status == 201, "{response:?}");
        }
        let response = ask(&member, "DELETE /v2/keys/r0?recursive=true", &[], "").await?;
        ensure!(response.status == if round == 0 { 200 } else { 404 }, "{response:?}");
        let before = keys(&member).await?;
        member.kill();
        member.restart().await?;
        assert_eq!(keys(&member).await?, before);
    }
    let first = ask(&member, "GET /v2/keys/r1/k0?wait=true&waitIndex=5", &[], "").await?;
    assert!(first.body.starts_with(r#"{"action":"set","node":{"key":"/r1/k0","value":"0","#));
    member.assert_no_crash();
    Ok(())
}

#[tokio::test]
async fn without_the_flag_there_is_no_v2_api() -> Result<()> {
    let member = Member::under_test(&[]).await;
    for path in ["/v2/keys", "/v2/members", "/v2/auth/enable", "/v2/stats/self", "/v2/machines"] {
        let response = ask(&member, &format!("GET {path}"), &[], "").await?;
        assert_eq!((response.status, &*response.body), (404, "404 page not found\n"), "{path}");
    }
    let refused = put(&member, "a", "1").await?;
    ensure!(refused.status == 404, "{refused:?}");
    Ok(())
}

/// Tests an excessively deep path and an excessively large body.
#[tokio::test]
async fn oversized_requests_are_rejected() -> Result<()> {
    let mut member = Member::under_test(&["--enable-v2"]).await;
    let path = format!("GET /v2/keys{}", "/a".repeat(2000));
    let response = ask(&member, &path, &[], "").await?;
    assert_eq!(response.status, 400);
    let response = put(&member, "big", &"x".repeat(11 << 20)).await;
    // The server may close the connection before the whole body has been sent.
    if let Ok(response) = response {
        assert_eq!((response.status, response.body.contains("http: POST too large")), (400, true));
    }
    let value = "y".repeat(1 << 20);
    assert_eq!(put(&member, "large", &value).await?.status, 201);
    let read = ask(&member, "GET /v2/keys/large", &[], "").await?;
    assert!(read.body.contains(&value));
    member.assert_no_crash();
    Ok(())
}

/// Permissions apply to the normalized path, however it is spelled.
#[tokio::test]
async fn no_spelling_of_a_path_bypasses_permissions() -> Result<()> {
    let mut session = Session::new(Member::under_test(&["--enable-v2"]).await).await?;
    for line in [
        "PUT /v2/keys/secret value=kept",
        r#"json: PUT /v2/auth/users/root {"user":"root","password":"pw"}"#,
        r#"json: PUT /v2/auth/roles/r {"role":"r","permissions":{"kv":{"read":["/r/*"],"write":["/r/*"]}}}"#,
        r#"json: PUT /v2/auth/users/bob {"user":"bob","password":"b","roles":["r"]}"#,
        r#"json: PUT /v2/auth/roles/guest {"role":"guest"}"#,
        "PUT /v2/auth/enable",
        "as bob:b",
    ] {
        let came = session.run(line).await?.unwrap_or_default();
        ensure!(came.is_empty() || came.starts_with("20"), "{line}: {came}");
    }
    assert_eq!(session.ask("PUT /v2/keys/r/own", FORM, "value=1").await?.status, 201);
    for path in
        ["r/../secret", "r/%2e%2e/secret", "r/.%2E/secret", "r%2F..%2Fsecret", "r//../secret"]
    {
        for method in ["GET", "PUT", "DELETE"] {
            let request = format!("{method} /v2/keys/{path}");
            let response = session.ask(&request, FORM, "value=taken").await?;
            ensure!((300..400).contains(&response.status), "{request}: {response:?}");
            assert_eq!(response.header("location"), Some("/v2/keys/secret"), "{request}");
        }
    }
    for request in
        ["GET /v2/keys/secret", "GET /v2/keys/%73ecret", "GET /v2/keys/secret?quorum=true"]
    {
        assert_eq!(session.ask(request, FORM, "").await?.status, 401, "{request}");
    }
    session.run("as root:pw").await?;
    let response = session.ask("GET /v2/keys/secret", FORM, "").await?;
    assert!(response.body.contains(r#""value":"kept""#), "{response:?}");
    session.member.assert_no_crash();
    Ok(())
}
