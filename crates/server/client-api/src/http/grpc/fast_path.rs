//! Serves Range, Put, DeleteRange and Txn without HTTP bodies, which saves allocations and copies.
//!
//! The connection passes the whole request message, and the response is written straight to the
//! HTTP/2 stream. A call whose message is compressed, too large or not the only one goes to
//! [`Grpc::call`].

use std::{
    future::{Future, poll_fn},
    pin::pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use api::{error::Code, method::Method};
use bytes::Buf as _;
use h2::{SendStream, server::SendResponse};
use http::{HeaderMap, HeaderValue, header, request::Parts};
use http_stack::{
    LARGE_MESSAGE_BYTES, Outbound, UnaryCall,
    grpc::{self, PREFIX_BYTES},
    payload::{Payload, keeping},
};
use member_runtime::calls::{CALL_BYTES, Connection};
use tonic::Status;

use super::{
    BUFFER_BYTES, Grpc,
    methods::{Flag, Row as _},
    requests::Input,
    responses::Output,
};
use crate::services::kv::Pieces;

/// If a client takes this long for a piece of a large response, other responses stop waiting for
/// it.
const STALL: Duration = Duration::from_millis(50);

/// Returns the method that a request calls, if it can take the fast path.
pub(in crate::http) fn method(head: &Parts) -> Option<Method> {
    let method = Method::find(head.uri.path()).filter(|method| method.has(Flag::Fast))?;
    let kind = head.headers.get(header::CONTENT_TYPE)?;
    let is_protobuf = kind == "application/grpc" || kind == "application/grpc+proto";
    (is_protobuf && head.method == http::Method::POST).then_some(method)
}

/// Returns whether a call is polled before the connection takes the next one. A write always has to
/// wait, but a read may complete at once. A large request must reserve its memory before the next
/// is decoded.
pub(in crate::http) fn starts_at_once(method: Method, call: &UnaryCall) -> bool {
    method == Method::Range || call.message.len() > BUFFER_BYTES
}

/// Serves a call and sends its response.
#[expect(clippy::manual_async_fn, reason = "an async fn would hold its arguments twice")]
pub(in crate::http) fn serve(
    grpc: Arc<Grpc>,
    connection: Arc<Connection>,
    method: Method,
    UnaryCall { head, message, mut respond, outbound }: UnaryCall,
) -> impl Future<Output = ()> + Send {
    async move {
        let mut call = grpc.describe(method.path(), Some(method), head, &connection);
        let output = {
            let mut serving = pin!({
                // No budget counts the headers, so a call that waits must not keep them.
                let metadata = std::mem::take(&mut call.metadata);
                grpc.serve(&call, metadata.as_ref(), Input::Whole(message))
            });
            let served = poll_fn(|cx| match serving.as_mut().poll(cx) {
                Poll::Ready(served) => Poll::Ready(Some(served)),
                Poll::Pending if respond.poll_reset(cx).is_ready() => Poll::Ready(None),
                Poll::Pending => Poll::Pending,
            });
            // If the client cancels the call, its work is dropped.
            let Some((output, accounts)) = served.await else { return };
            grpc.finish(&output, accounts);
            output
        };

        // This fails only if the client has disconnected.
        let _ = send(&mut respond, output, &connection, &outbound).await;
    }
}

impl Grpc {
    /// Ends a call before its response is sent.
    fn finish(&self, output: &Result<Output, Status>, mut accounts: super::Accounts) {
        if let Ok(output) = output {
            let bytes = match output {
                Output::Message(message) => message.len() - PREFIX_BYTES,
                Output::Large(pieces) => pieces.length,
                Output::Stream(_) => unreachable!("a stream has no fast path"),
            };
            accounts.metrics.iter().for_each(|metrics| metrics.sent().add(1, bytes));
            accounts.record.transferred(0, bytes as u64);
        }
        accounts.end(output.as_ref().err(), &self.member);
    }
}

async fn send(
    respond: &mut SendResponse<Payload>,
    output: Result<Output, Status>,
    connection: &Arc<Connection>,
    outbound: &Outbound,
) -> Result<(), h2::Error> {
    let output = match output {
        Ok(output) => output,
        Err(status) => return respond.send_response(status.into_http(), true).map(drop),
    };

    let mut stream = respond.send_response(grpc::response(()), false)?;
    // Boxing keeps the futures of calls with short responses small.
    let is_whole = match output {
        Output::Message(message) => {
            let unsent = connection.hold_unsent(CALL_BYTES / 2 + message.len() - PREFIX_BYTES);
            let message = Payload::from(keeping(message.freeze(), unsent));
            if message.remaining() > LARGE_MESSAGE_BYTES {
                Box::pin(outbound.send(&mut stream, message)).await
            } else {
                stream.send_data(message, false).is_ok()
            }
        }
        Output::Large(pieces) => {
            Box::pin(send_pieces(&mut stream, pieces, connection, outbound)).await
        }
        Output::Stream(_) => unreachable!("a stream has no fast path"),
    };
    if !is_whole {
        return Ok(());
    }

    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    stream.send_trailers(trailers)
}

/// Sends a long message. Returns `false` if its stream has ended early.
async fn send_pieces(
    stream: &mut SendStream<Payload>,
    mut pieces: Box<Pieces>,
    connection: &Arc<Connection>,
    outbound: &Outbound,
) -> bool {
    loop {
        let mut piece = match pieces.next().await {
            Ok(Some(piece)) => piece,
            Ok(None) => return true,
            Err(failure) => {
                // The message stays shorter than its prefix states, so no client accepts it. A
                // write may have been applied, so the code must not invite a retry.
                let mut trailers = HeaderMap::new();
                if Status::from(failure.with_code(Code::Internal))
                    .add_header(&mut trailers)
                    .is_err()
                    || stream.send_trailers(trailers).is_err()
                {
                    stream.send_reset(h2::Reason::INTERNAL_ERROR);
                }
                return false;
            }
        };

        piece.keep(connection.hold_unsent(piece.remaining()));
        if !wait_for_client(outbound.send(stream, piece), &mut pieces).await {
            return false;
        }
    }
}

/// Waits until a piece is `sent`, and releases the responses that wait for this one if its client
/// stalls.
async fn wait_for_client(sent: impl Future<Output = bool>, pieces: &mut Pieces) -> bool {
    let mut sent = pin!(sent);
    if let Some(share) = pieces.lists.share().filter(|share| share.is_waited_for()) {
        match tokio::time::timeout(STALL, sent.as_mut()).await {
            Ok(is_open) => return is_open,
            Err(_) => share.stalled(),
        }
    }
    sent.await
}
