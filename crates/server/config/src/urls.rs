//! Lists of URLs, as in `--listen-client-urls` and `--cors`.

use std::collections::BTreeSet;
use std::ops::Deref;

use go_text::url::parse_addresses;

use crate::Url;

/// The value of a URL flag. It is sorted and deduplicated, and may include an allowed value that is
/// not a URL, such as `*` for origins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UrlList {
    urls: Vec<Url>,
    values: BTreeSet<String>,
}

impl UrlList {
    /// Creates a list of exactly these URLs, without removing duplicates.
    pub fn of(urls: Vec<Url>) -> UrlList {
        let values = urls.iter().map(Url::to_string).collect();
        UrlList { urls, values }
    }

    /// Creates a list with one value that is not a URL.
    pub fn of_value(value: &str) -> UrlList {
        UrlList { urls: Vec::new(), values: BTreeSet::from([value.to_string()]) }
    }

    /// Replaces the list with comma-separated URLs. As in etcd, a value that is already in the list
    /// changes nothing, and the `allowed` value is added to the existing entries.
    pub fn set(&mut self, text: &str, allowed: &str) -> Result<(), String> {
        if self.values.contains(text) {
            return Ok(());
        }
        if text == allowed {
            self.values.insert(text.to_string());
            return Ok(());
        }
        let mut urls = parse_addresses(text.split(','))?;
        urls.dedup_by_key(|url| url.to_string());
        *self = UrlList::of(urls);
        Ok(())
    }

    pub fn clear(&mut self) {
        *self = UrlList::default();
    }

    /// Returns the sorted entries, including values such as `*`.
    pub fn values(&self) -> &BTreeSet<String> {
        &self.values
    }

    pub fn texts(&self) -> Vec<String> {
        self.urls.iter().map(Url::to_string).collect()
    }

    /// Returns the allowed origins. Browsers omit a default port, so such an origin is listed both
    /// with and without it.
    pub fn origins(&self) -> Vec<String> {
        let short = |url: &Url| {
            let port = match url.scheme() {
                "http" => ":80",
                "https" => ":443",
                _ => return None,
            };
            url.to_string().strip_suffix(port).map(str::to_string)
        };
        let given = self.values.iter().filter(|origin| !origin.is_empty()).cloned();
        given.chain(self.urls.iter().filter_map(short)).collect()
    }

    /// Joins the entries with commas.
    pub fn joined(&self) -> String {
        self.values.iter().map(String::as_str).collect::<Vec<_>>().join(",")
    }

    pub(crate) fn replace_first(&mut self, url: Url) {
        let mut urls = std::mem::take(&mut self.urls);
        urls[0] = url;
        *self = UrlList::of(urls);
    }
}

impl Deref for UrlList {
    type Target = [Url];

    fn deref(&self) -> &[Url] {
        &self.urls
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_sorted_and_unique() {
        let mut list = UrlList::default();
        list.set("http://b:1, http://a:1,http://b:1", "").expect("valid URLs");
        assert_eq!(list.texts(), ["http://a:1", "http://b:1"]);
        assert_eq!(list.joined(), "http://a:1,http://b:1");
    }

    #[test]
    fn a_text_already_there_keeps_the_rest() {
        let mut list = UrlList::default();
        list.set("http://b:1,http://a:1", "").expect("valid URLs");
        list.set("http://a:1", "").expect("valid URL");
        assert_eq!(list.len(), 2);
        list.set("", "").expect("the empty text is allowed");
        assert_eq!(list.len(), 2);
        assert_eq!(list.joined(), ",http://a:1,http://b:1");
    }

    #[test]
    fn an_origin_with_its_usual_port_is_allowed_without_it() {
        let mut list = UrlList::default();
        list.set("https://a:443,http://b:80,http://c:8080,http://d:443", "*").expect("valid URLs");
        let origins: BTreeSet<String> = list.origins().into_iter().collect();
        for origin in ["https://a", "https://a:443", "http://b", "http://c:8080", "http://d:443"] {
            assert!(origins.contains(origin), "{origin}");
        }
        assert_eq!(origins.len(), 6);
        assert_eq!(UrlList::of_value("*").origins(), ["*"]);
    }

    #[test]
    fn the_rules_have_etcds_texts() {
        let cases = [
            ("localhost:1", "URL scheme must be http, https, unix, or unixs: localhost:1"),
            ("", "URL scheme must be http, https, unix, or unixs: "),
            ("ftp://a:1", "URL scheme must be http, https, unix, or unixs: ftp://a:1"),
            ("http://a", "URL address does not have the form \"host:port\": http://a"),
            ("http://[::1]", "URL address does not have the form \"host:port\": http://[::1]"),
            ("http://a:1/x", "URL must not contain a path: http://a:1/x"),
            ("http://a:1,b", "URL scheme must be http, https, unix, or unixs: b"),
        ];
        for (text, error) in cases {
            assert_eq!(parse_addresses(text.split(',')), Err(error.to_string()));
        }
    }
}
