//! Compares the responses of two members to the HTTP requests in `upstream/requests.txt`.

use anyhow::{Context, Result};
use serde_json::Value;

use super::{Pair, difference};
use crate::{member::Member, plain::open};

/// The fields that differ between any two members.
const OWN: &[&str] = &[
    "cluster_id",
    "member_id",
    "raft_term",
    "raftTerm",
    "raftIndex",
    "raftAppliedIndex",
    "dbSize",
    "dbSizeInUse",
    "hash",
    "token",
    "blob",
    "remaining_bytes",
    "clientURLs",
    "peerURLs",
];

/// Returns the requests before the swap, and those after it.
pub(super) fn requests() -> (&'static str, &'static str) {
    let all = include_str!("../../../transcripts/upstream/requests.txt");
    all.split_once("\nSWAP\n").expect("the requests have a swap")
}

pub(super) async fn differences(pair: &Pair, requests: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for request in requests.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let theirs =
            response(&pair.etcd, request).await.with_context(|| format!("etcd: {request}"))?;
        let ours = response(&pair.swapped, request).await.with_context(|| request.to_owned())?;
        found.extend(difference(request, &theirs, &ours));
    }
    Ok(found)
}

/// Sends a request, and returns the status, the content type and the body of its response.
async fn response(member: &Member, request: &str) -> Result<String> {
    let mut parts = request.split(" | ");
    let line = parts.next().unwrap_or_default();
    let body = parts.next().unwrap_or_default();
    let mut headers: Vec<_> = parts.filter_map(|header| header.split_once(": ")).collect();
    let lines = headers.pop_if(|(name, _)| *name == "Lines");
    let mut exchange = open(member, line, &headers, Some(body)).await?;
    let response = match lines {
        None => exchange.whole().await?,
        Some((_, lines)) => {
            let lines: usize = lines.parse()?;
            let mut response = exchange.head().await?;
            while response.body.matches('\n').count() < lines {
                let chunk = exchange.chunk().await?;
                if chunk.is_empty() {
                    break;
                }
                response.body += &chunk;
            }
            response.body = response.body.split_inclusive('\n').take(lines).collect();
            response
        }
    };
    let kind = response.header("content-type").unwrap_or("untyped");
    Ok(format!("{} {kind} {}", response.status, comparable(&response.body)))
}

/// Rewrites the JSON values of a body in one form, and without what is not comparable.
fn comparable(body: &str) -> String {
    let values = serde_json::Deserializer::from_str(body).into_iter::<Value>();
    let Ok(mut values) = values.collect::<Result<Vec<_>, _>>() else { return format!("{body:?}") };
    values.iter_mut().for_each(mask);
    values.iter().map(Value::to_string).collect::<Vec<_>>().join(" ")
}

fn mask(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            // Each JSON library has its own texts for invalid input.
            let is_invalid = fields.get("code").is_some_and(|code| code == 3);
            let is_member = fields.contains_key("peerURLs");
            let is_status = fields.contains_key("raftIndex");
            let has_time_left = fields.contains_key("grantedTTL");
            for (name, value) in fields {
                let is_own = match name.as_str() {
                    "error" | "message" => {
                        is_invalid && value.as_str().is_some_and(|it| !it.starts_with("etcdserver"))
                    }
                    "ID" => is_member,
                    "leader" => is_status,
                    "TTL" => has_time_left,
                    name => OWN.contains(&name),
                };
                if is_own {
                    *value = "*".into();
                }
                mask(value);
            }
        }
        Value::Array(values) => values.iter_mut().for_each(mask),
        _ => {}
    }
}
