//! Adapts HTTP/2 streams to the requests and responses of the `http` crate.
//!
//! A request body never reports that its stream was reset or its connection closed. It stays
//! pending, and the sending side, which sees the same event, drops the call. No service can
//! therefore mistake a client's departure for the end of its requests or for an error, and every
//! such call counts as canceled.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use crate::base::limits::{REST_MAX_BYTES, REST_TIMEOUT};
use bytes::Bytes;
use h2::{Reason, RecvStream, SendStream, server::SendResponse};
use http::{HeaderMap, Response, header};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::body::Body;

use super::{
    sending::{LARGE_MESSAGE_BYTES, Outbound, Urgent},
    unread::Counted,
};
use crate::{framing, grpc::PREFIX_BYTES, payload::Payload};

/// A frame up to this size is passed to the library without checking the flow control window. The
/// check would wake the task needlessly, because the frame has been sent by then.
const SHORT_BYTES: usize = 4096;
/// After this many unchecked bytes on a stream, the sender waits until the client has accepted all
/// of them.
const UNCHECKED_MAX_BYTES: usize = 16 * 1024;

/// The HTTP/1 connection headers that HTTP/2 forbids.
const CONNECTION_HEADERS: [&str; 3] = ["keep-alive", "proxy-connection", "upgrade"];

/// The data that a client sends on one stream.
pub struct Received {
    /// The data that was received before this body was created.
    first: Option<Bytes>,
    /// The stream, which is taken out only when this body is dropped.
    stream: Option<RecvStream>,
    data_ended: bool,
    rest: Option<UnreadBody>,
    /// The progress of the only message, if this is the body of a call that has just one.
    message: Option<Progress>,
    /// Counts the data that has not been read yet.
    pub(super) counted: Option<Counted>,
}

/// The amount of a gRPC message that has been read.
#[derive(Default)]
struct Progress {
    prefix: [u8; PREFIX_BYTES],
    bytes: usize,
}

impl Progress {
    fn pass(&mut self, data: &[u8]) {
        self.prefix.iter_mut().skip(self.bytes).zip(data).for_each(|(to, from)| *to = *from);
        self.bytes += data.len();
    }

    fn is_complete(&self) -> bool {
        framing::prefix(&self.prefix).is_some_and(|(_, length)| self.bytes >= PREFIX_BYTES + length)
    }
}

impl Received {
    /// Creates a body that begins with `first` and continues in `stream`.
    pub(super) fn new(first: Bytes, stream: RecvStream) -> Received {
        let first = Some(first).filter(|first| !first.is_empty());
        Received {
            first,
            stream: Some(stream),
            data_ended: false,
            rest: None,
            message: None,
            counted: None,
        }
    }

    /// Ends the body after its first gRPC message, without waiting for the client to close its
    /// side.
    pub(super) fn end_after_message(&mut self) {
        self.message = Some(Progress::default());
    }

    fn data(&mut self, data: Bytes) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        if let Some(message) = &mut self.message {
            message.pass(&data);
        }
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    /// Keeps the unread part of the body after it is dropped.
    pub(super) fn keep_rest(&mut self) -> UnreadBody {
        self.rest.get_or_insert_default().clone()
    }

    fn stream(&mut self) -> &mut RecvStream {
        self.stream.as_mut().expect("the stream is taken only on drop")
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        let Some(rest) = &self.rest else { return };
        *rest.0.lock() = self.stream.take().filter(|stream| !stream.is_end_stream());
    }
}

/// The unread part of a request that already has its response. Dropping it while the client is
/// still sending resets the stream ([`REST_TIMEOUT`]).
#[derive(Clone, Default)]
pub(super) struct UnreadBody(Arc<Mutex<Option<RecvStream>>>);

impl UnreadBody {
    /// Takes over a stream whose remaining data is not needed.
    pub(super) fn keep(&self, stream: RecvStream) {
        *self.0.lock() = Some(stream);
    }

    /// Discards data until the client has finished sending, within limits on time and size.
    pub(super) async fn read(self) {
        let Some(mut stream) = self.0.lock().take() else { return };
        let all = async {
            let mut bytes = 0;
            while let Some(Ok(data)) = poll_fn(|cx| stream.poll_data(cx)).await {
                // This fails only if the stream has closed.
                let _over = stream.flow_control().release_capacity(data.len());
                bytes += data.len();
                if bytes > REST_MAX_BYTES {
                    return;
                }
            }
        };
        // A client that takes longer has its stream reset.
        let _late = tokio::time::timeout(REST_TIMEOUT, all).await;
    }
}

