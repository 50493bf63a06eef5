//! Discovery through DNS. The SRV records of a domain list the members, and this member recognizes
//! its own record by its address.

use std::{collections::HashMap, io, net::SocketAddr};

use client::dns::{Resolver, SrvRecord};
use config::Url;
use go_text::url::join_host_port;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    /// `name=url` of each member.
    pub(crate) members: Vec<String>,
    /// The errors of each scheme's lookup. They do not matter if any members were found.
    pub(crate) errors: Vec<String>,
}

/// Looks up the members of `domain`, with and without TLS. `suffix` is `--discovery-srv-name`, and
/// `name` and `advertised` describe this member.
pub(crate) async fn members(
    resolver: &Resolver,
    domain: &str,
    suffix: &str,
    name: &str,
    advertised: &[String],
) -> Found {
    let suffix = if suffix.is_empty() { String::new() } else { format!("-{suffix}") };
    let mut found = Found::default();

    for (scheme, service) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
        let service = format!("{service}{suffix}");
        let members = members_of(resolver, domain, scheme, &service, name, advertised).await;
        tracing::info!(
            "service-scheme" = scheme,
            "service-name" = %service,
            "server-name" = name,
            "discovery-srv" = domain,
            "found-cluster" = members.as_ref().map_or_else(|_| String::new(), |all| all.join(",")),
            error = members.as_ref().err(),
            "looked up cluster members in DNS SRV records"
        );

        match members {
            Ok(members) => found.members.extend(members),
            Err(error) => found.errors.push(error),
        }
    }

    found
}

async fn members_of(
    resolver: &Resolver,
    domain: &str,
    scheme: &str,
    service: &str,
    name: &str,
    advertised: &[String],
) -> Result<Vec<String>, String> {
    let mut own = HashMap::new();
    for text in advertised {
        let url = Url::parse(text).map_err(|error| error.to_string())?;
        let address = resolve(url.host()).await.map_err(|error| error.to_string())?;
        own.insert(address, url);
    }
    let wrapped = |error: String| format!("error querying DNS SRV records for _{service} {error}");
    let records = resolver.srv(service, domain).await.map_err(wrapped)?;
    let mut resolved = Vec::new();
    for record in records {
        let address = resolve(&join_host_port(&record.target, record.port)).await;
        resolved.push((record, address));
    }
    name_members(scheme, service, name, &own, resolved).map_err(wrapped)
}

/// Names the members: this one gets its own name, and the others get numbers. A record is skipped
/// if it does not resolve, or if it is this member with another scheme. That is an error only if no
/// record is left.
fn name_members(
    scheme: &str,
    service: &str,
    name: &str,
    own: &HashMap<SocketAddr, Url>,
    records: Vec<(SrvRecord, io::Result<SocketAddr>)>,
) -> Result<Vec<String>, String> {
    let mut members = Vec::new();
    let mut count = 0;
    let mut last = None;

    for (record, address) in records {
        let address = match address {
            Ok(address) => address,
            Err(error) => {
                last = Some(error.to_string());
                continue;
            }
        };

        let advertised = own.get(&address);
        let member = match advertised {
            Some(_) if !name.is_empty() => name.to_owned(),
            _ => {
                count += 1;
                (count - 1).to_string()
            }
        };

        let host = join_host_port(&record.target, record.port);
        match advertised.filter(|url| url.scheme() != scheme) {
            Some(url) => {
                last = Some(format!(
                    "bootstrap at {scheme}://{host} from DNS for {service} has scheme mismatch \
                     with expected peer {url}"
                ));
            }
            None => members.push(format!("{member}={scheme}://{host}")),
        }
    }

    match last {
        Some(error) if members.is_empty() => Err(error),
        _ => Ok(members),
    }
}

/// Resolves `host:port`, preferring IPv4.
async fn resolve(host: &str) -> io::Result<SocketAddr> {
    let (name, port) = host.rsplit_once(':').unwrap_or((host, ""));
    let port = port
        .parse()
        .map_err(|_| io::Error::other(format!("invalid address {host:?}: expected HOST:PORT")))?;
    let name = name.trim_start_matches('[').trim_end_matches(']');
    let found = tls::look_up(name, port).await.map_err(io::Error::other)?;
    Ok(*found.first().expect("a host that is found has an address"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(target: &str, address: &str) -> (SrvRecord, io::Result<SocketAddr>) {
        let address: SocketAddr = address.parse().unwrap();
        let target = target.to_owned();
        let port = address.port();
        (SrvRecord { priority: 0, weight: 0, port, target }, Ok(address))
    }

    fn unknown(target: &str) -> (SrvRecord, io::Result<SocketAddr>) {
        let record = record(target, "10.0.0.9:2380").0;
        (record, Err(io::Error::other(format!("lookup {target}: no such host"))))
    }

    fn name(
        scheme: &str,
        own: &str,
        records: Vec<(SrvRecord, io::Result<SocketAddr>)>,
    ) -> Result<Vec<String>, String> {
        let url = Url::parse(own).unwrap();
        let own = HashMap::from([("10.0.0.1:2380".parse().unwrap(), url)]);
        name_members(scheme, "etcd-server", "dnsClusterTest", &own, records)
    }

    #[test]
    fn this_member_gets_its_name_and_others_get_numbers() {
        let records = vec![
            record("2.example.com", "10.0.0.2:2480"),
            record("1.example.com", "10.0.0.1:2380"),
            record("3.example.com", "10.0.0.3:2580"),
        ];
        let expected = [
            "0=http://2.example.com:2480",
            "dnsClusterTest=http://1.example.com:2380",
            "1=http://3.example.com:2580",
        ];
        assert_eq!(name("http", "http://1.example.com:2380", records).unwrap(), expected);
    }

    #[test]
    fn records_that_do_not_fit_are_left_out() {
        let records = || {
            vec![
                unknown("x.example.com"),
                record("1.example.com", "10.0.0.1:2380"),
                record("2.example.com", "10.0.0.2:2380"),
            ]
        };
        // The member's own record has another scheme, so it is skipped and uses up no number.
        let members = name("https", "http://1.example.com:2380", records()).unwrap();
        assert_eq!(members, ["0=https://2.example.com:2380"]);
        let mut only_own = records();
        only_own.truncate(2);
        let error = name("https", "http://1.example.com:2380", only_own).unwrap_err();
        let expected = "bootstrap at https://1.example.com:2380 from DNS for etcd-server has scheme \
                        mismatch with expected peer http://1.example.com:2380";
        assert_eq!(error, expected);
        let error = name("http", "http://1:2", vec![unknown("x.example.com")]).unwrap_err();
        assert_eq!(error, "lookup x.example.com: no such host");
        assert_eq!(name("http", "http://1:2", Vec::new()), Ok(Vec::new()));
    }
}
