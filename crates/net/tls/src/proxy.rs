//! Tunnels through the HTTP proxy that `HTTPS_PROXY` names, except to the hosts in `NO_PROXY`.

use std::io;

use go_text::url::join_host_port;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use url::{Position, Url};

use crate::{Connector, Error, Scheme, Socket, Stream};

/// The longest response to `CONNECT` that is read.
const RESPONSE_MAX_BYTES: usize = 16 << 10;

/// `HTTPS_PROXY` is not a valid URL. The error does not quote it, because it may hold a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid HTTPS_PROXY: expected http://[USER:PASSWORD@]HOST:PORT")]
pub struct InvalidProxy;

/// Why the exchange with a proxy failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TunnelError {
    #[error(transparent)]
    Dial(#[from] Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it did not respond")]
    TimedOut,
    #[error("the response to CONNECT is too long")]
    TooLong,
    /// The field is the status line.
    #[error("CONNECT was refused with {0:?}")]
    Refused(String),
}

/// A proxy, and the hosts that are reached without it. Not `Debug`: it may hold a password.
#[derive(Clone)]
pub struct Proxy {
    url: Url,
    exceptions: String,
}

impl Proxy {
    /// Reads `HTTPS_PROXY` and `NO_PROXY`, or their lowercase forms, through `variable`.
    pub fn from_variables(
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Proxy>, InvalidProxy> {
        let get = |name: &str| variable(name).filter(|value| !value.is_empty());
        let variable = |name: &str| get(name).or_else(|| get(&name.to_lowercase()));
        let Some(given) = variable("HTTPS_PROXY") else { return Ok(None) };

        // This escapes an `@` in a password, which Go allows and the matcher does not.
        let url =
            Url::parse(&if given.contains("://") { given } else { format!("http://{given}") });
        // After an unescaped slash or backslash, the user's name would be taken for the host.
        let is_valid =
            |url: &Url| url.scheme() == "http" && !url[Position::BeforePath..].contains('@');
        let url = url.ok().filter(is_valid).ok_or(InvalidProxy)?;
        Matcher::builder().all(url.as_str()).build_strict().map_err(|_| InvalidProxy)?;
        Ok(Some(Proxy { url, exceptions: variable("NO_PROXY").unwrap_or_default() }))
    }

    /// The proxy of this process's environment. As in Go, it is never used for `localhost` and
    /// loopback addresses. A proxy of another kind, such as SOCKS, is ignored with a warning.
    pub fn from_environment() -> Option<Proxy> {
        let proxy = Proxy::from_variables(|name| std::env::var(name).ok()).inspect_err(|error| {
            conditions::raise!(
                WARN, SETTING_UNUSED,
                %error,
                "ignoring HTTPS_PROXY and connecting directly"
            );
        });
        let mut proxy = proxy.ok()??;
        proxy.exceptions += ",localhost,127.0.0.0/8,::1";
        Some(proxy)
    }

    /// Returns the tunnel to a host, unless it is reached directly. An empty host is this machine.
    pub fn tunnel_to(&self, host: &str, port: u16) -> Option<Tunnel> {
        let target = match host.trim_matches(['[', ']']) {
            "" => return None,
            host => join_host_port(host, port),
        };

        // The matcher has the rules of curl. Go also allows `host:port`, `[::1]` and `*.domain`.
        let port = format!(":{port}");
        let rules = self.exceptions.split(',').map(str::trim).map(|rule| {
            let rule = rule.strip_suffix(&port).unwrap_or(rule).trim_matches(['[', ']']);
            rule.strip_prefix('*').filter(|domain| !domain.is_empty()).unwrap_or(rule)
        });
        let matcher = Matcher::builder().all(self.url.as_str()).no(Vec::from_iter(rules).join(","));
        let proxy = matcher.build_lossy().intercept(&format!("https://{target}").parse().ok()?)?;
        Some(Tunnel { proxy, target })
    }
}

/// The way through a proxy to one address.
///
/// hyper-util's `Tunnel` discards what it reads after the proxy's response, such as the settings
/// that a gRPC server without TLS sends first. It also hides the status of a refusal.
pub struct Tunnel {
    proxy: Intercept,
    target: String,
}

impl Tunnel {
    /// Opens the tunnel. The caller limits how long the proxy may take to respond.
    pub(crate) async fn open(&self, connector: &Connector) -> Result<Socket, TunnelError> {
        let (host, port) = self.proxy_address();
        let Stream::Plain(mut socket) = connector.connect(Scheme::Plain, host, port).await? else {
            unreachable!("a plain connection has no TLS");
        };

        let mut request = format!("CONNECT {0} HTTP/1.1\r\nHost: {0}\r\n", self.target);
        if let Some(user) = self.proxy.basic_auth().and_then(|value| value.to_str().ok()) {
            request += &format!("Proxy-Authorization: {user}\r\n");
        }
        socket.write_all((request + "\r\n").as_bytes()).await?;

        // The response is read byte by byte, because what follows it belongs to the tunnel.
        let mut response = Vec::new();
        while !response.ends_with(b"\r\n\r\n") {
            if response.len() == RESPONSE_MAX_BYTES {
                return Err(TunnelError::TooLong);
            }
            response.push(socket.read_u8().await?);
        }

        let response = String::from_utf8_lossy(&response);
        let line = response.lines().next().unwrap_or_default();
        match line.split(' ').nth(1) {
            Some(status) if status.starts_with('2') => Ok(socket),
            _ => Err(TunnelError::Refused(line.to_owned())),
        }
    }

