//! Opens connections with and without TLS.

use std::{
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use go_text::url::join_host_port;
use rustls::{
    ClientConfig,
    client::{Resumption, danger::ServerCertVerifier},
    pki_types::ServerName,
    sign::{CertifiedKey, SingleCertAndKey},
};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    net::{TcpSocket, TcpStream, UnixStream},
    time::Instant,
};
use tokio_rustls::TlsConnector;

use crate::{
    error::{Error, io_text},
    expiry::{self, Expiry},
    lookup::addresses_of,
    lookup_error::LookupError,
    notes::noting,
    parts,
    policy::Policy,
    proxy::{Proxy, TunnelError},
    read_ahead::ReadAhead,
    reload::{INTERVAL, Part, Reloading, Source},
    retransmission,
    roots::Roots,
    stream::{Socket, Stream},
    verifier::{Allowed, Checks, ServerVerifier},
};

/// The idle time before TCP keepalive probes, and the interval between them.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// Whether a connection is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// `http`, `unix`.
    Plain,
    /// `https`, `unixs`.
    Tls,
}

/// The settings for outgoing connections.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// The CAs that sign server certificates. If `None`, the system's CAs are trusted.
    pub trusted_ca_file: Option<PathBuf>,
    /// The certificate chain and key to present if the server requests them.
    pub key_pair: Option<(PathBuf, PathBuf)>,
    /// The name to verify in the server's certificate, instead of the host.
    pub server_name: Option<String>,
    /// Whether to accept any server certificate. The connection is then encrypted but not
    /// authenticated.
    pub insecure_skip_verify: bool,
    /// Which verified certificates are accepted.
    pub allowed: Allowed,
    pub policy: Policy,
    /// The ALPN protocols to offer. If empty, ALPN is not used.
    pub protocols: Vec<&'static str>,
    /// The source address to bind.
    pub local_address: Option<IpAddr>,
    /// The timeout for connecting, excluding the handshake.
    pub dial_timeout: Duration,
    pub handshake_timeout: Duration,
    /// The minimum time between checks for changed files.
    pub reload_interval: Duration,
}

impl Default for ClientOptions {
    fn default() -> ClientOptions {
        ClientOptions {
            trusted_ca_file: None,
            key_pair: None,
            server_name: None,
            insecure_skip_verify: false,
            allowed: Allowed::All,
            policy: Policy::default(),
            protocols: Vec::new(),
            local_address: None,
            dial_timeout: Duration::from_secs(5),
            handshake_timeout: Duration::from_secs(10),
            reload_interval: INTERVAL,
        }
    }
}

/// Opens connections; cheap to clone.
#[derive(Clone)]
pub struct Connector {
    inner: Arc<Inner>,
}

#[derive(Clone)]
struct Inner {
    config: Option<Arc<Reloading<Files>>>,
    server_name: Option<String>,
    local_address: Option<IpAddr>,
    dial_timeout: Duration,
    handshake_timeout: Duration,
    retransmission_min: Option<Duration>,
    near_retransmission_min: Option<Duration>,
}

impl Connector {
    /// Creates a connector for both plain and TLS connections. Fails if a file cannot be loaded.
    pub fn new(options: ClientOptions) -> Result<Connector, Error> {
        Files::open(options, false).map(Connector::of_files)
    }

    /// Like [`Connector::new`], for a CA file that may be a copy of the system's bundle. Some
    /// public CAs are malformed by Go's rules, and must not make the others unusable.
    pub fn skipping_malformed_cas(options: ClientOptions) -> Result<Connector, Error> {
        Files::open(options, true).map(Connector::of_files)
    }

    fn of_files(files: Files) -> Connector {
        let mut connector = Inner::plain(&files.options);
        let interval = files.options.reload_interval;
        connector.config = Some(Arc::new(Reloading::new(files, interval)));
        Connector { inner: Arc::new(connector) }
    }

    /// Creates a connector for plain connections only. It ignores the TLS options and reads no
    /// files.
    pub fn plain(options: &ClientOptions) -> Connector {
        Connector { inner: Arc::new(Inner::plain(options)) }
    }

    /// Returns a copy that verifies `name` in server certificates.
    pub fn with_server_name(&self, name: &str) -> Connector {
        let mut inner = Inner::clone(&self.inner);
        inner.server_name = Some(name.to_owned());
        Connector { inner: Arc::new(inner) }
    }

    /// Returns a copy that calls [`retransmission::lower_minimum`] on its TCP sockets.
    pub fn with_retransmission_min(&self, minimum: Duration) -> Connector {
        let mut inner = Inner::clone(&self.inner);
        inner.retransmission_min = Some(minimum);
        Connector { inner: Arc::new(inner) }
    }

    /// Like [`Connector::with_retransmission_min`], but only where the handshake shows a short
    /// round trip. This suits connections that may carry large messages.
    pub fn with_near_retransmission_min(&self, minimum: Duration) -> Connector {
        let mut inner = Inner::clone(&self.inner);
        inner.near_retransmission_min = Some(minimum);
        Connector { inner: Arc::new(inner) }
    }

