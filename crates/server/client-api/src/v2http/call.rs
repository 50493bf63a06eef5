//! Admits a request of the v2 API, and records it as a call of its connection.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_stack::Incoming;
use hyper::body::Body as _;
use member_runtime::calls::{self, CallKind, Connection};
use tonic::{Status, body::Body};

use super::V2;

impl V2 {
    pub(crate) async fn call(
        &self,
        request: Request<Incoming>,
        connection: &Arc<Connection>,
    ) -> Response<Body> {
        let kind = match *request.method() {
            Method::GET | Method::HEAD => CallKind::V2Get,
            Method::PUT => CallKind::V2Put,
            Method::POST => CallKind::V2Post,
            Method::DELETE => CallKind::V2Delete,
            _ => CallKind::Unknown,
        };

        if let Err(refusal) = self.handle.admission.admit_call(kind) {
            let mut response = Response::new(Body::new(format!("{}\n", refusal.message())));
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            return response;
        }

        let waits = request.uri().query().is_some_and(|query| query.contains("wait=true"));
        let mut record = self.handle.observers().begin_call(connection, kind, waits);
        record.touches(&Bytes::copy_from_slice(request.uri().path().as_bytes()));
        let bytes_in = request.body().size_hint().lower();
        let (response, mut record) = calls::within(record, self.route(request)).await;

        // The v2 API has no error for a body that the memory budget has refused.
        if let Some(refusal) = record.error() {
            let is_final = record.code == tonic::Code::ResourceExhausted;
            let status = if is_final {
                StatusCode::PAYLOAD_TOO_LARGE
            } else {
                StatusCode::SERVICE_UNAVAILABLE
            };
            return http_stack::reply::go_error(status, refusal);
        }

        record.transferred(bytes_in, response.body().size_hint().lower());
        let failed = response.status().is_client_error() || response.status().is_server_error();
        record.end(failed.then(|| Status::unknown(response.status().to_string())).as_ref());
        response
    }
}
