//! Endpoints of a domain, from its SRV records: `_etcd-client-ssl._tcp` and `_etcd-client._tcp`.

use go_text::quote::quote;

use crate::dns::{Resolver, SrvRecord};

/// A member that a record names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// Its URL.
    pub endpoint: String,
    /// The record.
    pub record: SrvRecord,
}

/// The endpoints that `domain` names, those with TLS first; `name` is a suffix of the service, or
/// empty. An error when neither service has records.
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

/// What command-line tools make of `--discovery-srv`: asks the name servers of the system, waits and,
/// unless `insecure`, leaves out endpoints without TLS, naming each on standard error.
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
