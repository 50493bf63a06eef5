//! HTTP for object storage. `object_store` builds and signs the requests, and this module sends
//! them over pooled connections from the `tls` crate.
//!
//! Every error response becomes a [`SendError`] here, so that errors are explained in one place.
//! All responses other than objects have a size limit.

mod clock;
mod failure;
mod page;
mod pool;
#[cfg(test)]
mod proxy_tests;
mod retry;

use std::{
    fmt,
    path::PathBuf,
    sync::Arc,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{
    HeaderValue, Method, Uri,
    header::{HOST, IF_NONE_MATCH, USER_AGENT},
};
use http_body_util::{BodyExt as _, Limited};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpRequest, HttpRequestBody, HttpResponse,
        HttpResponseBody, HttpService,
    },
};
use parking_lot::Mutex;

use crate::{
    options::Options,
    place::{Place, Provider},
    progress::Progress,
    setup_error::SetupError,
};
pub(crate) use clock::ServerClock;
pub(crate) use failure::{Refusal, SendError};
use pool::{Origin, Pool};
pub(crate) use retry::pause;

/// The time limit for connecting, and again for the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The size limit for a successful response that may contain an error.
const OUTCOME_MAX_BYTES: usize = 64 << 10;
/// The size limit for a response or a file with credentials.
pub(crate) const KEYS_MAX_BYTES: usize = 256 << 10;

#[derive(Clone, Debug)]
pub(crate) struct Trust {
    /// The CA bundle that verifies the server. The default is the system's.
    pub(crate) ca: Option<PathBuf>,
    pub(crate) skip_verify: bool,
    /// The variables that may name a proxy.
    pub(crate) options: Options,
}

/// Sends requests; cheap to clone, and clones share their connections.
#[derive(Clone)]
pub(crate) struct Client {
    inner: Arc<Inner>,
    /// For how long requests are retried.
    timeout: Duration,
    is_for_credentials: bool,
}

struct Inner {
    pool: Pool,
    /// Whether a multipart upload is completed only if the object does not exist.
    guards_completion: AtomicBool,
    has_responded: AtomicBool,
    clock: Mutex<Option<ServerClock>>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Client")
    }
}

impl Client {
    /// Returns a client for `endpoint` with the TLS settings of a bucket's URL.
    pub(crate) fn of(
        place: &Place,
        endpoint: &str,
        options: &Options,
    ) -> Result<Client, SetupError> {
        let bundle = options.variable("AWS_CA_BUNDLE").filter(|_| place.provider == Provider::S3);
        let trust = Trust {
            ca: place.ca.clone().or(bundle.map(PathBuf::from)),
            skip_verify: place.insecure_skip_verify,
            options: options.clone(),
        };
        Client::new(&trust, endpoint.starts_with("https:"), place.timeout)
    }

    /// Reads the CA bundle if requests will be encrypted. It opens no connection yet.
    pub(crate) fn new(
        trust: &Trust,
        encrypted: bool,
        timeout: Duration,
    ) -> Result<Client, SetupError> {
        let options = tls::ClientOptions {
            trusted_ca_file: trust.ca.clone(),
            insecure_skip_verify: trust.skip_verify,
            protocols: vec![tls::HTTP1],
            dial_timeout: CONNECT_TIMEOUT,
            handshake_timeout: CONNECT_TIMEOUT,
            ..tls::ClientOptions::default()
        };
        let connector = match encrypted {
            true => tls::Connector::skipping_malformed_cas(options)?,
            false => tls::Connector::plain(&options),
        };
        let variable = |name: &str| trust.options.variable(name).map(str::to_owned);
        let proxy = if encrypted { tls::Proxy::from_variables(variable)? } else { None };
        let inner = Inner {
            pool: Pool::new(connector, proxy),
            guards_completion: AtomicBool::new(false),
            has_responded: AtomicBool::new(false),
            clock: Mutex::default(),
        };
        Ok(Client { inner: Arc::new(inner), timeout, is_for_credentials: false })
    }

