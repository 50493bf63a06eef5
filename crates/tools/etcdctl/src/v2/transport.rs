//! Sends each HTTP request over a new connection, and reports failures with Go's error texts.

use std::{cell::OnceCell, path::Path, time::Duration};

use http_stack::base::{BodyError, Connection};
use hyper::{
    Method, Request,
    body::{Bytes, Incoming},
    header::{HOST, USER_AGENT},
};
use serde::de::DeserializeOwned;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, timeout_at},
};

use crate::v2::{
    error::{Error, json_error},
    url::{Url, request_target},
};

/// A size limit that no member's response reaches.
const BODY_BYTES_MAX: usize = 1 << 30;

#[derive(Clone, Debug)]
pub(crate) struct HttpRequest {
    pub(crate) method: Method,
    pub(crate) url: Url,
    /// The `Host` header, which stays that of the original endpoint after a redirect.
    pub(crate) host: String,
    /// The `Content-Type` header, or empty for none.
    pub(crate) content_type: &'static str,
    /// The `Authorization` header, or empty for none.
    pub(crate) authorization: String,
    pub(crate) body: Option<String>,
}

#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) headers: hyper::HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpResponse {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.body)
            .map_err(|error| Error::Other(json_error(&self.body, &error)))
    }
}

pub(crate) struct Transport {
    runtime: tokio::runtime::Runtime,
    options: tls::ClientOptions,
    plain: tls::Connector,
    secure: OnceCell<Result<tls::Connector, String>>,
}

impl Transport {
    /// Fails if the TLS files in `options` cannot be read.
    pub(crate) fn new(options: tls::ClientOptions) -> Result<Transport, String> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let plain = tls::Connector::plain(&options);
        let transport = Transport { runtime, options, plain, secure: OnceCell::new() };
        if transport.options.trusted_ca_file.is_some() || transport.options.key_pair.is_some() {
            transport.secure().map_err(|error| error.to_string())?;
        }
        Ok(transport)
    }

    /// Makes the process exit with code 0 on SIGINT.
    pub(crate) fn exit_on_interrupt(&self) {
        self.runtime.spawn(async {
            // If the handler cannot be installed, SIGINT terminates the process anyway.
            if let Ok(mut interrupt) = signal(SignalKind::interrupt()) {
                interrupt.recv().await;
                std::process::exit(0);
            }
        });
    }

    fn secure(&self) -> Result<&tls::Connector, Error> {
        let made = self.secure.get_or_init(|| {
            tls::Connector::new(self.options.clone()).map_err(|error| error.to_string())
        });
        made.as_ref().map_err(Error::other)
    }

    /// Sends a request and reads the whole response. Sets `sent` once the request may have left.
    /// `header_timeout` limits the wait for the headers, and `deadline` that for the whole
    /// response.
    pub(crate) fn exchange(
        &self,
        outgoing: &HttpRequest,
        header_timeout: Option<Duration>,
        deadline: Option<Instant>,
        sent: &mut bool,
    ) -> Result<HttpResponse, Error> {
        let connector = match outgoing.url.scheme.as_str() {
            "https" | "unixs" => self.secure()?,
            _ => &self.plain,
        };
        self.runtime.block_on(async {
            let far = Instant::now() + Duration::from_secs(365 * 24 * 3600);
            let deadline = deadline.unwrap_or(far);
            let until_head = header_timeout.map_or(far, |time| Instant::now() + time).min(deadline);
            let response = match timeout_at(until_head, send(connector, outgoing, sent)).await {
                // Check the time again, because a timeout can be shorter than the timer's
                // resolution.
                Ok(response) if Instant::now() < until_head => response?,
                _ if until_head == deadline => return Err(Error::Deadline),
                _ => return Err(Error::HeaderTimeout),
            };
            let (head, body) = response.into_parts();
            let body = timeout_at(deadline, http_stack::base::collect(body, BODY_BYTES_MAX));
            let body = body.await.map_err(|_| Error::Deadline)?;
            let body = body.map_err(|error| match error {
                BodyError::Http(_) => Error::other("unexpected EOF"),
                BodyError::TooLong(_) => Error::other(error.to_string()),
            })?;
            Ok(HttpResponse { status: head.status.as_u16(), headers: head.headers, body })
        })
    }
}

/// Connects and sends the request. Returns when the response headers have arrived.
async fn send(
    connector: &tls::Connector,
    outgoing: &HttpRequest,
    sent: &mut bool,
) -> Result<hyper::Response<Incoming>, Error> {
    let stream = connect(connector, &outgoing.url).await?;
    let failed = |error: hyper::Error| Error::other(hyper_text(&error));
    let mut sender = Connection::over(Box::new(stream)).await.map_err(failed)?.spawn();
    let mut request =
        Request::builder().method(&outgoing.method).uri(request_target(&outgoing.url));
    request = request.header(HOST, &outgoing.host).header(USER_AGENT, "etcdctl");
    if !outgoing.content_type.is_empty() {
        request = request.header("Content-Type", outgoing.content_type);
    }
    if !outgoing.authorization.is_empty() {
        request = request.header("Authorization", &outgoing.authorization);
    }
    let body = outgoing.body.clone().unwrap_or_default();
    let request = request.body(http_stack::base::full(Bytes::from(body)));
    let request = request.map_err(|error| Error::other(error.to_string()))?;
    *sent = true;
    sender.send_request(request).await.map_err(failed)
}

async fn connect(connector: &tls::Connector, url: &Url) -> Result<tls::Stream, Error> {
    let (scheme, default_port) = match url.scheme.as_str() {
        "http" => (tls::Scheme::Plain, 80),
        "https" => (tls::Scheme::Tls, 443),
        "unix" | "unixs" => {
            let scheme = if url.scheme == "unix" { tls::Scheme::Plain } else { tls::Scheme::Tls };
            let stream = connector.connect_unix(scheme, Path::new(&url.host)).await;
            return stream.map_err(|error| dial_error(&error, &url.host));
        }
        other => {
            let scheme = go_text::quote::quote(other);
            return Err(Error::other(format!("unsupported protocol scheme {scheme}")));
        }
    };
    if url.host.is_empty() {
        return Err(Error::other("http: no Host in request URL"));
    }
    let (host, port) = match url.host.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => {
            let wrong = || Error::other(format!("dial tcp: address {port}: invalid port"));
            (host, if port.is_empty() { default_port } else { port.parse().map_err(|_| wrong())? })
        }
        _ => (url.host.as_str(), default_port),
    };
    let stream = connector.connect(scheme, &go_text::url::decode_zone(host), port).await;
    stream.map_err(|error| dial_error(&error, host))
}

fn dial_error(error: &tls::Error, host: &str) -> Error {
    match error {
        tls::Error::Dial { is_lookup: true, .. } => {
            Error::Connection(format!("dial tcp: lookup {host}: no such host"))
        }
        tls::Error::Dial { .. } | tls::Error::DialTimeout(_) | tls::Error::Io(_) => {
            Error::Connection(error.to_string())
        }
        other => Error::other(other.to_string()),
    }
}

/// Returns the text that Go has for a request that got no response.
fn hyper_text(error: &hyper::Error) -> String {
    if error.is_incomplete_message() || error.is_closed() || error.is_canceled() {
        return "EOF".to_owned();
    }
    if error.is_parse() {
        return format!("net/http: HTTP/1.x transport connection broken: {error}");
    }
    std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string)
}
