//! Parses the caller's W3C Trace Context (level 1): the `traceparent` and `tracestate` headers.

use http::HeaderMap;

/// The trace context that a caller sends with its call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Parent {
    pub(crate) trace: [u8; 16],
    /// The caller's span; `None` for a trace that begins here.
    pub(crate) span: Option<[u8; 8]>,
    /// Whether the caller records it.
    pub(crate) sampled: bool,
    /// The header `tracestate`, passed on unchanged.
    pub(crate) state: String,
}

/// The flag bits that version 0 defines.
const KNOWN_FLAGS: u8 = 3;
const SAMPLED: u8 = 1;
/// A longer `tracestate` is dropped.
const STATE_BYTES_MAX: usize = 512;

impl Parent {
    /// Returns `None` if `traceparent` is missing or malformed.
    pub(crate) fn read(headers: &HeaderMap) -> Option<Parent> {
        let text = headers.get("traceparent")?.to_str().ok()?;
        let mut parts = text.split('-');
        let [version] = hex(parts.next()?)?;
        let trace: [u8; 16] = hex(parts.next()?)?;
        let span: [u8; 8] = hex(parts.next()?)?;
        let [flags] = hex(parts.next()?)?;
        let whole = parts.next().is_none() && flags <= KNOWN_FLAGS;
        if version == 0xff || (version == 0 && !whole) || trace == [0; 16] || span == [0; 8] {
            return None;
        }
        let state = headers.get("tracestate").and_then(|state| state.to_str().ok());
        let state = state.filter(|state| state.len() <= STATE_BYTES_MAX).unwrap_or_default();
        let sampled = flags & SAMPLED != 0;
        Some(Parent { trace, span: Some(span), sampled, state: state.to_owned() })
    }
}

/// Decodes exactly `N` bytes from lower-case hexadecimal.
fn hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    go_text::hex::decode_to_slice(text, &mut bytes).ok()?;
    (!text.contains(char::is_uppercase)).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Option<Parent> {
        let mut headers = HeaderMap::new();
        headers.insert("traceparent", text.parse().unwrap());
        headers.insert("tracestate", "a=b".parse().unwrap());
        Parent::read(&headers)
    }

    #[test]
    fn traceparent_is_parsed_as_specified() {
        let good = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let parent = read(good).unwrap();
        assert_eq!((parent.trace[0], parent.trace[15]), (0x0a, 0x9c));
        assert_eq!(parent.span.unwrap()[0], 0xb7);
        assert!(parent.sampled && parent.state == "a=b");
        assert!(!read(&good.replace("-01", "-00")).unwrap().sampled);
        assert!(read(&good.replace("00-0a", "01-0a").replace("-01", "-01-more")).is_some());
        for bad in [
            "",
            "00",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
            "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-0AF7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-09",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-x",
            "00-0af7651916cd43dd8448eb211c80319-b7ad6b7169203331-01",
        ] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }
}
