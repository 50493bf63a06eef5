//! Establishes one connection to an endpoint: dialing, TLS and the HTTP/2 handshake.

use std::{
    fmt, io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::oneshot,
};

use crate::{
    config::{Config, MIN_KEEPALIVE_TIME, connector},
    endpoint::{Address, Endpoint, Security},
    error::Error,
    http2::{Driver, Keepalive, Sender, Streams, counted_handshake},
};

/// The timeout of a connection attempt, as in gRPC libraries.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// An HTTP/2 connection, with the scheme and authority for its requests. Clones share it.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) sender: Sender,
    pub(crate) streams: Arc<Streams>,
    pub(crate) scheme: http::uri::Scheme,
    pub(crate) authority: http::uri::Authority,
}

/// A connection on which the server has begun its preface.
pub(crate) struct Connected {
    pub(crate) connection: Connection,
    pub(crate) driver: Driver,
    /// Resolves when the server continues after the first byte. A member does that once it is
    /// ready, or to respond to a request.
    pub(crate) serves: oneshot::Receiver<()>,
}

/// A failed connection attempt. It is displayed as Go's gRPC library words it.
#[derive(Debug)]
pub(crate) enum ConnectError {
    /// Dialing or the TLS handshake failed.
    Socket(tls::Error),
    /// The endpoint is not a host with a port.
    Address(String),
    /// The endpoint lacks its TLS settings, or the connection failed after the handshake.
    Other(String),
}

impl From<String> for ConnectError {
    fn from(text: String) -> ConnectError {
        ConnectError::Other(text)
    }
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnectError::Socket(
                error @ (tls::Error::Dial { .. } | tls::Error::DialTimeout(_)),
            ) => write!(f, "transport: Error while dialing: {error}"),
            ConnectError::Socket(error) => {
                write!(f, "transport: authentication handshake failed: {error}")
            }
            ConnectError::Address(why) => write!(f, "transport: Error while dialing: {why}"),
            ConnectError::Other(text) => f.write_str(text),
        }
    }
}

/// The settings that all connections of a client share.
#[derive(Clone)]
pub(crate) struct Connector {
    keepalive: Option<Keepalive>,
    plain: tls::Connector,
    encrypted: Option<tls::Connector>,
    /// Whether to use TLS for endpoints whose scheme leaves that open.
    prefer_encrypted: bool,
    proxy: Option<tls::Proxy>,
}

impl Connector {
    /// Creates the connector for `config`. Fails if the default TLS settings are needed and cannot
    /// be loaded.
    pub(crate) fn new(config: &Config, proxy: Option<tls::Proxy>) -> Result<Connector, Error> {
        let options = tls::ClientOptions {
            dial_timeout: CONNECT_TIMEOUT,
            handshake_timeout: CONNECT_TIMEOUT,
            ..tls::ClientOptions::default()
        };
        let plain = tls::Connector::plain(&options);
        let required = |endpoint: &Endpoint| endpoint.security == Security::Required;
        let encrypted = match &config.tls {
            Some(connector) => Some(connector.clone()),
            None if config.endpoints.iter().any(required) => {
                let connector = connector(options);
                Some(connector.map_err(|error| Error::Config(error.to_string()))?)
            }
            None => None,
        };
        Ok(Connector {
            keepalive: config.keepalive_time.map(|time| Keepalive {
                time: time.max(MIN_KEEPALIVE_TIME),
                timeout: config.keepalive_timeout,
            }),
            plain,
            encrypted,
            prefer_encrypted: config.tls.is_some(),
            proxy,
        })
    }

