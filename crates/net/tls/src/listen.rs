//! Listening as Go's `net.Listen` does: an address that stands for all (`0.0.0.0`, `[::]`, a port
//! alone) serves IPv4 and IPv6 on one socket where the machine has both.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};
use tokio::net::TcpListener;

use crate::{
    error::{Error, io_text},
    lookup::look_up,
};

/// Connections that may wait to be accepted.
const BACKLOG: i32 = 4096;
/// Idle time after which a connection is probed, and between probes.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// How to listen.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListenOptions {
    /// Whether other processes may listen at the same address.
    pub reuse_port: bool,
    /// Whether `0.0.0.0` leaves IPv6 to others.
    pub ipv4_alone: bool,
}

/// Listens at `host:port`; of a name's addresses at the first that is free. The error is Go's.
pub async fn listen(address: &str, options: ListenOptions) -> Result<TcpListener, Error> {
    let mistaken = |why: &str| Error::Options(format!("listen tcp: address {address}: {why}"));
    let (host, port) =
        address.rsplit_once(':').ok_or_else(|| mistaken("missing port in address"))?;
    let port: u16 = port.parse().map_err(|_| mistaken("invalid port"))?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let addresses = match host.is_empty() {
        true => vec![SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))],
        false => look_up(host, port)
            .await
            .map_err(|error| Error::Options(format!("listen tcp: {error}")))?,
    };
    let mut result = Err(mistaken("no address"));
    for address in addresses {
        result = bind(address, options).map_err(|error| {
            Error::Options(format!("listen tcp {address}: bind: {}", io_text(&error)))
        });
        if result.is_ok() {
            break;
        }
    }
    result
}

fn bind(mut address: SocketAddr, options: ListenOptions) -> io::Result<TcpListener> {
    if address.ip() == Ipv4Addr::UNSPECIFIED && !options.ipv4_alone && serves_both() {
        address.set_ip(Ipv6Addr::UNSPECIFIED.into());
    }
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        // Whatever the machine's default is.
        socket.set_only_v6(false)?;
    }
    // Always, as Go does: a restarted process must not wait for old connections to time out.
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(options.reuse_port)?;
    socket.set_nonblocking(true)?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Whether a socket of IPv6 can serve IPv4 here: a machine may have no IPv6 at all.
fn serves_both() -> bool {
    let probe = || {
        let socket = Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP))?;
        socket.set_only_v6(false)?;
        let mapped = IpAddr::from(Ipv4Addr::LOCALHOST.to_ipv6_mapped());
        socket.bind(&SocketAddr::new(mapped, 0).into())
    };
    probe().is_ok()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;
    use crate::Socket;

    /// Listens at a free port of this host.
    async fn anywhere(host: &str) -> TcpListener {
        listen(&format!("{host}:0"), ListenOptions::default()).await.unwrap()
    }

    #[tokio::test]
    async fn an_address_that_stands_for_all_serves_both_families() {
        for host in ["0.0.0.0", "[::]", ""] {
            let listener = anywhere(host).await;
            let port = listener.local_addr().unwrap().port();
            let mut clients = vec![IpAddr::from(Ipv4Addr::LOCALHOST)];
            if std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
                clients.push(Ipv6Addr::LOCALHOST.into());
            }
            for client in clients {
                let opened = TcpStream::connect((client, port)).await.unwrap();
                let (accepted, _) = listener.accept().await.unwrap();
                let accepted = Socket::from(accepted);
                // Not as an address of IPv6 that stands for one of IPv4.
                assert_eq!(accepted.remote_address(), opened.local_addr().ok(), "{host}");
                assert_eq!(accepted.local_address(), opened.peer_addr().ok(), "{host}");
            }
        }
    }

    #[tokio::test]
    async fn one_address_serves_its_own_family_alone() {
        for host in ["127.0.0.1", "localhost"] {
            assert_eq!(anywhere(host).await.local_addr().unwrap().ip(), Ipv4Addr::LOCALHOST);
        }
        let options = ListenOptions { ipv4_alone: true, ..ListenOptions::default() };
        let listener = listen("0.0.0.0:0", options).await.unwrap();
        assert!(listener.local_addr().unwrap().is_ipv4());
    }

    #[tokio::test]
    async fn errors_are_gos() {
        let taken = anywhere("127.0.0.1").await;
        let address = taken.local_addr().unwrap().to_string();
        for (address, text) in [
            (address.as_str(), format!("listen tcp {address}: bind: address already in use")),
            ("here", "listen tcp: address here: missing port in address".to_owned()),
            ("1.2.3.4:x", "listen tcp: address 1.2.3.4:x: invalid port".to_owned()),
        ] {
            let error = listen(address, ListenOptions::default()).await.unwrap_err();
            assert_eq!(error.to_string(), text);
        }
    }
}
