//! HTTP for object stores: `object_store` makes and signs the requests, this carries them, over the
//! connections of `tls`. A few connections are kept for the next request.
//!
//! An answer that is no success becomes a [`Failure`] here, so that the words for it are found at one
//! place, and everything that a server sends beside objects has a limit.

mod answer;
mod failure;
mod pool;
#[cfg(test)]
mod proxy_tests;

use std::{
    fmt,
    path::PathBuf,
    sync::Arc,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use async_trait::async_trait;
use http::{
    HeaderValue, Method, StatusCode, Uri,
    header::{HOST, IF_NONE_MATCH, USER_AGENT},
};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpRequest, HttpRequestBody, HttpResponse,
        HttpResponseBody, HttpService,
    },
};

pub(crate) use failure::{Failure, Refusal};
use pool::{Origin, Pool};

/// How long opening a connection may take, and its handshake again.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// What connections to a bucket are opened with.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trust {
    /// The authorities that sign the server's certificate; the system's if there is no file.
    pub(crate) ca: Option<PathBuf>,
    /// Whether any certificate will do.
    pub(crate) skip_verify: bool,
    /// The variables that may name a proxy.
    pub(crate) options: crate::options::Options,
}

/// Sends requests; cheap to clone, and clones share their connections.
#[derive(Clone)]
pub(crate) struct Client {
    inner: Arc<Inner>,
}

struct Inner {
    pool: Pool,
    /// Whether a large object may be completed only where nothing has its name yet.
    guards_completion: AtomicBool,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Client")
    }
}

impl Client {
    /// Opens no connection yet, but reads the authorities, unless no request will be encrypted.
    pub(crate) fn new(trust: &Trust, encrypted: bool) -> Result<Client, tls::Error> {
        let options = tls::ClientOptions {
            trusted_ca_file: trust.ca.clone(),
            insecure_skip_verify: trust.skip_verify,
            protocols: vec![tls::HTTP1],
            dial_timeout: CONNECT_TIMEOUT,
            handshake_timeout: CONNECT_TIMEOUT,
            ..tls::ClientOptions::default()
        };
        let connector = match encrypted {
            true => tls::Connector::new(options)?,
            false => tls::Connector::plain(&options),
        };
        let variable = |name: &str| trust.options.variable(name).map(str::to_owned);
        let proxy = tls::Proxy::from_variables(variable).filter(|_| encrypted);
        proxy.iter().try_for_each(tls::Proxy::check).map_err(tls::Error::Options)?;
        let pool = Pool::new(connector, proxy);
        let guards_completion = AtomicBool::new(false);
        Ok(Client { inner: Arc::new(Inner { pool, guards_completion }) })
    }

    /// From now on, an upload in parts to S3 is completed on the condition that its name is free.
    pub(crate) fn guard_completion(&self) {
        self.inner.guards_completion.store(true, Ordering::Relaxed);
    }

    /// Sends a request. An answer that is no success is an error.
    pub(crate) async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let guarded =
            self.inner.guards_completion.load(Ordering::Relaxed) && completes_upload(&request);
        if !guarded {
            return self.exchange(request).await;
        }
        let plain = request.clone();
        let mut request = request;
        request.headers_mut().insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
        match self.exchange(request).await {
            Err(Failure::Refused(refusal)) if refusal.lacks_conditions() => {
                self.inner.guards_completion.store(false, Ordering::Relaxed);
                self.exchange(plain).await
            }
            answer => answer,
        }
    }

    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let (origin, request) = address(request)?;
        let is_list = is_list(request.uri());
        let (response, connection) = self.inner.pool.send(&origin, request).await?;
        let (head, body) = response.into_parts();
        let body = answer::Answer::new(body, connection, is_list);
        if head.status.is_success() {
            return Ok(http::Response::from_parts(head, HttpResponseBody::new(body)));
        }
        Err(Failure::Refused(Refusal::read(&head, body).await))
    }
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(|failure| HttpError::new(failure.http_kind(), failure))
    }
}

impl HttpConnector for Client {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// Where a request goes, and the request as it stands on a connection.
fn address(mut request: HttpRequest) -> Result<(Origin, http::Request<HttpRequestBody>), Failure> {
    let (origin, host) = Origin::of(request.uri())?;
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    let path = Uri::try_from(path)
        .map_err(|error| Failure::Unreached(format!("invalid request path: {error}")))?;
    *request.uri_mut() = path;
    let headers = request.headers_mut();
    headers.insert(HOST, host);
    headers.insert(USER_AGENT, HeaderValue::from_static("oxetcd"));
    Ok((origin, request))
}

/// Whether the answer is a page of names, rather than an object.
fn is_list(uri: &Uri) -> bool {
    let query = uri.query().unwrap_or_default();
    query.contains("list-type=") || query.contains("comp=list")
}

/// Whether this makes one object of parts (S3's `CompleteMultipartUpload`).
fn completes_upload(request: &HttpRequest) -> bool {
    let query = request.uri().query().unwrap_or_default();
    request.method() == Method::POST && query.contains("uploadId=")
}

/// Whether a request that was answered so may succeed if it is sent again.
fn passes(status: StatusCode) -> bool {
    let busy = [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT];
    let never = [StatusCode::NOT_IMPLEMENTED, StatusCode::INSUFFICIENT_STORAGE];
    busy.contains(&status) || status.is_server_error() && !never.contains(&status)
}
