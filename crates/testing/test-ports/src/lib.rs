//! Reserves ports on 127.0.0.1 for the servers that tests and benchmarks start and restart.
//!
//! A port that was merely found free can be taken by another test, or by an outgoing connection,
//! before its server listens. A reserved port stays bound to a socket that never listens. Linux
//! then does not assign it automatically, and refuses connections to it. A server can still bind it
//! explicitly if it sets `SO_REUSEADDR`, as those of Go, Rust and Python's `http.server` do.

#![forbid(unsafe_code)]

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::{Domain, Socket, Type};

/// Reserves a port until this process exits, and returns its address.
///
/// Each reservation takes a file descriptor, so this also raises the limit on open files.
pub fn reserve() -> io::Result<SocketAddr> {
    raise_open_files()?;
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
    let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
    std::mem::forget(socket);
    Ok(address)
}

/// Raises this process's soft limit on open files to its hard limit.
pub fn raise_open_files() -> io::Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

#[cfg(test)]
mod tests {
    use std::{
        collections::HashSet,
        net::{TcpListener, TcpStream},
    };

    use super::*;

    #[test]
    fn a_reserved_port_refuses_connections_unless_a_server_listens() {
        let address = reserve().unwrap();
        for _start in 0..2 {
            let refused = TcpStream::connect(address).unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
            let _server = TcpListener::bind(address).unwrap();
            TcpStream::connect(address).unwrap();
        }
    }

    /// Without the reservation, dozens of these listeners would get one of the ports.
    #[test]
    fn a_reserved_port_is_not_assigned_to_other_sockets() {
        let reserved: HashSet<_> = (0..300).map(|_| reserve().unwrap()).collect();
        assert_eq!(reserved.len(), 300);
        for _ in 0..3_000 {
            let other = TcpListener::bind("127.0.0.1:0").unwrap();
            assert!(!reserved.contains(&other.local_addr().unwrap()));
        }
    }
}
