//! `etcd grpc-proxy`: serves etcd's API on behalf of a cluster.
//!
//! Serializable reads are served from a cache ([`cache`]). Watchers of the same range share one
//! upstream watch ([`broadcast`]). Other calls of KV, Watch and Lease are decoded and passed on
//! ([`upstream`]). A stream of renewals outlives its member ([`renewals`]). The other services are
//! forwarded unchanged ([`forward`]).

mod broadcast;
mod cache;
mod caller;
mod encoded;
mod forward;
mod http_paths;
mod kv;
mod leader;
mod lease;
mod listener;
mod metrics;
mod namespace;
mod options;
mod outcome;
mod progress;
mod proxy;
mod receiver;
mod register;
mod renewals;
mod security;
mod upstream;
mod watch;

use std::{sync::Arc, time::Duration};

use client::{client::Client, endpoint::Endpoint};
use go_flags::flag::Flags;
use listener::Listener;
use options::Options;
use proxy::{Proxy, Surface};
use tokio::task::JoinSet;
use upstream::Upstream;

use crate::{
    discover::discover,
    report::{ProxyError, notify_ready},
    stop,
};

pub(crate) use options::FLAGS;

/// The timeout for the first connection and for fetching a token.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the proxy until it is stopped or fails.
pub(crate) fn start(flags: &Flags) -> Result<(), ProxyError> {
    let options = Options::read(flags)?;
    logging::Logger::open(&options.log()).map_err(ProxyError::of)?.install();
    stop::block_on(run(flags, &options))
}

async fn run(flags: &Flags, options: &Options) -> Result<(), ProxyError> {
    let server_tls = security::ServerTls::open(options)?;
    let listener = Listener::bind(&options.listen_addr, server_tls.acceptor.clone()).await?;
    tracing::info!(address = options.listen_addr, "listening for gRPC proxy client requests");
    let metrics_listener = match &options.metrics_addr {
        Some(url) => Some(Listener::bind_url(url, &server_tls).await?),
        None => None,
    };
    let acceptor = server_tls.acceptor.clone();
    tokio::spawn(async move { acceptor.enforce_revocations().await });

    let client = connect(flags, options).await?;
    // The watches, renewals and lock calls of all clients together can exceed one connection.
    client.allow_more_connections();
    if let Some(interval) = options.auto_sync {
        tokio::spawn(register::synchronise(client.clone(), interval));
    }
    let upstream = Arc::new(Upstream::new(client, &options.namespace, options.ordering));
    if options.ordering {
        recover_order(&upstream).await;
    }
    let proxy = Arc::new(Proxy::new(upstream, options, &server_tls)?);
    stop::serve(async |stop| {
        tracing::info!(address = options.listen_addr, "started gRPC proxy");
        notify_ready();
        let mut metrics = JoinSet::new();
        if let Some(listener) = metrics_listener {
            tracing::info!("gRPC proxy server metrics URL serving");
            metrics.spawn(listener::serve(listener, proxy.clone(), Surface::Metrics, stop.clone()));
        }
        listener::serve(listener, proxy, Surface::Client, stop).await
    })
    .await
}

async fn connect(flags: &Flags, options: &Options) -> Result<Client, ProxyError> {
    let found = discover(flags, "cacert").await?;
    let endpoints: Vec<String> = match found.is_empty() {
        true => options.endpoints.clone(),
        false => found.into_iter().map(|member| member.endpoint).collect(),
    };
    let endpoints = endpoints.iter().map(|endpoint| Endpoint::parse(endpoint)).collect();
    let settings = client::config::Config {
        dial_timeout: Some(DIAL_TIMEOUT),
        keepalive_time: options.dial_keepalive_time,
        keepalive_timeout: options.dial_keepalive_timeout,
        max_request_bytes: options.max_send_bytes,
        max_recv_bytes: options.max_recv_bytes,
        tls: security::to_cluster(options)?,
        ..client::config::Config::new(endpoints)
    };
    Client::new(settings).await.map_err(ProxyError::of)
}

/// Learns the current revision with a linearizable read, so that no later response is older.
async fn recover_order(upstream: &Upstream) {
    tracing::info!("waiting for linearized read from cluster to recover ordering");
    let request = || api::etcdserverpb::RangeRequest { keys_only: true, ..client::kv::get("_") };
    while let Err(error) = upstream.range(&caller::Caller::default(), request()).await {
        tracing::warn!(%error, "ordering recovery failed, retrying in 1s");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
