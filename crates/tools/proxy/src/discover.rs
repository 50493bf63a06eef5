//! Discovers members through DNS SRV records (`--discovery-srv`).

use std::{path::PathBuf, time::Duration};

use client::{
    discovery::{Found, endpoints},
    dns::Resolver,
};

use crate::report::Failure;

/// How long an endpoint may take to accept a connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Discovery {
    pub(crate) domain: String,
    pub(crate) service: String,
    pub(crate) insecure: bool,
    pub(crate) trusted_ca_file: Option<PathBuf>,
}

/// Returns the members that the domain lists, or none if there is no domain.
pub(crate) async fn discover(discovery: &Discovery) -> Result<Vec<Found>, Failure> {
    if discovery.domain.is_empty() {
        return Ok(Vec::new());
    }
    let resolver = Resolver::of_system().map_err(Failure::of)?;
    let found = endpoints(&resolver, &discovery.domain, &discovery.service).await;
    let found = found.map_err(Failure::of)?;
    let domain = discovery.domain.as_str();
    tracing::info!("srv-server" = domain, endpoints = %listed(&found), "discovered cluster from SRV");
    if discovery.insecure {
        return Ok(found);
    }
    if let Some(file) = &discovery.trusted_ca_file {
        let options = tls::ClientOptions {
            trusted_ca_file: Some(file.clone()),
            server_name: Some(discovery.domain.clone()),
            ..tls::ClientOptions::default()
        };
        tls::Connector::new(options).map_err(Failure::of)?;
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
