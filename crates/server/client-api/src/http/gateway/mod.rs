//! The JSON gateway. It converts `POST /v3/...` requests to gRPC calls within the same member
//! (`docs/internals/spec/http.md`, section 3).
//!
//! A gateway call is authenticated only by its headers, never by the certificate of its connection.
//! A request body may be [`JSON_FACTOR`] times as large as the largest gRPC message.

mod dialect;
mod headers;
mod messages;
mod routes;
mod websocket;

use std::sync::Arc;

use bytes::Bytes;
use go_text::protojson::{Encoder, Method};
use http::{HeaderValue, Method as Verb, Request, Response, header};
use http_body_util::{BodyExt as _, BodyStream, Full, StreamBody};
use http_stack::{Incoming, grpc::PREFIX_BYTES, payload::keeping};
use hyper::body::Frame;
use member_runtime::{calls::Connection, status::MemberStatus};
use tokio::sync::mpsc;
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};
use tonic::{Code, Status, body::Body};

use super::grpc::{Grpc, InPieces};
use dialect::Dialect;
use messages::{Responses, Values, internal};

/// How much longer JSON may be than the message that it encodes. The worst case is base64 in which
/// every character is escaped.
const JSON_FACTOR: usize = 8;

/// Serves the paths below `/v3/`.
#[derive(Clone)]
pub(super) struct Gateway {
    pub(super) status: Arc<MemberStatus>,
    pub(super) grpc: Arc<Grpc>,
    /// The connection whose requests it serves.
    pub(super) connection: Arc<Connection>,
}

impl Gateway {
    /// Serves a request, which may be a WebSocket upgrade.
    pub(super) async fn route(&self, request: Request<Incoming>) -> Response<Body> {
        if websocket::is_requested(&request) {
            return websocket::accept(self, request);
        }
        self.serve_json(request.map(Body::new)).await
    }

    /// Serves a request whose body has the JSON values of a call.
    async fn serve_json(&self, request: Request<Body>) -> Response<Body> {
        let dialect = Dialect::of(&self.status.shared);
        let Some(method) = routes::find(request.uri().path()) else {
            return dialect.failure(&Status::not_found("Not Found"));
        };
        if request.method() != Verb::POST {
            return dialect.not_post();
        }
        self.call(method, dialect, request).await.unwrap_or_else(|status| dialect.failure(&status))
    }

    async fn call(
        &self,
        method: &'static Method,
        dialect: Dialect,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let (parts, body) = request.into_parts();
        let metadata = headers::metadata(&parts.headers)?;

        let limit = self.status.limits.grpc_bytes_max.saturating_mul(JSON_FACTOR);
        let values = Values::new(body, limit, &self.connection);
        let (body, feeding, _memory) = if method.client_streams {
            let (body, feeding) = messages::stream(method, dialect, values);
            (body, Some(feeding), None)
        } else {
            let (body, memory) = messages::single(method, dialect, values).await?;
            (body, None, Some(memory))
        };

        let mut call = Request::post(method.path).body(body).expect("paths are URIs");
        *call.headers_mut() = metadata;
        let response = self.grpc.call(call, &self.connection).await;
        if response.extensions().get::<InPieces>().is_some() {
            let mut response = success(self.pieces(method, response.into_body()));
            response.extensions_mut().insert(InPieces);
            return Ok(response);
        }

        let mut responses = Responses::new(response, feeding);
        if method.server_streams {
            return Ok(self.lines(method, dialect, responses).await);
        }

        let message = responses.next().await?;
        let message =
            message.ok_or_else(|| Status::internal("the gRPC response contains no message"))?;
        let json = go_text::protojson::encode(method.output, &message).map_err(internal)?;
        let json = unsent(&self.connection, json);
        drop(message);
        // A call may still fail after its message.
        responses.next().await?;

        let body = Full::new(json);
        let te = parts.headers.get(header::TE).and_then(|te| te.to_str().ok()).unwrap_or_default();
        if te.to_ascii_lowercase().contains("trailers") {
            // etcd uses chunked encoding for such clients, although it sends no trailers.
            return Ok(success(Body::new(StreamBody::new(
                body.into_data_stream()
                    .map(|data| data.map(Frame::data).map_err(|never| match never {})),
            ))));
        }
        Ok(success(Body::new(body)))
    }

