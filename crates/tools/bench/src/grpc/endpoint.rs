//! Addresses of members.

use client::endpoint::{Address, Security};

/// A member's client address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// `host:port`.
    pub(crate) authority: String,
    /// Its first part; empty for this machine.
    pub(crate) host: String,
    /// Its second part.
    pub(crate) port: u16,
    /// Whether its scheme asks for TLS.
    pub(crate) security: Security,
}

impl Endpoint {
    /// Reads an endpoint as etcd's clients do, but for unix sockets.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let endpoint = client::endpoint::Endpoint::parse(text.trim());
        let Address::Tcp(address) = endpoint.address else {
            return Err("expected host:port".into());
        };
        match address.rsplit_once(':').map(|(host, port)| (host, port.parse::<u16>())) {
            Some((host, Ok(port))) => Ok(Self {
                authority: endpoint.authority,
                host: host.to_owned(),
                port,
                security: endpoint.security,
            }),
            _ => Err("expected host:port".into()),
        }
    }
}
