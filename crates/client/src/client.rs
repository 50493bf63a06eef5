//! The client, and what it adds to each call: metadata, size limits, the deadline and retries.

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use http::uri::PathAndQuery;
use parking_lot::RwLock;
use prost::Message;
use tokio::time::Instant;
use tokio_stream::Stream;
use tonic::{
    Request, Status, Streaming,
    body::Body,
    client::Grpc,
    metadata::{Ascii, MetadataValue},
};
use tonic_prost::ProstCodec;
use tower_service::Service as _;

use crate::{
    balancer::Balancer,
    channel::{Channel, InProcess, is_not_sent},
    codec::{AnyCodec, AnyResponse},
    config::{Config, Credentials},
    connect::Connector,
    contact::Contact,
    endpoint::Endpoint,
    error::Error,
    member,
    retry::{self, MAX_ATTEMPTS, Next, Policy, RetryContext},
};

const USER_AGENT: &str = concat!("oxetcd-client/", env!("CARGO_PKG_VERSION"));

/// A client of a cluster. It is cheap to clone, and clones share their connections and token.
///
/// [`Client::kv`] and [`Client::grant`] cover everyday use. Every call of the API is also a method
/// that takes its request message from [`proto`](crate::proto).
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    options: Options,
}

struct Shared {
    config: Config,
    balancer: Arc<Balancer>,
    channel: Channel,
    contact: Contact,
    token: RwLock<Option<MetadataValue<Ascii>>>,
}

/// The settings that can differ between clones of a client.
#[derive(Clone, Default)]
struct Options {
    deadline: Option<Instant>,
    require_leader: bool,
    /// See [`Client::pinned_to`].
    member: u64,
    /// See [`Client::with_v2_keys`].
    v2_keys: bool,
    /// See [`Client::with_response_limit`].
    response_bytes_max: Option<usize>,
    /// Overrides the token that the clones share.
    token: Option<MetadataValue<Ascii>>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("endpoints", &self.endpoints()).finish_non_exhaustive()
    }
}

impl Client {
    /// Creates a client with the default settings for endpoints such as `http://127.0.0.1:2379`. It
    /// connects in the background, so this succeeds even if the cluster is down.
    pub async fn connect(endpoints: impl IntoIterator<Item: AsRef<str>>) -> Result<Client, Error> {
        Client::new(Config::from_endpoints(endpoints)).await
    }

    /// Creates a client from `config`. It connects in the background, unless it must exchange a
    /// password for a token, which the dial timeout limits. It must be called within a Tokio
    /// runtime.
    ///
    /// Like Go's client, it connects through the proxy that `HTTPS_PROXY` names, except to loopback
    /// addresses and to the hosts in `NO_PROXY`.
    pub async fn new(config: Config) -> Result<Client, Error> {
        Client::with_proxy(config, tls::Proxy::from_environment()).await
    }

    /// Like [`Client::new`], but uses this proxy, or none, regardless of the environment.
    pub async fn with_proxy(config: Config, proxy: Option<tls::Proxy>) -> Result<Client, Error> {
        if config.endpoints.is_empty() {
            return Err(Error::NoEndpoints);
        }
        let connector = Connector::new(&config, proxy)?;
        let balancer = Arc::new(Balancer::new(config.endpoints.clone(), connector));
        let channel = Channel::Balanced(balancer.clone());
        let shared = Shared {
            config,
            balancer,
            channel,
            contact: Contact::default(),
            token: RwLock::new(None),
        };
        let client = Client { shared: Arc::new(shared), options: Options::default() };
        let dialing = match client.shared.config.dial_timeout {
            Some(timeout) if !timeout.is_zero() => client.with_timeout(timeout),
            _ => client.clone(),
        };
        dialing.refresh_token().await?;
        Ok(client)
    }

