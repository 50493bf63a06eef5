//! Discovers members through DNS SRV records (`--discovery-srv`).

use std::time::Duration;

use client::{
    discovery::{Found, endpoints},
    dns::Resolver,
};
use go_flags::flag::Flags;

use crate::{flags::non_empty, report::ProxyError};

/// How long an endpoint may take to accept a connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the members that `--discovery-srv` lists, if it is set. `ca_flag` names the CA file.
pub(crate) async fn discover(flags: &Flags, ca_flag: &str) -> Result<Vec<Found>, ProxyError> {
    let domain = flags.text("discovery-srv");
    if domain.is_empty() {
        return Ok(Vec::new());
    }
    let resolver = Resolver::of_system().map_err(ProxyError::of)?;
    let found = endpoints(&resolver, domain, flags.text("discovery-srv-name")).await;
    let found = found.map_err(ProxyError::of)?;

    tracing::info!("srv-server" = domain, endpoints = %listed(&found), "discovered cluster from SRV");
    if flags.bool("insecure-discovery") {
        return Ok(found);
    }
    if let Some(file) = non_empty(flags.text(ca_flag)) {
        let options = tls::ClientOptions {
            trusted_ca_file: Some(file),
            server_name: Some(domain.to_owned()),
            ..tls::ClientOptions::default()
        };
        tls::Connector::new(options).map_err(ProxyError::of)?;
    }
    tracing::info!(
        "srv-server" = domain,
        endpoints = %listed(&found),
        "validating discovered SRV endpoints"
    );
    let mut secure = Vec::new();
    for member in found {
        match validate(&member.endpoint).await {
            Ok(()) => secure.push(member),
            Err(error) => tracing::warn!(
                "srv-server" = domain,
                endpoint = member.endpoint,
                error,
                "failed to validate discovered endpoints"
            ),
        }
    }
    tracing::info!(
        "srv-server" = domain,
        endpoints = %listed(&secure),
        "using validated discovered SRV endpoints"
    );
    Ok(secure)
}

fn listed(found: &[Found]) -> impl std::fmt::Display + use<> {
    let endpoints: Vec<&str> = found.iter().map(|member| member.endpoint.as_str()).collect();
    logging::strings(&endpoints).to_string()
}

/// Checks that the endpoint uses HTTPS and accepts connections.
async fn validate(endpoint: &str) -> Result<(), String> {
    let Some(address) = endpoint.strip_prefix("https://") else {
        return Err(format!("{endpoint:?} is insecure"));
    };
    match tokio::time::timeout(DIAL_TIMEOUT, tls::connect_tcp(address)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("dial tcp {address}: i/o timeout")),
    }
}
