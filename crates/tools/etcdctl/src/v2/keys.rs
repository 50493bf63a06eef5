//! The v2 API's requests and responses for keys.

use std::time::Duration;

use go_text::json::{self, Object};
use serde::Deserialize;

use crate::v2::{
    cluster::{Cluster, Request, Target},
    error::Error,
    transport::HttpResponse,
    url,
};

const FORM: &str = "application/x-www-form-urlencoded";

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Response {
    action: Option<String>,
    node: Option<Node>,
    #[serde(rename = "prevNode")]
    pub(crate) prev_node: Option<Node>,
    /// The `X-Etcd-Index` header.
    #[serde(skip)]
    pub(crate) index: u64,
}

/// A key or a directory.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Node {
    key: Option<String>,
    dir: Option<bool>,
    value: Option<String>,
    nodes: Option<Vec<Node>>,
    #[serde(rename = "createdIndex")]
    created_index: Option<u64>,
    #[serde(rename = "modifiedIndex")]
    modified_index: Option<u64>,
    expiration: Option<String>,
    ttl: Option<i64>,
}

impl Response {
    pub(crate) fn action(&self) -> &str {
        self.action.as_deref().unwrap_or_default()
    }

    pub(crate) fn node(&self) -> &Node {
        self.node.as_ref().expect("`read` rejects a response without a node")
    }

    /// Formats the response as Go's client does.
    pub(crate) fn to_json(&self) -> String {
        let mut out = String::new();
        let node = |object: &mut Object<'_>, name: &str, node: Option<&Node>| match node {
            Some(node) => object.object(name, |inner| node.fill(inner)),
            None => object.null(name),
        };
        json::object(&mut out, |object| {
            object.text_always("action", self.action());
            node(object, "node", self.node.as_ref());
            node(object, "prevNode", self.prev_node.as_ref());
        });
        out
    }
}

impl Node {
    pub(crate) fn key(&self) -> &str {
        self.key.as_deref().unwrap_or_default()
    }

    pub(crate) fn is_dir(&self) -> bool {
        self.dir.unwrap_or_default()
    }

    pub(crate) fn value(&self) -> &str {
        self.value.as_deref().unwrap_or_default()
    }

    pub(crate) fn nodes(&self) -> &[Node] {
        self.nodes.as_deref().unwrap_or_default()
    }

    pub(crate) fn created_index(&self) -> u64 {
        self.created_index.unwrap_or_default()
    }

    pub(crate) fn modified_index(&self) -> u64 {
        self.modified_index.unwrap_or_default()
    }

    pub(crate) fn ttl(&self) -> i64 {
        self.ttl.unwrap_or_default()
    }

    fn fill(&self, object: &mut Object<'_>) {
        object.text_always("key", self.key());
        object.flag("dir", self.is_dir());
        object.text_always("value", self.value());
        match &self.nodes {
            Some(nodes) => object.list_always("nodes", nodes, |out, node| {
                json::object(out, |object| node.fill(object));
            }),
            None => object.null("nodes"),
        }
        object.number_always("createdIndex", self.created_index());
        object.number_always("modifiedIndex", self.modified_index());
        if let Some(expiration) = &self.expiration {
            object.text_always("expiration", &without_trailing_zeros(expiration));
        }
        object.number("ttl", self.ttl());
    }
}

/// Removes trailing zeros from the fraction of an RFC 3339 time.
fn without_trailing_zeros(time: &str) -> String {
    let Some((seconds, rest)) = time.split_once('.') else { return time.to_owned() };
    let end = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
    let (fraction, zone) = rest.split_at(end);
    match fraction.trim_end_matches('0') {
        "" => format!("{seconds}{zone}"),
        fraction => format!("{seconds}.{fraction}{zone}"),
    }
}