    /// Creates a client without endpoints, whose calls `serve` responds to. `serve` adds any
    /// credentials, so a call that fails because of them is not repeated.
    pub fn in_process(serve: InProcess) -> Result<Client, Error> {
        let credentials = Some(Credentials::Token(String::new()));
        let config = Config { credentials, ..Config::new(Vec::new()) };
        let balancer = Arc::new(Balancer::new(Vec::new(), Connector::new(&config, None)?));
        let channel = Channel::InProcess(serve);
        let shared = Shared {
            config,
            balancer,
            channel,
            contact: Contact::default(),
            token: RwLock::new(None),
        };
        Ok(Client { shared: Arc::new(shared), options: Options::default() })
    }

    /// Returns a clone with a deadline `timeout` from now. All its calls share that one deadline,
    /// so make a new clone for each operation.
    pub fn with_timeout(&self, timeout: Duration) -> Client {
        self.with_deadline(Instant::now() + timeout)
    }

    /// Returns a clone whose calls fail with [`Error::DeadlineExceeded`] after `deadline`.
    pub fn with_deadline(&self, deadline: Instant) -> Client {
        let options = Options { deadline: Some(deadline), ..self.options.clone() };
        Client { shared: self.shared.clone(), options }
    }

    /// Returns a clone whose calls have no deadline.
    pub fn without_deadline(&self) -> Client {
        let options = Options { deadline: None, ..self.options.clone() };
        Client { shared: self.shared.clone(), options }
    }

    /// Returns a clone whose calls and watches fail, instead of waiting, on a member that has no
    /// leader.
    pub fn require_leader(&self) -> Client {
        let options = Options { require_leader: true, ..self.options.clone() };
        Client { shared: self.shared.clone(), options }
    }

    /// Returns a clone that accepts only this member's responses to reads, status requests and
    /// maintenance, or any member's for 0. If another one responds, the call is repeated on a new
    /// connection, which all clones then use. It fails with [`Error::Config`] if that does not
    /// help, or if it must not be repeated.
    pub fn pinned_to(&self, member: u64) -> Client {
        let options = Options { member, ..self.options.clone() };
        Client { shared: self.shared.clone(), options }
    }

    /// Returns a clone whose snapshots also contain the keys of the v2 API, in a separate bucket.
    /// Servers that do not support this leave them out.
    pub fn with_v2_keys(&self) -> Client {
        let options = Options { v2_keys: true, ..self.options.clone() };
        Client { shared: self.shared.clone(), options }
    }

    /// Returns a clone that refuses a response of more than `bytes` before it reads it, so that the
    /// caller can ask for less. The error [is too large](Error::is_too_large), and is not logged.
    pub fn with_response_limit(&self, bytes: usize) -> Client {
        let options = Options { response_bytes_max: Some(bytes), ..self.options.clone() };
        Client { shared: self.shared.clone(), options }
    }

    /// Returns a clone whose calls use this token, which is never refreshed. Proxies use it to act
    /// on behalf of their clients.
    pub fn with_token(&self, token: MetadataValue<Ascii>) -> Client {
        let options = Options { token: Some(token), ..self.options.clone() };
        Client { shared: self.shared.clone(), options }
    }