    /// Lists the certificates that are currently loaded.
    pub async fn expiries(&self) -> Vec<Expiry> {
        let Some(config) = &self.inner.config else { return Vec::new() };
        config.current().await.expiries.clone()
    }

    /// Returns whether the CA file holds no certificate, so that every server is rejected.
    pub async fn has_empty_ca_file(&self) -> bool {
        let Some(config) = &self.inner.config else { return false };
        config.current().await.has_empty_ca_file
    }

    /// Connects to a host name or IP address (optionally in brackets), trying IPv4 addresses first.
    /// An empty host means this machine, and is verified as `localhost`.
    pub async fn connect(&self, scheme: Scheme, host: &str, port: u16) -> Result<Stream, Error> {
        let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
        let socket = self.inner.dial(host, port).await?;
        let name = if host.is_empty() { "localhost" } else { host };
        self.inner.secure(scheme, name, socket.into()).await
    }

    /// Like [`Connector::connect`], but through a tunnel if `proxy` serves this host. The proxy
    /// then resolves the host's name.
    pub async fn connect_via(
        &self,
        proxy: Option<&Proxy>,
        scheme: Scheme,
        host: &str,
        port: u16,
    ) -> Result<Stream, Error> {
        let Some(tunnel) = proxy.and_then(|proxy| proxy.tunnel_to(host, port)) else {
            return self.connect(scheme, host, port).await;
        };
        let limit = self.inner.dial_timeout + self.inner.handshake_timeout;
        let socket = tokio::time::timeout(limit, tunnel.open(self)).await;
        let socket =
            socket.unwrap_or(Err(TunnelError::TimedOut)).map_err(|it| tunnel.failure(it))?;
        self.inner.secure(scheme, host.trim_matches(['[', ']']), socket).await
    }

    /// Performs the TLS handshake with `host` on a connected socket, such as a proxy tunnel.
    pub async fn secure(&self, host: &str, socket: Socket) -> Result<Stream, Error> {
        self.inner.secure(Scheme::Tls, host.trim_matches(['[', ']']), socket).await
    }

    /// Connects to a Unix socket. With TLS, the certificate must be valid for the configured
    /// `server_name`, or by default for `localhost`.
    pub async fn connect_unix(&self, scheme: Scheme, path: &Path) -> Result<Stream, Error> {
        let failed = |error: std::io::Error| Error::Dial {
            address: path.display().to_string(),
            reason: io_text(&error),
            kind: Some(error.kind()),
            is_refused: error.kind() == ErrorKind::ConnectionRefused,
            is_lookup: false,
        };
        let timeout = self.inner.dial_timeout;
        let socket = match tokio::time::timeout(timeout, UnixStream::connect(path)).await {
            Err(_) => return Err(Error::DialTimeout(path.display().to_string())),
            Ok(connected) => connected.map_err(failed)?,
        };
        self.inner.secure(scheme, "localhost", socket.into()).await
    }
}

impl Inner {
    fn plain(options: &ClientOptions) -> Inner {
        Inner {
            config: None,
            server_name: options.server_name.clone(),
            local_address: options.local_address,
            dial_timeout: options.dial_timeout,
            handshake_timeout: options.handshake_timeout,
            retransmission_min: None,
            near_retransmission_min: None,
        }
    }

