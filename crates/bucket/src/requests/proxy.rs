//! Tunnels to `https` servers through the proxy that `HTTPS_PROXY` names, but for the hosts of `NO_PROXY`.

use std::net::IpAddr;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use gotext::escape::{Part, unescape};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use url::Url;

use crate::options::Options;

/// The longest answer to `CONNECT` that is read.
const ANSWER_MAX_BYTES: usize = 16 << 10;

/// A proxy, and the hosts that are reached without it. Not `Debug`: it may have a password.
pub(super) struct Proxy {
    host: String,
    port: u16,
    /// The line of the header with user and password, or nothing.
    authorization: String,
    exceptions: String,
}

impl Proxy {
    /// Reads the variables. The error does not quote them.
    pub(super) fn of(options: &Options) -> Result<Option<Proxy>, String> {
        let variable =
            |name: &str| options.variable(name).or(options.variable(&name.to_lowercase()));
        let Some(given) = variable("HTTPS_PROXY") else { return Ok(None) };
        let exceptions = variable("NO_PROXY").unwrap_or_default().to_lowercase();
        let wrong = "HTTPS_PROXY is http://[USER:PASSWORD@]HOST:PORT";
        let scheme = if given.contains("://") { "" } else { "http://" };
        let url = Url::parse(&format!("{scheme}{given}")).ok();
        let url = url.filter(|url| url.scheme() == "http").ok_or(wrong)?;
        let mut authorization = String::new();
        if !url.username().is_empty() {
            let user = format!("{}:{}", url.username(), url.password().unwrap_or_default());
            let user = BASE64.encode(unescape(user, Part::User).map_err(|_| wrong)?);
            authorization = format!("Proxy-Authorization: Basic {user}\r\n");
        }
        let (host, port) = (url.host_str().ok_or(wrong)?.to_owned(), url.port().unwrap_or(80));
        Ok(Some(Proxy { host, port, authorization, exceptions }))
    }

    /// Whether the way to a host leads through the proxy.
    pub(super) fn serves(&self, host: &str, port: u16) -> bool {
        let (host, port) = (host.trim_matches(['[', ']']).to_lowercase(), format!(":{port}"));
        !self.exceptions.split(',').map(str::trim).filter(|rule| !rule.is_empty()).any(|rule| {
            let name = rule.strip_suffix(&port).unwrap_or(rule).trim_matches(['[', ']', '*', '.']);
            let is_below = host.strip_suffix(name).is_some_and(|rest| rest.ends_with('.'));
            rule == "*" || host == name || is_below || is_in_network(&host, rule) == Some(true)
        })
    }

    /// Opens a tunnel to a host. The time limit is that of the operation.
    pub(super) async fn tunnel(
        &self,
        connector: &tls::Connector,
        host: &str,
        port: u16,
    ) -> Result<tls::Socket, String> {
        let failed = |why: &dyn std::fmt::Display| {
            format!("the proxy {}:{} (HTTPS_PROXY): {why}", self.host, self.port)
        };
        let stream = connector.connect(tls::Scheme::Plain, &self.host, self.port).await;
        let tls::Stream::Plain(mut socket) = stream.map_err(|error| failed(&error))? else {
            unreachable!("a plain connection has no TLS");
        };
        let authorization = &self.authorization;
        let request =
            format!("CONNECT {host}:{port} HTTP/1.1\r\nHost: {host}:{port}\r\n{authorization}\r\n");
        socket.write_all(request.as_bytes()).await.map_err(|error| failed(&error))?;
        // Byte by byte: what follows the answer belongs to TLS.
        let mut answer = Vec::new();
        while !answer.ends_with(b"\r\n\r\n") {
            if answer.len() == ANSWER_MAX_BYTES {
                return Err(failed(&"its answer has no end"));
            }
            answer.push(socket.read_u8().await.map_err(|error| failed(&error))?);
        }
        let answer = String::from_utf8_lossy(&answer);
        let line = answer.lines().next().unwrap_or_default();
        match line.split(' ').nth(1) {
            Some(status) if status.starts_with('2') => Ok(socket),
            _ => Err(failed(&format!("it answers {line:?}"))),
        }
    }
}

/// Whether an address is in a network such as `10.0.0.0/8`; `None` if they are not of that form.
fn is_in_network(address: &str, network: &str) -> Option<bool> {
    let (first, bits) = network.split_once('/')?;
    let shared = match (address.parse().ok()?, first.parse().ok()?) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(shared >= bits.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::{
        Bucket,
        tests::{options, server::Server},
    };

    #[test]
    fn no_proxy_names_hosts_domains_and_networks() {
        let options = Options::default().with("https_proxy", "proxy:3128");
        let options = options.with("NO_PROXY", "minio, .corp.test,10.0.0.0/8,[::1],one:9000,");
        let proxy = Proxy::of(&options).unwrap().unwrap();
        for host in ["minio", "S3.corp.test", "10.2.3.4", "[::1]"] {
            assert!(!proxy.serves(host, 443), "{host}");
        }
        for host in ["dominio", "11.0.0.1", "one"] {
            assert!(proxy.serves(host, 443), "{host}");
        }
        assert!(!proxy.serves("one", 9000));
        let refusal = Proxy::of(&options.with("HTTPS_PROXY", "socks5://a:secret@b")).err().unwrap();
        assert!(!refusal.contains("secret"), "{refusal}");
    }

    /// The proxy speaks TLS for a server that does not: there is no way around it.
    #[tokio::test]
    async fn requests_go_through_the_tunnel_with_the_right_password() {
        let (server, folder) = (Server::start().await, tempfile::tempdir().unwrap());
        let files = tls::self_signed::open(folder.path(), &["127.0.0.1".to_owned()], 1).unwrap();
        let acceptor = tls::Acceptor::tls(tls::ServerOptions::new(files.cert, files.key)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (proxy, behind) = (listener.local_addr().unwrap(), server.address());
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(socket.read_u8().await.unwrap().into());
                }
                assert!(head.starts_with(&format!("CONNECT {behind} ")), "{head}");
                if !head.contains(&BASE64.encode("me:p@ss")) {
                    socket.write_all(b"HTTP/1.1 407 No\r\n\r\n").await.unwrap();
                    continue;
                }
                socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
                let (mut near, _) = acceptor.accept(socket).await.unwrap();
                let mut far = TcpStream::connect(behind).await.unwrap();
                tokio::spawn(
                    async move { tokio::io::copy_bidirectional(&mut near, &mut far).await },
                );
            }
        });
        let url = format!("s3://b/etcd?endpoint=https://{behind}&insecure-skip-verify=true");
        let open = |password| {
            let options = options().with("HTTPS_PROXY", &format!("http://me:{password}@{proxy}"));
            Bucket::open(&url, &options).unwrap()
        };
        let bucket = open("p%40ss");
        bucket.put("a", "1".into()).await.unwrap();
        assert_eq!(bucket.get("a").await.unwrap(), "1");
        let refusal = open("wrong").get("a").await.unwrap_err().to_string();
        assert!(refusal.contains("(HTTPS_PROXY): it answers \"HTTP/1.1 407"), "{refusal}");
    }
}