impl HttpBody for Received {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        if let Some(first) = self.first.take() {
            return self.data(first);
        }
        if !self.data_ended {
            match self.stream().poll_data(cx) {
                Poll::Ready(Some(Ok(data))) => {
                    // This fails only if the stream has closed.
                    let _over = self.stream().flow_control().release_capacity(data.len());
                    if let Some(counted) = &self.counted {
                        counted.read(data.len());
                    }
                    return self.data(data);
                }
                Poll::Pending if self.message.as_ref().is_some_and(Progress::is_complete) => {
                    return Poll::Ready(None);
                }
                Poll::Pending | Poll::Ready(Some(Err(_))) => return Poll::Pending,
                Poll::Ready(None) => self.data_ended = true,
            }
        }
        match ready!(self.stream().poll_trailers(cx)) {
            Ok(trailers) => Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers)))),
            Err(_) => Poll::Pending,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.stream.as_ref().is_none_or(RecvStream::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

/// Runs `work` to completion, or drops it if the client resets the stream.
pub(super) async fn while_wanted<T>(
    respond: &mut SendResponse<Payload>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = std::pin::pin!(work);
    poll_fn(|cx| {
        if respond.poll_reset(cx).is_ready() {
            return Poll::Ready(None);
        }
        work.as_mut().poll(cx).map(Some)
    })
    .await
}

/// The deadline of a gRPC call.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    pub(super) at: Instant,
    /// Whether the call responds with a stream of messages.
    pub(super) is_of_stream: bool,
}

/// Sends a whole response. It is not an error if the client disconnects first. If flow control
/// still blocks the response at `deadline`, no status can reach the client, so the stream is reset.
pub(super) fn send(
    mut respond: SendResponse<Payload>,
    response: Response<Body>,
    deadline: Option<Deadline>,
    outbound: &Outbound,
) -> impl Future<Output = ()> {
    // The head is sent at once, so that the future of an idle stream does not keep it.
    let (mut head, body) = response.into_parts();
    let is_urgent = head.extensions.remove::<Urgent>().is_some();
    strip(&mut head.headers);
    if let Some(length) = body.size_hint().exact().filter(|length| *length > 0)
        && !head.headers.contains_key(header::CONTENT_LENGTH)
    {
        head.headers.insert(header::CONTENT_LENGTH, length.into());
    }
    let ended = body.is_end_stream();
    // Any error means that the stream or the connection has closed.
    let stream = respond.send_response(Response::from_parts(head, ()), ended).ok();
    async move {
        if let Some(stream) = stream.filter(|_| !ended) {
            let _over = send_body(stream, body, is_urgent, deadline, outbound).await;
        }
    }
}

async fn send_body(
    mut stream: SendStream<Payload>,
    mut body: Body,
    is_urgent: bool,
    deadline: Option<Deadline>,
    outbound: &Outbound,
) -> Result<(), h2::Error> {
    let mut unchecked = 0;
    loop {
        let next = poll_fn(|cx| match Pin::new(&mut body).poll_frame(cx) {
            Poll::Ready(frame) => Poll::Ready(Some(frame)),
            Poll::Pending if stream.poll_reset(cx).is_ready() => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        });
        match next.await {
            None => return Ok(()),
            Some(None) => return stream.send_data(Bytes::new().into(), true),
            Some(Some(Err(_))) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Ok(());
            }
            Some(Some(Ok(frame))) => match frame.into_data() {
                Ok(data) if data.is_empty() => {}
                Ok(data) => {
                    unchecked += data.len();
                    let must_check = data.len() > SHORT_BYTES || unchecked > UNCHECKED_MAX_BYTES;
                    let is_last = body.is_end_stream();
                    let must_overtake = is_urgent && outbound.is_busy();
                    if !must_check && !must_overtake {
                        stream.send_data(data.into(), is_last)?;
                        if is_last {
                            return Ok(());
                        }
                        continue;
                    }
                    unchecked = 0;
                    let sent = async {
                        match is_urgent && data.len() <= LARGE_MESSAGE_BYTES {
                            true => outbound.send_urgent(&mut stream, data.into()).await,
                            false => outbound.send(&mut stream, data.into()).await,
                        }
                    };
                    // Boxing keeps the futures of idle streams small.
                    let sent = Box::pin(sent);
                    let is_open = match deadline {
                        Some(it) => tokio::time::timeout_at(it.at, sent).await == Ok(true),
                        None => sent.await,
                    };
                    if !is_open {
                        // gRPC clients report CANCEL as their expired deadline. After it, Go's etcd
                        // client would repeat a unary write that is applied.
                        stream.send_reset(match deadline {
                            Some(Deadline { is_of_stream: true, .. }) => Reason::CANCEL,
                            _ => Reason::INTERNAL_ERROR,
                        });
                        return Ok(());
                    }
                }
                Err(frame) => {
                    let trailers = frame.into_trailers().unwrap_or_default();
                    return stream.send_trailers(trailers);
                }
            },
        }
    }
}

