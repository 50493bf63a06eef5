//! The client address of a member.

use client::endpoint::{Address, Security};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// `host:port`.
    pub(crate) authority: String,
    /// Empty for the local machine.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// Whether the scheme requires TLS.
    pub(crate) security: Security,
}

impl Endpoint {
    /// Parses an endpoint as etcd's clients do, but rejects Unix sockets.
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
