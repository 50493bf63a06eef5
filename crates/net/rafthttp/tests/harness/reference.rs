//! Runs etcd as the other member.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::harness::TIMEOUT;

/// The executable that `OXETCD_REFERENCE_ETCD` names, or else the fetched one.
pub fn binary() -> PathBuf {
    let fetched = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/peers/3.5/bin/etcd");
    let path =
        std::path::absolute(std::env::var_os("OXETCD_REFERENCE_ETCD").unwrap_or(fetched.into()))
            .unwrap();
    assert!(
        path.is_file(),
        "no etcd at {}: run `cargo xtask peers etcd`, or set OXETCD_REFERENCE_ETCD",
        path.display()
    );
    assert!(
        matches!(minor_version(&path), Some(5..=7)),
        "{} cannot be the reference: set OXETCD_REFERENCE_ETCD to a real etcd from 3.5 to 3.7",
        path.display()
    );
    path
}

/// Returns the minor version that a real etcd 3 reports, or `None` for any other program.
pub fn minor_version(binary: &Path) -> Option<u32> {
    let output = Command::new(binary).arg("--version").output().unwrap();
    let printed = String::from_utf8(output.stdout).ok().filter(|it| !it.contains("(oxetcd "))?;
    printed.strip_prefix("etcd Version: 3.")?.split('.').next()?.parse().ok()
}

/// A running etcd; killed when dropped.
pub struct Etcd {
    process: Child,
    dir: tempfile::TempDir,
    pub client: SocketAddr,
    pub peer: SocketAddr,
}

impl Etcd {
    /// Starts `binary` as the member `real` of a cluster with `others`, given as names and peer
    /// URLs.
    pub fn start(binary: &Path, others: &[(&str, String)], flags: &[&str]) -> Etcd {
        let dir = tempfile::tempdir().unwrap();
        let client = test_ports::reserve().unwrap();
        let peer = test_ports::reserve().unwrap();
        let mut cluster = format!("real=http://{peer}");
        for (name, url) in others {
            cluster.push_str(&format!(",{name}={url}"));
        }
        let log = std::fs::File::create(dir.path().join("log")).unwrap();
        let process = Command::new(binary)
            .args(["--name", "real", "--log-level", "debug", "--initial-cluster", &cluster])
            .arg("--data-dir")
            .arg(dir.path().join("data"))
            .args(["--listen-client-urls", &format!("http://{client}")])
            .args(["--advertise-client-urls", &format!("http://{client}")])
            .args(["--listen-peer-urls", &format!("http://{peer}")])
            .args(["--initial-advertise-peer-urls", &format!("http://{peer}")])
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        Etcd { process, dir, client, peer }
    }

    /// Calls the JSON gateway, retrying until it succeeds.
    pub async fn call(&self, path: &str, json: &str) -> serde_json::Value {
        let length = json.len();
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{json}"
        );
        let mut last = None;
        for _ in 0..TIMEOUT.as_millis() / 50 {
            last = ask(self.client, request.as_bytes()).await;
            if let Some(response) = last.as_ref().filter(|response| response.status == 200) {
                return serde_json::from_str(&response.body).unwrap();
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("{path} failed: {last:?}");
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap()
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let tail: Vec<&str> = log.lines().rev().take(30).collect();
            eprintln!("etcd logged last:\n{}", tail.join("\n"));
        }
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// An HTTP response, with lowercase header names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

/// Sends raw request bytes on a new connection, and reads the response. A chunked body is read
/// until it ends or the connection closes. Returns `None` if there is no response.
pub async fn ask(address: SocketAddr, request: &[u8]) -> Option<Response> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    stream.write_all(request).await.ok()?;
    let mut bytes = Vec::new();
    loop {
        let read = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut bytes)).await;
        let ended = !matches!(read, Ok(Ok(1..)));
        if let Some(response) = parse(&bytes, ended) {
            return Some(response);
        }
        if ended {
            return None;
        }
    }
}

fn parse(bytes: &[u8], ended: bool) -> Option<Response> {
    let text = String::from_utf8_lossy(bytes);
    let (head, body) = text.split_once("\r\n\r\n")?;
    let mut lines = head.lines();
    let status = lines.next()?.split(' ').nth(1)?.parse().ok()?;
    let split = |line: &str| {
        let (name, value) = line.split_once(": ").unwrap();
        (name.to_ascii_lowercase(), value.to_owned())
    };
    let headers = lines.map(split).collect();
    let mut response = Response { status, headers, body: String::new() };
    if response.header("transfer-encoding") == Some("chunked") {
        let mut rest = body;
        while let Some((size, data)) = rest.split_once("\r\n") {
            let size = usize::from_str_radix(size, 16).ok()?;
            let Some(data) = data.split_at_checked(size) else { break };
            if size == 0 {
                return Some(response);
            }
            response.body.push_str(data.0);
            rest = data.1.strip_prefix("\r\n").unwrap_or_default();
        }
        return ended.then_some(response);
    }
    let length = response.header("content-length").map_or(0, |length| length.parse().unwrap());
    response.body = body.to_owned();
    (body.len() >= length).then_some(response)
}