    /// Forwards a gRPC request to one of the endpoints, changing only its scheme and authority. It
    /// waits for a connection, and never retries a request that has been sent.
    pub async fn forward(
        &self,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, Status> {
        self.shared.channel.clone().call(request).await
    }

    /// Works like [`Client::range`], but returns the response without decoding it, for a proxy. It
    /// does not check the member of [`Client::pinned_to`].
    pub async fn range_encoded(
        &self,
        request: &api::etcdserverpb::RangeRequest,
    ) -> Result<Bytes, Error> {
        let path = api::method::Method::Range.path();
        self.unary_with(AnyCodec::without_decoding(), path, Policy::Repeatable, request.clone())
            .await
    }

    /// Lets this client and its clones open another connection to an endpoint when the others have
    /// reached the server's `--max-concurrent-streams`. Otherwise, a call waits for another to end.
    pub fn allow_more_connections(&self) {
        self.shared.balancer.allow_growth();
    }

    /// Returns the endpoints that calls are balanced over.
    pub fn endpoints(&self) -> Vec<Endpoint> {
        self.shared.balancer.endpoints()
    }

    /// Replaces the endpoints of this client and its clones. An empty list is an error.
    pub fn set_endpoints(&self, endpoints: Vec<Endpoint>) -> Result<(), Error> {
        if endpoints.is_empty() {
            return Err(Error::NoEndpoints);
        }
        self.shared.balancer.set_endpoints(endpoints);
        Ok(())
    }

    /// Returns the settings that the client was created with.
    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    /// Returns a view of whether the calls of this client and its clones get responses.
    pub fn contact(&self) -> Contact {
        self.shared.contact.clone()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.options.deadline
    }

    /// Fetches a token with the configured credentials. It is not an error if authentication is
    /// disabled.
    pub(crate) async fn refresh_token(&self) -> Result<(), Error> {
        let token = match &self.shared.config.credentials {
            None => return Ok(()),
            Some(Credentials::Token(token)) => token.clone(),
            Some(Credentials::Password { name, password }) => {
                if name.is_empty() || password.is_empty() {
                    return Ok(());
                }
                let request = api::etcdserverpb::AuthenticateRequest {
                    name: name.clone(),
                    password: password.clone(),
                };
                match self.authenticate(request).await {
                    Ok(response) => response.token,
                    Err(error) if error.is(api::error::Error::AuthNotEnabled) => String::new(),
                    Err(error) => return Err(error),
                }
            }
        };
        let value = match token.as_str() {
            "" => None,
            text => Some(text.parse().map_err(|_| {
                Error::Config(
                    "the authentication token contains characters that are \
                    not allowed in gRPC metadata"
                        .to_owned(),
                )
            })?),
        };
        *self.shared.token.write() = value;
        Ok(())
    }

    /// Makes a unary call, and retries it as often as [`retry`] allows.
    pub(crate) async fn unary<M, R>(
        &self,
        path: &'static str,
        policy: Policy,
        message: M,
    ) -> Result<R, Error>
    where
        M: Message,
        R: Message + Default + Send + 'static,
    {
        self.unary_with(AnyCodec::expecting::<R>(), path, policy, message).await
    }

    /// Like [`Client::unary`], with a codec that decodes an `R`.
    pub(crate) async fn unary_with<R: 'static>(
        &self,
        codec: AnyCodec,
        path: &'static str,
        policy: Policy,
        message: impl Message,
    ) -> Result<R, Error> {
        let request = Bytes::from(message.encode_to_vec());
        let response = self.start_unary(path, policy, request, codec).await?;
        Ok(*response.downcast().expect("the codec decodes the expected type"))
    }