    /// Describes a failure to open the tunnel.
    pub(crate) fn failure(&self, error: TunnelError) -> Error {
        let (host, port) = self.proxy_address();
        Error::Dial {
            address: self.target.clone(),
            reason: format!("proxy {host}:{port} (HTTPS_PROXY): {error}"),
            kind: if let TunnelError::Dial(Error::Dial { kind, .. }) = error { kind } else { None },
            is_refused: false,
            is_lookup: false,
        }
    }

    fn proxy_address(&self) -> (&str, u16) {
        let uri = self.proxy.uri();
        (uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(80))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy(variables: &[(&str, &str)]) -> Result<Option<Proxy>, InvalidProxy> {
        let value = |name: &str| variables.iter().find(|(given, _)| *given == name);
        Proxy::from_variables(|name| value(name).map(|(_, value)| value.to_string()))
    }

    #[test]
    fn no_proxy_names_hosts_domains_networks_and_ports() {
        for (rules, direct, tunneled) in [
            ("minio,", "minio", "dominio"),
            ("a, .Corp.test", "S3.corp.test", "corp.test.example"),
            ("corp.test", "s3.corp.test", "mycorp.test"),
            ("*.corp.test", "s3.corp.test", "s3.test"),
            ("10.0.0.1/8", "10.2.3.4", "11.0.0.1"),
            ("fd00::/8", "[fd12::1]", "[fe00::1]"),
            ("[::1]", "::1", "::2"),
            ("one:443,two:9000", "one", "two"),
            ("10.0.0.1:443,10.0.0.2:9000", "10.0.0.1", "10.0.0.2"),
            ("[fd00::1]:443,[fd00::2]:9000", "[fd00::1]", "[fd00::2]"),
            ("", "", "under_score"),
        ] {
            let variables = [("https_proxy", "proxy:3128"), ("NO_PROXY", rules)];
            let proxy = proxy(&variables).unwrap().unwrap();
            assert!(proxy.tunnel_to(direct, 443).is_none(), "{rules}");
            assert!(proxy.tunnel_to(tunneled, 443).is_some(), "{rules}");
        }
        let proxy = proxy(&[("HTTPS_PROXY", "proxy"), ("no_proxy", "*")]).unwrap().unwrap();
        assert!(["a", "10.0.0.1"].iter().all(|host| proxy.tunnel_to(host, 443).is_none()));
    }

    #[test]
    fn an_empty_variable_means_no_proxy_and_only_http_is_valid() {
        assert!(proxy(&[("HTTPS_PROXY", "")]).unwrap().is_none());
        for url in
            ["socks5://a:secret@b", "https://b", "b:port", "http://", r"dom\u:p@b", r"dom\u:p#1@b"]
        {
            assert_eq!(proxy(&[("HTTPS_PROXY", url)]).err(), Some(InvalidProxy), "{url}");
        }
    }

    #[tokio::test]
    async fn a_tunnel_sends_the_password_and_keeps_what_follows_the_response() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("me:p@%2Fss@{}", listener.local_addr().unwrap());
        let proxy = proxy(&[("HTTPS_PROXY", &url)]).unwrap();
        let server = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(socket.read_u8().await.unwrap().into());
            }
            socket.write_all(b"HTTP/1.1 200 OK\r\n\r\nfirst").await.unwrap();
            head
        });

        let connector = Connector::plain(&crate::ClientOptions::default());
        let stream = connector.connect_via(proxy.as_ref(), Scheme::Plain, "127.0.0.1", 24999).await;
        let mut received = String::new();
        stream.unwrap().read_to_string(&mut received).await.unwrap();

        assert_eq!(received, "first");
        let expected = "CONNECT 127.0.0.1:24999 HTTP/1.1\r\nHost: 127.0.0.1:24999\r\n\
                        Proxy-Authorization: Basic bWU6cEAvc3M=\r\n\r\n";
        assert_eq!(server.await.unwrap(), expected);
    }
}
