//! The failures of calls: a gRPC status from the server, or a transport error.

use api::error::CODE_NAMES;
use http::HeaderMap;
use http_stack::framing::FrameError;

/// The code under which transport errors are counted.
pub(crate) const TRANSPORT: &str = "Transport";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{}: {}", self.code_name(), self.text())]
pub(crate) enum CallError {
    /// The server responded with a status other than OK.
    Status {
        /// The gRPC code, from 1 to 16.
        code: u32,
        text: String,
    },
    /// The connection failed or the protocol was violated. The channel is unusable afterwards.
    Transport(String),
}

impl CallError {
    /// Returns the failure for an invalid or missing message on a watch stream.
    pub(crate) fn watch(reason: impl std::fmt::Display) -> Self {
        Self::Transport(format!("watch: {reason}"))
    }

    pub(crate) fn code_name(&self) -> &'static str {
        match self {
            Self::Status { code, .. } => code_name(*code),
            Self::Transport(_) => TRANSPORT,
        }
    }

    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Status { text, .. } | Self::Transport(text) => text,
        }
    }
}

impl From<h2::Error> for CallError {
    fn from(error: h2::Error) -> Self {
        Self::Transport(error.to_string())
    }
}

impl From<FrameError> for CallError {
    fn from(error: FrameError) -> Self {
        Self::Transport(error.to_string())
    }
}

/// Parses `grpc-status` from the trailers, or from the headers of a trailers-only response. Returns
/// `None` if it is absent.
pub(crate) fn of_headers(headers: &HeaderMap) -> Option<Result<(), CallError>> {
    let raw = headers.get("grpc-status")?;
    let code = raw.to_str().ok().and_then(|text| text.parse::<u32>().ok());
    Some(match code {
        Some(0) => Ok(()),
        Some(code) => {
            let text = headers.get("grpc-message").map(|value| percent_decode(value.as_bytes()));
            Err(CallError::Status { code, text: text.unwrap_or_default() })
        }
        None => Err(CallError::Transport(format!("grpc-status {raw:?}"))),
    })
}

/// Undoes the percent encoding of `grpc-message`; a malformed escape is kept as it is.
fn percent_decode(raw: &[u8]) -> String {
    percent_encoding::percent_decode(raw).decode_utf8_lossy().into_owned()
}

pub(crate) fn code_name(code: u32) -> &'static str {
    CODE_NAMES.get(code as usize).copied().unwrap_or("UnknownCode")
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn headers(status: &'static str, message: Option<&'static str>) -> HeaderMap {
        let mut map = HeaderMap::new();
        map.insert("grpc-status", HeaderValue::from_static(status));
        if let Some(message) = message {
            map.insert("grpc-message", HeaderValue::from_static(message));
        }
        map
    }

    #[test]
    fn reads_status_and_message() {
        assert_eq!(of_headers(&HeaderMap::new()), None);
        assert_eq!(of_headers(&headers("0", None)), Some(Ok(())));
        let failure = of_headers(&headers("8", Some("etcdserver: too many%20requests")))
            .expect("status present")
            .expect_err("not OK");
        assert_eq!(failure.code_name(), "ResourceExhausted");
        assert_eq!(failure.text(), "etcdserver: too many requests");
        assert!(matches!(
            of_headers(&headers("x", None)),
            Some(Err(CallError::Transport(text))) if text.contains("grpc-status")
        ));
    }

    #[test]
    fn percent_decoding_keeps_malformed_escapes() {
        assert_eq!(percent_decode(b"a%41%e2%82%ac"), "aA\u{20ac}");
        assert_eq!(percent_decode(b"100%"), "100%");
        assert_eq!(percent_decode(b"%zz%4"), "%zz%4");
    }

    #[test]
    fn code_names_follow_grpc() {
        assert_eq!(code_name(0), "OK");
        assert_eq!(code_name(14), "Unavailable");
        assert_eq!(code_name(16), "Unauthenticated");
        assert_eq!(code_name(99), "UnknownCode");
    }
}