    /// Converts the gRPC body of a long response to JSON while it is sent. If the call fails
    /// meanwhile, neither the JSON nor the HTTP body is completed.
    fn pieces(&self, method: &'static Method, body: Body) -> Body {
        let connection = self.connection.clone();
        let mut prefix = PREFIX_BYTES;
        let mut encoder = Some(Encoder::new(method.output));
        let convert = move |frame: Result<Frame<Bytes>, Status>| {
            let mut json = String::new();
            let converted = match frame?.into_data() {
                Ok(data) => encoder.as_mut().map(|encoder| {
                    json.reserve(2 * data.len());
                    encoder.push(&data[std::mem::take(&mut prefix)..], &mut json)
                }),
                Err(frame) => match frame.trailers_ref().and_then(Status::from_header_map) {
                    Some(status) if status.code() != Code::Ok => return Err(status),
                    _ => encoder.take().map(|encoder| encoder.finish(&mut json)),
                },
            };
            converted.transpose().map_err(internal)?;
            Ok(Frame::data(unsent(&connection, json)))
        };
        Body::new(StreamBody::new(BodyStream::new(body).map(convert)))
    }

    /// Sends a stream of responses as lines of JSON. The first one decides the HTTP status.
    async fn lines(
        &self,
        method: &'static Method,
        dialect: Dialect,
        mut responses: Responses,
    ) -> Response<Body> {
        let first = match responses.next_line(method).await {
            Err(status) => {
                let mut response = dialect.failure(&status);
                *response.body_mut() =
                    Body::new(Full::new(Bytes::from(dialect.error_line(&status))));
                return response;
            }
            Ok(None) => {
                // As in etcd, an empty stream has no `content-length`.
                let nothing = tokio_stream::empty::<Result<Frame<Bytes>, Status>>();
                return Response::new(Body::new(StreamBody::new(nothing)));
            }
            Ok(Some(line)) => line,
        };

        let (lines, body) = mpsc::channel::<Result<Bytes, Status>>(1);
        let connection = self.connection.clone();
        #[expect(
            clippy::disallowed_methods,
            reason = "long responses are encoded on the sending thread"
        )]
        tokio::spawn(Self::send_lines(method, dialect, first, responses, lines, connection));

        let body = ReceiverStream::new(body).map(|line| line.map(Frame::data));
        let mut response = success(Body::new(StreamBody::new(body)));
        response.extensions_mut().insert(InPieces);
        response
    }

    /// Sends `line` and those that follow it, until the call ends or the client leaves.
    async fn send_lines(
        method: &'static Method,
        dialect: Dialect,
        mut line: String,
        mut responses: Responses,
        lines: mpsc::Sender<Result<Bytes, Status>>,
        connection: Arc<Connection>,
    ) {
        loop {
            let is_whole = line.ends_with('\n');
            if lines.send(Ok(unsent(&connection, line))).await.is_err() {
                return;
            }

            let next = tokio::select! {
                // A client that has left cancels the call, even if its requests have ended too.
                biased;
                () = lines.closed() => return,
                next = responses.next_line(method) => next,
            };
            line = match next {
                Ok(Some(line)) => line,
                Ok(None) => return,
                Err(status) => {
                    // Nothing can follow a part of a line, so the HTTP body fails instead.
                    let last =
                        if is_whole { Ok(dialect.error_line(&status).into()) } else { Err(status) };
                    let _gone = lines.send(last).await;
                    return;
                }
            };
        }
    }
}

/// Counts JSON against the memory budget until it has been written to the connection.
fn unsent(connection: &Arc<Connection>, mut json: String) -> Bytes {
    json.shrink_to_fit();
    let unsent = connection.hold_unsent(json.len());
    keeping(json.into(), unsent)
}

fn success(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    let kind = HeaderValue::from_static("application/grpc");
    headers.insert("grpc-metadata-content-type", kind);
    response
}
