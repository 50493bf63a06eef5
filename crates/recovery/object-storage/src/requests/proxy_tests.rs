//! Requests to object storage through the proxy that `HTTPS_PROXY` names.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use crate::{
    Bucket,
    tests::{options, server::Server},
};

/// The test proxy terminates TLS for a server without it, so a request that bypassed the proxy
/// would fail.
#[tokio::test]
async fn requests_go_through_the_tunnel_with_the_right_password() {
    let server = Server::start().await;
    let directory = tempfile::tempdir().unwrap();
    let files = tls::self_signed::open(directory.path(), &["127.0.0.1".to_owned()], 1).unwrap();
    let acceptor = tls::Acceptor::tls(tls::ServerOptions::new(files.cert, files.key)).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = listener.local_addr().unwrap();
    let behind = server.address;
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(socket.read_u8().await.unwrap().into());
            }
            assert!(head.starts_with(&format!("CONNECT {behind} ")), "{head}");
            if !head.contains(&BASE64.encode("me:p@ss")) {
                socket.write_all(b"HTTP/1.1 407 No\r\n\r\n").await.unwrap();
                continue;
            }
            socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let (mut near, _) = acceptor.accept(socket).await.unwrap();
            let mut far = TcpStream::connect(behind).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    let url = format!("s3://b/etcd?endpoint=https://{behind}&insecure-skip-verify=true");
    let open = |password| {
        let options = options().with("HTTPS_PROXY", &format!("http://me:{password}@{proxy}"));
        Bucket::open(&url, &options).unwrap()
    };
    let bucket = open("p%40ss");
    bucket.put("a", "1".into()).await.unwrap();
    assert_eq!(bucket.get("a").await.unwrap(), "1");
    let refusal = open("wrong").get("a").await.unwrap_err().to_string();
    assert!(
        refusal.contains("(HTTPS_PROXY): CONNECT was refused with \"HTTP/1.1 407"),
        "{refusal}"
    );
}
