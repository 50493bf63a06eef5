//! The checks that every request must pass, and the headers of every response.

use std::{net::IpAddr, sync::Arc};

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header, uri::Authority};
use member_runtime::calls::Ends;

use crate::reply::ApiError;

/// Only the console's own scripts, styles and requests are allowed, and no string may become
/// markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

/// The connection that a request arrived on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Link {
    pub(crate) ends: Ends,
    pub(crate) is_tls: bool,
    /// The name in the client's verified certificate.
    pub(crate) common_name: Option<Arc<str>>,
}

impl Link {
    /// Rejects a client on another machine unless something authenticates it. Authentication can be
    /// disabled at any time, so this is decided for each request.
    pub(crate) fn check(&self, has_auth: bool) -> Result<(), ApiError> {
        let is_local = self.ends.remote.is_some_and(|it| it.ip().to_canonical().is_loopback());
        if is_local || self.is_tls && (has_auth || self.common_name.is_some()) {
            return Ok(());
        }
        Err(forbidden(
            "loopback-only",
            "Without authentication, the console serves only clients on a loopback address. Run \
             `etcdctl auth enable`, or require client certificates with --trusted-ca-file.",
        ))
    }
}

/// The host names under which the console may be opened. Checking them defeats DNS rebinding, in
/// which a foreign page makes its own name resolve to this listener.
pub(crate) struct Hosts {
    own: Vec<String>,
    /// The names in `--console-allowed-hosts`, which may belong to a proxy that rewrites `Host`.
    configured: Vec<String>,
}

impl Hosts {
    pub(crate) fn new<'a>(own: impl Iterator<Item = &'a str>, configured: &[String]) -> Hosts {
        // Browsers let any page reach this machine's loopback listeners as 0.0.0.0.
        let own = own.filter(|host| !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()));
        Hosts {
            own: own.chain(["localhost"]).map(str::to_ascii_lowercase).collect(),
            configured: configured.iter().map(|host| host.to_ascii_lowercase()).collect(),
        }
    }

    /// Checks the `Host` and `Origin` headers.
    pub(crate) fn check(&self, link: &Link, headers: &HeaderMap) -> Result<(), ApiError> {
        let mut given = headers.get_all(header::HOST).iter();
        let authority = given.next().filter(|_| given.next().is_none());
        let authority = authority.and_then(|it| it.to_str().ok()).unwrap_or_default();
        if !host_of(authority).is_some_and(|host| self.allows(&host, link)) {
            return Err(forbidden(
                "host",
                "The console is not served under this host name. If the name is yours, add it to \
                 --console-allowed-hosts.",
            ));
        }
        let own_scheme = if link.is_tls { "https" } else { "http" };
        let is_allowed = |origin: &HeaderValue| {
            let parts = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
            parts.is_some_and(|(scheme, rest)| {
                scheme == own_scheme && rest.eq_ignore_ascii_case(authority)
                    || host_of(rest).is_some_and(|host| self.configured.contains(&host))
            })
        };
        if headers.get_all(header::ORIGIN).iter().all(is_allowed) { Ok(()) } else { Err(foreign()) }
    }

    fn allows(&self, host: &String, link: &Link) -> bool {
        let local = link.ends.local.map(|local| local.ip().to_canonical());
        self.own.contains(host)
            || self.configured.contains(host)
            || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || Some(ip) == local)
    }
}

/// Returns the lowercase host of `host:port`, without the brackets of an IPv6 address.
fn host_of(authority: &str) -> Option<String> {
    let parsed: Authority = authority.parse().ok().filter(|_| !authority.contains('@'))?;
    Some(parsed.host().trim_matches(['[', ']']).to_ascii_lowercase())
}

/// Rejects an API request that another site has caused. Browsers send no `Origin` for some of
/// those.
pub(crate) fn check_site(headers: &HeaderMap) -> Result<(), ApiError> {
    match headers.get("sec-fetch-site") {
        Some(site) if site != "same-origin" && site != "none" => Err(foreign()),
        _ => Ok(()),
    }
}

fn foreign() -> ApiError {
    forbidden("origin", "The console does not accept requests from pages of other sites.")
}

fn forbidden(code: &'static str, message: &str) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, code, message)
}

/// Adds the headers that restrict what a browser does with a response.
pub(crate) fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        ("content-security-policy", POLICY),
        ("x-frame-options", "DENY"),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "same-origin"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(remote: &str, is_tls: bool, common_name: Option<&str>) -> Link {
        let ends = Ends { remote: remote.parse().ok(), local: "192.0.2.1:2382".parse().ok() };
        Link { ends, is_tls, common_name: common_name.map(Arc::from) }
    }

    #[test]
    fn a_remote_client_needs_tls_and_either_authentication_or_a_certificate() {
        for local in ["127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
            assert!(link(local, false, None).check(false).is_ok(), "{local}");
        }
        let remote = "192.0.2.7:1";
        assert!(link(remote, true, None).check(true).is_ok());
        assert!(link(remote, true, Some("alice")).check(false).is_ok());
        assert!(link(remote, true, None).check(false).is_err());
        assert!(link(remote, false, None).check(true).is_err());
        assert!(link("unknown", true, None).check(false).is_err());
    }

    fn passes(headers: &[(&'static str, &str)]) -> bool {
        let hosts =
            Hosts::new(["0.0.0.0", "m1.example"].into_iter(), &["Proxy.example".to_owned()]);
        let headers = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
        hosts.check(&link("192.0.2.7:1", true, None), &headers.collect()).is_ok()
    }

    #[test]
    fn only_known_hosts_are_served() {
        for host in [
            "localhost:9",
            "127.0.0.1",
            "[::1]:9",
            "192.0.2.1:2382",
            "M1.example:1",
            "proxy.example",
        ] {
            assert!(passes(&[("host", host)]), "{host}");
        }
        for host in [
            "",
            "evil.example",
            "localhost.evil.example",
            "evil.example@localhost",
            "0.0.0.0:2382",
            "192.0.2.2",
        ] {
            assert!(!passes(&[("host", host)]), "{host}");
        }
        assert!(!passes(&[]));
        assert!(!passes(&[("host", "localhost"), ("host", "evil.example")]));
    }

    #[test]
    fn an_origin_must_be_the_console_or_a_configured_proxy() {
        let from = |origin| passes(&[("host", "localhost:9"), ("origin", origin)]);
        assert!(from("https://localhost:9") && from("https://proxy.example"));
        for origin in [
            "null",
            "https://localhost:10",
            "http://localhost:9",
            "https://m1.example",
            "https://evil.example",
        ] {
            assert!(!from(origin), "{origin}");
        }
    }
}
