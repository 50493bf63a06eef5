//! Forwards the calls of every service but KV, Watch and Lease without decoding them.

use api::method::Method;
use bytes::{Buf, Bytes, BytesMut};
use client::client::Client;
use go_text::protojson::{self, Elements};
use http::{HeaderMap, Request, Response, Uri, Version, header};
use http_body_util::{BodyExt as _, Full};
use http_stack::grpc::{self, PREFIX_BYTES};
use tonic::{Status, body::Body};

use super::upstream::{known, status};

/// The size limit of a request, which is the default of etcd's gRPC library.
pub(crate) const REQUEST_MAX: usize = 4 << 20;
/// The most operations and comparisons in a transaction. The proxy does not know `--max-txn-ops`,
/// but fewer operations with a key fit into the default of `--max-send-bytes`.
const OPERATIONS_MAX: usize = 1 << 18;
/// The headers that are forwarded to the cluster.
const HEADERS: [&str; 10] = [
    "content-type",
    "te",
    "grpc-timeout",
    "grpc-encoding",
    "grpc-accept-encoding",
    "user-agent",
    "client-api-version",
    "oxetcd-no-redirect",
    "hasleader",
    "token",
];

/// The size limits of messages to and from the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) send_max: usize,
    pub(crate) receive_max: usize,
}

/// Passes a call on to a member.
async fn send(client: &Client, call: Request<Body>) -> Result<Response<Body>, Status> {
    let (parts, body) = call.into_parts();
    let mut request = Request::new(body);
    *request.version_mut() = Version::HTTP_2;
    *request.method_mut() = http::Method::POST;
    *request.uri_mut() = parts.uri.path_and_query().cloned().map_or_else(Uri::default, Uri::from);
    for name in HEADERS {
        for value in parts.headers.get_all(name) {
            request.headers_mut().append(name, value.clone());
        }
    }
    client.forward(request).await
}

/// Passes on a call with one request message, within the size limits.
pub(crate) async fn forward(
    client: &Client,
    limits: Limits,
    is_stream: bool,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (parts, body) = request.into_parts();
    let message = read_message(body).await?;
    let size = message.len().saturating_sub(PREFIX_BYTES);
    if size > limits.send_max {
        return Err(Status::resource_exhausted(grpc::too_large_to_send(size, limits.send_max)));
    }
    let response = send(client, Request::from_parts(parts, Body::new(Full::new(message)))).await?;
    if is_stream {
        return Ok(response.map(Body::new));
    }
    let (parts, body) = response.into_parts();
    let collected = body.collect().await?;
    let trailers: Option<HeaderMap> = collected.trailers().cloned();
    let data = collected.to_bytes();
    let size = data.len().saturating_sub(PREFIX_BYTES);
    let max = limits.receive_max;
    if size > max {
        return Err(Status::resource_exhausted(grpc::too_large(size, max)));
    }
    let mut response = Response::from_parts(parts, Body::empty());
    response.headers_mut().remove(header::CONTENT_LENGTH);
    // An error may have its status in the headers, and must then have no body.
    if !data.is_empty() || trailers.is_some() {
        let body = Full::new(data).with_trailers(async move { trailers.map(Ok) });
        *response.body_mut() = Body::new(body);
    }
    Ok(response)
}

/// Reads a transaction, and refuses it before it is decoded if that would take too much memory.
pub(crate) async fn count_operations(request: Request<Body>) -> Result<Request<Body>, Status> {
    let (parts, body) = request.into_parts();
    let message = read_message(body).await?;
    let txn = protojson::method(Method::Txn.path()).expect("the method is one of etcd's");
    let elements = Elements::of(txn.input, message.get(PREFIX_BYTES..).unwrap_or_default());
    if elements.messages > OPERATIONS_MAX {
        return Err(status(known(api::error::Error::TooManyOps)));
    }
    Ok(Request::from_parts(parts, Body::new(Full::new(message))))
}

/// Reads the only message of a call, with its prefix.
pub(crate) async fn read_message(mut body: Body) -> Result<Bytes, Status> {
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else { continue };
        whole.extend_from_slice(&data);
        let stated = whole.get(1..PREFIX_BYTES).map_or(0, |mut length| length.get_u32() as usize);
        let actual = whole.len().saturating_sub(PREFIX_BYTES);
        if let Some(size) = [stated, actual].into_iter().find(|size| *size > REQUEST_MAX) {
            return Err(Status::resource_exhausted(grpc::too_large(size, REQUEST_MAX)));
        }
    }
    Ok(whole.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(size: u32, bytes: usize) -> Body {
        let mut whole = vec![0];
        whole.extend_from_slice(&size.to_be_bytes());
        whole.resize(PREFIX_BYTES + bytes, 7);
        Body::new(Full::new(Bytes::from(whole)))
    }

    #[tokio::test]
    async fn a_message_is_rejected_if_its_stated_or_actual_size_is_too_large() {
        assert_eq!(read_message(message(9, 9)).await.unwrap().len(), 14);
        let error = read_message(message(REQUEST_MAX as u32 + 1, 0)).await.unwrap_err();
        assert_eq!(error.message(), "grpc: received message larger than max (4194305 vs. 4194304)");
        assert!(read_message(message(9, REQUEST_MAX + 1)).await.is_err());
        assert_eq!(read_message(Body::empty()).await.unwrap().len(), 0);
    }
}
