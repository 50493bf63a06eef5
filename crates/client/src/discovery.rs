//! Finds the endpoints of a domain in its SRV records, `_etcd-client-ssl._tcp` and
//! `_etcd-client._tcp`.

use go_text::quote::quote;

use crate::dns::{Resolver, SrvRecord};

/// An endpoint that an SRV record names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The URL of the endpoint, such as `https://etcd-1.example.com:2379`.
    pub endpoint: String,
    /// The SRV record from which the URL was built.
    pub record: SrvRecord,
}

/// Looks up the endpoints of `domain`, and returns those with TLS first. `name` is a suffix of the
/// service name, or empty. Fails if neither service has records.
pub async fn endpoints(
    resolver: &Resolver,
    domain: &str,
    name: &str,
) -> Result<Vec<Found>, String> {
    let suffix = if name.is_empty() { String::new() } else { format!("-{name}") };
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for (scheme, service) in [("https", "etcd-client-ssl"), ("http", "etcd-client")] {
        match resolver.srv(&format!("{service}{suffix}"), domain).await {
            Ok(records) => found.extend(records.into_iter().map(|record| {
                let endpoint = format!("{scheme}://{}:{}", record.target, record.port);
                Found { endpoint, record }
            })),
            Err(error) => errors.push(error),
        }
    }
    match &errors[..] {
        [with_tls, without] => Err(format!("dns lookup errors: {with_tls} and {without}")),
        _ => Ok(found),
    }
}

/// Implements `--discovery-srv` for command-line tools, and blocks until the lookup is done. Unless
/// `insecure` is set, it leaves out endpoints without TLS and reports each on standard error.
pub fn endpoints_for_tools(
    domain: &str,
    name: &str,
    insecure: bool,
) -> Result<Vec<String>, String> {
    let resolver = Resolver::of_system().map_err(|error| error.to_string())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let found = runtime.block_on(endpoints(&resolver, domain, name))?;
    let mut endpoints: Vec<_> = found.into_iter().map(|found| found.endpoint).collect();
    endpoints.retain(|endpoint| {
        let wanted = insecure || !endpoint.starts_with("http://");
        if !wanted {
            eprintln!("ignoring discovered insecure endpoint {}", quote(endpoint));
        }
        wanted
    });
    Ok(endpoints)
}
