//! Parses and formats URLs like Go's `net/url`, because etcd's error texts, sort orders and member
//! IDs depend on the exact text.
//!
//! [`Parts`] only splits and joins a URL. [`Url`] also validates each part, like current versions
//! of Go. [`parse_address`] adds etcd's rules for the URLs of members and listeners.

use core::net::{IpAddr, Ipv6Addr};
use std::fmt;

use crate::escape::{self, Part, escape};
use crate::quote::quote;

/// The parts of a URL as they are written, escapes included.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    /// The scheme in lower case; empty when there is none.
    pub scheme: String,
    /// The text after the scheme, if it does not start with a slash.
    opaque: String,
    user: Option<String>,
    /// The host, with its port if there is one.
    pub host: String,
    pub path: String,
    /// The query, without its question mark.
    pub query: Option<String>,
    fragment: String,
    /// Whether the path follows the scheme without `//`.
    pub omit_host: bool,
}

impl Parts {
    /// Splits a URL without validating its parts. Errors have Go's texts.
    pub fn split(text: &str) -> Result<Parts, String> {
        if text.bytes().any(|b| b < b' ' || b == 0x7f) {
            return Err("net/url: invalid control character in URL".to_string());
        }
        let (text, fragment) = text.split_once('#').unwrap_or((text, ""));
        let (scheme, rest) = split_scheme(text)?;
        let (mut rest, query) = match rest.split_once('?') {
            Some((rest, query)) => (rest, Some(query.to_string())),
            None => (rest, None),
        };
        let scheme = scheme.to_ascii_lowercase();
        let fragment = fragment.to_string();
        let mut url = Parts { scheme, query, fragment, ..Parts::default() };
        if !rest.starts_with('/') {
            if !url.scheme.is_empty() {
                url.opaque = rest.to_string();
                return Ok(url);
            }
            if rest.split('/').next().is_some_and(|segment| segment.contains(':')) {
                return Err("first path segment in URL cannot contain colon".to_string());
            }
        }
        let has_authority = !url.scheme.is_empty() || !rest.starts_with("///");
        if let Some(after) = rest.strip_prefix("//").filter(|_| has_authority) {
            let (authority, path) = after.split_at(after.find('/').unwrap_or(after.len()));
            (url.user, url.host) = match authority.rsplit_once('@') {
                Some((user, host)) => (Some(user.to_string()), host.to_string()),
                None => (None, authority.to_string()),
            };
            rest = path;
        } else {
            url.omit_host = !url.scheme.is_empty();
        }
        url.path = rest.to_string();
        Ok(url)
    }
}

/// A checked URL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Url {
    /// The parts in the form that Go prints.
    shown: Parts,
    host: String,
    path: String,
}

impl Url {
    /// Parses a URL, with the error texts of Go's `url.Parse`.
    pub fn parse(text: &str) -> Result<Url, String> {
        let (main, fragment) = text.split_once('#').unwrap_or((text, ""));
        let named = |whole: &str, error: String| format!("parse {}: {error}", quote(whole));
        let mut url = parse_main(main).map_err(|e| named(main, e))?;
        let fragment = unescape(fragment, Part::Fragment).map_err(|e| named(text, e))?;
        url.shown.fragment = escape(fragment, Part::Fragment);
        Ok(url)
    }

    /// A URL of only a scheme and a `host:port`.
    pub fn from_parts(scheme: &str, host: &str) -> Url {
        let scheme = scheme.to_string();
        let shown = Parts { scheme, host: escape(host, Part::Host), ..Parts::default() };
        Url { shown, host: host.to_string(), path: String::new() }
    }

    pub fn scheme(&self) -> &str {
        &self.shown.scheme
    }

    /// Returns `host:port`. For a Unix URL, this is the first part of the socket's path.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the percent-decoded path.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The host without brackets and port.
    pub fn hostname(&self) -> &str {
        split_host(&self.host).0
    }

    /// The port, empty when there is none.
    pub fn port(&self) -> &str {
        split_host(&self.host).1
    }

    pub fn is_tls(&self) -> bool {
        matches!(self.scheme(), "https" | "unixs")
    }

    pub fn is_unix(&self) -> bool {
        matches!(self.scheme(), "unix" | "unixs")
    }

    /// The file of a unix URL's socket: `unix://a:1` and `unix:///run/x` mean `a:1` and `/run/x`.
    pub fn socket_path(&self) -> String {
        format!("{}{}", self.host, self.path)
    }
}

/// The start of the error for an address with another scheme.
pub const BAD_SCHEME: &str = "URL scheme must be http, https, unix, or unixs";

/// Parses the URL of a member or a listener with etcd's rules and error texts. An HTTP URL has
/// `host:port` and no path. As in etcd, the port need not be one that can be dialed.
pub fn parse_address(text: &str) -> Result<Url, String> {
    let text = text.trim();
    let url = Url::parse(text)?;
    match url.scheme() {
        "http" | "https" if !has_host_and_port(url.host()) => {
            Err(format!("URL address does not have the form \"host:port\": {text}"))
        }
        "http" | "https" if !url.path().is_empty() => {
            Err(format!("URL must not contain a path: {text}"))
        }
        "http" | "https" | "unix" | "unixs" => Ok(url),
        _ => Err(format!("{BAD_SCHEME}: {text}")),
    }
}

