//! The identity of the client on an accepted connection.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use crate::{
    host_name,
    x509::{Certificate, Invalid, Purpose},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerIdentity {
    /// `None` for a Unix socket.
    pub remote: Option<SocketAddr>,
    pub is_tls: bool,
    /// The client's certificate, if one was requested. It chains to a trusted CA, is not revoked,
    /// and has an allowed name.
    pub certificate: Option<Arc<VerifiedCertificate>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedCertificate {
    /// May be empty.
    pub common_name: String,
    pub dns_names: Vec<String>,
    pub ip_addresses: Vec<IpAddr>,
    /// The serial number, without leading zeros.
    pub serial: Vec<u8>,
    /// The validity period, in Unix seconds.
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
    /// Whether its extended key usage lets a server present it.
    pub(crate) allows_serving: bool,
}

impl PeerIdentity {
    /// Returns the common name of the client's certificate, which is the user name when
    /// authentication is enabled. It is empty if the certificate has none.
    pub fn common_name(&self) -> Option<&str> {
        Some(self.certificate.as_ref()?.common_name.as_str())
    }
}

impl VerifiedCertificate {
    /// Extracts the fields of a certificate that the caller has verified.
    pub(crate) fn read(der: &[u8]) -> Result<VerifiedCertificate, Invalid> {
        let certificate = Certificate::parse(der)?;
        Ok(VerifiedCertificate {
            serial: certificate.serial.to_vec(),
            not_before: certificate.not_before,
            not_after: certificate.not_after,
            allows_serving: certificate.serves(Purpose::Server),
            common_name: certificate.common_name,
            dns_names: certificate.dns_names,
            ip_addresses: certificate.ip_addresses,
        })
    }

    /// Returns whether a server of any host could present it.
    pub fn can_serve(&self) -> bool {
        self.allows_serving && !(self.dns_names.is_empty() && self.ip_addresses.is_empty())
    }

    /// Returns whether it is valid for a host name or IP address.
    pub fn names_host(&self, host: &str) -> bool {
        host_name::is_among(&self.dns_names, &self.ip_addresses, host)
    }
}
