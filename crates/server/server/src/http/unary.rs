//! The busiest unary methods, answered without tonic: one message in, one out, both whole.
//!
//! An unusual call (compressed, or with a message that is too large, broken or one of several) is left to
//! tonic, which has the words for it; nothing has been done about the call until then. What both ways have
//! in common is in `Grpc::run`.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
    time::Duration,
};

use bytes::Buf as _;
use h2::{SendStream, server::SendResponse};
use http::{HeaderMap, HeaderValue, Response, header, request::Parts};
use http_server::{Call, Next, has_room, payload::Payload};
use prost::Message;
use tonic::{Request, Status, metadata::MetadataMap};

use super::{
    answer::{Answer, Service},
    pieces::{Outgoing, Pieces},
    router::Router,
};
use crate::listen::Surface;

/// A client that takes nothing of a long answer for this long keeps no other answer waiting.
const STALL: Duration = Duration::from_millis(50);

/// The methods that are answered here.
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

/// The method that a request calls, if it is answered here.
pub(super) fn method(router: &Router, head: &Parts) -> Option<Method> {
    if !matches!(router.surface, Surface::Client | Surface::Grpc) {
        return None;
    }
    let path = head.uri.path();
    let method = Method::ALL.into_iter().find(|method| method.path() == path)?;
    let kind = head.headers.get(header::CONTENT_TYPE)?.as_bytes();
    let plain = kind == b"application/grpc" || kind == b"application/grpc+proto";
    let usual = plain && head.method == http::Method::POST;
    (usual && router.ports.progress().is_ready()).then_some(method)
}

/// Answers a call.
pub(super) fn answer(router: &Router, method: Method, call: Call) -> Next {
    match method {
        Method::Range => {
            serve(router, method, call, |kv, request| Box::pin(kv.serve_range(request)))
        }
        Method::Put => serve(router, method, call, |kv, request| Box::pin(kv.serve_put(request))),
        Method::DeleteRange => {
            serve(router, method, call, |kv, request| Box::pin(kv.serve_delete_range(request)))
        }
        Method::Txn => serve(router, method, call, |kv, request| Box::pin(kv.serve_txn(request))),
    }
}

fn serve<Q, A>(router: &Router, method: Method, call: Call, service: Service<Q, A>) -> Next
where
    Q: Message + Default + Send + 'static,
    A: Outgoing + Send + 'static,
{
    let whole = call.message(router.grpc.receive_max());
    let Some((bytes, message)) =
        whole.and_then(|message| Some((message.len(), Q::decode(message).ok()?)))
    else {
        return Next::Route(Box::new(call));
    };
    let (head, mut respond) = call.accept();
    let (grpc, ends, path) = (router.grpc.clone(), router.ends, method.path());
    let metadata = MetadataMap::from_headers(head.headers);
    let request = Request::from_parts(metadata, head.extensions, message);
    // A write surely waits; a read may be answered at once.
    let at_once = method == Method::Range;
    let work = grpc.unary(path, ends, request, bytes, service);
    let answered = Box::pin(tokio::task::unconstrained(async move {
        let mut work = pin!(work);
        let wanted = poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Ready(answer) => Poll::Ready(Some(answer)),
            // The client has lost interest: that drops the work.
            Poll::Pending if respond.poll_reset(cx).is_ready() => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        });
        if let Some(answer) = wanted.await {
            // Fails only when the client has gone.
            let _gone = send(&mut respond, answer).await;
        }
    }));
    if at_once { Next::AtOnce(answered) } else { Next::Work(answered) }
}

/// Sends the head of an answer with a message.
fn begin(
    respond: &mut SendResponse<Payload>,
    mut headers: HeaderMap,
) -> Result<SendStream<Payload>, h2::Error> {
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    let mut head = Response::new(());
    *head.headers_mut() = headers;
    respond.send_response(head, false)
}

/// Sends the end of such an answer.
fn end(mut stream: SendStream<Payload>) -> Result<(), h2::Error> {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    stream.send_trailers(trailers)
}

/// Waits as [`has_room`] does; others that wait for this answer to go out are told if it takes long.
async fn has_room_in_time(
    stream: &mut SendStream<Payload>,
    bytes: usize,
    pieces: &mut Pieces,
) -> bool {
    let mut room = pin!(has_room(stream, bytes));
    if pieces.is_waited_for() {
        match tokio::time::timeout(STALL, room.as_mut()).await {
            Ok(has_room) => return has_room,
            Err(_) => pieces.stalled(),
        }
    }
    room.await
}

async fn send(respond: &mut SendResponse<Payload>, answer: Answer) -> Result<(), h2::Error> {
    match answer {
        Answer::Message(framed, headers) => {
            let mut stream = begin(respond, headers)?;
            stream.send_data(framed.into(), false)?;
            end(stream)
        }
        Answer::Long(mut pieces, headers) => {
            let mut stream = begin(respond, headers)?;
            while let Some(piece) = pieces.next() {
                if !has_room_in_time(&mut stream, piece.remaining(), &mut pieces).await {
                    return Ok(());
                }
                stream.send_data(piece, false)?;
            }
            end(stream)
        }
        Answer::Failure(status) => {
            let (head, _empty) = status.into_http::<()>().into_parts();
            respond.send_response(Response::from_parts(head, ()), true).map(drop)
        }
    }
}