/// The preconditions of a write.
#[derive(Clone, Debug, Default)]
pub(crate) struct Condition {
    /// `prevExist`: `true`, `false`, or empty for no condition.
    pub(crate) exists: &'static str,
    /// `prevValue`, or empty for no condition.
    pub(crate) value: String,
    /// `prevIndex`, or 0 for no condition.
    pub(crate) index: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Set {
    pub(crate) value: Vec<u8>,
    /// Whether to set a directory, which has no value.
    pub(crate) dir: bool,
    /// The TTL in seconds. It is not sent unless it is positive.
    pub(crate) ttl: i64,
    pub(crate) condition: Condition,
}

fn key_request(method: &'static str, key: &[u8]) -> Request {
    Request::new(method, Target::Key(key.to_vec()))
}

fn bool_text(value: bool) -> Vec<u8> {
    value.to_string().into_bytes()
}

/// Formats a TTL as Go's client does, including its overflow when it converts seconds to
/// nanoseconds.
fn ttl_text(ttl: i64) -> Option<Vec<u8>> {
    let nanos = ttl.wrapping_mul(1_000_000_000);
    let nanos = u64::try_from(nanos).ok().filter(|nanos| *nanos > 0)?;
    Some(Duration::from_nanos(nanos).as_secs().to_string().into_bytes())
}

pub(crate) fn get(
    cluster: &Cluster,
    key: &[u8],
    [recursive, sorted, quorum]: [bool; 3],
) -> Result<Response, Error> {
    let mut request = key_request("GET", key);
    request.query = vec![
        ("recursive", bool_text(recursive)),
        ("sorted", bool_text(sorted)),
        ("quorum", bool_text(quorum)),
    ];
    read(&cluster.send(&request, cluster.deadline())?)
}

pub(crate) fn set(cluster: &Cluster, key: &[u8], set: &Set) -> Result<Response, Error> {
    let mut request = key_request("PUT", key);
    let mut form = Vec::new();
    let condition = &set.condition;
    if set.dir {
        request.query.push(("dir", bool_text(true)));
    } else {
        if !condition.value.is_empty() {
            request.query.push(("prevValue", condition.value.clone().into_bytes()));
        }
        form.push(("value", set.value.clone()));
    }
    if condition.index != 0 {
        request.query.push(("prevIndex", condition.index.to_string().into_bytes()));
    }
    if !condition.exists.is_empty() {
        request.query.push(("prevExist", condition.exists.into()));
    }
    form.extend(ttl_text(set.ttl).map(|ttl| ("ttl", ttl)));
    request.content_type = FORM;
    request.body = Some(url::form(&form));
    // A retry would fail if the first attempt had created the key.
    request.once = condition.exists == "false";
    read(&cluster.send(&request, cluster.deadline())?)
}

/// Creates a key with the next sequence number in a directory.
pub(crate) fn create_in_order(
    cluster: &Cluster,
    dir: &[u8],
    value: Vec<u8>,
    ttl: i64,
) -> Result<Response, Error> {
    let mut request = key_request("POST", dir);
    let mut form = vec![("value", value)];
    form.extend(ttl_text(ttl).map(|ttl| ("ttl", ttl)));
    request.content_type = FORM;
    request.body = Some(url::form(&form));
    read(&cluster.send(&request, cluster.deadline())?)
}

pub(crate) fn delete(
    cluster: &Cluster,
    key: &[u8],
    dir: bool,
    recursive: bool,
    condition: &Condition,
) -> Result<Response, Error> {
    let mut request = key_request("DELETE", key);
    if !condition.value.is_empty() {
        request.query.push(("prevValue", condition.value.clone().into_bytes()));
    }
    if condition.index != 0 {
        request.query.push(("prevIndex", condition.index.to_string().into_bytes()));
    }
    for (name, _) in [("dir", dir), ("recursive", recursive)].iter().filter(|(_, wanted)| *wanted) {
        request.query.push((name, bool_text(true)));
    }
    request.content_type = FORM;
    request.once = true;
    read(&cluster.send(&request, cluster.deadline())?)
}

/// Waits for successive changes to a key.
pub(crate) struct Watcher<'c> {
    cluster: &'c Cluster,
    key: Vec<u8>,
    recursive: bool,
    /// The index to wait for, or 0 for the next change.
    index: u64,
}

impl<'c> Watcher<'c> {
    /// Starts after the index `after`, or at the next change if that is 0.
    pub(crate) fn new(cluster: &'c Cluster, key: &[u8], after: u64, recursive: bool) -> Self {
        let index = if after > 0 { after.wrapping_add(1) } else { 0 };
        Watcher { cluster, key: key.to_vec(), recursive, index }
    }

