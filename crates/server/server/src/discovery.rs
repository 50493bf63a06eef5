//! Finding the other members of a new cluster before the first start (`docs/internals/spec/raft-server.md`,
//! section 8): by SRV records of a DNS domain (`srv`), or by keys in another etcd (`registry`).
//!
//! Either ends in what `--initial-cluster` would have said; everything after that is as if it had.

mod registry;
mod srv;

use anyhow::{Context, Result, anyhow, ensure};
use config::{Config, UrlsMap};

/// A cluster that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    /// What `--initial-cluster` would have said.
    pub(crate) cluster: String,
    /// What `--initial-cluster-token` would have said, where that is not its own value.
    pub(crate) token: Option<String>,
    /// The name that certificates of other members must have, where it is not that of their hosts.
    pub(crate) server_name: Option<String>,
}

/// Finds the cluster of a member with these URLs for its peers, if the flags ask for that.
pub(crate) async fn discover(config: &Config, peer_urls: &[String]) -> Result<Option<Found>> {
    if !config.discovery().endpoints.is_empty() {
        if !config.is_new_cluster() {
            return Ok(None); // Refused by the check of joining.
        }
        discover_by_registry(config, peer_urls).await.map(Some)
    } else if !config.discovery().srv.is_empty() {
        discover_by_dns(config, peer_urls).await.map(Some)
    } else {
        Ok(None)
    }
}

/// Members that come to the same token become one cluster.
async fn discover_by_registry(config: &Config, peer_urls: &[String]) -> Result<Found> {
    let (discovery, name) = (config.discovery(), config.name());
    tracing::info!("Bootstrapping cluster using v3 discovery.");
    let id = membership::member_id(peer_urls, &discovery.token, None);
    let own: Vec<String> = peer_urls.iter().map(|url| format!("{name}={url}")).collect();
    let joined = registry::join(discovery, id, &own.join(",")).await;
    if let Err(error) = &joined {
        tracing::error!(%error, "discovery failed to join cluster");
    }
    let cluster = joined.map_err(|error| anyhow!("failed to join discovery cluster ({error})"))?;
    tracing::info!(%cluster, "discovery joined cluster successfully");
    let urls = UrlsMap::parse(&cluster).map_err(anyhow::Error::msg)?.urls();
    let duplicate = urls.windows(2).any(|pair| pair[0] == pair[1]);
    ensure!(!duplicate, "discovery cluster {cluster} has duplicate url");
    Ok(Found { cluster, token: Some(discovery.token.clone()), server_name: None })
}

async fn discover_by_dns(config: &Config, peer_urls: &[String]) -> Result<Found> {
    let (discovery, name) = (config.discovery(), config.name());
    let resolver =
        client::dns::Resolver::of_system().context("failed to read the DNS configuration")?;
    let found = srv::members(&resolver, &discovery.srv, &discovery.srv_name, name, peer_urls).await;
    if !found.errors.is_empty() {
        let error = found.errors.join("\n");
        tracing::warn!(%error, "failed to resolve during SRV discovery");
        ensure!(!found.members.is_empty(), "error setting up initial cluster: {error}");
    }
    for member in &found.members {
        tracing::info!(node = %member, "got bootstrap from DNS for etcd-server");
    }
    let cluster = found.members.join(",");
    let by_name = UrlsMap::parse(&cluster)
        .map_err(|error| anyhow!("error setting up initial cluster: {error}"))?;
    ensure!(
        by_name.0.contains_key(name),
        "error setting up initial cluster: cannot find local etcd member {name:?} in SRV records"
    );
    let has_authority = !config.peer_tls().trusted_ca_file.is_empty();
    // Certificates by a public authority name the domain, not each member.
    let is_public = cluster.contains("https://") && !has_authority;
    let server_name = is_public.then(|| discovery.srv.clone());
    Ok(Found { cluster, token: None, server_name })
}
