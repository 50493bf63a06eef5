//! Converts a member's URLs to the form in which they are stored and hashed into IDs.

use go_text::quote::{quote, quote_list};

/// Validates a member's URLs, and returns them sorted and as Go prints them. The error is etcd's
/// message.
pub fn parse<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Vec<String>, String> {
    let urls = go_text::url::parse_addresses(texts)?;
    Ok(urls.iter().map(ToString::to_string).collect())
}

/// Compares two sorted lists of URLs as text. The error describes the difference in etcd's words.
pub fn same(these: &[String], those: &[String]) -> Result<(), String> {
    if these.len() != those.len() {
        return Err(format!("len({}) != len({})", quote_list(these), quote_list(those)));
    }
    match these.iter().zip(those).find(|(this, that)| this != that) {
        Some((this, that)) => Err(format!("resolved urls: {} != {}", quote(this), quote(that))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_urls_are_normalized_and_sorted() {
        let good =
            ["http://b:2380", " https://a:2380 ", "HTTP://[::1]:1", "unix://s:0", "http://:1"];
        let sorted =
            ["http://:1", "http://[::1]:1", "http://b:2380", "https://a:2380", "unix://s:0"];
        assert_eq!(parse(good).unwrap(), sorted);
    }

    #[test]
    fn invalid_urls_fail_with_etcds_messages() {
        let cases = [
            (
                "127.0.0.1:2380",
                "parse \"127.0.0.1:2380\": first path segment in URL cannot contain colon",
            ),
            (":2380", "parse \":2380\": missing protocol scheme"),
            ("localhost:2380", "URL scheme must be http, https, unix, or unixs: localhost:2380"),
            ("", "URL scheme must be http, https, unix, or unixs: "),
            ("ftp://a:1", "URL scheme must be http, https, unix, or unixs: ftp://a:1"),
            ("http://a", "URL address does not have the form \"host:port\": http://a"),
            ("http:a:1", "URL address does not have the form \"host:port\": http:a:1"),
            ("http://::1:1", "parse \"http://::1:1\": invalid port \"::1:1\" after host"),
            ("http://a:1/", "URL must not contain a path: http://a:1/"),
            ("http://a:1/x", "URL must not contain a path: http://a:1/x"),
            ("http://a:x", "parse \"http://a:x\": invalid port \":x\" after host"),
            ("http://[::1", "parse \"http://[::1\": missing ']' in host"),
            ("http://a b:1", "parse \"http://a b:1\": invalid character \" \" in host name"),
        ];
        for (text, error) in cases {
            assert_eq!(parse([text]).unwrap_err(), error);
        }
        assert_eq!(parse([]).unwrap_err(), "no valid URLs given");
    }
}
