//! Sends requests to the members of a [`Rig`], through a client or as raw HTTP/2.

use api::etcdserverpb::RangeRequest;
use bytes::Bytes;
use client::{client::Client, config::Config as ClientConfig, endpoint::Endpoint};
use http::Method;
use member_runtime::peers::client::{PeerRequest, PeerResponse};
use prost::Message;

use super::{PATIENCE, Rig};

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
        let (url, body) = (self.peer_url(number), Bytes::copy_from_slice(body));
        let ask = PeerRequest { body, ..PeerRequest::new(method, &url, path, PATIENCE) };
        self.handle(number).peers.ask(ask).await.unwrap()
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

/// Calls a method on a new connection, and returns once the response headers arrive. The server can
/// send only the first flow-control window until the caller reads the body.
pub(super) async fn stalled(
    port: u16,
    method: &str,
    message: &impl Message,
) -> http::Response<h2::RecvStream> {
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let (mut sender, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post(format!("http://127.0.0.1:{port}/etcdserverpb.{method}"));
    let request = request.header("content-type", "application/grpc").body(()).unwrap();
    let (response, mut body) = sender.send_request(request, false).unwrap();
    body.send_data(framed(message), true).unwrap();
    response.await.unwrap()
}
