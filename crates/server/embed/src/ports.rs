//! Free ports that stay reserved while a member is stopped.
//!
//! A port is reserved by a socket that is bound to it but never listens. Linux then does not assign
//! the port to anyone else, and refuses connections to it. The member can still bind it, because
//! both sockets set `SO_REUSEADDR`.

use std::{io, net::SocketAddr};

use tokio::net::TcpSocket;

use crate::Error;

/// The ports that were chosen for one member. Dropping this releases them.
#[derive(Debug, Default)]
pub(crate) struct Ports(Vec<TcpSocket>);

impl Ports {
    /// Replaces port 0 in each of these comma-separated URLs with a free port.
    pub(crate) fn assign(&mut self, urls: &str) -> Result<String, Error> {
        let urls: Result<Vec<_>, _> = urls.split(',').map(|url| self.assign_one(url)).collect();
        Ok(urls?.join(","))
    }

    fn assign_one(&mut self, url: &str) -> Result<String, Error> {
        let parts = url.split_once("://");
        let Some((scheme @ ("http" | "https"), host)) = parts.filter(|_| url.ends_with(":0"))
        else {
            return Ok(url.to_owned());
        };
        let address = host.parse().map_err(|_| {
            Error::Config(format!(
                "{url}: port 0 needs an IP address, as in {scheme}://127.0.0.1:0"
            ))
        })?;
        let address = self
            .reserve(address)
            .map_err(|error| Error::Start(format!("failed to find a port for {url}: {error}")))?;
        Ok(format!("{scheme}://{address}"))
    }

    fn reserve(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let address = socket.local_addr()?;
        self.0.push(socket);
        Ok(address)
    }
}
