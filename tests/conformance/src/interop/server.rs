//! A member or a gRPC proxy, with the flags that an external client needs for it.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use cluster::process::{PATIENCE, Process, command, read_log};
use tempfile::TempDir;

use super::root;
use crate::member::{Binary, Member};

/// The CA, the certificate and the key of a client.
const CLIENT_FILES: [&str; 3] = ["bundle.crt", "kubeadm-client.crt", "kubeadm-client.key"];

/// A running member or proxy. Dropping it kills the process.
pub(super) struct Server {
    /// The host and port for clients.
    pub(super) address: String,
    /// Whether clients must use TLS with a certificate.
    tls: bool,
    _member: Option<Member>,
    _proxy: Option<Process>,
    /// A directory for the files of its clients.
    pub(super) dir: TempDir,
}

/// Returns the path of a certificate or key like those that kubeadm creates.
fn testdata(name: &str) -> String {
    root().join("crates/net/tls/testdata").join(name).display().to_string()
}

/// Runs a future on the thread of a check.
pub(super) fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(future)
}

impl Server {
    /// Starts a single member, optionally with mutual TLS for clients, and waits until it serves.
    pub(super) fn member(binary: &Binary, flags: &[&str], tls: bool) -> Result<Server> {
        let member = match tls {
            true => block_on(secure_member(binary, flags))?,
            false => block_on(Member::start(binary, flags))?,
        };
        let address = member.address.clone();
        Ok(Server { address, tls, _member: Some(member), _proxy: None, dir: TempDir::new()? })
    }

    /// Starts a gRPC proxy in front of the member at `endpoint`, and waits until it serves.
    pub(super) fn proxy(oxetcd: &Binary, endpoint: &str) -> Result<Server> {
        let address = test_ports::reserve()?.to_string();
        let dir = TempDir::new()?;
        let log = dir.path().join("proxy.log");
        let mut proxy = command(&oxetcd.path);
        proxy.args(["grpc-proxy", "start", "--endpoints", endpoint]);
        // Without an address to advertise, the proxy returns the real member list.
        proxy.args(["--listen-addr", &address, "--advertise-client-url="]);
        let mut proxy = Process::start(proxy, &log)?;
        let deadline = Instant::now() + PATIENCE;
        while !read_log(&log).contains("started gRPC proxy") {
            let may_start = proxy.status()?.is_none() && Instant::now() < deadline;
            ensure!(may_start, "the proxy did not start:\n{}", read_log(&log));
            thread::sleep(Duration::from_millis(20));
        }
        Ok(Server { address, tls: false, _member: None, _proxy: Some(proxy), dir })
    }

    pub(super) fn port(&self) -> &str {
        self.address.rsplit_once(':').expect("an address has a port").1
    }

    pub(super) fn endpoint(&self) -> String {
        let scheme = if self.tls { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    /// Returns the TLS flags of a client, given its names for the CA, the certificate and the key.
    pub(super) fn tls_flags(&self, names: [&str; 3]) -> Vec<String> {
        if !self.tls {
            return Vec::new();
        }
        let pairs = names.into_iter().zip(CLIENT_FILES);
        pairs.flat_map(|(name, file)| [name.to_owned(), testdata(file)]).collect()
    }
}

async fn secure_member(binary: &Binary, flags: &[&str]) -> Result<Member> {
    let [ca, cert, key] = CLIENT_FILES.map(testdata);
    let own = [
        format!("--cert-file={}", testdata("kubeadm-server.crt")),
        format!("--key-file={}", testdata("kubeadm-server.key")),
        format!("--trusted-ca-file={ca}"),
        "--client-cert-auth".to_owned(),
    ];
    let connector = tls::Connector::new(tls::ClientOptions {
        trusted_ca_file: Some(ca.into()),
        key_pair: Some((cert.into(), key.into())),
        protocols: vec!["h2"],
        ..tls::ClientOptions::default()
    })?;
    let flags = [flags, &own.each_ref().map(String::as_str)].concat();
    Member::start_secure(binary, &flags, connector).await
}
