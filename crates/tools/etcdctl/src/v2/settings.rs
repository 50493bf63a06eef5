//! Creates the v2 client from the global flags and the environment.

use std::time::Duration;

use client::discovery;
use go_flags::prompt::name_and_password;

use crate::{
    global::Secure,
    v2::{
        Context,
        cluster::{Cluster, Options},
        error::{Code, Error, Exit},
        transport::Transport,
        url::{self, Url},
    },
};

const DEFAULT_ENDPOINTS: &str = "http://127.0.0.1:2379,http://127.0.0.1:4001";
/// The timeout for connecting, unless `--total-timeout` is shorter.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns an environment variable, or an empty string if it is not set.
pub(super) fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}

/// Returns the value of a flag, or else that of an environment variable.
fn flag_or(context: &Context, flag: &str, name: &str) -> String {
    match context.flags.text(flag) {
        "" => variable(name),
        text => text.to_owned(),
    }
}

/// Creates the client, and takes its endpoints from the member list unless `--no-sync` is given.
pub(crate) fn cluster(context: &Context) -> Result<Cluster, Exit> {
    let cluster = cluster_as_given(context, transport(context).map_err(Exit::line)?)?;
    let debug = context.flags.bool("debug");
    if !context.flags.bool("no-sync") {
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
                return Err(Exit::error(Code::Server, &error));
            }
            Err(error) if error.is_connection() => {
                return Err(Exit::error(Code::BadConnection, &error));
            }
            // After any other error, the command is still tried with the given endpoints.
            Ok(()) | Err(_) => {}
        }
        if debug {
            eprintln!("got endpoints({}) after sync", cluster.endpoints().join(","));
        }
    }
    cluster.log_endpoints();
    Ok(cluster)
}

/// Creates the client without syncing its endpoints.
pub(crate) fn cluster_as_given(context: &Context, transport: Transport) -> Result<Cluster, Exit> {
    let endpoints = endpoints(context).map_err(Exit::line)?;
    let options = Options {
        debug: context.flags.bool("debug"),
        header_timeout: Some(context.flags.duration("timeout")).filter(|time| !time.is_zero()),
        total_timeout: context.flags.duration("total-timeout"),
        credentials: credentials(context)?,
    };
    Ok(Cluster::new(transport, options, endpoints))
}

fn credentials(context: &Context) -> Result<Option<(String, String)>, Exit> {
    let user = flag_or(context, "username", "ETCDCTL_USERNAME");
    if user.is_empty() {
        return Ok(None);
    }
    let (name, password) = name_and_password("Password: ", &user).map_err(Exit::line)?;
    Ok(Some((name, password)).filter(|(name, _)| !name.is_empty()))
}

/// Returns the domain of `--discovery-srv`, and whether endpoints without TLS are accepted.
fn discovery_domain(context: &Context) -> (String, bool) {
    let insecure = context.flags.bool("insecure-discovery")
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

pub(crate) fn transport(context: &Context) -> Result<Transport, String> {
    let cacert = flag_or(context, "ca-file", "ETCDCTL_CA_FILE");
    let cert = flag_or(context, "cert-file", "ETCDCTL_CERT_FILE");
    let key = flag_or(context, "key-file", "ETCDCTL_KEY_FILE");
    let (domain, insecure) = discovery_domain(context);
    let total = context.flags.duration("total-timeout");
    let dial_timeout = if total.is_zero() { DIAL_TIMEOUT } else { DIAL_TIMEOUT.min(total) };
    let server_name = if insecure { String::new() } else { domain };
    let secure = Secure { cert, key, cacert, server_name, ..Secure::default() };
    Transport::new(tls::ClientOptions { dial_timeout, ..secure.client_options()? })
}
