//! Mutual TLS between the load generator and the members that it starts, and between the members, as
//! in a Kubernetes cluster.

use crate::{
    args::load::SecurityArgs,
    grpc::Endpoint,
    launch::{Ports, Program},
};
use anyhow::{Context as _, Result, anyhow};
use std::{fs, path::PathBuf};
use tempfile::TempDir;

/// One certificate that all sides present and trust.
pub(crate) struct MutualTls {
    cert: PathBuf,
    key: PathBuf,
    _dir: TempDir,
}

impl MutualTls {
    pub(crate) fn new() -> Result<Self> {
        let dir = tempfile::tempdir().context("failed to create a directory for certificates")?;
        let (cert, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        fs::write(&cert, made.cert.pem())?;
        fs::write(&key, made.signing_key.serialize_pem())?;
        Ok(Self { cert, key, _dir: dir })
    }

    /// Makes a server listen on a new port with TLS, and returns that endpoint. The plain port stays
    /// open for the readiness check and the metrics.
    pub(crate) fn serve(&self, program: &mut Program, ports: Ports) -> Result<Endpoint> {
        let url = format!("https://{}", test_ports::reserve().context("failed to reserve a port")?);
        let plain = ports.client;
        program.args.push(format!("--listen-client-urls=http://127.0.0.1:{plain},{url}"));
        program.args.extend(self.flags(""));
        Endpoint::parse(&url).map_err(|why| anyhow!("{why}"))
    }

    /// Returns the flags for clients, or with the `prefix` `peer-` those for peers.
    pub(crate) fn flags(&self, prefix: &str) -> [String; 4] {
        [
            format!("--{prefix}cert-file={}", self.cert.display()),
            format!("--{prefix}key-file={}", self.key.display()),
            format!("--{prefix}trusted-ca-file={}", self.cert.display()),
            format!("--{prefix}client-cert-auth"),
        ]
    }

    /// Returns the options of a client.
    pub(crate) fn security(&self) -> SecurityArgs {
        let (cert, key) = (Some(self.cert.clone()), Some(self.key.clone()));
        SecurityArgs { cacert: cert.clone(), cert, key, ..SecurityArgs::default() }
    }
}
