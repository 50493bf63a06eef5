//! Tests of silent clients, wrong protocols, Unix sockets and dial errors.

use std::time::Duration;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UnixListener},
};

use super::{
    ca::Ca,
    pair::{client, exchange, listen, server_of},
};
use crate::{Acceptor, ClientOptions, Connector, Error, Scheme, ServerOptions};

#[tokio::test]
async fn silent_connections_do_not_block_other_handshakes() {
    let ca = Ca::new("ca");
    let options = ServerOptions { handshakes_max: 8, ..server_of(&ca) };
    let port = listen(Acceptor::tls(options).unwrap()).await;
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
    }
    let connector = Connector::new(client(&ca, None)).unwrap();
    for _ in 0..3 {
        let opened = connector.connect(Scheme::Tls, "localhost", port);
        exchange(&mut opened.await.unwrap()).await.unwrap();
    }
}

#[tokio::test]
async fn a_handshake_has_a_deadline() {
    let ca = Ca::new("ca");
    let handshake_timeout = Duration::from_millis(20);
    let acceptor = Acceptor::tls(ServerOptions { handshake_timeout, ..server_of(&ca) }).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (socket, _) = listener.accept().await.unwrap();
    assert!(matches!(acceptor.accept(socket).await.unwrap_err().error, Error::HandshakeTimeout));
    assert_eq!(client.read(&mut [0; 1]).await.unwrap(), 0);
}

#[tokio::test]
async fn the_wrong_protocol_is_detected() {
    let ca = Ca::new("ca");
    let tls = Acceptor::tls(server_of(&ca)).unwrap();
    let connector = Connector::new(client(&ca, None)).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();

    // Plain HTTP to a listener with TLS.
    let mut plain = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    plain.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let (socket, _) = listener.accept().await.unwrap();
    plain.shutdown().await.unwrap();
    let error = tls.accept(socket).await.err().unwrap().to_string();
    assert_eq!(error, "tls: first record does not look like a TLS handshake");
    assert_eq!(plain.read(&mut [0; 1]).await.unwrap(), 0);

    // TLS to a plain listener.
    let opening = tokio::spawn({
        let connector = connector.clone();
        async move { connector.connect(Scheme::Tls, "localhost", port).await.err().unwrap() }
    });
    let (socket, _) = listener.accept().await.unwrap();
    let refused = Acceptor::plain().accept(socket).await;
    assert!(matches!(refused.unwrap_err().error, Error::TlsWithoutConfig));
    opening.await.unwrap();

    // A client that disconnects is reported as closed, so that no warning is logged.
    drop(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
    let (socket, _) = listener.accept().await.unwrap();
    assert!(tls.accept(socket).await.err().unwrap().error.is_closed());

    // Both on one port.
    let port = listen(tls.or_plain()).await;
    for scheme in [Scheme::Tls, Scheme::Plain] {
        let mut stream = connector.connect(scheme, "localhost", port).await.unwrap();
        assert_eq!(stream.is_tls(), scheme == Scheme::Tls);
        exchange(&mut stream).await.unwrap();
    }
}

#[tokio::test]
async fn protocols_are_negotiated() {
    let ca = Ca::new("ca");
    let port = listen(Acceptor::tls(server_of(&ca)).unwrap()).await;
    for (asked, agreed) in [
        (vec![crate::HTTP2], Some(&b"h2"[..])),
        (vec![crate::HTTP1], Some(b"http/1.1")),
        (vec![], None),
    ] {
        let options = ClientOptions { protocols: asked, ..client(&ca, None) };
        let connector = Connector::new(options).unwrap();
        let stream = connector.connect(Scheme::Tls, "localhost", port).await.unwrap();
        assert_eq!(stream.protocol(), agreed);
    }
}

#[tokio::test]
async fn unix_sockets_work_with_and_without_tls() {
    let ca = Ca::new("ca");
    let acceptor = Acceptor::tls(server_of(&ca)).unwrap().or_plain();
    let dir = tempfile::TempDir::new().unwrap();
    let path = dir.path().join("socket");
    let listener = UnixListener::bind(&path).unwrap();
    let connector = Connector::new(client(&ca, None)).unwrap();
    for scheme in [Scheme::Plain, Scheme::Tls] {
        let accept = async {
            let (socket, _) = listener.accept().await.unwrap();
            let (mut stream, identity) = acceptor.accept(socket).await.unwrap();
            assert_eq!((identity.remote, identity.is_tls), (None, scheme == Scheme::Tls));
            let mut bytes = [0; 5];
            stream.read_exact(&mut bytes).await.unwrap();
            stream.write_all(&bytes).await.unwrap();
            stream.flush().await.unwrap();
        };
        let open = async {
            let mut stream = connector.connect_unix(scheme, &path).await.unwrap();
            exchange(&mut stream).await.unwrap();
        };
        tokio::join!(accept, open);
    }
}

#[tokio::test]
async fn a_host_that_is_left_out_is_this_machine() {
    connect_without_a_host("127.0.0.1:0").await;
}

#[tokio::test]
#[ignore = "needs IPv6"]
async fn a_host_that_is_left_out_is_this_machine_over_ipv6() {
    connect_without_a_host("[::1]:0").await;
}

async fn connect_without_a_host(address: &str) {
    let ca = Ca::new("ca");
    let acceptor = Acceptor::tls(server_of(&ca)).unwrap().or_plain();
    let connector = Connector::new(client(&ca, None)).unwrap();
    let listener = TcpListener::bind(address).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    for scheme in [Scheme::Plain, Scheme::Tls] {
        let accept = async {
            let (socket, _) = listener.accept().await.unwrap();
            let (_, identity) = acceptor.accept(socket).await.unwrap();
            assert_eq!(identity.is_tls, scheme == Scheme::Tls);
        };
        let open = async {
            let mut stream = connector.connect(scheme, "", port).await.unwrap();
            stream.write_all(b"hello").await.unwrap();
            stream.flush().await.unwrap();
            stream
        };
        tokio::join!(accept, open);
    }
}

#[tokio::test]
async fn dial_errors_match_go() {
    let port = test_ports::reserve().unwrap().port();
    let connector = Connector::plain(&ClientOptions::default());
    let error = connector.connect(Scheme::Plain, "127.0.0.1", port).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("dial tcp 127.0.0.1:{port}: connect: connection refused")
    );
    let error = connector.connect(Scheme::Plain, "etcd.invalid", port).await.unwrap_err();
    assert!(error.to_string().starts_with("dial tcp etcd.invalid:"), "{error}");
}
