//! Sends requests to the members of a [`Rig`], through a client or as raw HTTP/2.

use api::etcdserverpb::RangeRequest;
use bytes::Bytes;
use client::{client::Client, config::Config as ClientConfig, endpoint::Endpoint};
use h2::{
    SendStream,
    client::{Builder, ResponseFuture},
};
use http::Method;
use member_runtime::peers::client::{PeerRequest, PeerResponse};
use prost::Message;

use super::{Rig, TIMEOUT};

pub(super) type Response = http::Response<h2::RecvStream>;

impl Rig {
    pub(super) async fn client(&self, number: usize) -> Client {
        let endpoint = Endpoint::parse(&self.client_url(number));
        Client::new(ClientConfig::new(vec![endpoint])).await.unwrap()
    }

    /// Sends a request to the peer listener of a member.
    pub(super) async fn ask(
        &self,
        number: usize,
        method: Method,
        path: &str,
        body: &[u8],
    ) -> PeerResponse {
        let url = self.peer_url(number);
        let body = Bytes::copy_from_slice(body);
        let request = PeerRequest { body, ..PeerRequest::new(method, &url, path, TIMEOUT) };
        self.handle(number).peers.send(request).await.unwrap()
    }
}

/// Returns a range over all keys that start with `k`.
pub(super) fn all() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

/// Encodes an uncompressed gRPC message with its prefix.
pub(super) fn framed(message: &impl Message) -> Bytes {
    let message = message.encode_to_vec();
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat().into()
}

/// Begins a call on a new connection with these flow-control settings.
pub(super) async fn begin_call(
    port: u16,
    method: &str,
    settings: &Builder,
    encoding: Option<&str>,
) -> (ResponseFuture, SendStream<Bytes>) {
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let (mut sender, connection) = settings.handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let mut request = http::Request::post(format!("http://127.0.0.1:{port}/etcdserverpb.{method}"));
    if let Some(encoding) = encoding {
        request = request.header("grpc-encoding", encoding);
    }
    let request = request.header("content-type", "application/grpc").body(()).unwrap();
    sender.send_request(request, false).unwrap()
}

/// Calls a method on a new connection, and returns once the response headers arrive. The server can
/// send only the first flow-control window until the caller reads the body.
pub(super) async fn stalled(port: u16, method: &str, message: &impl Message) -> Response {
    let (response, mut body) = begin_call(port, method, &Builder::new(), None).await;
    body.send_data(framed(message), true).unwrap();
    response.await.unwrap()
}

/// Returns the body of a response, or `None` if it does not end with the status OK.
pub(super) async fn finish(response: Response) -> Option<Bytes> {
    let mut body = response.into_body();
    let mut all = Vec::new();
    while let Some(data) = body.data().await {
        let data = data.ok()?;
        let _closed = body.flow_control().release_capacity(data.len());
        all.extend_from_slice(&data);
    }
    (body.trailers().await.ok()??["grpc-status"] == "0").then(|| all.into())
}
