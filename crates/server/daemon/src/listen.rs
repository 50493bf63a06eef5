//! Binds the listeners of `--listen-*-urls`. This happens before the member starts.

use std::io;

use anyhow::{Result, bail};
use client_api::listener::{Bound, Listener, Surface, bind_unix};
use config::{Config, Url};
use rustix::process::{Resource, getrlimit};
use tls::Acceptor;

use crate::tls_setup::{Security, acceptor_for};

/// The file descriptors that are reserved for everything other than client connections.
const RESERVED_FILES: u64 = 150;

/// Binds the client URLs, those for HTTP alone if there are any, and the metrics URLs.
pub(crate) async fn bind_clients(config: &Config, security: &Security) -> Result<Vec<Bound>> {
    let connections_max = connections_max()?;
    let http_urls = config.listen_client_http_urls();
    let surface = if http_urls.is_empty() { Surface::Client } else { Surface::Grpc };

    let mut wanted = Vec::new();
    for url in config.listen_client_urls().iter() {
        want(&mut wanted, url, acceptor_for(&security.client, url), surface);
    }

    for url in http_urls.iter() {
        let place = place(url);
        if wanted.iter().any(|want| want.place == place && want.surface != Surface::Http) {
            bail!(
                "cannot bind both --listen-client-urls and --listen-client-http-urls on the same \
                 url {url}"
            );
        }
        want(&mut wanted, url, acceptor_for(&security.client, url), Surface::Http);
    }
    let mut bound = bind_wanted(wanted, config, connections_max).await?;

    let mut wanted = Vec::new();
    for url in config.listen_metrics_urls().iter() {
        want(&mut wanted, url, acceptor_for(&security.metrics, url), Surface::Metrics);
    }
    bound.extend(bind_wanted(wanted, config, connections_max).await?);
    Ok(bound)
}

pub(crate) async fn bind_peers(
    config: &Config,
    security: &Security,
) -> Result<Vec<(Listener, Acceptor)>> {
    bind_each(config.listen_peer_urls(), config, &security.peer).await
}

/// Binds every URL of a list. `tls` is its field in [`Security`].
pub(crate) async fn bind_each(
    urls: &[Url],
    config: &Config,
    tls: &Option<Acceptor>,
) -> Result<Vec<(Listener, Acceptor)>> {
    let mut listeners = Vec::new();
    for url in urls {
        listeners.push((bind_url(url, config).await?, acceptor_for(tls, url)));
    }
    Ok(listeners)
}

async fn bind_url(url: &Url, config: &Config) -> Result<Listener> {
    if url.is_unix() {
        let place = place(url);
        let failed = |error: io::Error| tls::Error::Bind {
            network: "unix",
            address: place.clone(),
            reason: go_text::error::system(&error),
            kind: error.kind(),
        };
        let socket = bind_unix(&place).map_err(failed)?;
        return Ok(Listener::Unix(socket));
    }
    let options = tls::ListenOptions {
        reuse_port: config.socket_reuse_port(),
        ipv4_alone: ipv6_is_listed(config, url),
    };
    Ok(Listener::Tcp(tls::listen(url.host(), options).await?))
}

/// An address to listen on, which several URLs may share.
struct Wanted {
    url: Url,
    place: String,
    acceptor: Acceptor,
    surface: Surface,
}

/// The address or the file that a URL names.
fn place(url: &Url) -> String {
    if url.is_unix() { url.socket_path() } else { url.host().to_owned() }
}

/// Adds a URL. An address that is listed both with and without TLS serves both.
fn want(wanted: &mut Vec<Wanted>, url: &Url, acceptor: Acceptor, surface: Surface) {
    let place = place(url);
    match wanted.iter_mut().find(|want| want.place == place) {
        Some(same) if same.acceptor.is_tls() != acceptor.is_tls() => {
            let tls = if acceptor.is_tls() { &acceptor } else { &same.acceptor };
            same.acceptor = tls.or_plain();
        }
        Some(_) => {}
        None => wanted.push(Wanted { url: url.clone(), place, acceptor, surface }),
    }
}

async fn bind_wanted(
    wanted: Vec<Wanted>,
    config: &Config,
    connections_max: usize,
) -> Result<Vec<Bound>> {
    let mut bound = Vec::new();
    for Wanted { url, place, acceptor, surface } in wanted {
        let listener = bind_url(&url, config).await?;
        let address = if surface == Surface::Metrics { url.to_string() } else { place };
        bound.push(Bound { listener, acceptor, surface, address, connections_max });
    }
    Ok(bound)
}

/// Whether another URL of this member has an IPv6 address with the port of `url`. If so, `0.0.0.0`
/// must bind IPv4 only.
fn ipv6_is_listed(config: &Config, url: &Url) -> bool {
    let lists = [
        config.listen_client_urls(),
        config.listen_client_http_urls(),
        config.listen_metrics_urls(),
        config.listen_console_urls(),
        config.listen_peer_urls(),
    ];
    let mut others = lists.into_iter().flat_map(|list| list.iter());
    others.any(|other| {
        !other.is_unix() && other.port() == url.port() && other.hostname().contains(':')
    })
}

/// Returns how many connections each client listener accepts.
fn connections_max() -> Result<usize> {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    if limit <= RESERVED_FILES {
        bail!(
            "file descriptor limit of etcd process is too low; please set higher (limit {limit}, \
             recommended {RESERVED_FILES})"
        );
    }
    let most = usize::try_from(limit - RESERVED_FILES).unwrap_or(usize::MAX);
    Ok(most.min(tokio::sync::Semaphore::MAX_PERMITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_url_on_the_same_port_restricts_0_0_0_0_to_ipv4() {
        let listed = |urls: &str| {
            let mut config = Config::default();
            config.set("listen-client-urls", urls).unwrap();
            ipv6_is_listed(&config, &Url::parse("http://0.0.0.0:1").unwrap())
        };
        assert!(listed("http://0.0.0.0:1,http://[::1]:1"));
        assert!(!listed("http://0.0.0.0:1,http://[::1]:2,http://127.0.0.1:1"));
    }

    #[test]
    fn one_address_may_serve_with_and_without_tls() {
        let dir = tempfile::TempDir::new().unwrap();
        let hosts = ["127.0.0.1".to_owned()];
        let made = tls::self_signed::open(dir.path(), &hosts, 1).unwrap();
        let with = Acceptor::tls(tls::ServerOptions::new(made.cert, made.key)).unwrap();
        let url = |text| Url::parse(text).unwrap();
        let mut wanted = Vec::new();
        want(&mut wanted, &url("http://127.0.0.1:1"), Acceptor::plain(), Surface::Client);
        want(&mut wanted, &url("https://127.0.0.1:1"), with.clone(), Surface::Client);
        want(&mut wanted, &url("https://127.0.0.1:2"), with, Surface::Client);
        let kinds: Vec<(bool, bool)> =
            wanted.iter().map(|w| (w.acceptor.is_plain(), w.acceptor.is_tls())).collect();
        assert_eq!(kinds, [(true, true), (false, true)]);
    }
}
