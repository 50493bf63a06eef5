//! Parses queries and forms as Go's `net/http` does.

use std::collections::HashMap;

use bytes::Bytes;
use go_text::{
    escape::{Part, unescape},
    number,
};
use http::{Method, Request, header};
use hyper::body::Body;

use member_runtime::{
    calls::{self, BodyError},
    limits::V2_BODY_BYTES_MAX,
};

/// The parameters of a request. Values from the body come before those from the query.
#[derive(Debug, Default)]
pub(crate) struct Form(HashMap<Vec<u8>, Vec<Vec<u8>>>);

impl Form {
    /// Reads query and body. The error is Go's text.
    pub(super) async fn read<B>(request: Request<B>) -> Result<Form, String>
    where
        B: Body<Data = Bytes>,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let (parts, body) = request.into_parts();
        let mut form = Form::default();
        let mut failed = None;
        if matches!(parts.method, Method::POST | Method::PUT | Method::PATCH) {
            let kind = parts.headers.get(header::CONTENT_TYPE).map(|kind| kind.as_bytes());
            let kind = kind.unwrap_or_default().split(|byte| *byte == b';').next();
            let kind = kind.unwrap_or_default().trim_ascii();
            if kind.eq_ignore_ascii_case(b"application/x-www-form-urlencoded") {
                failed = form.add(&read_body(body).await?).err();
            }
        }
        let added = form.add(parts.uri.query().unwrap_or_default().as_bytes());
        match failed.or(added.err()) {
            Some(error) => Err(error),
            None => Ok(form),
        }
    }

    /// Parses a query, and skips malformed pairs.
    pub(crate) fn of_query(query: &str) -> Form {
        let mut form = Form::default();
        let _skipped = form.add(query.as_bytes());
        form
    }

    pub(crate) fn all(&self, key: &str) -> &[Vec<u8>] {
        self.0.get(key.as_bytes()).map_or(&[], Vec::as_slice)
    }

    /// Adds the valid pairs, and returns the first error.
    fn add(&mut self, text: &[u8]) -> Result<(), String> {
        let mut failed = Ok(());
        for pair in text.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()) {
            if pair.contains(&b';') {
                failed = failed.and(Err("invalid semicolon separator in query".to_owned()));
                continue;
            }
            let at = pair.iter().position(|byte| *byte == b'=');
            let (key, value) = at.map_or((pair, &b""[..]), |at| (&pair[..at], &pair[at + 1..]));
            match (unescape(key, Part::Query), unescape(value, Part::Query)) {
                (Ok(key), Ok(value)) => self.0.entry(key).or_default().push(value),
                (Err(error), _) | (_, Err(error)) => failed = failed.and(Err(error)),
            }
        }
        failed
    }

    /// Returns the first value of a parameter.
    pub(crate) fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.get(key.as_bytes()).map(|values| &values[0][..])
    }

    /// Returns the first value, or an empty one if the parameter is absent.
    pub(super) fn value(&self, key: &str) -> &[u8] {
        self.get(key).unwrap_or_default()
    }

    /// Parses a number. An absent parameter is 0.
    pub(super) fn number(&self, key: &str) -> Option<u64> {
        let Some(value) = self.get(key) else { return Some(0) };
        if value.is_empty() || !value.iter().all(u8::is_ascii_digit) {
            return None;
        }
        std::str::from_utf8(value).ok()?.parse().ok()
    }

    /// Parses a value as Go's `ParseBool` does. An absent parameter is false.
    pub(super) fn bool(&self, key: &str) -> Option<bool> {
        let Some(value) = self.get(key) else { return Some(false) };
        number::truth(std::str::from_utf8(value).ok()?)
    }
}

/// Reads the whole body, and charges its memory to the current call. The error is Go's text for an
/// oversized body, or the connection's error. If the memory budget refuses the body, the call is
/// marked as failed.
pub(super) async fn read_body<B>(body: B) -> Result<Bytes, String>
where
    B: Body<Data = Bytes>,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let connection = calls::note(|call| call.connection.clone()).expect("a v2 request is a call");
    let kept = connection.read_body(body, V2_BODY_BYTES_MAX).await.map(|(body, mut memory)| {
        memory.resize(memory.bytes() + calls::CALL_BYTES);
        calls::note(|call| call.memory = memory);
        body
    });
    kept.map_err(|error| match error {
        BodyError::TooLong => "http: POST too large".to_owned(),
        BodyError::Broken(error) => error,
        BodyError::Refused(failure) => {
            let text = failure.message().to_owned();
            calls::note(|call| call.end(Some(&failure.into())));
            text
        }
    })
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;

    use super::*;

    async fn form(
        method: &str,
        query: &str,
        kind: &str,
        body: &'static str,
    ) -> Result<Form, String> {
        let request = Request::builder().method(method).uri(format!("/v2/keys/a?{query}"));
        let request = request.header("content-type", kind).body(Full::new(Bytes::from(body)));
        let clients = std::sync::Arc::new(calls::Clients::default());
        let connection = clients.connect(calls::Ends::default(), None);
        let record = calls::Record::new(connection, calls::CallKind::V2Put, false);
        calls::within(record, Form::read(request.unwrap())).await.0
    }

    const URL_ENCODED: &str = "application/x-www-form-urlencoded; charset=utf-8";

    #[tokio::test]
    async fn the_body_takes_precedence_over_the_query() {
        let read = form("PUT", "a=1&b=%41+x&flag", URL_ENCODED, "a=2&n=7").await.unwrap();
        assert_eq!((read.value("a"), read.value("b")), (&b"2"[..], &b"A x"[..]));
        assert_eq!((read.get("flag"), read.get("none")), (Some(&b""[..]), None));
        assert_eq!((read.number("n"), read.number("none")), (Some(7), Some(0)));
        assert_eq!((read.number("b"), read.number("flag")), (None, None));
        for (method, kind) in [("GET", URL_ENCODED), ("DELETE", URL_ENCODED), ("PUT", "text/plain")]
        {
            assert_eq!(form(method, "", kind, "a=2").await.unwrap().get("a"), None);
        }
    }

    #[tokio::test]
    async fn booleans_are_those_of_go() {
        let read = form("GET", "t=1&u=TRUE&f=False&x=yes&y=", "", "").await.unwrap();
        let bools = ["t", "u", "f", "none", "x", "y"].map(|key| read.bool(key));
        assert_eq!(bools, [Some(true), Some(true), Some(false), Some(false), None, None]);
    }

    #[tokio::test]
    async fn broken_escapes_are_refused() {
        for (query, text) in [
            ("a=%zz", "invalid URL escape \"%zz\""),
            ("a=%1", "invalid URL escape \"%1\""),
            ("a;b", "invalid semicolon separator in query"),
        ] {
            assert_eq!(form("GET", query, "", "").await.unwrap_err(), text);
        }
    }
}
