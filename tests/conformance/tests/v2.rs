//! Tests the v2 HTTP API, mainly by comparing the responses to a few hundred requests with those of
//! etcd 3.4.
//!
//! `transcripts/v2-answers.txt` has etcd 3.4's responses to `transcripts/v2-requests.txt`. To
//! record it, run `OXETCD_BIN=/path/to/etcd-3.4 UPDATE=1 cargo test -p conformance
//! v2::the_transcript`. Without `UPDATE`, that command checks a real etcd against it.

use std::{
    collections::VecDeque,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use conformance::{
    PATIENCE,
    member::Member,
    plain::{Exchange, Response, ask, open},
};

const FORM: &str = "application/x-www-form-urlencoded";

fn transcript(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("transcripts").join(name)
}

/// A member, and the state that is kept between the lines of the transcript.
struct Session {
    member: Member,
    /// The values that differ between members, each with its placeholder.
    names: Vec<(String, &'static str)>,
    authorization: Option<String>,
    watches: VecDeque<Exchange>,
}

impl Session {
    /// Waits until the new member has published its attributes and the cluster version.
    async fn new(member: Member) -> Result<Session> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let response = ask(&member, "GET /v2/keys", &[], "").await?;
            ensure!(Instant::now() < deadline, "the index never was 3: {response:?}");
            if response.header("x-etcd-index") == Some("3") {
                break;
            }
            ensure!(response.status == 200 || response.status == 404, "not served: {response:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let members = ask(&member, "GET /v2/members", &[], "").await?.body;
        let members: serde_json::Value = serde_json::from_str(&members)?;
        let own = &members["members"][0];
        let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
        let peer = text(&own["peerURLs"][0]).replace("http://", "");
        let names =
            vec![(text(&own["id"]), "MEMBER"), (peer, "PEER"), (member.address.clone(), "CLIENT")];
        Ok(Session { member, names, authorization: None, watches: VecDeque::new() })
    }

    /// Runs one line of the requests, and returns its part of the transcript, if it has one.
    async fn run(&mut self, line: &str) -> Result<Option<String>> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let text = match word {
            "as" => {
                let mut basic = "Basic ".to_owned();
                go_text::json::base64(&mut basic, rest.as_bytes());
                self.authorization = (rest != "nobody").then_some(basic);
                return Ok(None);
            }
            "watch:" => {
                let line = format!("GET {rest}");
                let mut watch = open(&self.member, &line, &[], Some("")).await?;
                let head = watch.head().await?;
                self.watches.push_back(watch);
                show(&head, false)
            }
            "event" => self.watch()?.chunk().await?,
            "end" => {
                let mut watch = self.watches.pop_front().context("no watch")?;
                ensure!(watch.chunk().await?.is_empty(), "the watch goes on");
                return Ok(None);
            }
            "forget" => {
                self.watches.pop_front();
                return Ok(None);
            }
            "gone:" => {
                let deadline = Instant::now() + PATIENCE;
                loop {
                    let response = self.ask(&format!("GET {rest}"), FORM, "").await?;
                    ensure!(Instant::now() < deadline, "still there: {response:?}");
                    if response.status == 404 {
                        break show(&response, true);
                    }
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
            "json:" => {
                let mut parts = rest.splitn(3, ' ');
                let request =
                    format!("{} {}", parts.next().unwrap_or(""), parts.next().unwrap_or(""));
                let body = parts.next().unwrap_or_default().replace("PEER", &self.names[1].0);
                show(&self.ask(&request, "application/json", &body).await?, true)
            }
            method => {
                let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
                let response = self.ask(&format!("{method} {path}"), FORM, body).await?;
                show(&response, true)
            }
        };
        Ok(Some(self.without_names(&text)))
    }

    fn watch(&mut self) -> Result<&mut Exchange> {
        self.watches.front_mut().context("no watch")
    }

    async fn ask(&self, request: &str, kind: &str, body: &str) -> Result<Response> {
        let mut headers = vec![("content-type", kind)];
        headers.extend(self.authorization.as_ref().map(|value| ("authorization", value.as_str())));
        if request.starts_with("HEAD") {
            // The response has no body, whatever its Content-Length is.
            return open(&self.member, request, &headers, Some(body)).await?.head().await;
        }
        ask(&self.member, request, &headers, body).await
    }

    /// Replaces member-specific values and times by placeholders.
    fn without_names(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (value, name) in &self.names {
            text = text.replace(value, name);
        }
        let text = replaced(&text, "\"expiration\":\"", |time| {
            assert!(time.ends_with('Z') && time.len() >= 20, "a time in UTC: {time}");
            "TIME".to_owned()
        });
        // A key that expires a second late has a negative TTL, where it would have had none.
        let text = replaced(&text, ",\"ttl\":-", |_| String::new()).replace(",\"ttl\":-", "");
        // Round the remaining TTL up to its original value.
        replaced(&text, "\"ttl\":", |left| match left.parse::<u64>() {
            Ok(left) if left > 400 => left.next_multiple_of(500).to_string(),
            Ok(1..=3) => "3".to_owned(),
            _ => left.to_owned(),
        })
    }
}

/// Applies `with` to the text after each `mark`, up to the next `"`, `,` or `}`.
fn replaced(text: &str, mark: &str, with: impl Fn(&str) -> String) -> String {
    let mut parts = text.split(mark);
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(['"', ',', '}']).unwrap_or(part.len());
        out += mark;
        out += &with(&part[..end]);
        out += &part[end..];
    }
    out
}

/// Formats the parts of a response that are compared.
fn show(response: &Response, whole: bool) -> String {
    let mut text = format!("{}", response.status);
    for name in ["allow", "content-type", "x-etcd-index"] {
        if let Some(value) = response.header(name) {
            text += &format!(" {name}={value}");
        }
    }
    for name in ["x-etcd-cluster-id", "x-raft-index", "x-raft-term"] {
        text += if response.header(name).is_some() { " +" } else { " -" };
        text += name;
    }
    text.push('\n');
    if whole {
        text += &response.body;
    }
    text
}

#[tokio::test]
async fn the_transcript_is_that_of_etcd_3_4() -> Result<()> {
    // Some keys live for three seconds, in which the next requests must arrive, so nothing waits for the disk.
    let member = Member::under_test(&["--enable-v2", "--unsafe-no-fsync"]).await;
    let mut session = Session::new(member).await?;
    let requests = std::fs::read_to_string(transcript("v2-requests.txt"))?;
    let mut responses = String::new();
    for line in requests.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let came = session.run(line).await.with_context(|| format!("at {line:?}"))?;
        let Some(came) = came else { continue };
        responses += &format!("> {line}\n{}\n", came.trim_end_matches('\n'));
    }
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(transcript("v2-answers.txt"), &responses)?;
    }
    let expected = std::fs::read_to_string(transcript("v2-answers.txt"))?;
    let (theirs, ours): (Vec<_>, Vec<_>) =
        (expected.split("\n> ").collect(), responses.split("\n> ").collect());
    let differing: Vec<String> = theirs
        .iter()
        .zip(&ours)
        .filter(|(theirs, ours)| theirs != ours)
        .map(|(theirs, ours)| format!("etcd 3.4: {theirs}\nthis:     {ours}\n"))
        .collect();
    assert!(differing.is_empty(), "{} differ:\n{}", differing.len(), differing.join("\n"));
    ensure!(theirs.len() == ours.len() && ours.len() > 300, "{} answers", ours.len());
    session.member.assert_no_crash();
    Ok(())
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
