//! Turns peer URLs into addresses to dial, and picks which of a peer's URLs to use.

use std::{fmt, io, str::FromStr, sync::Arc};

use go_text::url::{Url, parse_address, parse_addresses};
use parking_lot::Mutex;

/// One URL of a peer: `scheme://host:port`, or `unix://path`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerUrl {
    text: String,
    pub is_tls: bool,
    pub is_unix: bool,
    /// The value of the `Host` header.
    authority: String,
    host: String,
    port: String,
}

impl PeerUrl {
    /// Returns the value of the `Host` header.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// Returns the host without brackets, or the path of a Unix socket.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the TCP port. As in etcd, one that is out of range fails only when it is dialed.
    pub fn port(&self) -> io::Result<u16> {
        let invalid = |_| io::Error::other(format!("address {}: invalid port", self.authority));
        self.port.parse().map_err(invalid)
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl From<Url> for PeerUrl {
    fn from(url: Url) -> PeerUrl {
        let is_unix = url.is_unix();
        PeerUrl {
            text: url.to_string(),
            is_tls: url.is_tls(),
            is_unix,
            // Go sends the socket's path as the host, but that is not a valid header value.
            authority: if is_unix { "localhost" } else { url.host() }.to_owned(),
            host: if is_unix { url.socket_path() } else { url.hostname().to_owned() },
            port: url.port().to_owned(),
        }
    }
}

impl fmt::Display for PeerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// etcd's message for an invalid URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UrlError(String);

impl FromStr for PeerUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<PeerUrl, UrlError> {
        parse_address(text).map(PeerUrl::from).map_err(UrlError)
    }
}

/// Parses a list of URLs, and sorts them by their text as etcd does.
pub fn parse_urls<S: AsRef<str>>(texts: &[S]) -> Result<Vec<PeerUrl>, UrlError> {
    let urls = parse_addresses(texts.iter().map(AsRef::as_ref)).map_err(UrlError)?;
    Ok(urls.into_iter().map(PeerUrl::from).collect())
}

/// Picks the URL of a peer. It returns the same one until that fails.
#[derive(Debug)]
pub(crate) struct Picker {
    state: Mutex<Picked>,
}

#[derive(Debug)]
struct Picked {
    urls: Vec<Arc<PeerUrl>>,
    at: usize,
}

impl Picker {
    /// Panics if `urls` is empty.
    pub(crate) fn new(urls: Vec<PeerUrl>) -> Picker {
        let picker = Picker { state: Mutex::new(Picked { urls: Vec::new(), at: 0 }) };
        picker.update(urls);
        picker
    }

    pub(crate) fn update(&self, urls: Vec<PeerUrl>) {
        assert!(!urls.is_empty(), "a peer has at least one URL");
        let urls = urls.into_iter().map(Arc::new).collect();
        *self.state.lock() = Picked { urls, at: 0 };
    }

    pub(crate) fn all(&self) -> Vec<Arc<PeerUrl>> {
        self.state.lock().urls.clone()
    }

    pub(crate) fn pick(&self) -> Arc<PeerUrl> {
        let state = self.state.lock();
        state.urls[state.at].clone()
    }

    /// Moves on to the next URL if `url` is still the one in use.
    pub(crate) fn unreachable(&self, url: &PeerUrl) {
        let mut state = self.state.lock();
        if *state.urls[state.at] == *url {
            state.at = (state.at + 1) % state.urls.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_url_that_a_member_may_have_becomes_an_address() {
        for (text, authority, host, port) in [
            (" http://127.0.0.1:2380 ", "127.0.0.1:2380", "127.0.0.1", Some(2380)),
            ("HTTPS://[::1]:12", "[::1]:12", "::1", Some(12)),
            ("http://user@a:1?query#fragment", "a:1", "a", Some(1)),
            ("http://a:223800", "a:223800", "a", None),
            ("unix://m1.sock:0", "localhost", "m1.sock:0", Some(0)),
            ("unix:/run/a%20b", "localhost", "/run/a b", None),
        ] {
            membership::urls::parse([text]).unwrap();
            let url: PeerUrl = text.parse().unwrap();
            assert_eq!((url.authority(), url.host(), url.port().ok()), (authority, host, port));
        }
    }

    #[test]
    fn the_picker_moves_on_when_the_url_in_use_fails() {
        let urls = parse_urls(&["http://b:2", "http://a:1"]).unwrap();
        let picker = Picker::new(urls.clone());
        assert_eq!(*picker.pick(), urls[0]);
        assert_eq!(picker.pick().as_str(), "http://a:1");
        picker.unreachable(&urls[1]);
        assert_eq!(*picker.pick(), urls[0], "the other URL was not in use");
        picker.unreachable(&urls[0]);
        assert_eq!(*picker.pick(), urls[1]);
        picker.unreachable(&urls[1]);
        assert_eq!(*picker.pick(), urls[0]);
        picker.update(urls[1..].to_vec());
        picker.unreachable(&urls[1]);
        assert_eq!(*picker.pick(), urls[1], "the only URL stays");
    }

    #[test]
    fn a_zone_is_decoded_for_dialing() {
        let text = "http://[fe80::1%25eth0]:2380";
        let url: PeerUrl = text.parse().unwrap();
        assert_eq!((url.host(), url.port().unwrap(), url.as_str()), ("fe80::1%eth0", 2380, text));
    }
}
