//! The proxy's TLS configuration, for its clients and for the cluster.

use std::path::{Path, PathBuf};

use go_text::url::split_host_port;
use tls::{Acceptor, ClientOptions, Connector, ServerOptions, self_signed};

use super::options::{Files, Options};
use crate::{flags::non_empty, report::ProxyError};

/// The TLS configuration of the proxy's listener.
pub(crate) struct ServerTls {
    pub(crate) acceptor: Acceptor,
    /// The connector with which the proxy checks its own health.
    pub(crate) to_self: Option<Connector>,
}

impl ServerTls {
    /// Loads the certificate files, or generates a certificate for `--auto-tls`.
    pub(crate) fn open(options: &Options) -> Result<ServerTls, ProxyError> {
        let files = match options.to_clients.is_empty() && options.auto_tls {
            true => &generated(options)?,
            false => &options.to_clients,
        };
        if files.is_empty() {
            return Ok(ServerTls { acceptor: Acceptor::plain(), to_self: None });
        }
        let Some((cert, key)) = pair(files)? else {
            let address = &options.listen_addr;
            return Err(ProxyError::of(format!(
                "cannot listen on TLS for {address}: KeyFile and CertFile are not presented"
            )));
        };
        tracing::info!(
            "tls-info" = format!(
                "cert = {}, key = {}, trusted-ca = {}, crl-file = {}",
                files.cert,
                files.key,
                files.ca,
                options.crl_file.as_deref().unwrap_or(Path::new("")).display()
            ),
            "gRPC proxy server TLS"
        );
        let acceptor = Acceptor::tls(ServerOptions {
            trusted_ca_file: non_empty(&files.ca),
            crl_file: options.crl_file.clone(),
            policy: options.policy.clone(),
            ..ServerOptions::new(&cert, &key)
        });
        let generated = options.to_clients.is_empty();
        let to_self = client::config::connector(ClientOptions {
            trusted_ca_file: if generated { Some(cert.clone()) } else { non_empty(&files.ca) },
            key_pair: Some((cert, key)),
            insecure_skip_verify: generated,
            ..ClientOptions::default()
        });
        Ok(ServerTls {
            acceptor: acceptor.map_err(ProxyError::of)?,
            to_self: Some(to_self.map_err(ProxyError::of)?),
        })
    }
}

/// Generates or reuses the self-signed certificate of `--auto-tls`.
fn generated(options: &Options) -> Result<Files, ProxyError> {
    let host = split_host_port(&options.listen_addr).map_or("", |(host, _)| host).to_owned();
    let directory = options.data_dir.join("fixtures").join("proxy");
    let files =
        self_signed::open(&directory, &[host], options.validity_years).map_err(ProxyError::of)?;
    let text = |path: PathBuf| path.to_string_lossy().into_owned();
    Ok(Files { cert: text(files.cert), key: text(files.key), ca: String::new() })
}

/// Returns the connector for the members, if any flag enables TLS.
pub(crate) fn to_cluster(options: &Options) -> Result<Option<Connector>, ProxyError> {
    let files = &options.to_cluster;
    if files.is_empty() && !options.insecure_skip_verify {
        return Ok(None);
    }
    let connector = client::config::connector(client_options(options)?).map_err(ProxyError::of)?;
    if options.insecure_skip_verify {
        tracing::warn!(
            "--insecure-skip-tls-verify was given, this grpc proxy process skips authentication \
             of etcd server TLS certificates. This option should be enabled only for testing \
             purposes."
        );
    }
    Ok(Some(connector))
}

/// Returns the connector for scraping the members' metrics.
pub(crate) fn to_metrics(options: &Options) -> Result<Connector, ProxyError> {
    let files = &options.to_cluster;
    let plain = files.ca.is_empty() || files.cert.is_empty() || files.key.is_empty();
    if plain && !options.insecure_skip_verify {
        return Ok(Connector::plain(&ClientOptions::default()));
    }
    let http1 = ClientOptions { protocols: vec![tls::HTTP1], ..client_options(options)? };
    Connector::new(http1).map_err(ProxyError::of)
}

fn client_options(options: &Options) -> Result<ClientOptions, ProxyError> {
    let files = &options.to_cluster;
    let key_pair = pair(files)?;
    // The common name would be the user of every client of this proxy.
    if let Some((cert, _)) = &key_pair {
        let name = tls::common_name(cert).map_err(ProxyError::of)?;
        if !name.is_empty() {
            return Err(ProxyError::of(format!(
                "cert has non empty Common Name ({name}): {}",
                files.cert
            )));
        }
    }
    Ok(ClientOptions {
        trusted_ca_file: non_empty(&files.ca),
        key_pair,
        insecure_skip_verify: options.insecure_skip_verify,
        ..ClientOptions::default()
    })
}

/// Returns the certificate and its key. Either both or neither must be given.
fn pair(files: &Files) -> Result<Option<(PathBuf, PathBuf)>, ProxyError> {
    match (files.cert.is_empty(), files.key.is_empty()) {
        (true, true) => Ok(None),
        (false, false) => Ok(Some(((&files.cert).into(), (&files.key).into()))),
        _ => Err(ProxyError::of(format!(
            "KeyFile and CertFile must both be present[key: {}, cert: {}]",
            files.key, files.cert
        ))),
    }
}