    pub(crate) fn next(&mut self) -> Result<Response, Error> {
        loop {
            let mut request = key_request("GET", &self.key);
            request.query = vec![
                ("wait", bool_text(true)),
                ("waitIndex", self.index.to_string().into_bytes()),
                ("recursive", bool_text(self.recursive)),
            ];
            request.waits = true;
            match read(&self.cluster.send(&request, None)?) {
                Err(Error::EmptyBody) => {}
                Err(error) => return Err(error),
                Ok(response) => {
                    self.index = response.node().modified_index().wrapping_add(1);
                    return Ok(response);
                }
            }
        }
    }
}

/// Decodes a response, or the error that it contains.
fn read(raw: &HttpResponse) -> Result<Response, Error> {
    let invalid = || {
        Error::other(
            "client: response is invalid json. The endpoint is probably not valid etcd cluster \
             endpoint",
        )
    };
    if raw.status != 200 && raw.status != 201 {
        let ErrorBody { code, message, cause, index } =
            serde_json::from_slice(&raw.body).map_err(|_| invalid())?;
        return Err(Error::Other(format!("{code}: {message} ({cause}) [{index}]")));
    }
    if raw.body.is_empty() {
        return Err(Error::EmptyBody);
    }
    let mut response: Response = serde_json::from_slice(&raw.body).map_err(|_| invalid())?;
    if response.node.is_none() {
        return Err(invalid());
    }
    if let Some(index) = raw.header("X-Etcd-Index").filter(|text| !text.is_empty()) {
        response.index = go_text::number::parse_uint(index, 10, u64::MAX).map_err(Error::Other)?;
    }
    Ok(response)
}

/// The body of an error response.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ErrorBody {
    #[serde(rename = "errorCode")]
    code: i64,
    message: String,
    cause: String,
    index: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn http_response(status: u16, body: &str) -> HttpResponse {
        let mut headers = hyper::HeaderMap::new();
        headers.insert("X-Etcd-Index", "7".parse().unwrap());
        HttpResponse { status, headers, body: body.to_owned().into() }
    }

    #[test]
    fn responses_are_decoded_and_formatted_as_in_go() {
        let body = r#"{"action":"set","node":{"key":"/a","value":"<1>","expiration":"2026-11-21T11:00:00.120Z","ttl":5,"modifiedIndex":7,"createdIndex":7}}"#;
        let response = read(&http_response(201, body)).unwrap();
        assert_eq!((response.index, response.node().value()), (7, "<1>"));
        let expected = r#"{"action":"set","node":{"key":"/a","value":"\u003c1\u003e","nodes":null,"createdIndex":7,"modifiedIndex":7,"expiration":"2026-11-21T11:00:00.12Z","ttl":5},"prevNode":null}"#;
        assert_eq!(response.to_json(), expected);
        let body = r#"{"action":"get","node":{"key":"/","dir":true,"nodes":[{"key":"/a"}]}}"#;
        let expected = r#"{"action":"get","node":{"key":"/","dir":true,"value":"","nodes":[{"key":"/a","value":"","nodes":null,"createdIndex":0,"modifiedIndex":0}],"createdIndex":0,"modifiedIndex":0},"prevNode":null}"#;
        assert_eq!(read(&http_response(200, body)).unwrap().to_json(), expected);
    }

    #[test]
    fn error_responses_and_invalid_bodies_are_reported() {
        let body = r#"{"errorCode":100,"message":"Key not found","cause":"/a","index":5}"#;
        let error = read(&http_response(404, body)).unwrap_err();
        assert_eq!(error.to_string(), "100: Key not found (/a) [5]");
        for (status, body) in [(404, "404 page not found\n"), (200, "<html>"), (200, "{}")] {
            let text = read(&http_response(status, body)).unwrap_err().to_string();
            assert!(text.starts_with("client: response is invalid json"), "{text}");
        }
        assert_eq!(read(&http_response(200, "")).unwrap_err(), Error::EmptyBody);
    }

    #[test]
    fn times_to_live_wrap_around_as_in_go() {
        assert_eq!(ttl_text(0), None);
        assert_eq!(ttl_text(-1), None);
        assert_eq!(ttl_text(100).unwrap(), b"100");
        assert_eq!(ttl_text(10_000_000_000), None);
        assert_eq!(ttl_text(20_000_000_000).unwrap(), b"1553255926");
    }
}
