//! Accepts connections with and without TLS.

use std::{path::PathBuf, sync::Arc, time::Duration};

use rustls::{
    ServerConfig,
    server::{NoServerSessionStorage, danger::ClientCertVerifier},
    sign::CertifiedKey,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsAcceptor;

use crate::{
    crl::RevocationList,
    error::{Error, Rejected},
    expiry::{self, Clients, Expiry},
    handshakes::{GRACE_PERIOD, Handshakes},
    identity::{PeerIdentity, VerifiedCertificate},
    notes::{CertificateNames, Notes, OneCertificate, noting},
    parts,
    policy::Policy,
    read_ahead::ReadAhead,
    reload::{INTERVAL, Part, Reloading, Source},
    remote,
    revocation::{Connections, Revocable},
    roots::Roots,
    stream::UNSENT_BYTES_MAX,
    stream::{Socket, Stream},
    verifier::{Allowed, Checks, ClientVerifier},
};

/// The first byte of a TLS handshake.
const HANDSHAKE_RECORD: u8 = 0x16;

/// The TLS settings of a listener.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// The certificate chain in PEM.
    pub cert_file: PathBuf,
    /// The private key in PEM.
    pub key_file: PathBuf,
    /// The CAs that sign client certificates. Setting it makes a client certificate mandatory.
    pub trusted_ca_file: Option<PathBuf>,
    /// Whether clients must present a certificate. Without a CA file, the system's CAs are trusted.
    pub client_cert_auth: bool,
    pub crl_file: Option<PathBuf>,
    /// Which verified certificates are accepted.
    pub allowed: Allowed,
    /// Whether the client's address must match the names or addresses in its certificate, if it has
    /// any.
    pub check_remote_address: bool,
    pub policy: Policy,
    /// The ALPN protocols, in order of preference.
    pub protocols: Vec<&'static str>,
    pub handshake_timeout: Duration,
    /// The maximum number of concurrent handshakes.
    pub handshakes_max: usize,
    /// The minimum time between checks for changed files.
    pub reload_interval: Duration,
}

impl ServerOptions {
    /// Returns options that do not request client certificates.
    pub fn new(cert_file: impl Into<PathBuf>, key_file: impl Into<PathBuf>) -> ServerOptions {
        ServerOptions {
            cert_file: cert_file.into(),
            key_file: key_file.into(),
            trusted_ca_file: None,
            client_cert_auth: false,
            crl_file: None,
            allowed: Allowed::All,
            check_remote_address: false,
            policy: Policy::default(),
            protocols: vec![crate::HTTP2, crate::HTTP1],
            handshake_timeout: Duration::from_secs(10),
            handshakes_max: 1024,
            reload_interval: INTERVAL,
        }
    }
}

/// Accepts connections. Clones are cheap, and share the handshake limit and the loaded files.
#[derive(Clone)]
pub struct Acceptor {
    tls: Option<Arc<Tls>>,
    plain: bool,
}

struct Tls {
    config: Reloading<Files>,
    clients: Clients,
    connections: Connections,
    handshakes: Arc<Handshakes>,
    handshake_timeout: Duration,
    check_remote_address: bool,
}

impl Acceptor {
    /// Accepts connections without TLS only.
    pub fn plain() -> Acceptor {
        Acceptor { tls: None, plain: true }
    }

    /// Accepts only TLS connections. Fails if a file cannot be loaded.
    pub fn tls(options: ServerOptions) -> Result<Acceptor, Error> {
        let interval = options.reload_interval;
        let handshakes_max = options.handshakes_max;
        let handshake_timeout = options.handshake_timeout;
        let check_remote_address = options.check_remote_address;
        let tls = Tls {
            config: Reloading::new(Files::open(options)?, interval),
            clients: Clients::default(),
            connections: Connections::default(),
            handshakes: Arc::new(Handshakes::new(handshakes_max, GRACE_PERIOD)),
            handshake_timeout,
            check_remote_address,
        };
        Ok(Acceptor { tls: Some(Arc::new(tls)), plain: false })
    }

    /// Returns an acceptor that also accepts plain connections. The first byte distinguishes them.
    pub fn or_plain(&self) -> Acceptor {
        Acceptor { tls: self.tls.clone(), plain: true }
    }

    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    pub fn is_plain(&self) -> bool {
        self.plain
    }

