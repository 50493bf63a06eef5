//! Sends the requests of `transcripts/v2-requests.txt` to the v2 HTTP API, and compares the
//! responses with those that were recorded from etcd 3.4.

use std::{
    collections::VecDeque,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use crate::{
    PATIENCE,
    member::{Binary, Member},
    plain::{Exchange, Response, ask, open},
};

pub const FORM: &str = "application/x-www-form-urlencoded";

/// Returns the path of a file in `transcripts`.
pub fn transcript(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("transcripts").join(name)
}

/// A member, and the state that is kept between the lines of the transcript.
pub struct Session {
    pub member: Member,
    /// The values that differ between members, each with its placeholder.
    names: Vec<(String, &'static str)>,
    authorization: Option<String>,
    watches: VecDeque<Exchange>,
}

impl Session {
    /// Waits until the new member has published its attributes and the cluster version.
    pub async fn new(member: Member) -> Result<Session> {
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
    pub async fn run(&mut self, line: &str) -> Result<Option<String>> {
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

    pub async fn ask(&self, request: &str, kind: &str, body: &str) -> Result<Response> {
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

/// Returns the responses of a new member, in the format of the recording.
pub async fn responses(binary: &Binary) -> Result<String> {
    // Some keys live for three seconds, in which the next requests must arrive, so nothing waits
    // for the disk.
    let member = Member::start(binary, &["--enable-v2", "--unsafe-no-fsync"]).await?;
    let mut session = Session::new(member).await?;
    let requests = std::fs::read_to_string(transcript("v2-requests.txt"))?;
    let mut responses = String::new();
    for line in requests.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let came = session.run(line).await.with_context(|| format!("at {line:?}"))?;
        let Some(came) = came else { continue };
        responses += &format!("> {line}\n{}\n", came.trim_end_matches('\n'));
    }
    session.member.assert_no_crash();
    Ok(responses)
}

pub fn compare_with_recording(responses: &str) -> Result<()> {
    let recording = std::fs::read_to_string(transcript("v2-answers.txt"))?;
    let theirs: Vec<_> = recording.split("\n> ").collect();
    let ours: Vec<_> = responses.split("\n> ").collect();
    let differing: Vec<String> = theirs
        .iter()
        .zip(&ours)
        .filter(|(theirs, ours)| theirs != ours)
        .map(|(theirs, ours)| format!("etcd 3.4: {theirs}\nthis:     {ours}\n"))
        .collect();
    ensure!(differing.is_empty(), "{} differ:\n{}", differing.len(), differing.join("\n"));
    ensure!(theirs.len() == ours.len() && ours.len() > 300, "{} answers", ours.len());
    Ok(())
}