/// Parses at least one address, and sorts them by their text. Duplicates are kept.
pub fn parse_addresses<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Vec<Url>, String> {
    let mut urls = texts.into_iter().map(parse_address).collect::<Result<Vec<_>, _>>()?;
    if urls.is_empty() {
        return Err("no valid URLs given".to_owned());
    }
    urls.sort_by_cached_key(Url::to_string);
    Ok(urls)
}

/// Returns whether Go's `net.SplitHostPort` accepts this, which needs one colon outside brackets.
fn has_host_and_port(host: &str) -> bool {
    match host.strip_prefix('[') {
        Some(rest) => rest.split_once(']').is_some_and(|(_, port)| port.starts_with(':')),
        None => host.matches(':').count() == 1,
    }
}

/// Splits `host:port` like Go's `net.SplitHostPort`. An IPv6 address must be in brackets.
pub fn split_host_port(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    if let Some(inner) = host.strip_circumfix('[', ']') {
        return Some((inner, port));
    }
    (!host.contains([':', '[', ']'])).then_some((host, port))
}

/// Formats `host:port`, with brackets around an IPv6 address.
pub fn join_host_port(host: &str, port: impl fmt::Display) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn parse_main(raw: &str) -> Result<Url, String> {
    let mut shown = Parts::split(if raw == "*" { "%2A" } else { raw })?;
    let host = parse_host(&shown.scheme, &shown.host)?;
    shown.host = escape(&host, Part::Host);
    shown.user = shown.user.as_deref().map(parse_user).transpose()?;
    let path = unescape(&shown.path, Part::Path)?;
    Ok(Url { shown, host, path })
}

fn split_scheme(raw: &str) -> Result<(&str, &str), String> {
    for (at, byte) in raw.bytes().enumerate() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' => {}
            b'0'..=b'9' | b'+' | b'-' | b'.' if at > 0 => {}
            b':' if at == 0 => return Err("missing protocol scheme".to_string()),
            b':' => return Ok((&raw[..at], &raw[at + 1..])),
            _ => return Ok(("", raw)),
        }
    }
    Ok(("", raw))
}

/// Validates `user[:password]`, and returns it in the form that Go prints.
fn parse_user(user: &str) -> Result<String, String> {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || b"-._:~!$&'()*+,;=%@".contains(&b);
    if !user.bytes().all(allowed) {
        return Err("net/url: invalid userinfo".to_string());
    }
    let parts = user.splitn(2, ':').map(|part| unescape(part, Part::User));
    let parts = parts.collect::<Result<Vec<_>, _>>()?;
    let shown: Vec<String> = parts.iter().map(|part| escape(part, Part::User)).collect();
    Ok(shown.join(":"))
}

fn parse_host(scheme: &str, host: &str) -> Result<String, String> {
    match host.rfind('[') {
        Some(0) => return parse_ip_literal(host),
        Some(_) => return Err("invalid IP-literal".to_string()),
        None => {}
    }
    if let Some(first) = host.find(':') {
        // Only http and https insist on a single colon.
        let last = host.rfind(':').unwrap_or(first);
        let strict = matches!(scheme, "http" | "https");
        check_port(&host[if strict { first } else { last }..])?;
    }
    unescape(host, Part::Host)
}

/// Decodes the zone in the host of a URL: `[fe80::1%25eth0]:2379` becomes `[fe80::1%eth0]:2379`.
/// Any other text is returned unchanged.
pub fn decode_zone(host: &str) -> String {
    let decoded = host.starts_with('[').then(|| parse_ip_literal(host).ok());
    decoded.flatten().unwrap_or_else(|| host.to_owned())
}

fn parse_ip_literal(host: &str) -> Result<String, String> {
    let Some(close) = host.rfind(']') else {
        return Err("missing ']' in host".to_string());
    };
    check_port(&host[close + 1..])?;
    let port = unescape(&host[close + 1..], Part::Host)?;
    let inside = &host[1..close];
    let name = match inside.find("%25") {
        Some(zone) => {
            let (address, zone) = inside.split_at(zone);
            unescape(address, Part::Host)? + &unescape(zone, Part::Zone)?
        }
        None => unescape(inside, Part::Host)?,
    };
    let address = name.split('%').next().unwrap_or_default();
    if address.parse::<Ipv6Addr>().is_err() {
        if name.parse::<IpAddr>().is_ok() {
            return Err("invalid IP-literal".to_string());
        }
        return Err(format!("invalid host: ParseAddr({}): unable to parse IP", quote(&name)));
    }
    Ok(format!("[{name}]{port}"))
}

/// Validates the text after a host, which must be empty or a colon followed by digits.
pub fn check_port(colon_port: &str) -> Result<(), String> {
    let digits = colon_port.strip_prefix(':');
    if colon_port.is_empty() || digits.is_some_and(|d| d.bytes().all(|b| b.is_ascii_digit())) {
        return Ok(());
    }
    Err(format!("invalid port {} after host", quote(colon_port)))
}

