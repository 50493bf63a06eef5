//! Decides from a collector's answer whether to send spans again, by the OpenTelemetry protocol
//! (section "Failures"): most refusals are for good, and the spans are lost.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use http::{HeaderMap, StatusCode};
use prost::Message as _;

/// RESOURCE_EXHAUSTED: worth another try only if the collector says when.
const EXHAUSTED: u32 = 8;
/// CANCELLED, DEADLINE_EXCEEDED, ABORTED, OUT_OF_RANGE, UNAVAILABLE, DATA_LOSS.
const PASSING: [u32; 6] = [1, 4, 10, 11, 14, 15];

/// Spans that did not arrive.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) error: anyhow::Error,
    /// After which time, at least, they may be sent again; `None` if never.
    pub(crate) again: Option<Duration>,
}

impl Refused {
    /// The collector could not be reached, or did not answer.
    pub(crate) fn unreached(error: anyhow::Error) -> Refused {
        Refused { error, again: Some(Duration::ZERO) }
    }
}

/// Whether an answer means that the spans have arrived.
pub(crate) fn judge(http: StatusCode, trailers: &HeaderMap) -> Result<(), Refused> {
    let text = |name: &str| trailers.get(name).and_then(|value| value.to_str().ok());
    let status = text("grpc-status").and_then(|status| status.parse::<u32>().ok());
    if status == Some(0) {
        return Ok(());
    }
    let again = match status {
        // Something between the collector and here, in gRPC's reading of HTTP.
        None => matches!(http.as_u16(), 429 | 502..=504).then_some(Duration::ZERO),
        Some(status) => {
            let delay = text("grpc-status-details-bin").and_then(delay);
            match status {
                EXHAUSTED => delay,
                status if PASSING.contains(&status) => Some(delay.unwrap_or_default()),
                _ => None,
            }
        }
    };
    let status = status.map_or_else(|| "none".to_owned(), |status| status.to_string());
    let message = text("grpc-message").unwrap_or_default();
    let error = anyhow::anyhow!("HTTP {http}, gRPC status {status}: {message}");
    Err(Refused { error, again })
}

/// The delay in `google.rpc.RetryInfo`, if the details of a status have one.
fn delay(details: &str) -> Option<Duration> {
    let bytes = STANDARD_NO_PAD.decode(details.trim_end_matches('=')).ok()?;
    let details = Status::decode(&bytes[..]).ok()?.details;
    let info = details.iter().find(|any| any.type_url.ends_with("/google.rpc.RetryInfo"))?;
    let delay = RetryInfo::decode(&info.value[..]).ok()?.retry_delay.unwrap_or_default();
    let (seconds, nanos) = (u64::try_from(delay.seconds), u32::try_from(delay.nanos));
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

    fn again(http: u16, status: Option<u32>, details: Option<&str>) -> Option<Duration> {
        let mut trailers = HeaderMap::new();
        if let Some(status) = status {
            trailers.insert("grpc-status", status.into());
        }
        if let Some(details) = details {
            trailers.insert("grpc-status-details-bin", details.parse().unwrap());
        }
        judge(StatusCode::from_u16(http).unwrap(), &trailers).unwrap_err().again
    }

    #[test]
    fn only_what_passes_is_sent_again() {
        let passing: Vec<u32> =
            (1..17).filter(|status| again(200, Some(*status), None).is_some()).collect();
        assert_eq!(passing, PASSING);
        let passing: Vec<u16> =
            (200..600).filter(|http| again(*http, None, None).is_some()).collect();
        assert_eq!(passing, [429, 502, 503, 504]);
    }

    #[test]
    fn a_collector_that_is_full_says_when() {
        let retry_delay = Some(Delay { seconds: 7, nanos: 500_000_000 });
        let type_url = "type.googleapis.com/google.rpc.RetryInfo".to_owned();
        let info = Any { type_url, value: RetryInfo { retry_delay }.encode_to_vec() };
        let other = Any { type_url: "x/google.rpc.Help".to_owned(), value: vec![1] };
        let details = Status { details: vec![other, info] }.encode_to_vec();
        let details = STANDARD_NO_PAD.encode(details);
        let wanted = Some(Duration::from_millis(7500));
        assert_eq!(again(200, Some(EXHAUSTED), Some(&details)), wanted);
        assert_eq!(again(200, Some(14), Some(&details)), wanted);
        assert_eq!(again(200, Some(3), Some(&details)), None);
        assert_eq!(again(200, Some(EXHAUSTED), Some("no base64!")), None);
    }
}
