//! Who is at the other end of a connection that was accepted.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use crate::{
    der::Malformed,
    host_name,
    x509::{Certificate, Purpose},
};

/// What is known of the other side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerIdentity {
    /// Where it connects from; none for a unix socket.
    pub remote: Option<SocketAddr>,
    /// Whether the connection is encrypted.
    pub is_tls: bool,
    /// The certificate that it showed, if it was asked for one. It is verified: an authority that
    /// is trusted vouches for it, and it is neither revoked nor outside of those allowed.
    pub certificate: Option<Arc<VerifiedCertificate>>,
}

/// The facts of a verified certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedCertificate {
    /// The common name of its subject, which may be empty.
    pub common_name: String,
    /// The names that it is made out to.
    pub dns_names: Vec<String>,
    /// The addresses that it is made out to.
    pub ip_addresses: Vec<IpAddr>,
    /// Its serial number, without leading zeros.
    pub serial: Vec<u8>,
    /// Its beginning and its end, in unix seconds.
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
    /// Whether its extended key usage lets a server present it.
    pub(crate) allows_serving: bool,
}

impl PeerIdentity {
    /// The common name of the certificate, if one was shown: the name of the user when
    /// authentication is on. Empty for a certificate without a common name.
    pub fn common_name(&self) -> Option<&str> {
        Some(self.certificate.as_ref()?.common_name.as_str())
    }
}

impl VerifiedCertificate {
    /// The facts of a certificate that was verified.
    pub(crate) fn read(der: &[u8]) -> Result<VerifiedCertificate, Malformed> {
        let certificate = Certificate::parse(der)?;
        Ok(VerifiedCertificate {
            common_name: certificate.common_name()?,
            serial: certificate.serial.to_vec(),
            not_before: certificate.not_before,
            not_after: certificate.not_after,
            allows_serving: certificate.serves(Purpose::Server),
            dns_names: certificate.dns_names,
            ip_addresses: certificate.ip_addresses,
        })
    }

    /// Returns whether a server of any host could present it.
    pub fn can_serve(&self) -> bool {
        self.allows_serving && !(self.dns_names.is_empty() && self.ip_addresses.is_empty())
    }

    /// Returns whether it names `host`, which is a name or an address.
    pub fn names_host(&self, host: &str) -> bool {
        host_name::is_among(&self.dns_names, &self.ip_addresses, host)
    }
}
