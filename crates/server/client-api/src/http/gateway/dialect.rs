//! The errors of the gateway, and the JSON that it accepts. Both changed in etcd 3.6, with the
//! version of the grpc-gateway library (`docs/internals/spec/http.md`, section 3.3).

use api::release::Capability;
use apply::{Shared, old_release};
use go_text::protojson::{self, Message};
use http::{HeaderValue, Response, StatusCode, header};
use http_stack::reply::reply;
use serde_json::Value;
use tonic::{Code, Status, body::Body};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// What clients of etcd 3.5 and earlier expect. Errors also have all fields of the current
    /// dialect, because the clients of a cluster move from one to the other.
    Old,
    Current,
}

impl Dialect {
    pub(super) fn of(shared: &Shared) -> Dialect {
        if old_release::has(shared, Capability::OldGateway) {
            Dialect::Old
        } else {
            Dialect::Current
        }
    }

    /// Converts a JSON request to an encoded message.
    pub(super) fn decode(self, schema: &'static Message, json: &[u8]) -> Result<Vec<u8>, Status> {
        let message = match self {
            Dialect::Old => protojson::decode_leniently(schema, json),
            Dialect::Current => protojson::decode(schema, json),
        };
        message.map_err(|error| Status::invalid_argument(error.to_string()))
    }

    /// Returns the response for a call that has failed.
    pub(super) fn failure(self, status: &Status) -> Response<Body> {
        let mut json = String::from("{");
        if self == Dialect::Old && !status.message().is_empty() {
            json += &format!("\"error\":{},", Value::from(status.message()));
        }
        write_status(status, &mut json);
        json.push('}');
        let mut response = reply(self.http_status(status.code()), "application/json", json);
        if status.code() == Code::Unauthenticated
            && let Ok(text) = HeaderValue::from_bytes(status.message().as_bytes())
        {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, text);
        }
        response
    }

    /// Returns the response for an HTTP method other than POST.
    pub(super) fn not_post(self) -> Response<Body> {
        let mut response = self.failure(&Status::unimplemented("Method Not Allowed"));
        if self == Dialect::Old {
            *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
        }
        response
    }

    /// Returns the last line of a stream that has failed.
    pub(super) fn error_line(self, status: &Status) -> String {
        let mut json = String::from("{\"error\":{");
        write_status(status, &mut json);
        if self == Dialect::Old {
            let http = self.http_status(status.code());
            json += &format!(
                r#","grpc_code":{},"http_code":{},"http_status":"{}""#,
                status.code() as i32,
                http.as_u16(),
                http.canonical_reason().unwrap_or_default()
            );
        }
        json + "}}\n"
    }

    /// Returns the HTTP status of a gRPC code.
    fn http_status(self, code: Code) -> StatusCode {
        let number = match code {
            Code::Ok => 200,
            Code::Cancelled if self == Dialect::Old => 408,
            Code::Cancelled => 499,
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
            Code::DeadlineExceeded => 504,
            Code::NotFound => 404,
            Code::AlreadyExists | Code::Aborted => 409,
            Code::PermissionDenied => 403,
            Code::ResourceExhausted => 429,
            Code::Unimplemented => 501,
            Code::Unavailable => 503,
            Code::Unauthenticated => 401,
            Code::Unknown | Code::Internal | Code::DataLoss => 500,
        };
        StatusCode::from_u16(number).expect("three digits")
    }
}

/// Appends the fields that an error has in both dialects.
fn write_status(status: &Status, json: &mut String) {
    *json += &format!("\"code\":{}", status.code() as i32);
    if !status.message().is_empty() {
        *json += &format!(",\"message\":{}", Value::from(status.message()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cancelled_call_has_the_status_of_its_dialect() {
        let cancelled = Status::cancelled("context canceled");
        assert_eq!(Dialect::Old.failure(&cancelled).status(), 408);
        assert_eq!(Dialect::Current.failure(&cancelled).status(), 499);
    }
}