    /// Boxes the future, which would otherwise be compiled in each crate that awaits it. It is also
    /// recursive, because a call may refresh the token.
    fn start_unary(
        &self,
        path: &'static str,
        policy: Policy,
        request: Bytes,
        codec: AnyCodec,
    ) -> Pin<Box<dyn Future<Output = Result<AnyResponse, Error>> + Send + '_>> {
        Box::pin(async move {
            let mut retried = None;
            let result = self.attempt_unary(path, policy, request, codec, &mut retried).await;
            if let (Err(Error::DeadlineExceeded { .. }), Some(error)) = (&result, retried) {
                self.shared.contact.end_retries(error);
            }
            result
        })
    }

    /// Leaves the last error that was retried in `retried`, unless it was the only one. A single
    /// one, such as an expired token, does not explain a timeout.
    async fn attempt_unary(
        &self,
        path: &'static str,
        policy: Policy,
        message: Bytes,
        codec: AnyCodec,
        retried: &mut Option<Error>,
    ) -> Result<AnyResponse, Error> {
        let mut attempt = 0;
        // A response from the wrong member explains a later timeout.
        let mut misdirected: Option<Error> = None;
        let mut was_refused = false;
        loop {
            let endpoints = self.shared.balancer.endpoints().len();
            if let Some(pause) = retry::pause(attempt, endpoints) {
                let sleep = async {
                    tokio::time::sleep(pause).await;
                    Ok(())
                };
                self.bounded(sleep).await.map_err(|late| misdirected.take().unwrap_or(late))?;
            }
            let call = async {
                self.check_size(message.len())?;
                let mut grpc = self.grpc();
                let mut request = self.request(message.clone());
                if was_refused {
                    self.decline_useless_redirects(&mut request);
                }
                let response = grpc.unary(request, PathAndQuery::from_static(path), codec).await;
                response.map(tonic::Response::into_inner).map_err(|status| self.error(status))
            };
            let error = match self.bounded(call).await {
                Ok(response) => {
                    let Err(error) = member::check(self.options.member, &*response) else {
                        return Ok(response);
                    };
                    attempt += 1;
                    if policy == Policy::Once || attempt >= member::ATTEMPTS {
                        return Err(error);
                    }
                    misdirected = Some(error);
                    self.shared.balancer.reconnect();
                    continue;
                }
                Err(error) if policy == Policy::Probe => return Err(error),
                Err(error) if self.options.response_bytes_max.is_some() && error.is_too_large() => {
                    return Err(error);
                }
                Err(error) => error,
            };
            match &error {
                error if is_not_sent(error) => was_refused = true,
                error => self.log_failure(path, attempt, error),
            }
            attempt += 1;
            if matches!(error, Error::DeadlineExceeded { .. }) || attempt == MAX_ATTEMPTS {
                return Err(misdirected.unwrap_or(error));
            }
            *retried = (attempt > 1).then(|| error.clone());
            match retry::next(&error, self.retry_context(policy, endpoints, attempt)) {
                Next::Fail => return Err(error),
                Next::Again => {}
                Next::Authenticate => self.refresh_token().await?,
            }
        }
    }

    /// Opens a server stream. It fetches a new token first, because a stream is not retried.
    pub(crate) async fn server_streaming<M, R>(
        &self,
        path: &'static str,
        message: M,
    ) -> Result<Streaming<R>, Error>
    where
        M: Message + Send + Sync + 'static,
        R: Message + Default + Send + 'static,
    {
        self.check_size(message.encoded_len())?;
        self.refresh_token().await?;
        let codec = ProstCodec::<M, R>::default();
        let call = async {
            let mut grpc = self.grpc();
            let request = self.request(message);
            let response = grpc.server_streaming(request, PathAndQuery::from_static(path), codec);
            response.await.map_err(|status| self.error(status))
        };
        Ok(self.bounded(call).await?.into_inner())
    }

    /// Opens a bidirectional stream.
    pub(crate) async fn streaming<M, R, S>(
        &self,
        path: &'static str,
        messages: S,
    ) -> Result<Streaming<R>, Error>
    where
        S: Stream<Item = M> + Send + 'static,
        M: Message + Send + Sync + 'static,
        R: Message + Default + Send + 'static,
    {
        self.refresh_token().await?;
        let codec = ProstCodec::<M, R>::default();
        let call = async {
            let mut grpc = self.grpc();
            let mut request = self.request(messages);
            self.decline_useless_redirects(&mut request);
            let response = grpc.streaming(request, PathAndQuery::from_static(path), codec);
            response.await.map_err(|status| self.error(status))
        };
        Ok(self.bounded(call).await?.into_inner())
    }

    /// Waits for the next message of a stream, until the deadline.
    pub(crate) async fn receive<R>(&self, stream: &mut Streaming<R>) -> Result<Option<R>, Error> {
        self.bounded(async { stream.message().await.map_err(|status| self.error(status)) }).await
    }

    /// Runs `work` until the deadline. If that has passed, `work` does not start: the timer has a
    /// resolution of a millisecond, in which a server can respond.
    pub(crate) async fn bounded<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        self.shared.contact.begin();
        let in_time = match self.options.deadline {
            None => Some(work.await),
            Some(deadline) if deadline <= Instant::now() => None,
            Some(deadline) => tokio::time::timeout_at(deadline, work).await.ok(),
        };

        let late = || Err(Error::DeadlineExceeded { connecting: self.shared.balancer.failure() });
        let result = in_time.unwrap_or_else(late);
        self.shared.contact.end(result.as_ref().err());
        result
    }

    fn grpc(&self) -> Grpc<Channel> {
        Grpc::new(self.shared.channel.clone()).max_decoding_message_size(self.max_recv_bytes())
    }

    fn max_recv_bytes(&self) -> usize {
        self.shared.config.max_recv_bytes.min(self.options.response_bytes_max.unwrap_or(usize::MAX))
    }

    fn check_size(&self, bytes: usize) -> Result<(), Error> {
        let max = self.shared.config.max_request_bytes;
        if bytes <= max {
            return Ok(());
        }
        let text = http_stack::grpc::too_large_to_send(bytes, max);
        Err(Status::resource_exhausted(text).into())
    }

    /// Wraps a message in a request with the client's metadata and deadline.
    fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(deadline) = self.options.deadline {
            request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        }
        let metadata = request.metadata_mut();
        metadata.insert("user-agent", MetadataValue::from_static(USER_AGENT));
        metadata.insert("client-api-version", MetadataValue::from_static(api::version::API));
        if self.options.require_leader {
            metadata.insert("hasleader", MetadataValue::from_static("true"));
        }
        if self.options.v2_keys {
            metadata.insert("oxetcd-v2-keys", MetadataValue::from_static("true"));
        }
        let own = self.options.token.clone();
        if let Some(token) = own.or_else(|| self.shared.token.read().clone()) {
            metadata.insert("token", token);
        }
        request
    }

    /// Asks a member that is cut off to keep the request, if there is no other member to try.
    fn decline_useless_redirects<M>(&self, request: &mut Request<M>) {
        if self.options.member != 0 || self.endpoints().len() < 2 {
            request.metadata_mut().insert("oxetcd-no-redirect", MetadataValue::from_static("true"));
        }
    }

    fn retry_context(&self, policy: Policy, endpoints: usize, attempts: usize) -> RetryContext {
        let credentials = &self.shared.config.credentials;
        RetryContext {
            policy,
            has_password: matches!(
                credentials,
                Some(Credentials::Password { name, password })
                    if !name.is_empty() && !password.is_empty()
            ),
            has_token: self.options.token.is_some() && attempts >= retry::CALLER_TOKEN_ATTEMPTS
                || matches!(credentials, Some(Credentials::Token(_))),
            endpoints,
        }
    }

    /// Converts a status to an error. An expired deadline and an oversized response get the texts
    /// of Go's gRPC library.
    fn error(&self, status: Status) -> Error {
        let late = self.options.deadline.is_some_and(|deadline| deadline <= Instant::now());
        let has_timed_out = status.message() == api::error::Error::Timeout.message()
            || matches!(status.code(), tonic::Code::DeadlineExceeded | tonic::Code::Cancelled);
        if late && has_timed_out {
            return Error::DeadlineExceeded { connecting: None };
        }
        if let Some(bytes) = oversized(status.message()) {
            let text = http_stack::grpc::too_large(bytes, self.max_recv_bytes());
            return Status::resource_exhausted(text).into();
        }
        status.into()
    }

    fn log_failure(&self, method: &'static str, attempt: usize, error: &Error) {
        let text = match error {
            Error::DeadlineExceeded { connecting: Some(why) } => format!(
                "rpc error: code = DeadlineExceeded desc = latest balancer error: \
                 connection error: desc = \"{why}\""
            ),
            error => error.rpc_text(),
        };
        let endpoints = self.endpoints();
        let target = endpoints.first().map_or("", |endpoint| endpoint.authority.as_str());
        let target = format!("etcd-endpoints:///{target}");
        tracing::warn!(target, method, attempt, error = text, "retrying of unary invoker failed");
    }
}

/// Extracts the size from tonic's error for an oversized response.
fn oversized(message: &str) -> Option<usize> {
    let rest = message.strip_prefix("Error, decoded message length too large: found ")?;
    rest.split(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests;
