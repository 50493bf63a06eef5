//! Parses URLs as etcdctl 3.4 does, with fewer checks than `go_text::url::Url`, and encodes request
//! targets and forms.

pub(crate) use go_text::url::Parts as Url;
use go_text::{
    escape::{Part, escape, unescape},
    quote::quote,
    url::check_port,
};

/// Parses a URL, with Go's error texts. The path is escaped again, so that slashes and dots are
/// literal.
pub(crate) fn parse(text: &str) -> Result<Url, String> {
    let parsed = Url::split(text).and_then(|mut url| {
        check_host(&url.host)?;
        url.path = escape(unescape(&url.path, Part::Path)?, Part::Path);
        url.query.take_if(|query| query.is_empty());
        url.omit_host = false;
        Ok(url)
    });
    parsed.map_err(|why| format!("parse {}: {why}", quote(text)))
}

/// Returns the path and query for the request line.
pub(crate) fn request_target(url: &Url) -> String {
    let path = url.path.strip_prefix('/').unwrap_or(&url.path);
    match &url.query {
        Some(query) => format!("/{path}?{query}"),
        None => format!("/{path}"),
    }
}

fn check_host(host: &str) -> Result<(), String> {
    let port_at = match host.strip_prefix('[') {
        Some(_) => host.rfind(']').ok_or("missing ']' in host")? + 1,
        None => host.rfind(':').unwrap_or(host.len()),
    };
    check_port(&host[port_at..])?;
    match host.chars().find(|c| " \"<>\\^`{|}".contains(*c)) {
        Some(bad) => Err(format!("invalid character \"{bad}\" in host name")),
        None => Ok(()),
    }
}

/// Encodes a query or a form, sorted by name.
pub(crate) fn form(pairs: &[(&str, Vec<u8>)]) -> String {
    let mut pairs: Vec<_> = pairs.iter().collect();
    pairs.sort_by_key(|(name, _)| *name);
    let pairs: Vec<_> = pairs
        .iter()
        .map(|(name, value)| format!("{name}={}", escape(value, Part::Query)))
        .collect();
    pairs.join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_and_written() {
        for text in [
            "http://127.0.0.1:2379",
            "https://[::1]:2379/base?x=1",
            "localhost:2379",
            "http://user:pw@h:1/a%20b",
            "unix://localhost:1",
        ] {
            assert_eq!(parse(text).unwrap().to_string(), text);
        }
        let mut bare = parse("host").unwrap();
        bare.scheme = "http".to_owned();
        assert_eq!(bare.to_string(), "http://host");
        assert_eq!(parse("HTTP://h").unwrap().scheme, "http");
    }

    #[test]
    fn malformed_urls_get_gos_errors() {
        for (text, why) in [
            ("127.0.0.1:1", "first path segment in URL cannot contain colon"),
            (":1", "missing protocol scheme"),
            ("http://h:x", "invalid port \":x\" after host"),
            ("http://a b", "invalid character \" \" in host name"),
            ("http://h/%zz", "invalid URL escape \"%zz\""),
            ("http://[::1", "missing ']' in host"),
            ("http://h\u{1}", "net/url: invalid control character in URL"),
        ] {
            let quoted = quote(text);
            assert_eq!(parse(text).unwrap_err(), format!("parse {quoted}: {why}"));
        }
    }

    #[test]
    fn keys_and_values_are_escaped() {
        let mut url = parse("http://h").unwrap();
        url.path = go_text::path::canonical(&escape(b"/v2/keys//a b/../c?d*\xff/", Part::Path));
        assert_eq!(request_target(&url), "/v2/keys/c%3Fd%2A%FF/");
        assert_eq!(
            form(&[("value", b"a b&\xc3\xa9".to_vec()), ("ttl", b"1".to_vec())]),
            "ttl=1&value=a+b%26%C3%A9"
        );
    }
}
