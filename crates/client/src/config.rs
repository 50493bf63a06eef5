//! The settings of a client.

use std::time::Duration;

use crate::{endpoint::Endpoint, error::Error};

/// The default limit on the size of a request, as in etcd's Go client.
pub const DEFAULT_MAX_REQUEST_BYTES: usize = 2 * 1024 * 1024;
/// The default limit on the size of a response, as in etcd's Go client.
pub const DEFAULT_MAX_RECV_BYTES: usize = i32::MAX as usize;
/// The shortest interval between pings. Servers close a connection that pings more often.
pub const MIN_KEEPALIVE_TIME: Duration = Duration::from_secs(10);

/// How the client authenticates.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// A user name and password. The client exchanges them for a token, and again when the token
    /// expires.
    Password {
        /// The user name.
        name: String,
        /// The user's password.
        password: String,
    },
    /// A token that was issued elsewhere. It is never refreshed.
    Token(String),
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Credentials::Password { name, .. } => write!(f, "Password({name})"),
            Credentials::Token(_) => f.write_str("Token"),
        }
    }
}

/// The settings of a client, for [`Client::new`](crate::Client::new).
#[derive(Clone)]
pub struct Config {
    /// The client URLs of the cluster. There must be at least one.
    pub endpoints: Vec<Endpoint>,
    /// The time limit for one connection attempt, and for fetching the first token.
    pub dial_timeout: Option<Duration>,
    /// How long a connection with open calls may be silent before the client pings it. Values below
    /// [`MIN_KEEPALIVE_TIME`] are raised to it.
    pub keepalive_time: Option<Duration>,
    /// How long the client waits for the response to a ping before it closes the connection.
    pub keepalive_timeout: Duration,
    /// The maximum size of a request in bytes.
    pub max_request_bytes: usize,
    /// The maximum size of a response in bytes.
    pub max_recv_bytes: usize,
    /// The credentials, if the cluster requires authentication.
    pub credentials: Option<Credentials>,
    /// The TLS settings, from [`Config::with_tls`] or [`connector`]. Without them, `https`
    /// endpoints are verified against the system's CAs, and other endpoints do not use TLS.
    pub tls: Option<tls::Connector>,
}

/// Reads the certificate files in `options` and returns a connector for gRPC over TLS.
pub fn connector(options: tls::ClientOptions) -> Result<tls::Connector, tls::Error> {
    tls::Connector::new(tls::ClientOptions { protocols: vec![tls::HTTP2], ..options })
}

impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config")
            .field("endpoints", &self.endpoints)
            .field("credentials", &self.credentials)
            .field("tls", &self.tls.is_some())
            .finish_non_exhaustive()
    }
}

impl Config {
    /// Like [`Config::new`], but parses the endpoints from strings.
    pub fn from_endpoints(endpoints: impl IntoIterator<Item: AsRef<str>>) -> Config {
        Config::new(endpoints.into_iter().map(|url| Endpoint::parse(url.as_ref())).collect())
    }

    /// Authenticates as this user.
    pub fn with_password(self, name: impl Into<String>, password: impl Into<String>) -> Config {
        let credentials = Credentials::Password { name: name.into(), password: password.into() };
        Config { credentials: Some(credentials), ..self }
    }

    /// Uses TLS with these options. Fails if a certificate or key cannot be read.
    pub fn with_tls(self, options: tls::ClientOptions) -> Result<Config, Error> {
        let tls = connector(options).map_err(|error| Error::Config(error.to_string()))?;
        Ok(Config { tls: Some(tls), ..self })
    }

    /// Returns the default settings for these endpoints, without credentials.
    pub fn new(endpoints: Vec<Endpoint>) -> Config {
        Config {
            endpoints,
            dial_timeout: None,
            keepalive_time: None,
            keepalive_timeout: Duration::from_secs(20),
            max_request_bytes: DEFAULT_MAX_REQUEST_BYTES,
            max_recv_bytes: DEFAULT_MAX_RECV_BYTES,
            credentials: None,
            tls: None,
        }
    }
}
