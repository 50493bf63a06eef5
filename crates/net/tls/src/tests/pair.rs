//! Helpers that run a listener and a client in one process.

use std::{path::PathBuf, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::ca::{Ca, Leaf, Pair};
use crate::{
    Acceptor, ClientOptions, Connector, PeerIdentity, Rejected, Scheme, ServerOptions, Stream,
};

/// Returns options for a server that checks its files on every connection.
pub(crate) fn server(pair: &Pair) -> ServerOptions {
    ServerOptions { reload_interval: Duration::ZERO, ..ServerOptions::new(&pair.cert, &pair.key) }
}

/// Returns options for a server with a new certificate from `ca`.
pub(crate) fn server_of(ca: &Ca) -> ServerOptions {
    server(&ca.issue(&Leaf::default()))
}

/// Returns options for a server that requires client certificates from `ca`.
pub(crate) fn strict_server(ca: &Ca) -> ServerOptions {
    ServerOptions { trusted_ca_file: Some(ca.file()), client_cert_auth: true, ..server_of(ca) }
}

/// Returns options for a client that trusts `ca` and presents `pair`.
pub(crate) fn client(ca: &Ca, pair: Option<&Pair>) -> ClientOptions {
    ClientOptions {
        trusted_ca_file: Some(ca.file()),
        key_pair: pair.map(|pair| (pair.cert.clone(), pair.key.clone())),
        reload_interval: Duration::ZERO,
        ..ClientOptions::default()
    }
}

/// Both sides present `pair` and trust the certificates in `ca`.
pub(crate) fn mutual(pair: &Pair, ca: PathBuf) -> (ServerOptions, ClientOptions) {
    let client = ClientOptions {
        trusted_ca_file: Some(ca.clone()),
        key_pair: Some((pair.cert.clone(), pair.key.clone())),
        ..ClientOptions::default()
    };
    (ServerOptions { trusted_ca_file: Some(ca), ..server(pair) }, client)
}

/// Runs an echo server on 127.0.0.1 until the test ends, and returns its port.
pub(crate) async fn listen(acceptor: Acceptor) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                if let Ok((stream, _)) = acceptor.accept(socket).await {
                    echo(stream).await;
                }
            });
        }
    });
    port
}

async fn echo(stream: Stream) {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let _until_the_client_leaves = tokio::io::copy(&mut reader, &mut writer).await;
}

/// Sends a few bytes and reads them back.
pub(crate) async fn exchange(stream: &mut Stream) -> std::io::Result<()> {
    stream.write_all(b"hello").await?;
    stream.flush().await?;
    let mut echoed = [0; 5];
    stream.read_exact(&mut echoed).await?;
    assert_eq!(&echoed, b"hello");
    Ok(())
}

/// The result of one connection on each side.
pub(crate) struct Outcome {
    pub(crate) accepted: Result<PeerIdentity, Rejected>,
    pub(crate) opened: Result<(), String>,
}

impl Outcome {
    /// Asserts that the connection failed, and returns the server's error.
    #[track_caller]
    pub(crate) fn refusal(&self) -> String {
        assert!(self.opened.is_err(), "the client was served");
        self.accepted.as_ref().expect_err("the server accepts").to_string()
    }

    /// Asserts that the connection succeeded, and returns the identity that the server saw.
    #[track_caller]
    pub(crate) fn identity(self) -> PeerIdentity {
        self.opened.expect("the client is served");
        self.accepted.expect("the server accepts")
    }
}

/// Connects once, to `host`, and exchanges a few bytes.
pub(crate) async fn connect_to(
    host: &str,
    server: ServerOptions,
    client: ClientOptions,
) -> Outcome {
    let acceptor = Acceptor::tls(server).unwrap();
    let connector = Connector::new(client).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let accept = async {
        let (socket, _) = listener.accept().await.unwrap();
        let (stream, identity) = acceptor.accept(socket).await?;
        tokio::spawn(echo(stream));
        Ok(identity)
    };
    let open = async {
        let opened = connector.connect(Scheme::Tls, host, port).await;
        let mut stream = opened.map_err(|error| error.to_string())?;
        exchange(&mut stream).await.map_err(|error| error.to_string())
    };
    let (accepted, opened) = tokio::join!(accept, open);
    Outcome { accepted, opened }
}

/// Connects once to this machine.
pub(crate) async fn connect(server: ServerOptions, client: ClientOptions) -> Outcome {
    connect_to("127.0.0.1", server, client).await
}