    /// Connects to an endpoint. Errors name the failed step, with the texts of Go's gRPC library.
    pub(crate) async fn connect(&self, endpoint: &Endpoint) -> Result<Connected, ConnectError> {
        let authority = http::uri::Authority::try_from(endpoint.authority.as_str())
            .map_err(|error| format!("invalid endpoint {endpoint}: {error}"))?;
        let (stream, encrypted) = self.dial(endpoint).await?;

        let (has_first_byte, first_byte) = oneshot::channel();
        let (has_more, serves) = oneshot::channel();
        let stream = Preface { stream, signals: vec![has_more, has_first_byte] };
        let (sender, mut driver, streams) = counted_handshake(stream, self.keepalive)
            .await
            .map_err(|error| format!("transport: {}", cause(&error)))?;

        // Wait for the server's first byte. A server that rejects the client's certificate or
        // speaks another protocol must not be given requests.
        tokio::select! {
            biased;
            end = &mut driver => {
                let why = end.err().map_or_else(|| "EOF".to_owned(), |error| cause(&error));
                return Err(format!("{PREFACE}: {why}").into());
            }
            received = first_byte => received.map_err(|_| format!("{PREFACE}: EOF"))?,
            () = tokio::time::sleep(CONNECT_TIMEOUT) => {
                return Err(format!("{PREFACE}: i/o timeout").into());
            }
        }

        let scheme = match encrypted {
            true => http::uri::Scheme::HTTPS,
            false => http::uri::Scheme::HTTP,
        };
        let connection = Connection { sender, streams, scheme, authority };
        Ok(Connected { connection, driver, serves })
    }

    pub(crate) fn uses_tls(&self, endpoint: &Endpoint) -> bool {
        match endpoint.security {
            Security::Required => true,
            Security::Optional => self.prefer_encrypted,
            Security::Plain => false,
        }
    }

    pub(crate) fn uses_proxy(&self, endpoint: &Endpoint) -> bool {
        let (Some(proxy), Address::Tcp(address)) = (&self.proxy, &endpoint.address) else {
            return false;
        };
        host_port(address).is_ok_and(|(host, port)| proxy.tunnel_to(host, port).is_some())
    }

    /// Opens the endpoint's socket, and returns it with whether it uses TLS.
    pub(crate) async fn dial(
        &self,
        endpoint: &Endpoint,
    ) -> Result<(tls::Stream, bool), ConnectError> {
        let encrypted = self.encrypted.as_ref().filter(|_| self.uses_tls(endpoint));
        let (connector, scheme) = match encrypted {
            Some(connector) => (connector, tls::Scheme::Tls),
            None if endpoint.security == Security::Required => {
                return Err("no TLS configuration for this endpoint".to_owned().into());
            }
            None => (&self.plain, tls::Scheme::Plain),
        };

        let stream = match &endpoint.address {
            Address::Tcp(address) => {
                let (host, port) = host_port(address)?;
                connector.connect_via(self.proxy.as_ref(), scheme, host, port).await
            }
            Address::Unix(path) => {
                let connector = connector.with_server_name(endpoint.server_name());
                connector.connect_unix(scheme, path).await
            }
        };
        let stream = stream.map_err(ConnectError::Socket)?;
        Ok((stream, encrypted.is_some()))
    }
}

/// The error prefix for a connection that fails before the server has sent anything.
const PREFACE: &str = "error reading server preface";

/// Returns the text of an error's root cause.
pub(crate) fn cause(error: &dyn std::error::Error) -> String {
    let mut inner = error;
    while let Some(source) = inner.source() {
        inner = source;
    }
    inner.to_string()
}

/// A stream that signals when the server's first bytes arrive.
struct Preface<S> {
    stream: S,
    /// One signal for each of the next bytes, starting from the end.
    signals: Vec<oneshot::Sender<()>>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Preface<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        let left = self.signals.len().saturating_sub(buf.filled().len() - before);
        for signal in self.signals.drain(left..) {
            // The receiver is gone if the attempt was abandoned.
            let _ = signal.send(());
        }
        polled
    }
}

tls::pass_writes_on!(Preface<S>.stream);

/// Splits `host:port`, with Go's error texts.
fn host_port(address: &str) -> Result<(&str, u16), ConnectError> {
    let failed = |why: String| ConnectError::Address(format!("dial tcp: {why}"));
    match address.rsplit_once(':') {
        Some((host, port)) if host.contains(':') == host.ends_with(']') => {
            let number = port.parse();
            number
                .map(|port| (host, port))
                .map_err(|_| failed(format!("lookup tcp/{port}: unknown port")))
        }
        Some(_) => Err(failed(format!("address {address}: too many colons in address"))),
        None => Err(failed(format!("address {address}: missing port in address"))),
    }
}