    /// Makes this the client of a service that issues credentials. Reading the body is then a part
    /// of each attempt.
    pub(crate) fn for_credentials(self) -> Client {
        Client { is_for_credentials: true, ..self }
    }

    /// The server's clock at its latest response.
    pub(crate) fn clock(&self) -> Option<ServerClock> {
        *self.inner.clock.lock()
    }

    /// Makes later S3 multipart uploads complete only if the object does not exist.
    pub(crate) fn guard_completion(&self) {
        self.inner.guards_completion.store(true, Ordering::Relaxed);
    }

    /// Sends a request. An error response is a failure.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, SendError> {
        let guarded =
            self.inner.guards_completion.load(Ordering::Relaxed) && completes_upload(&request);
        if !guarded {
            return self.exchange(request).await;
        }
        let plain = request.clone();
        let mut request = request;
        request.headers_mut().insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
        match self.exchange(request).await {
            Err(SendError::Refused(refusal)) if refusal.lacks_conditions() => {
                self.inner.guards_completion.store(false, Ordering::Relaxed);
                self.exchange(plain).await
            }
            result => result,
        }
    }

    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, SendError> {
        let is_completion = completes_upload(&request);
        let (origin, request) = address(request)?;
        let uri = request.uri().clone();
        let listing = page::Listing::of(request.uri());
        let is_batch = request.uri().query().is_some_and(|query| query.contains("comp=batch"));

        let (response, connection) = self.inner.pool.send(&origin, request).await?;
        let (head, body) = response.into_parts();
        self.inner.has_responded.store(true, Ordering::Relaxed);
        if let Some(clock) = ServerClock::of(&head.headers) {
            *self.inner.clock.lock() = Some(clock);
        }
        let body = pool::ResponseBody::new(body, connection);
        if !head.status.is_success() {
            return Err(SendError::Refused(Refusal::read(&uri, &head, body).await));
        }

        let mut body = HttpResponseBody::new(body);
        if self.is_for_credentials {
            body = collect(body, KEYS_MAX_BYTES).await?.into();
        } else if let Some(listing) = listing {
            body = listing.check(&collect(body, page::MAX_BYTES).await?)?.into();
        } else if is_batch || is_completion {
            // The library sends each Azure deletion as a batch, and drops the error code inside. S3
            // sends its status before it joins the parts of an upload, which may then fail.
            let outcome = collect(body, OUTCOME_MAX_BYTES).await?;
            let text = String::from_utf8_lossy(&outcome);
            let refusal = match is_batch {
                true => Refusal::in_batch(&text),
                false => text
                    .contains("<Error>")
                    .then(|| Refusal::new(head.status, &head.headers, &text)),
            };
            if let Some(refusal) = refusal {
                return Err(SendError::Refused(refusal));
            }
            body = outcome.into();
        }
        Ok(http::Response::from_parts(head, body))
    }
}

pub(crate) async fn collect(body: HttpResponseBody, limit: usize) -> Result<Bytes, SendError> {
    let body = Limited::new(body, limit).collect().await;
    Ok(body
        .map_err(|error| SendError::Cut(format!("cannot read the response: {error}")))?
        .to_bytes())
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let progress = Progress::current();
        Ok(progress.suspended(self.persist(request, progress.limit)).await?)
    }
}

impl HttpConnector for Client {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// Splits a request into its destination and its form on the wire.
fn address(
    mut request: HttpRequest,
) -> Result<(Origin, http::Request<HttpRequestBody>), SendError> {
    let (origin, host) = Origin::of(request.uri())?;
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    let path = Uri::try_from(path)
        .map_err(|error| SendError::Unreached(format!("invalid request path: {error}")))?;
    *request.uri_mut() = path;
    let headers = request.headers_mut();
    headers.insert(HOST, host);
    headers.insert(USER_AGENT, HeaderValue::from_static("oxetcd"));
    Ok((origin, request))
}

/// Whether this is S3's `CompleteMultipartUpload`.
fn completes_upload(request: &HttpRequest) -> bool {
    let query = request.uri().query().unwrap_or_default();
    request.method() == Method::POST && query.contains("uploadId=")
}
