//! Builds a member's TLS acceptors and its connector from the `--cert-file` and `--peer-cert-file`
//! families of flags.
//!
//! The rules are etcd's:
//! - An `https` listener needs a certificate, and an `http` listener ignores it.
//! - Setting a trusted CA file is enough to require client certificates.
//! - Outgoing connections use the server certificate unless a client certificate is configured.
//! - With `--auto-tls`, trusted CAs, CRLs and allowed names are ignored.

mod side;

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use config::{Config, Url};
use tls::{
    Acceptor, Connector, HTTP1, HTTP2, Policy,
    expiry::{Expiry, Kind},
    self_signed,
};

use self::side::Side;
use crate::peer_trust::Trust;

/// Raft's messages are often too few for TCP to notice a loss other than by its timer. This is the
/// least margin over the round trip, and the lowest value that a kernel with 100 Hz accepts.
/// [`tls::retransmission`] explains why Raft's connections to distant members do not get it.
pub(crate) const PEER_RETRANSMISSION_MIN: Duration = Duration::from_millis(20);

/// The certificates of one member's listeners and connections.
#[derive(Clone)]
pub(crate) struct Security {
    pub(crate) client: Option<Acceptor>,
    pub(crate) metrics: Option<Acceptor>,
    pub(crate) console: Option<Acceptor>,
    pub(crate) peer: Option<Acceptor>,
    pub(crate) connector: Connector,
    self_signed: Vec<SelfSigned>,
}

/// A key pair from `--auto-tls`, and the arguments for renewing it.
#[derive(Clone)]
struct SelfSigned {
    files: self_signed::Files,
    hosts: Vec<String>,
    years: u64,
}

impl Security {
    /// Loads the configured files, and generates the self-signed certificates that the flags ask
    /// for.
    pub(crate) fn open(config: &Config) -> Result<Security> {
        let policy = Policy::new(
            config.cipher_suites(),
            config.tls_min_version(),
            config.tls_max_version(),
        )?;
        let peer = Side::peer(config)?;
        peer.announce("starting with peer TLS", config);
        let peer_urls: Vec<&Url> = config.listen_peer_urls().iter().collect();
        peer.warn_of_ignored(&peer_urls);
        let verifies_peers = peer.tls.client_cert_auth || !peer.tls.trusted_ca_file.is_empty();
        if verifies_peers && matches!(Trust::new(config), Trust::Unknown(_)) {
            conditions::raise!(
                WARN,
                SETTING_UNUSED,
                "the certificate that this member presents to its peers is not valid for serving \
                 its peer URL, so members cannot be told from other holders of certificates from \
                 the peer CA; list the members' names in --peer-cert-allowed-cn"
            );
        }
        let checks = !peer.tls.skip_client_san_verification;
        let peer_acceptor = peer.acceptor(&peer_urls, &policy, checks, &[HTTP1]);

        let client = Side::client(config)?;
        let client_urls: Vec<&Url> = config
            .listen_client_urls()
            .iter()
            .chain(config.listen_client_http_urls().iter())
            .collect();
        let metrics_urls: Vec<&Url> = config.listen_metrics_urls().iter().collect();
        let console_urls: Vec<&Url> = config.listen_console_urls().iter().collect();
        client.warn_of_ignored(&client_urls);
        client.check_console(&console_urls, config.console_allow_keys_without_tls())?;
        client.check_urls(&client_urls, &metrics_urls)?;
        client.announce("starting with client TLS", config);
        // Like peer listeners, metrics listeners check a client's certificate against its address.
        let checks = !client.tls.skip_client_san_verification;
        Ok(Security {
            client: client.acceptor(&client_urls, &policy, false, &[HTTP2, HTTP1])?,
            metrics: client.acceptor(&metrics_urls, &policy, checks, &[HTTP2, HTTP1])?,
            console: client.acceptor(&console_urls, &policy, false, &[HTTP1])?,
            peer: peer_acceptor?,
            connector: peer.connector(config, policy)?,
            self_signed: peer.self_signed.into_iter().chain(client.self_signed).collect(),
        })
    }

    /// Lists the certificates in use. Of several with the same kind, file and name, it keeps the
    /// one that expires first.
    pub(crate) async fn expiries(&self) -> Vec<Expiry> {
        let mut all = Vec::new();
        if let Some(peer) = &self.peer {
            all.extend(self.connector.expiries().await);
            all.extend(peer.expiries().await);
            // Other members report their own certificates.
            all.retain(|expiry| expiry.kind != Kind::Client);
        }
        for acceptor in self.client.iter().chain(&self.metrics).chain(&self.console) {
            all.extend(acceptor.expiries().await);
        }
        all.sort();
        all.dedup_by_key(|expiry| (expiry.kind, expiry.file.clone(), expiry.common_name.clone()));
        all
    }

    /// Ends the connections of revoked certificates on all listeners.
    pub(crate) async fn enforce_revocations(self) {
        let all = [&self.client, &self.metrics, &self.console, &self.peer];
        let enforcing = all.into_iter().flatten().map(Acceptor::enforce_revocations);
        futures_util::future::join_all(enforcing).await;
    }

    /// Returns a function that renews the certificate in `file`, if it is self-signed. The function
    /// blocks, and returns whether it succeeded.
    pub(crate) fn renewal(&self, file: &str) -> Option<impl FnOnce() -> bool + use<>> {
        let made =
            self.self_signed.iter().find(|made| made.files.cert.as_os_str() == file)?.clone();
        Some(move || {
            vfs::os::check_claim(&made.files.cert).is_ok()
                && made.files.renew(&made.hosts, made.years)
        })
    }
}

/// Returns the acceptor for one URL of a list. `acceptor` is the list's field in [`Security`].
pub(crate) fn acceptor_for(acceptor: &Option<Acceptor>, url: &Url) -> Acceptor {
    if url.is_tls() {
        acceptor.clone().expect("there is an acceptor if a URL of the list has TLS")
    } else {
        Acceptor::plain()
    }
}

/// Returns the file that a flag names, if it is set.
pub(crate) fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| PathBuf::from(text))
}

#[cfg(test)]
mod tests;
