//! The proxy's listeners, and the serving of their connections.

use std::{io, sync::Arc, time::Duration};

use http::Extensions;
use http_stack::base::limits::SILENCE;
use tls::{Acceptor, ListenOptions};
use tokio::net::{TcpListener, TcpStream};

use super::{
    proxy::{Proxy, ProxyConnection, Surface},
    security::ServerTls,
};
use crate::{report::ProxyError, stop::Stop};

pub(crate) struct Listener {
    socket: TcpListener,
    acceptor: Acceptor,
}

impl Listener {
    /// Binds `host:port`.
    pub(crate) async fn bind(address: &str, acceptor: Acceptor) -> Result<Listener, ProxyError> {
        let socket =
            tls::listen(address, ListenOptions::default()).await.map_err(ProxyError::of)?;
        Ok(Listener { socket, acceptor })
    }

    /// Binds the address of a URL, with TLS if its scheme requires it.
    pub(crate) async fn bind_url(
        url: &str,
        server_tls: &ServerTls,
    ) -> Result<Listener, ProxyError> {
        let cannot = || ProxyError::Err(format!("cannot parse {url:?}"));
        let (scheme, rest) = url.split_once("://").ok_or_else(cannot)?;
        let host = rest.split(['/', '?', '#']).next().unwrap_or(rest);
        let acceptor = match (scheme, server_tls.acceptor.is_tls()) {
            ("https" | "unixs", false) => {
                return Err(ProxyError::of(format!(
                    "cannot listen on TLS for {scheme}://{host}: KeyFile and CertFile are not \
                     presented"
                )));
            }
            ("https", true) => server_tls.acceptor.clone(),
            ("http", _) => Acceptor::plain(),
            _ => return Err(cannot()),
        };
        let listener = Listener::bind(host, acceptor).await?;
        tracing::info!(address = url, "gRPC proxy listening for metrics");
        Ok(listener)
    }
}

/// Accepts connections until the listener fails permanently.
pub(crate) async fn serve(
    listener: Listener,
    proxy: Arc<Proxy>,
    surface: Surface,
    stop: Stop,
) -> io::Error {
    let Listener { socket, acceptor } = listener;
    loop {
        let stream = match socket.accept().await {
            Ok((stream, _)) => stream,
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => return error,
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        // A connection also works if this option cannot be set.
        let _ = stream.set_nodelay(true);
        let acceptor = acceptor.clone();
        let proxy = proxy.clone();
        // A connection wakes itself for each response, for which tokio would wake another thread.
        let serving = serve_connection(stream, acceptor, proxy, surface, stop.clone());
        tokio::spawn(rafthttp::direct(serving));
    }
}

async fn serve_connection(
    stream: TcpStream,
    acceptor: Acceptor,
    proxy: Arc<Proxy>,
    surface: Surface,
    stop: Stop,
) {
    let remote = stream.peer_addr().ok();
    let accepted = tokio::select! {
        accepted = tokio::time::timeout(SILENCE, acceptor.accept(stream)) => accepted,
        () = stop.clone().begun() => return,
    };
    let (stream, identity) = match accepted {
        Ok(Ok(accepted)) => accepted,
        Ok(Err(error)) if !error.error.is_closed() => {
            return http_stack::refusal::log(remote, "the TLS handshake failed", &error);
        }
        Ok(Err(error)) => {
            tracing::debug!(%error, "rejected connection");
            return;
        }
        Err(_) => return,
    };
    let settings = proxy.connections;
    let connection =
        ProxyConnection { proxy, surface, encrypted: identity.is_tls, stop: stop.clone() };
    if let Err(error) =
        http_stack::serve(stream, remote, connection, Extensions::new(), &settings).await
    {
        tracing::debug!(%error, "client connection ended");
    }
}
