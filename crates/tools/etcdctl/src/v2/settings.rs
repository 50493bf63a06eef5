//! What global flags and the environment say of a cluster.

use std::time::Duration;

use client::discovery;
use go_flags::prompt::name_and_password;

use crate::{
    global::Secure,
    v2::{
        Context,
        cluster::{Cluster, Options},
        error::{Code, Ended, Error},
        transport::Transport,
        url::{self, Url},
    },
};

/// Endpoints when there are none.
const DEFAULT_ENDPOINTS: &str = "http://127.0.0.1:2379,http://127.0.0.1:4001";
/// Bound on opening a connection, if the command may take longer.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// A variable of the environment; one that is not set is empty.
pub(super) fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}

/// A flag, or else a variable.
fn flag_or(context: &Context, flag: &str, name: &str) -> String {
    match context.flags().text(flag) {
        "" => variable(name),
        text => text.to_owned(),
    }
}

/// The client, with the endpoints that the members tell unless `--no-sync` is given.
pub(crate) fn cluster(context: &Context) -> Result<Cluster, Ended> {
    let cluster = cluster_as_given(context, transport(context).map_err(Ended::line)?)?;
    let debug = context.flags().bool("debug");
    if !context.flags().bool("no-sync") {
        let before = cluster.endpoints();
        if debug {
            eprintln!("start to sync cluster using endpoints({})", before.join(","));
        }
        match cluster.sync() {
            Err(error @ Error::NoEndpoints) => {
                eprintln!("etcd cluster has no published client endpoints.");
                eprintln!(
                    "Try '--no-sync' if you want to access non-published client endpoints({}).",
                    before.join(",")
                );
                return Err(Ended::error(Code::Server, &error));
            }
            Err(error) if error.is_connection() => {
                return Err(Ended::error(Code::BadConnection, &error));
            }
            // The command itself will fail, or not.
            Ok(()) | Err(_) => {}
        }
        if debug {
            eprintln!("got endpoints({}) after sync", cluster.endpoints().join(","));
        }
    }
    cluster.log_endpoints();
    Ok(cluster)
}

/// The client, with the endpoints as they are given.
pub(crate) fn cluster_as_given(context: &Context, transport: Transport) -> Result<Cluster, Ended> {
    let endpoints = endpoints(context).map_err(Ended::line)?;
    let options = Options {
        debug: context.flags().bool("debug"),
        header_timeout: Some(context.flags().duration("timeout")).filter(|time| !time.is_zero()),
        total_timeout: context.flags().duration("total-timeout"),
        credentials: credentials(context)?,
    };
    Ok(Cluster::new(transport, options, endpoints))
}

fn credentials(context: &Context) -> Result<Option<(String, String)>, Ended> {
    let user = flag_or(context, "username", "ETCDCTL_USERNAME");
    if user.is_empty() {
        return Ok(None);
    }
    let (name, password) = name_and_password("Password: ", &user).map_err(Ended::line)?;
    Ok(Some((name, password)).filter(|(name, _)| !name.is_empty()))
}

/// The domain of `--discovery-srv`, and whether members without TLS are fine.
fn discovery_domain(context: &Context) -> (String, bool) {
    let insecure = context.flags().bool("insecure-discovery")
        || !variable("ETCDCTL_INSECURE_DISCOVERY").is_empty();
    (flag_or(context, "discovery-srv", "ETCDCTL_DISCOVERY_SRV"), insecure)
}

fn endpoints(context: &Context) -> Result<Vec<Url>, String> {
    let mut endpoints = discovered(context)?;
    if endpoints.is_empty() {
        endpoints = given(context).split(',').map(str::to_owned).collect();
    }
    let parsed = endpoints.iter().map(|text| {
        let mut url = url::parse(text)?;
        if url.scheme.is_empty() {
            "http".clone_into(&mut url.scheme);
        }
        url::parse(&url.to_string())
    });
    parsed.collect()
}

fn given(context: &Context) -> String {
    let places = [
        ("endpoints", "ETCDCTL_ENDPOINTS"),
        ("endpoint", "ETCDCTL_ENDPOINT"),
        ("peers", "ETCDCTL_PEERS"),
    ];
    let mut found = places.iter().map(|(flag, name)| flag_or(context, flag, name));
    found.find(|text| !text.is_empty()).unwrap_or_else(|| DEFAULT_ENDPOINTS.to_owned())
}

fn discovered(context: &Context) -> Result<Vec<String>, String> {
    let (domain, insecure) = discovery_domain(context);
    if domain.is_empty() {
        return Ok(Vec::new());
    }
    let name = variable("ETCDCTL_DISCOVERY_SRV_NAME");
    discovery::endpoints_for_tools(&domain, &name, insecure)
}

/// What connections are opened with.
pub(crate) fn transport(context: &Context) -> Result<Transport, String> {
    let cacert = flag_or(context, "ca-file", "ETCDCTL_CA_FILE");
    let cert = flag_or(context, "cert-file", "ETCDCTL_CERT_FILE");
    let key = flag_or(context, "key-file", "ETCDCTL_KEY_FILE");
    let (domain, insecure) = discovery_domain(context);
    let total = context.flags().duration("total-timeout");
    let dial_timeout = if total.is_zero() { DIAL_TIMEOUT } else { DIAL_TIMEOUT.min(total) };
    let server_name = if insecure { String::new() } else { domain };
    let secure = Secure { cert, key, cacert, server_name, ..Secure::default() };
    Transport::new(tls::ClientOptions { dial_timeout, ..secure.client_options()? })
}
