//! Ports of 127.0.0.1 for servers that tests and benchmarks start, stop and start again.
//!
//! A port that was only found free can go to another test, or to an outgoing connection, before its
//! server listens. A reserved one stays bound by a socket that never listens. Linux then hands it to
//! nobody, refuses connections to it, and lets in a server that names it and sets `SO_REUSEADDR`, as
//! those of Go, Rust and Python's `http.server` do.

#![forbid(unsafe_code)]

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::{Domain, Socket, Type};

/// Reserves a port until this process ends, and returns its address.
///
/// Each takes a file descriptor, so the limit of open files is raised as far as it goes.
///
/// # Errors
/// The system has no port or descriptor left.
pub fn reserve() -> io::Result<SocketAddr> {
    raise_open_files()?;
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
    let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
    std::mem::forget(socket);
    Ok(address)
}

/// Raises this process's limit of open files to the most that it may have.
///
/// # Errors
/// The system refuses.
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
    fn a_reserved_port_goes_to_nobody_else() {
        let reserved: HashSet<_> = (0..300).map(|_| reserve().unwrap()).collect();
        assert_eq!(reserved.len(), 300);
        for _ in 0..3_000 {
            let other = TcpListener::bind("127.0.0.1:0").unwrap();
            assert!(!reserved.contains(&other.local_addr().unwrap()));
        }
    }
}