    async fn dial(&self, host: &str, port: u16) -> Result<TcpStream, Error> {
        let deadline = Instant::now() + self.dial_timeout;
        let address = || join_host_port(host, port);
        let timed_out = || Error::DialTimeout(address());
        let failed = |error: LookupError| Error::Dial {
            address: address(),
            reason: error.to_string(),
            kind: None,
            is_refused: false,
            is_lookup: true,
        };
        let mut addresses = match tokio::time::timeout_at(deadline, addresses_of(host, port)).await
        {
            Err(_) => return Err(failed(LookupError::TimedOut(host.to_owned()))),
            Ok(found) => found.map_err(failed)?,
        };
        // `[::]` means this machine, even if it has no IPv6.
        if host.parse() == Ok(Ipv6Addr::UNSPECIFIED) {
            addresses.push((Ipv4Addr::UNSPECIFIED, port).into());
        }
        let mut last = timed_out();
        let mut is_refused = false;
        let count = addresses.len();
        for (at, resolved) in addresses.into_iter().enumerate() {
            // The remaining time is divided among the remaining addresses.
            let share = (deadline - Instant::now()) / u32::try_from(count - at).unwrap_or(u32::MAX);
            match tokio::time::timeout(share, self.dial_one(resolved)).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => {
                    is_refused |= error.kind() == ErrorKind::ConnectionRefused;
                    let reason = format!("connect: {}", io_text(&error));
                    last = Error::Dial {
                        address: address(),
                        reason,
                        kind: Some(error.kind()),
                        is_refused,
                        is_lookup: false,
                    };
                }
                Err(_) => last = timed_out(),
            }
        }
        Err(last)
    }

    async fn dial_one(&self, address: SocketAddr) -> std::io::Result<TcpStream> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if let Some(local) = self.local_address.filter(|l| l.is_ipv4() == address.is_ipv4()) {
            socket.bind(SocketAddr::new(local, 0))?;
        }
        if let Some(minimum) = self.retransmission_min {
            retransmission::lower_minimum(&socket, minimum);
        }

        let stream = socket.connect(address).await?;
        // If nothing listens on a local port, the kernel may choose it as the source port too.
        if stream.local_addr().is_ok_and(|local| local == address) {
            // A reset frees the port for its server at once.
            let _best_effort = SockRef::from(&stream).set_linger(Some(Duration::ZERO));
            return Err(std::io::Error::from_raw_os_error(libc::ECONNREFUSED));
        }

        if let Some(minimum) = self.near_retransmission_min
            && retransmission::is_near(&stream)
        {
            retransmission::lower_minimum(&stream, minimum);
        }
        let _best_effort = stream.set_nodelay(true);
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
        let _best_effort = SockRef::from(&stream).set_tcp_keepalive(&keepalive);
        Ok(stream)
    }

    async fn secure(&self, scheme: Scheme, host: &str, socket: Socket) -> Result<Stream, Error> {
        if scheme == Scheme::Plain {
            return Ok(Stream::Plain(socket));
        }
        let Some(config) = &self.config else { return Err(Error::TlsWithoutConfig) };
        let name = self.server_name.as_deref().unwrap_or(host);
        // A certificate names an IPv6 address without its zone.
        let name = name.split_once('%').map_or(name, |(address, _zone)| address);
        let name = ServerName::try_from(name.to_owned())
            .map_err(|_| Error::Options(format!("tls: {name:?} is not a valid server name")))?;
        let handshake = async {
            let config = config.current().await.config.clone();
            let connecting = TlsConnector::from(config).connect(name, ReadAhead::new(socket));
            let (connected, mut notes) = noting(connecting).await;
            connected.map_err(|error| Error::of_handshake(error, &mut notes))
        };
        match tokio::time::timeout(self.handshake_timeout, handshake).await {
            Err(_) => Err(Error::HandshakeTimeout),
            Ok(stream) => Ok(Stream::Opened(Box::new(stream?))),
        }
    }
}

/// The reloadable files of a client.
struct Files {
    options: ClientOptions,
    key_pair: Option<Part<CertifiedKey>>,
    roots: Option<Part<Roots>>,
}

/// The rustls configuration built from the current files.
struct Loaded {
    config: Arc<ClientConfig>,
    expiries: Vec<Expiry>,
    has_empty_ca_file: bool,
}

impl Files {
    fn open(options: ClientOptions, skips_malformed: bool) -> Result<Files, Error> {
        let key_pair = options.key_pair.as_ref().map(|(cert, key)| parts::key_pair(cert, key));
        let key_pair = key_pair.transpose()?;
        let verifies = !options.insecure_skip_verify;
        let roots = verifies
            .then(|| parts::roots(options.trusted_ca_file.as_deref(), skips_malformed))
            .transpose()?;
        Ok(Files { options, key_pair, roots })
    }
}

impl Source for Files {
    type Loaded = Loaded;

    fn build(&self) -> Loaded {
        let policy = &self.options.policy;
        let verifier: Arc<dyn ServerCertVerifier> = Arc::new(match &self.roots {
            None => ServerVerifier::Unverified,
            Some(roots) => ServerVerifier::Verified(Checks {
                roots: roots.value(),
                revoked: None,
                allowed: self.options.allowed.clone(),
            }),
        });
        let builder = ClientConfig::builder_with_provider(policy.provider.clone())
            .with_protocol_versions(&policy.versions)
            .expect("a policy has a suite for each of its versions")
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &self.key_pair {
            None => builder.with_no_client_auth(),
            Some(pair) => {
                let resolver = Arc::new(SingleCertAndKey::from(pair.value()));
                builder.with_client_cert_resolver(resolver)
            }
        };
        config.alpn_protocols =
            self.options.protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        // A resumed session would skip the verification of the server's certificate.
        config.resumption = Resumption::disabled();
        let expiries = expiry::of_parts(self.key_pair.as_ref(), self.roots.as_ref());
        let has_empty_ca_file = self.roots.as_ref().is_some_and(|roots| roots.value().is_empty());
        Loaded { config: Arc::new(config), expiries, has_empty_ca_file }
    }

    fn refresh(&mut self) -> bool {
        let mut changed = self.key_pair.as_mut().is_some_and(|pair| pair.refresh(|_| Ok(())));
        if self.options.trusted_ca_file.is_some() {
            changed |= self.roots.as_mut().is_some_and(|roots| roots.refresh(parts::require_roots));
        }
        changed
    }
}
