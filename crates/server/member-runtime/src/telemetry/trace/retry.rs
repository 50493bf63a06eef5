//! Decides from a collector's response whether to retry an export, according to the section
//! "Failures" of the OTLP specification. Most errors are permanent.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use http::{HeaderMap, StatusCode};
use prost::Message as _;

/// RESOURCE_EXHAUSTED is retried only if the collector gives a delay.
const EXHAUSTED: u32 = 8;
/// CANCELLED, DEADLINE_EXCEEDED, ABORTED, OUT_OF_RANGE, UNAVAILABLE, DATA_LOSS.
const RETRYABLE: [u32; 6] = [1, 4, 10, 11, 14, 15];

#[derive(Debug)]
pub(crate) struct ExportError {
    pub(crate) error: anyhow::Error,
    /// The minimum delay before a retry, or `None` if the error is permanent.
    pub(crate) retry_after: Option<Duration>,
}

impl ExportError {
    /// The collector could not be reached, or did not respond.
    pub(crate) fn unreachable(error: anyhow::Error) -> ExportError {
        ExportError { error, retry_after: Some(Duration::ZERO) }
    }
}

pub(crate) fn check_response(http: StatusCode, trailers: &HeaderMap) -> Result<(), ExportError> {
    let text = |name: &str| trailers.get(name).and_then(|value| value.to_str().ok());
    let status = text("grpc-status").and_then(|status| status.parse::<u32>().ok());
    if status == Some(0) {
        return Ok(());
    }
    let retry_after = match status {
        // The response comes from a proxy. These are the statuses that gRPC maps to UNAVAILABLE.
        None => matches!(http.as_u16(), 429 | 502..=504).then_some(Duration::ZERO),
        Some(status) => {
            let delay = text("grpc-status-details-bin").and_then(delay);
            match status {
                EXHAUSTED => delay,
                status if RETRYABLE.contains(&status) => Some(delay.unwrap_or_default()),
                _ => None,
            }
        }
    };
    let status = status.map_or_else(|| "none".to_owned(), |status| status.to_string());
    let message = text("grpc-message").unwrap_or_default();
    let error = anyhow::anyhow!("HTTP {http}, gRPC status {status}: {message}");
    Err(ExportError { error, retry_after })
}

/// The delay in `google.rpc.RetryInfo`, if the details of a status have one.
fn delay(details: &str) -> Option<Duration> {
    let bytes = STANDARD_NO_PAD.decode(details.trim_end_matches('=')).ok()?;
    let details = Status::decode(&bytes[..]).ok()?.details;
    let info = details.iter().find(|any| any.type_url.ends_with("/google.rpc.RetryInfo"))?;
    let delay = RetryInfo::decode(&info.value[..]).ok()?.retry_delay.unwrap_or_default();
    let seconds = u64::try_from(delay.seconds);
    let nanos = u32::try_from(delay.nanos);
    Some(Duration::new(seconds.unwrap_or(0), nanos.unwrap_or(0).min(999_999_999)))
}

/// `google.rpc.Status`.
#[derive(Clone, PartialEq, prost::Message)]
struct Status {
    #[prost(message, repeated, tag = "3")]
    details: Vec<Any>,
}

/// `google.protobuf.Any`.
#[derive(Clone, PartialEq, prost::Message)]
struct Any {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// `google.rpc.RetryInfo`.
#[derive(Clone, PartialEq, prost::Message)]
struct RetryInfo {
    #[prost(message, optional, tag = "1")]
    retry_delay: Option<Delay>,
}

/// `google.protobuf.Duration`.
#[derive(Clone, PartialEq, prost::Message)]
struct Delay {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retry_after(http: u16, status: Option<u32>, details: Option<&str>) -> Option<Duration> {
        let mut trailers = HeaderMap::new();
        if let Some(status) = status {
            trailers.insert("grpc-status", status.into());
        }
        if let Some(details) = details {
            trailers.insert("grpc-status-details-bin", details.parse().unwrap());
        }
        check_response(StatusCode::from_u16(http).unwrap(), &trailers).unwrap_err().retry_after
    }

    #[test]
    fn only_transient_errors_are_retried() {
        let retryable: Vec<u32> =
            (1..17).filter(|status| retry_after(200, Some(*status), None).is_some()).collect();
        assert_eq!(retryable, RETRYABLE);
        let retryable: Vec<u16> =
            (200..600).filter(|http| retry_after(*http, None, None).is_some()).collect();
        assert_eq!(retryable, [429, 502, 503, 504]);
    }

    #[test]
    fn the_delay_in_retry_info_is_used() {
        let retry_delay = Some(Delay { seconds: 7, nanos: 500_000_000 });
        let type_url = "type.googleapis.com/google.rpc.RetryInfo".to_owned();
        let info = Any { type_url, value: RetryInfo { retry_delay }.encode_to_vec() };
        let other = Any { type_url: "x/google.rpc.Help".to_owned(), value: vec![1] };
        let details = Status { details: vec![other, info] }.encode_to_vec();
        let details = STANDARD_NO_PAD.encode(details);
        let wanted = Some(Duration::from_millis(7500));
        assert_eq!(retry_after(200, Some(EXHAUSTED), Some(&details)), wanted);
        assert_eq!(retry_after(200, Some(14), Some(&details)), wanted);
        assert_eq!(retry_after(200, Some(3), Some(&details)), None);
        assert_eq!(retry_after(200, Some(EXHAUSTED), Some("no base64!")), None);
    }
}
