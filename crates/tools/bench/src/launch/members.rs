//! Starts the member or the cluster for one measurement.

use super::{Ports, Program, Server};
use crate::{
    args::{
        compare::HostArgs,
        load::{LoadArgs, SecurityArgs},
    },
    grpc::Endpoint,
    probe::{self, threads::Role},
};
use anyhow::{Context as _, Result, anyhow};
use std::{fs, path::PathBuf};
use tempfile::TempDir;

/// The servers that a load runs on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Layout {
    /// Whether there are three members instead of one.
    pub(crate) cluster: bool,
    /// Whether the first connection goes to a follower instead of the leader.
    pub(crate) follower: bool,
    /// Whether clients and peers use mutual TLS.
    pub(crate) tls: bool,
}

/// Running members, which are killed when this is dropped.
pub(crate) struct Members {
    /// Each server with the endpoint that the load connects to.
    servers: Vec<(Server, Endpoint)>,
    _tls: Option<MutualTls>,
}

impl Members {
    /// Starts the members, waits until they serve, and points `load` at them.
    pub(crate) async fn start(
        mut program: Program,
        host: &HostArgs,
        layout: Layout,
        load: &mut LoadArgs,
    ) -> Result<Self> {
        let members = if layout.cluster { 3 } else { 1 };
        let mut ports = (0..members).map(|_| Ports::free()).collect::<Result<Vec<_>>>()?;
        let tls = layout.tls.then(MutualTls::new).transpose()?;
        if let Some(tls) = tls.as_ref().filter(|_| layout.cluster) {
            ports.iter_mut().for_each(|ports| ports.peer_scheme = "https");
            program.args.extend(tls.flags("peer-"));
        }
        let mut servers = Vec::new();
        for index in 0..members {
            let mut program = program.clone();
            let secure =
                tls.as_ref().map(|tls| tls.serve(&mut program, ports[index])).transpose()?;
            let server = Server::spawn_member(&program, host, &ports, index)?;
            let endpoint = secure.unwrap_or_else(|| server.endpoint.clone());
            servers.push((server, endpoint));
        }
        for (server, _) in &mut servers {
            server.ready().await?;
        }
        // A workload with one connection must not depend on which member has won the election.
        let first = if layout.follower { Role::Follower } else { Role::Leader };
        for index in 0..members {
            if probe::role(&servers[index].0.target()).await == first {
                servers.swap(0, index);
                break;
            }
        }
        load.endpoints = servers.iter().map(|(_, endpoint)| endpoint.clone()).collect();
        if let Some(tls) = &tls {
            load.security = tls.security();
        }
        load.server_pid = servers.iter().map(|(server, ..)| server.pid()).collect();
        load.metrics_endpoint = Some(servers[0].0.endpoint.clone());
        Ok(Self { servers, _tls: tls })
    }

    /// Stops a single member gracefully. A cluster is killed, because stopping its members one by
    /// one would spend seconds on leadership transfers.
    pub(crate) async fn stop(mut self) -> Result<()> {
        if self.servers.len() == 1 {
            self.servers.remove(0).0.stop().await?;
        }
        Ok(())
    }
}

/// Mutual TLS for clients and peers, as in Kubernetes. All sides present and trust one certificate.
pub(crate) struct MutualTls {
    cert: PathBuf,
    key: PathBuf,
    _dir: TempDir,
}

impl MutualTls {
    pub(crate) fn new() -> Result<Self> {
        let dir = tempfile::tempdir().context("failed to create a directory for certificates")?;
        let cert = dir.path().join("cert.pem");
        let key = dir.path().join("key.pem");
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        fs::write(&cert, made.cert.pem())?;
        fs::write(&key, made.signing_key.serialize_pem())?;
        Ok(Self { cert, key, _dir: dir })
    }

    /// Makes a server listen on a new port with TLS, and returns that endpoint. The plain port
    /// stays open for the readiness check and the metrics.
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
        let cert = Some(self.cert.clone());
        let key = Some(self.key.clone());
        SecurityArgs { cacert: cert.clone(), cert, key, ..SecurityArgs::default() }
    }
}
