//! Tests of embedded members and of the client against them, with their shared helpers.

mod builders;
mod console;
mod examples;
mod faults;
mod host;
mod life_cycle;

use std::time::Duration;

use client::Kv;

use crate::{Builder, Cluster, Error, Member};

/// How long anything may take before a test fails.
const TIMEOUT: Duration = Duration::from_secs(120);

async fn soon<T>(work: impl IntoFuture<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, work).await.expect("the test timed out")
}

async fn eventually(mut holds: impl AsyncFnMut() -> bool) {
    soon(async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

async fn kv(member: &Member) -> Kv {
    member.client().await.unwrap().kv()
}

/// Puts a key, and tries again if an election gets in the way.
async fn put(kv: &Kv, key: &str, value: &str) {
    eventually(async || kv.put(key, value).timeout(Duration::from_secs(2)).await.is_ok()).await;
}

async fn value(kv: &Kv, key: &str) -> Option<String> {
    let found = soon(kv.get(key)).await.unwrap();
    found.map(|found| String::from_utf8(found.value.to_vec()).unwrap())
}

/// Sends an HTTP request to the member and returns the whole response.
fn http_get(member: &Member, path: &str) -> String {
    use std::io::{Read, Write};
    let mut stream = std::net::TcpStream::connect(address(&member.endpoints())).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

fn address(urls: &[String]) -> std::net::SocketAddr {
    urls[0].split_once("://").unwrap().1.parse().unwrap()
}

fn listens(member: &Member) -> bool {
    let urls = [member.endpoints(), member.peer_urls()];
    urls.iter().any(|urls| std::net::TcpStream::connect(address(urls)).is_ok())
}