    /// Lists the certificates that are currently loaded, and those that clients have presented.
    pub async fn expiries(&self) -> Vec<Expiry> {
        let Some(tls) = &self.tls else { return Vec::new() };
        [tls.config.current().await.expiries.clone(), tls.clients.expiries()].concat()
    }

    /// Ends the connections of certificates that the revocation list names, for as long as it is
    /// polled. It returns at once if there is no list, and must run otherwise.
    pub async fn enforce_revocations(&self) {
        let Some(tls) = &self.tls else { return };
        while let Some(list) = tls.config.current().await.revoked.clone() {
            tls.connections.apply(&list);
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Detects the protocol and performs the TLS handshake, if any. If plain connections are
    /// accepted, there is no timeout on the first byte, so do not await this in the accept loop.
    pub async fn accept(
        &self,
        socket: impl Into<Socket>,
    ) -> Result<(Stream, PeerIdentity), Rejected> {
        let socket = socket.into();
        if self.plain {
            let first = socket.first_byte().await.map_err(Error::Io)?;
            if first != Some(HANDSHAKE_RECORD) {
                let identity =
                    PeerIdentity { remote: socket.remote_address(), ..PeerIdentity::default() };
                return Ok((Stream::Plain(socket), identity));
            }
        }
        match &self.tls {
            None => {
                linger(socket).await;
                Err(Error::TlsWithoutConfig.into())
            }
            Some(tls) => tls.accept(socket).await,
        }
    }
}

impl Tls {
    async fn accept(&self, socket: Socket) -> Result<(Stream, PeerIdentity), Rejected> {
        let slot = self.handshakes.enter().await;
        let accepted = tokio::select! {
            accepted = tokio::time::timeout(self.handshake_timeout, self.handshake(socket)) => {
                accepted.unwrap_or(Err((Error::HandshakeTimeout.into(), None)))
            }
            () = slot.evicted() => Err((Error::HandshakeTimeout.into(), None)),
        };
        drop(slot);
        match accepted {
            Ok(accepted) => Ok(accepted),
            Err((rejected, socket)) => {
                if let Some(socket) = socket {
                    linger(socket).await;
                }
                Err(rejected)
            }
        }
    }

    /// An error includes the socket if it must be closed with [`linger`].
    async fn handshake(
        &self,
        socket: Socket,
    ) -> Result<(Stream, PeerIdentity), (Rejected, Option<Socket>)> {
        let first = socket.first_byte().await.map_err(|error| (Error::Io(error).into(), None))?;
        match first {
            None => return Err((Error::Closed.into(), None)),
            Some(HANDSHAKE_RECORD) => {}
            // Like Go, send no alert to a client that speaks another protocol.
            Some(_) => return Err((Error::not_tls().into(), Some(socket))),
        }
        let config = self.config.current().await;
        let accepting = TlsAcceptor::from(config.config.clone())
            .accept_with(ReadAhead::new(socket), |connection| {
                connection.set_buffer_limit(Some(UNSENT_BYTES_MAX))
            });
        let (accepted, mut notes) = noting(accepting.into_fallible()).await;
        let stream = match accepted {
            Ok(stream) => stream,
            Err((error, socket)) => {
                let error = Error::of_handshake(error, &mut notes);
                let Notes { server_name, names, .. } = notes;
                return Err((Rejected { error, server_name, names }, Some(socket.into_socket())));
            }
        };
        let identity = identify(&stream, config.verifies_clients);
        let mut identity = identity.map_err(|error| (error.into(), None))?;
        if self.check_remote_address
            && let Err(error) = remote::check(&identity).await
        {
            let names = identity.certificate.as_deref().map(|certificate| CertificateNames {
                ip_addresses: certificate.ip_addresses.clone(),
                dns_names: certificate.dns_names.clone(),
            });
            return Err((Rejected { error, server_name: notes.server_name, names }, None));
        }
        identity.certificate =
            identity.certificate.map(|certificate| self.clients.note(certificate));

        let chain = stream.get_ref().1.peer_certificates().filter(|_| config.revoked.is_some());
        let signal = chain.map(|chain| self.connections.add(chain));
        Ok((Stream::Accepted(Box::new(Revocable::new(stream, signal))), identity))
    }
}

/// Drains the socket briefly before closing it. Closing with unread data would reset the
/// connection, and the client might not receive the alert.
async fn linger(mut socket: Socket) {
    const GRACE_PERIOD: Duration = Duration::from_millis(500);
    const UNREAD_MAX: u64 = 64 * 1024;
    let drain = async {
        socket.shutdown().await?;
        tokio::io::copy(&mut (&mut socket).take(UNREAD_MAX), &mut tokio::io::sink()).await
    };
    let _ignored = tokio::time::timeout(GRACE_PERIOD, drain).await;
}

fn identify(
    stream: &tokio_rustls::server::TlsStream<ReadAhead<Socket>>,
    verified: bool,
) -> Result<PeerIdentity, Error> {
    let socket = stream.get_ref().0.socket();
    let connection = stream.get_ref().1;
    let leaf = connection.peer_certificates().and_then(|chain| chain.first());
    let certificate = match leaf.filter(|_| verified) {
        None => None,
        Some(leaf) => Some(Arc::new(
            VerifiedCertificate::read(leaf)
                .map_err(|_| Error::Handshake(rustls::CertificateError::BadEncoding.into()))?,
        )),
    };
    Ok(PeerIdentity { remote: socket.remote_address(), is_tls: true, certificate })
}

/// The reloadable files of a listener.
struct Files {
    options: ServerOptions,
    key_pair: Part<CertifiedKey>,
    roots: Option<Part<Roots>>,
    revoked: Option<Part<RevocationList>>,
}

/// The rustls configuration built from the current files.
struct Loaded {
    config: Arc<ServerConfig>,
    verifies_clients: bool,
    revoked: Option<Arc<RevocationList>>,
    expiries: Vec<Expiry>,
}

impl Files {
    fn open(options: ServerOptions) -> Result<Files, Error> {
        let key_pair = parts::key_pair(&options.cert_file, &options.key_file)?;
        if !options.policy.fits(&key_pair.value()) {
            conditions::raise!(
                WARN, SETTING_UNUSED,
                file = %options.cert_file.display(),
                "no suite in --cipher-suites fits the type of a certificate's key, so every \
                 handshake of TLS 1.2 fails"
            );
        }

        let verifies_clients = options.trusted_ca_file.is_some() || options.client_cert_auth;
        let roots = verifies_clients
            .then(|| parts::roots(options.trusted_ca_file.as_deref(), false))
            .transpose()?;
        let revoked = options.crl_file.as_deref().map(parts::revoked).transpose()?;
        Ok(Files { options, key_pair, roots, revoked })
    }
}

impl Source for Files {
    type Loaded = Loaded;

    fn build(&self) -> Loaded {
        let policy = &self.options.policy;
        let builder = ServerConfig::builder_with_provider(policy.provider.clone())
            .with_protocol_versions(&policy.versions)
            .expect("a policy has a suite for each of its versions");
        let builder = match &self.roots {
            None => builder.with_no_client_auth(),
            Some(roots) => {
                let checks = Checks {
                    roots: roots.value(),
                    revoked: self.revoked.as_ref().map(Part::value),
                    allowed: self.options.allowed.clone(),
                };
                let verifier: Arc<dyn ClientCertVerifier> = Arc::new(ClientVerifier(checks));
                builder.with_client_cert_verifier(verifier)
            }
        };
        let resolver = Arc::new(OneCertificate(self.key_pair.value()));
        let mut config = builder.with_cert_resolver(resolver);
        config.alpn_protocols =
            self.options.protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        if self.roots.is_some() {
            // A resumed session would skip the check of a certificate that has since expired or
            // been revoked.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        let expiries = expiry::of_parts(Some(&self.key_pair), self.roots.as_ref());
        let revoked = self.revoked.as_ref().map(Part::value);
        let verifies_clients = self.roots.is_some();
        Loaded { config: Arc::new(config), verifies_clients, revoked, expiries }
    }

    fn refresh(&mut self) -> bool {
        let mut changed = self.key_pair.refresh(|_| Ok(()));
        if let Some(roots) = &mut self.roots {
            changed |= roots.refresh(parts::require_roots);
        }
        if let Some(revoked) = &mut self.revoked {
            changed |= revoked.refresh(|_| Ok(()));
        }
        changed
    }
}
