//! The v2 API's requests and responses for keys.

use std::time::Duration;

use go_text::json::{self, Object};
use http::Method;
use serde::{Deserialize, Deserializer};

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
    #[serde(deserialize_with = "or_default")]
    pub(crate) action: String,
    node: Option<Node>,
    #[serde(rename = "prevNode")]
    pub(crate) prev_node: Option<Node>,
    /// The `X-Etcd-Index` header.
    #[serde(skip)]
    pub(crate) index: u64,
}

/// A key or a directory.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Node {
    #[serde(deserialize_with = "or_default")]
    pub(crate) key: String,
    #[serde(deserialize_with = "or_default")]
    pub(crate) dir: bool,
    #[serde(deserialize_with = "or_default")]
    pub(crate) value: String,
    nodes: Option<Vec<Node>>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) created_index: u64,
    #[serde(deserialize_with = "or_default")]
    pub(crate) modified_index: u64,
    expiration: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) ttl: i64,
}

/// Reads `null` as the zero value, as Go does.
fn or_default<'a, D: Deserializer<'a>, T: Deserialize<'a> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

impl Response {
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
            object.text_always("action", &self.action);
            node(object, "node", self.node.as_ref());
            node(object, "prevNode", self.prev_node.as_ref());
        });
        out
    }
}

impl Node {
    pub(crate) fn nodes(&self) -> &[Node] {
        self.nodes.as_deref().unwrap_or_default()
    }

    fn fill(&self, object: &mut Object<'_>) {
        object.text_always("key", &self.key);
        object.flag("dir", self.dir);
        object.text_always("value", &self.value);
        match &self.nodes {
            Some(nodes) => object.list_always("nodes", nodes, |out, node| {
                json::object(out, |object| node.fill(object));
            }),
            None => object.null("nodes"),
        }
        object.number_always("createdIndex", self.created_index);
        object.number_always("modifiedIndex", self.modified_index);
        if let Some(expiration) = &self.expiration {
            object.text_always("expiration", &without_trailing_zeros(expiration));
        }
        object.number("ttl", self.ttl);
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

impl Condition {
    fn query(&self) -> Vec<(&'static str, Vec<u8>)> {
        let index = if self.index == 0 { String::new() } else { self.index.to_string() };
        let all = [("prevValue", &*self.value), ("prevIndex", &index), ("prevExist", self.exists)];
        let given = all.into_iter().filter(|(_, value)| !value.is_empty());
        given.map(|(name, value)| (name, value.into())).collect()
    }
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

fn key_request(method: Method, key: &[u8]) -> Request {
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
    let mut request = key_request(Method::GET, key);
    request.query = vec![
        ("recursive", bool_text(recursive)),
        ("sorted", bool_text(sorted)),
        ("quorum", bool_text(quorum)),
    ];
    read(&cluster.send(&request, cluster.deadline())?)
}

pub(crate) fn set(cluster: &Cluster, key: &[u8], set: &Set) -> Result<Response, Error> {
    let mut request = key_request(Method::PUT, key);
    let mut form = Vec::new();
    let condition = &set.condition;
    request.query = condition.query();
    match set.dir {
        true => request.query.push(("dir", bool_text(true))),
        false => form.push(("value", set.value.clone())),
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
    let mut request = key_request(Method::POST, dir);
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
    let mut request = key_request(Method::DELETE, key);
    request.query = condition.query();
    for (name, _) in [("dir", dir), ("recursive", recursive)].iter().filter(|(_, wanted)| *wanted) {
        request.query.push((name, bool_text(true)));
    }
    request.content_type = FORM;
    request.once = true;
    read(&cluster.send(&request, cluster.deadline())?)
}

/// Waits for the first change to a key at or after `index`, or for the next change if that is 0.
pub(crate) fn wait(
    cluster: &Cluster,
    key: &[u8],
    index: u64,
    recursive: bool,
) -> Result<Response, Error> {
    let mut request = key_request(Method::GET, key);
    request.query = vec![
        ("wait", bool_text(true)),
        ("waitIndex", index.to_string().into_bytes()),
        ("recursive", bool_text(recursive)),
    ];
    request.waits = true;
    loop {
        match read(&cluster.send(&request, None)?) {
            Err(Error::EmptyBody) => {}
            outcome => return outcome,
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
        assert_eq!((response.index, &*response.node().value), (7, "<1>"));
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
