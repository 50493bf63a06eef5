//! Opens TCP listeners like Go's `net.Listen`. A wildcard address (`0.0.0.0`, `[::]` or only a
//! port) serves IPv4 and IPv6 on one socket if the machine supports both.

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

/// The kernel lowers this to `net.core.somaxconn`.
const BACKLOG: i32 = i32::MAX;
/// The idle time before TCP keepalive probes, and the interval between them.
const KEEPALIVE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default)]
pub struct ListenOptions {
    /// Whether to set `SO_REUSEPORT`.
    pub reuse_port: bool,
    /// Whether `0.0.0.0` binds only IPv4.
    pub ipv4_alone: bool,
}

/// Listens on `host:port`. If the host has several addresses, the first local one is used.
/// Errors have Go's texts.
pub async fn listen(address: &str, options: ListenOptions) -> Result<TcpListener, Error> {
    let invalid = |why: &str| Error::Options(format!("listen tcp: address {address}: {why}"));
    let (host, port) =
        address.rsplit_once(':').ok_or_else(|| invalid("missing port in address"))?;
    let port: u16 = port.parse().map_err(|_| invalid("invalid port"))?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let addresses = match host.is_empty() {
        true => vec![SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))],
        false => look_up(host, port)
            .await
            .map_err(|error| Error::Options(format!("listen tcp: {error}")))?,
    };
    let mut result = Err(invalid("no address"));
    for address in addresses {
        let bound = bind(address, options);
        // Another address would hide that clients reach a different server under this name.
        let is_taken = bound.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
        result = bound.map_err(|error| Error::Bind {
            network: "tcp",
            address: address.to_string(),
            reason: io_text(&error),
            kind: error.kind(),
        });
        if result.is_ok() || is_taken {
            break;
        }
    }
    result
}

fn bind(mut address: SocketAddr, options: ListenOptions) -> io::Result<TcpListener> {
    if address.ip() == Ipv4Addr::UNSPECIFIED && !options.ipv4_alone && has_dual_stack() {
        address.set_ip(Ipv6Addr::UNSPECIFIED.into());
    } else if address.ip() == Ipv6Addr::UNSPECIFIED
        && Socket::new(Domain::IPV6, Type::STREAM, None).is_err()
    {
        address.set_ip(Ipv4Addr::UNSPECIFIED.into());
    }
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        // Override the system's default.
        socket.set_only_v6(false)?;
    }
    // Always, as Go does: a restarted process must not wait for old connections to time out.
    socket.set_reuse_address(true)?;
    let _best_effort = socket.set_reuse_port(options.reuse_port);
    socket.set_nonblocking(true)?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Returns whether dual-stack sockets work. IPv6 may be disabled on this machine.
fn has_dual_stack() -> bool {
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

    /// Listens on a free port of `host`.
    async fn anywhere(host: &str) -> TcpListener {
        listen(&format!("{host}:0"), ListenOptions::default()).await.unwrap()
    }

    #[tokio::test]
    async fn a_wildcard_address_serves_ipv4_and_ipv6() {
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
                // An IPv4 address is not reported as an IPv4-mapped IPv6 address.
                assert_eq!(accepted.remote_address(), opened.local_addr().ok(), "{host}");
                assert_eq!(accepted.local_address(), opened.peer_addr().ok(), "{host}");
            }
        }
    }

    #[tokio::test]
    async fn a_specific_address_serves_only_its_own_family() {
        for host in ["127.0.0.1", "localhost"] {
            assert_eq!(anywhere(host).await.local_addr().unwrap().ip(), Ipv4Addr::LOCALHOST);
        }
        let options = ListenOptions { ipv4_alone: true, ..ListenOptions::default() };
        let listener = listen("0.0.0.0:0", options).await.unwrap();
        assert!(listener.local_addr().unwrap().is_ipv4());
    }

    #[tokio::test]
    async fn errors_match_go() {
        let taken = anywhere("127.0.0.1").await;
        let address = taken.local_addr().unwrap().to_string();
        let by_name = address.replace("127.0.0.1", "localhost");
        for (address, text) in [
            (by_name.as_str(), format!("listen tcp {address}: bind: address already in use")),
            (address.as_str(), format!("listen tcp {address}: bind: address already in use")),
            ("here", "listen tcp: address here: missing port in address".to_owned()),
            ("1.2.3.4:x", "listen tcp: address 1.2.3.4:x: invalid port".to_owned()),
        ] {
            let error = listen(address, ListenOptions::default()).await.unwrap_err();
            assert_eq!(error.to_string(), text);
        }
    }
}
