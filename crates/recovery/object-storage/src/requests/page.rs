//! Checks each page of a listing before the library reads it.
//!
//! The library takes any XML or HTML document without a continuation token for the last page, and
//! fails on a name that is not a valid path. Here the former becomes an error, and the latter is
//! removed.

use http::Uri;
use object_store::path::Path;
use quick_xml::{Reader, escape::unescape, events::Event};

use super::SendError;

/// The size limit of a page. A thousand names of a thousand bytes take a tenth of it.
pub(super) const MAX_BYTES: usize = 16 << 20;

pub(super) struct Listing {
    is_azure: bool,
    /// The continuation token of the request.
    token: Option<String>,
}

impl Listing {
    /// Recognizes a request for a page. Google uses the protocol of S3.
    pub(super) fn of(uri: &Uri) -> Option<Listing> {
        let value = |name: &str| {
            let mut pairs = url::form_urlencoded::parse(uri.query()?.as_bytes());
            pairs.find(|pair| pair.0 == name).map(|pair| pair.1.into_owned())
        };
        let is_azure = value("comp").is_some_and(|value| value == "list");
        let token = value(if is_azure { "marker" } else { "continuation-token" });
        (is_azure || value("list-type").is_some()).then_some(Listing { is_azure, token })
    }

    /// Removes the entries with unusable names. Fails if the page is truncated, or lacks a required
    /// continuation token.
    pub(super) fn check(&self, page: &[u8]) -> Result<Vec<u8>, SendError> {
        // The name of a foreign object may be anything, and must not hide ours.
        let page = String::from_utf8_lossy(page);
        let mut reader = Reader::from_str(&page);
        reader.config_mut().expand_empty_elements = true;
        // For each open element, the offsets of its start tag and of its contents.
        let mut open = Vec::new();
        let mut kept = String::with_capacity(page.len());
        let mut copied = 0;
        let mut truncated = None;
        let mut token = None;
        let mut marker = None;
        let mut name = None;

        loop {
            // The reader skips Azure's byte order mark, but leaves it out of its own positions.
            let before = page.len() - reader.get_ref().len();
            let event = reader.read_event();
            let after = page.len() - reader.get_ref().len();
            let tag = match event {
                Ok(Event::Start(tag))
                    if !open.is_empty() || self.is_root(tag.local_name().as_ref()) =>
                {
                    open.push((before, after));
                    continue;
                }
                Ok(Event::End(tag)) => tag,
                Ok(Event::Start(_) | Event::Eof) | Err(_) if open.is_empty() => {
                    return Err(invalid("the response is not a listing of objects"));
                }
                Ok(Event::Eof) | Err(_) => {
                    return Err(SendError::Cut("a page of the listing is incomplete".to_owned()));
                }
                Ok(_) => continue,
            };

            let Some((start, contents)) = open.pop() else { continue };
            let contents = &page[contents..before];
            let filled = || text(contents).filter(|text| !text.trim().is_empty());
            match (open.len(), tag.local_name().as_ref()) {
                (0, _) => break,
                (1, "IsTruncated") => {
                    truncated = filled().map(|text| !text.trim().eq_ignore_ascii_case("false"));
                }
                (1, "NextContinuationToken") => token = filled(),
                (1, "NextMarker") => marker = filled(),
                (2.., "Key" | "Prefix" | "Name") => name = Some(contents),
                (_, entry @ ("Contents" | "Blob" | "CommonPrefixes" | "BlobPrefix")) => {
                    let is_object = matches!(entry, "Contents" | "Blob");
                    if name.take().is_some_and(|name| is_foreign(name, is_object)) {
                        kept.push_str(&page[copied..start]);
                        copied = after;
                    }
                }
                _ => {}
            }
        }

        let has_more = truncated.unwrap_or(marker.is_some());
        let next = if self.is_azure { marker } else { token };
        self.check_continuation(has_more, next)?;

        kept.push_str(&page[copied..]);
        Ok(kept.into_bytes())
    }

    /// Fails if the token of the next page would not lead to the rest of the listing.
    fn check_continuation(&self, has_more: bool, next: Option<String>) -> Result<(), SendError> {
        if has_more && next.is_none() {
            return Err(invalid(
                "the listing is incomplete, because the server truncated it without a continuation \
                 token, which ListObjectsV2 requires",
            ));
        }
        if next.is_some() && next == self.token {
            return Err(invalid("the listing is incomplete, because the server repeats a page"));
        }
        Ok(())
    }

    fn is_root(&self, name: &str) -> bool {
        match self.is_azure {
            true => name == "EnumerationResults",
            // Amazon's is `ListBucketResult`. Clients ignore the name, so other servers may vary
            // it.
            false => name.starts_with("ListBucket") || name.starts_with("ListObjects"),
        }
    }
}

/// Whether the library would reject a name, or take a directory marker such as `a/` for the object
/// `a`.
fn is_foreign(name: &str, is_object: bool) -> bool {
    text(name).is_none_or(|name| is_object && name.ends_with('/') || Path::parse(name).is_err())
}

fn text(contents: &str) -> Option<String> {
    Some(unescape(contents).ok()?.into_owned())
}

fn invalid(why: &str) -> SendError {
    SendError::Invalid(why.to_owned())
}
