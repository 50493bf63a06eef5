//! The fast path for Range, Put, DeleteRange and Txn, which bypasses tonic.
//!
//! [`answer`] decodes the request, calls the KV service through `Grpc::unary`, and writes the response
//! to the HTTP/2 stream. An unusual call, whose message is compressed, too large, malformed or not the
//! only one, is passed unchanged to tonic, which produces the proper error. Both paths share the checks
//! in `Grpc::run`.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
    time::Duration,
};

use bytes::Buf as _;
use h2::{SendStream, server::SendResponse};
use http::{HeaderMap, HeaderValue, Response, header, request::Parts};
use http_stack::{Call, Next, has_room, payload::Payload};
use prost::Message;
use tonic::{Request, Status, metadata::MetadataMap};

use super::{
    answer::{Answer, Service},
    router::Router,
};
use crate::{listen::Surface, services::Pieces};

/// If a client reads nothing of a large response for this long, other responses stop waiting for it.
const STALL: Duration = Duration::from_millis(50);

/// The methods that have a fast path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
}

impl Method {
    const ALL: [Method; 4] = [Method::Range, Method::Put, Method::DeleteRange, Method::Txn];

    fn path(self) -> &'static str {
        match self {
            Method::Range => "/etcdserverpb.KV/Range",
            Method::Put => "/etcdserverpb.KV/Put",
            Method::DeleteRange => "/etcdserverpb.KV/DeleteRange",
            Method::Txn => "/etcdserverpb.KV/Txn",
        }
    }
}

/// Returns the method that a request calls, if it can take the fast path.
pub(super) fn method(router: &Router, head: &Parts) -> Option<Method> {
    if !matches!(router.surface, Surface::Client | Surface::Grpc) {
        return None;
    }
    let path = head.uri.path();
    let method = Method::ALL.into_iter().find(|method| method.path() == path)?;
    let kind = head.headers.get(header::CONTENT_TYPE)?.as_bytes();
    let plain = kind == b"application/grpc" || kind == b"application/grpc+proto";
    let usual = plain && head.method == http::Method::POST;
    (usual && router.ports.status.progress().is_ready()).then_some(method)
}

/// Serves a call on the fast path.
pub(super) fn answer(router: &Router, method: Method, call: Call) -> Next {
    match method {
        Method::Range => serve(router, method, call, |kv, request| {
            Box::pin(async move { kv.serve_range(request).await })
        }),
        Method::Put => serve(router, method, call, |kv, request| {
            Box::pin(async move { kv.serve_put(request).await })
        }),
        Method::DeleteRange => serve(router, method, call, |kv, request| {
            Box::pin(async move { kv.serve_delete_range(request).await })
        }),
        Method::Txn => serve(router, method, call, |kv, request| {
            Box::pin(async move { kv.serve_txn(request).await })
        }),
    }
}

fn serve<Q, A>(router: &Router, method: Method, call: Call, service: Service<Q, A>) -> Next
where
    Q: Message + Default + Send + 'static,
    A: Message + 'static,
{
    let whole = call.message(router.grpc.receive_max());
    let Some((bytes, message)) =
        whole.and_then(|message| Some((message.len(), Q::decode(message).ok()?)))
    else {
        return Next::Route(Box::new(call));
    };
    let (head, mut respond) = call.accept();
    let metadata = MetadataMap::from_headers(head.headers);
    let request = Request::from_parts(metadata, head.extensions, message);
    // A write always has to wait, but a read may complete on its first poll. A large transaction
    // grows when it is decoded, so its memory is checked before the next one is.
    let at_once = method == Method::Range || (method == Method::Txn && bytes > 16 << 10);
    let work = router.grpc.unary(method.path(), &router.connection, request, bytes, service);
    let answered = Box::pin(tokio::task::unconstrained(async move {
        let mut work = pin!(work);
        let wanted = poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Ready(answer) => Poll::Ready(Some(answer)),
            // The client has cancelled the call, so the work is dropped.
            Poll::Pending if respond.poll_reset(cx).is_ready() => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        });
        if let Some(answer) = wanted.await {
            // This fails only if the client has disconnected.
            let _gone = send(&mut respond, answer).await;
        }
    }));
    if at_once { Next::AtOnce(answered) } else { Next::Work(answered) }
}

/// Sends the headers of a successful response.
fn begin(respond: &mut SendResponse<Payload>) -> Result<SendStream<Payload>, h2::Error> {
    let mut head = Response::new(());
    head.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    respond.send_response(head, false)
}

/// Sends the trailers of a successful response.
fn end(mut stream: SendStream<Payload>) -> Result<(), h2::Error> {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    stream.send_trailers(trailers)
}

/// Waits for flow control capacity like [`has_room`], and releases other responses if this one stalls.
async fn has_room_in_time(
    stream: &mut SendStream<Payload>,
    bytes: usize,
    pieces: &mut Pieces,
) -> bool {
    let mut room = pin!(has_room(stream, bytes));
    if let Some(share) = pieces.lists().share().filter(|share| share.is_waited_for()) {
        match tokio::time::timeout(STALL, room.as_mut()).await {
            Ok(has_room) => return has_room,
            Err(_) => share.stalled(),
        }
    }
    room.await
}

async fn send(respond: &mut SendResponse<Payload>, answer: Answer) -> Result<(), h2::Error> {
    match answer {
        Answer::Message(framed) => {
            let mut stream = begin(respond)?;
            stream.send_data(framed.into(), false)?;
            end(stream)
        }
        Answer::Long(mut pieces, connection) => {
            let mut stream = begin(respond)?;
            loop {
                let mut piece = match pieces.next().await {
                    Ok(Some(piece)) => piece,
                    Ok(None) => return end(stream),
                    Err(failure) => {
                        // The message stays shorter than its prefix says, so no client accepts it.
                        tracing::debug!(error = failure.message(), "failed to send a response");
                        stream.send_reset(h2::Reason::INTERNAL_ERROR);
                        return Ok(());
                    }
                };
                piece.keep(connection.hold_unsent(piece.remaining()));
                if !has_room_in_time(&mut stream, piece.remaining(), &mut pieces).await {
                    return Ok(());
                }
                stream.send_data(piece, false)?;
            }
        }
        Answer::Failure(status) => {
            let (head, _empty) = status.into_http::<()>().into_parts();
            respond.send_response(Response::from_parts(head, ()), true).map(drop)
        }
    }
}
