//! Errors that every gRPC server gives, in the words of etcd's gRPC library where tonic has
//! others: unknown services and methods, oversized messages, compression.

use std::time::Duration;

use http::{HeaderMap, HeaderValue, Method, Request, Response, Version, header};
use tonic::{Status, body::Body};

/// Bytes before each message: whether it is compressed, and its length.
pub const PREFIX_BYTES: usize = 5;
/// The header that says how the messages of a call are compressed.
pub const ENCODING: &str = "grpc-encoding";

/// Answers a call whose path names no known service.
pub fn unknown_service(path: &str) -> Response<Body> {
    let text = match path.trim_start_matches('/').contains('/') {
        true => format!("unknown service {}", split_path(path).0),
        false => format!("malformed method name: {path:?}"),
    };
    Status::unimplemented(text).into_http()
}

/// Rewrites the statuses that tonic's own layers make to the texts of etcd's gRPC library. `encoding` is
/// that of the request, `limit` that of its messages.
pub fn translate(
    path: &str,
    encoding: Option<&HeaderValue>,
    limit: usize,
    response: &mut Response<Body>,
) {
    let headers = response.headers_mut();
    let code = headers.get("grpc-status").and_then(|code| code.to_str().ok()).unwrap_or("");
    let message = headers.get("grpc-message").and_then(|text| text.to_str().ok());
    let Some(message) = message else {
        if code == "12" {
            let (service, method) = split_path(path);
            set_message(headers, &format!("unknown method {method} for service {service}"));
        }
        return;
    };
    if code == "11"
        && let Some(size) = oversized_bytes(message)
    {
        headers.insert("grpc-status", HeaderValue::from_static("8"));
        let text = format!("grpc: received message larger than max ({size} vs. {limit})");
        set_message(headers, &text);
    } else if code == "12" && message.starts_with("Content%20is%20compressed") {
        let kind = String::from_utf8_lossy(encoding.map_or(&b""[..], HeaderValue::as_bytes));
        let text = format!("grpc: Decompressor is not installed for grpc-encoding \"{kind}\"");
        set_message(headers, &text);
    }
}

/// Whether a request is gRPC's: HTTP/2, and of its kind of content. gRPC-Web is another kind.
pub fn is_call<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    let rest = kind.and_then(|kind| kind.strip_prefix(b"application/grpc"));
    let of_grpc = rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')));
    of_grpc && request.version() == Version::HTTP_2
}

/// Answers a call whose method is not POST.
pub fn not_post(method: &Method) -> Response<Body> {
    let method = method.as_str();
    let text = format!("Received a HEADERS frame with :method {method:?} which should be POST");
    let mut response = Status::internal(text).into_http();
    *response.status_mut() = http::StatusCode::METHOD_NOT_ALLOWED;
    response
}

/// Answers a request that is not gRPC, on a listener for gRPC alone.
pub fn not_grpc(content_type: Option<&HeaderValue>) -> Response<Body> {
    let kind = content_type.map_or(&b""[..], HeaderValue::as_bytes);
    let kind = String::from_utf8_lossy(kind);
    let text = format!("invalid gRPC request content-type {kind:?}");
    let mut response = Status::invalid_argument(text).into_http();
    *response.status_mut() = http::StatusCode::UNSUPPORTED_MEDIA_TYPE;
    response
}

/// Service and method of `/service/method`; the service may itself have slashes.
pub fn split_path(path: &str) -> (&str, &str) {
    let path = path.strip_prefix('/').unwrap_or(path);
    path.rsplit_once('/').unwrap_or((path, ""))
}

/// Puts a percent-encoded message: only printable ASCII without `%` stands for itself.
pub fn set_message(headers: &mut HeaderMap, text: &str) {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if (b' '..=b'~').contains(&byte) && byte != b'%' {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    let value = HeaderValue::from_str(&encoded).expect("printable ASCII is a header value");
    headers.insert("grpc-message", value);
}

/// The size in tonic's "message length too large" text, percent-encoded as it is on the wire.
fn oversized_bytes(message: &str) -> Option<u64> {
    let text = message.replace("%20", " ").replace("%3A", ":").replace("%2C", ",");
    let tail = text.strip_prefix("Error, decoded message length too large: found ")?;
    tail.split(' ').next()?.parse().ok()
}

/// The `grpc-timeout` of a request: up to eight digits and a unit.
pub fn deadline(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = value.split_at_checked(value.len().checked_sub(1)?)?;
    if digits.len() > 8 {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(count * 3600),
        "M" => Duration::from_secs(count * 60),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_told_from_other_requests() {
        let is = |version, kind: &str| {
            let request = Request::builder().version(version).header("content-type", kind);
            is_call(&request.body(()).unwrap())
        };
        for kind in ["application/grpc", "application/grpc+proto", "application/grpc;a=b"] {
            assert!(is(Version::HTTP_2, kind), "{kind}");
            assert!(!is(Version::HTTP_11, kind), "{kind}");
        }
        for kind in ["application/grpc-web", "application/grpc-web+proto", "application/json", ""] {
            assert!(!is(Version::HTTP_2, kind), "{kind}");
        }
    }

    #[test]
    fn timeouts_are_read_in_every_unit() {
        let ask = |value: &str| {
            let request = Request::builder().header("grpc-timeout", value).body(()).unwrap();
            deadline(request.headers())
        };
        assert_eq!(ask("5S"), Some(Duration::from_secs(5)));
        assert_eq!(ask("250m"), Some(Duration::from_millis(250)));
        assert_eq!(ask("S"), None);
        assert_eq!(ask("123456789S"), None);
        assert_eq!(ask("5x"), None);
    }

    #[test]
    fn the_size_is_found_in_tonics_text() {
        let text = "Error, decoded message length too large: found 3000000 bytes, the limit is: 2";
        assert_eq!(oversized_bytes(text), Some(3_000_000));
        assert_eq!(oversized_bytes(&text.replace(' ', "%20")), Some(3_000_000));
        assert_eq!(oversized_bytes("something else"), None);
    }
}