/// Splits `host:port` or `[v6]:port` into the bare host and the port.
fn split_host(host: &str) -> (&str, &str) {
    let (name, port) = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) => (name, port),
        _ => (host, ""),
    };
    let bare = name.strip_prefix('[').and_then(|n| n.strip_suffix(']'));
    (bare.unwrap_or(name), port)
}

/// Percent-decodes a part that must be valid UTF-8.
fn unescape(text: &str, part: Part) -> Result<String, String> {
    let bytes = escape::unescape(text, part)?;
    String::from_utf8(bytes).map_err(|_| format!("invalid URL escape {}", quote(text)))
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shown.fmt(f)
    }
}

impl fmt::Display for Parts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.scheme.is_empty() {
            write!(f, "{}:", self.scheme)?;
        }
        if !self.opaque.is_empty() {
            f.write_str(&self.opaque)?;
        } else {
            let has_authority = !self.host.is_empty() || self.user.is_some();
            if has_authority
                || (!self.path.is_empty() && !self.scheme.is_empty() && !self.omit_host)
            {
                f.write_str("//")?;
                if let Some(user) = &self.user {
                    write!(f, "{user}@")?;
                }
                f.write_str(&self.host)?;
            }
            f.write_str(&self.path)?;
        }
        if let Some(query) = &self.query {
            write!(f, "?{query}")?;
        }
        if !self.fragment.is_empty() {
            write!(f, "#{}", self.fragment)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_and_printed_like_in_go() {
        let cases = [
            // text, shown, scheme, host, hostname, port, path
            ("http://a:1", "http://a:1", "http", "a:1", "a", "1", ""),
            ("HTTP://A:1", "http://A:1", "http", "A:1", "A", "1", ""),
            ("http://[::1]:2379", "http://[::1]:2379", "http", "[::1]:2379", "::1", "2379", ""),
            ("http://:2379", "http://:2379", "http", ":2379", "", "2379", ""),
            ("http://u:p@h:1?q=1#f", "http://u:p@h:1?q=1#f", "http", "h:1", "h", "1", ""),
            ("http://h:1/", "http://h:1/", "http", "h:1", "h", "1", "/"),
            ("unix:///run/e.sock", "unix:///run/e.sock", "unix", "", "", "", "/run/e.sock"),
            ("unix:/run/e.sock", "unix:/run/e.sock", "unix", "", "", "", "/run/e.sock"),
            (
                "unix://localhost:1",
                "unix://localhost:1",
                "unix",
                "localhost:1",
                "localhost",
                "1",
                "",
            ),
            ("unix:rel", "unix:rel", "unix", "", "", "", ""),
            ("unix:///a%20b", "unix:///a%20b", "unix", "", "", "", "/a b"),
        ];
        for (text, shown, scheme, host, hostname, port, path) in cases {
            let url = Url::parse(text).expect(text);
            assert_eq!(url.to_string(), shown);
            let parts = (url.scheme(), url.host(), url.hostname(), url.port(), url.path());
            assert_eq!(parts, (scheme, host, hostname, port, path), "{text}");
        }
    }

    #[test]
    fn errors_match_go() {
        let cases = [
            ("127.0.0.1:1", "first path segment in URL cannot contain colon"),
            (":1", "missing protocol scheme"),
            ("http://a:1x", "invalid port \":1x\" after host"),
            ("http://a:1:2", "invalid port \":1:2\" after host"),
            ("http://[::1", "missing ']' in host"),
            ("http://[1.2.3.4]:1", "invalid IP-literal"),
            ("http://a b:1", "invalid character \" \" in host name"),
            ("http://%41:1", "invalid URL escape \"%41\""),
            ("http://a\u{1}", "net/url: invalid control character in URL"),
            ("http://<@h:1", "net/url: invalid userinfo"),
            ("unix:///%zz", "invalid URL escape \"%zz\""),
        ];
        for (text, error) in cases {
            assert_eq!(Url::parse(text), Err(format!("parse {}: {error}", quote(text))), "{text}");
        }
    }

    #[test]
    fn unix_urls_name_a_socket() {
        let path = |text| Url::parse(text).expect("a valid URL").socket_path();
        assert_eq!(path("unix:///run/e.sock"), "/run/e.sock");
        assert_eq!(path("unix://localhost:2379"), "localhost:2379");
    }

    #[test]
    fn addresses_are_split_and_joined() {
        assert_eq!(split_host_port("a.b:1"), Some(("a.b", "1")));
        assert_eq!(split_host_port("[::1]:1"), Some(("::1", "1")));
        assert_eq!(split_host_port(":1"), Some(("", "1")));
        assert_eq!(split_host_port("abc"), None);
        assert_eq!(split_host_port("::1"), None);
        assert_eq!(join_host_port("::1", 2), "[::1]:2");
        assert_eq!(join_host_port("a", 2), "a:2");
    }
}