fn strip(headers: &mut HeaderMap) {
    headers.remove(header::CONNECTION);
    headers.remove(header::TRANSFER_ENCODING);
    for name in CONNECTION_HEADERS {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::Request;

    use super::*;

    /// Runs a client that sends `pieces` of its request after the response has arrived, and
    /// finishes the request if `ends` is set. Returns the reset that it received, and how long the
    /// server kept reading.
    async fn late(pieces: usize, ends: bool) -> (Option<Reason>, Duration) {
        let (near, far) = tokio::io::duplex(1 << 20);
        let server = tokio::spawn(async move {
            let mut connection = h2::server::handshake(far).await.unwrap();
            let (request, mut respond) = connection.accept().await.unwrap().unwrap();
            let mut body = Received::new(Bytes::new(), request.into_body());
            let rest = body.keep_rest();
            drop(body);
            respond.send_response(Response::new(()), true).unwrap();
            drop(respond);
            let responded = Instant::now();
            let reading = tokio::spawn(async move {
                rest.read().await;
                responded.elapsed()
            });
            while connection.accept().await.is_some() {}
            reading.await.unwrap()
        });
        let (sender, connection) = h2::client::handshake(near).await.unwrap();
        let driver = tokio::spawn(connection);
        let request = Request::post("http://localhost/").body(()).unwrap();
        let mut sender = sender.ready().await.unwrap();
        let (response, mut body) = sender.send_request(request, false).unwrap();
        assert_eq!(response.await.unwrap().status(), 200);
        for piece in 1..=pieces {
            tokio::time::sleep(Duration::from_millis(10)).await;
            body.send_data(vec![7; 1000].into(), ends && piece == pieces).unwrap();
        }
        let reset = async { poll_fn(|cx| body.poll_reset(cx)).await.unwrap() };
        let reset = tokio::time::timeout(REST_TIMEOUT * 3, reset).await.ok();
        drop((sender, body));
        driver.await.unwrap().unwrap();
        (reset, server.await.unwrap())
    }

    /// Returns the reset of a response that its client does not read before the deadline.
    async fn reset_at_deadline(is_of_stream: bool) -> Reason {
        let (near, far) = tokio::io::duplex(1 << 20);
        tokio::spawn(async move {
            let mut connection = h2::server::Builder::new().handshake(far).await.unwrap();
            let (_, respond) = connection.accept().await.unwrap().unwrap();
            let body = http_body_util::Full::new(Bytes::from(vec![7; 1 << 20]));
            let response = Response::new(Body::new(body));
            let deadline =
                Some(Deadline { at: Instant::now() + Duration::from_secs(1), is_of_stream });
            tokio::spawn(async move { send(respond, response, deadline, &Outbound::new()).await });
            while connection.accept().await.is_some() {}
        });
        let (mut sender, connection) = h2::client::handshake(near).await.unwrap();
        tokio::spawn(connection);
        let request = Request::post("http://localhost/").body(()).unwrap();
        let (_response, mut body) = sender.send_request(request, false).unwrap();
        poll_fn(|cx| body.poll_reset(cx)).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn an_unread_response_is_reset_as_canceled_at_its_deadline_only_if_it_is_a_stream() {
        assert_eq!(reset_at_deadline(false).await, Reason::INTERNAL_ERROR);
        assert_eq!(reset_at_deadline(true).await, Reason::CANCEL);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_may_finish_its_request_after_the_response() {
        let (reset, took) = late(3, true).await;
        assert_eq!(reset, None);
        assert!(took < REST_TIMEOUT, "{took:?}");
        // A client that never finishes eventually has its stream reset.
        let (reset, took) = late(3, false).await;
        assert_eq!(reset, Some(Reason::NO_ERROR));
        assert!(took >= REST_TIMEOUT, "{took:?}");
    }
}
