//! The members that a load connects to, with their TLS settings and auth token.

use crate::{
    args::load::SecurityArgs,
    grpc::{Channel, Keep, Method, framed},
};
use anyhow::{Context as _, Result};
use api::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use client::endpoint::{Address, Security};
use http::HeaderValue;
use prost::Message as _;
use tls::Scheme;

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

#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) endpoint: Endpoint,
    pub(crate) scheme: Scheme,
    pub(super) connector: tls::Connector,
    /// The auth token, which is sent with every request.
    pub(super) token: Option<HeaderValue>,
}

impl Target {
    /// A member without TLS and authentication.
    pub(crate) fn plain(endpoint: Endpoint) -> Self {
        let connector = tls::Connector::plain(&tls::ClientOptions::default());
        Self { endpoint, connector, scheme: Scheme::Plain, token: None }
    }
}

/// Returns the targets for the endpoints of a command line. With `--user`, it logs in at the first
/// one.
///
/// As in etcd's clients, an endpoint without a scheme uses TLS if any TLS option is set.
pub(crate) async fn open_targets(
    endpoints: &[Endpoint],
    security: &SecurityArgs,
) -> Result<Vec<Target>> {
    let options = tls::ClientOptions {
        trusted_ca_file: security.cacert.clone(),
        key_pair: security.cert.clone().zip(security.key.clone()),
        insecure_skip_verify: security.insecure_skip_tls_verify,
        protocols: vec![tls::HTTP2],
        ..tls::ClientOptions::default()
    };
    let has_tls_options =
        security.cacert.is_some() || security.cert.is_some() || security.insecure_skip_tls_verify;
    let is_encrypted = |endpoint: &Endpoint| match endpoint.security {
        Security::Required => true,
        Security::Optional => has_tls_options,
        Security::Plain => false,
    };
    let connector = if endpoints.iter().any(is_encrypted) {
        tls::Connector::new(options).context("failed to read the TLS files")?
    } else {
        tls::Connector::plain(&options)
    };
    let target = |endpoint: &Endpoint| Target {
        endpoint: endpoint.clone(),
        connector: connector.clone(),
        scheme: if is_encrypted(endpoint) { Scheme::Tls } else { Scheme::Plain },
        token: None,
    };
    let mut targets: Vec<Target> = endpoints.iter().map(target).collect();
    if let (Some(user), Some(first)) = (&security.user, targets.first()) {
        let login =
            AuthenticateRequest { name: user.name.clone(), password: user.password.clone() };
        let mut channel = Channel::connect(first).await?;
        let reply = channel
            .unary(Method::Authenticate, framed(&login), Keep::Message)
            .await
            .with_context(|| format!("failed to authenticate as {:?}", user.name))?;
        let reply = AuthenticateResponse::decode(reply.message)
            .context("failed to decode the auth token")?;
        let mut token = HeaderValue::from_str(&reply.token)
            .context("the auth token is not a valid header value")?;
        token.set_sensitive(true);
        targets.iter_mut().for_each(|target| target.token = Some(token.clone()));
    }
    Ok(targets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tls_options_enable_tls_for_endpoints_without_a_scheme() {
        let endpoints = ["127.0.0.1:1", ":1", "http://127.0.0.1:1", "https://127.0.0.1:1"];
        let endpoints = endpoints.map(|text| Endpoint::parse(text).expect("an endpoint"));
        for (has_tls_options, encrypted) in [(false, [false, false]), (true, [true, true])] {
            let security = SecurityArgs {
                insecure_skip_tls_verify: has_tls_options,
                ..SecurityArgs::default()
            };
            let targets = open_targets(&endpoints, &security).await.expect("no files");
            let found: Vec<_> = targets.iter().map(|target| target.scheme == Scheme::Tls).collect();
            assert_eq!(found, [&encrypted[..], &[false, true]].concat());
        }
    }
}
