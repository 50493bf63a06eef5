//! Mutual TLS between the load generator and a server that it starts, as Kubernetes has it.

use std::{fs, path::PathBuf};

use anyhow::{Context as _, Result, anyhow};
use tempfile::TempDir;

use crate::{
    args::load::SecurityArgs,
    grpc::endpoint::Endpoint,
    launch::{Ports, Program},
};

/// A port for TLS, and one certificate that both sides show and trust.
pub(crate) struct MutualTls {
    url: String,
    cert: PathBuf,
    key: PathBuf,
    _folder: TempDir,
}

impl MutualTls {
    /// Picks the port and makes the certificate.
    pub(crate) fn new() -> Result<Self> {
        let folder =
            tempfile::tempdir().context("failed to create a directory for certificates")?;
        let url = format!("https://{}", test_ports::reserve().context("failed to reserve a port")?);
        let (cert, key) = (folder.path().join("cert.pem"), folder.path().join("key.pem"));
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        fs::write(&cert, made.cert.pem())?;
        fs::write(&key, made.signing_key.serialize_pem())?;
        Ok(Self { url, cert, key, _folder: folder })
    }

    /// Has a server listen on the port, too. Its plain port stays, for the wait until it serves.
    pub(crate) fn serve(&self, program: &mut Program, ports: Ports) {
        program.args.extend([
            format!("--listen-client-urls=http://127.0.0.1:{},{}", ports.client(), self.url),
            format!("--cert-file={}", self.cert.display()),
            format!("--key-file={}", self.key.display()),
            format!("--trusted-ca-file={}", self.cert.display()),
            "--client-cert-auth".to_owned(),
        ]);
    }

    /// Returns the endpoints and options by which a client reaches the port.
    pub(crate) fn access(&self) -> Result<(Vec<Endpoint>, SecurityArgs)> {
        let endpoint = Endpoint::parse(&self.url).map_err(|why| anyhow!("{why}"))?;
        let (cert, key) = (Some(self.cert.clone()), Some(self.key.clone()));
        let security = SecurityArgs { cacert: cert.clone(), cert, key, ..SecurityArgs::default() };
        Ok((vec![endpoint], security))
    }
}
