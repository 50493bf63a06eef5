//! A connection to a server, and unary and streaming calls on it.

use crate::grpc::{CallError, Endpoint, Method, Target, framed, method::Heads, status};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use h2::{
    RecvStream, SendStream,
    client::{ResponseFuture, SendRequest},
};
use http_stack::framing::Decoder;
use std::{future::poll_fn, rc::Rc, time::Duration};
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The receive window of a stream. A response up to this size needs no window update.
const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 64 * 1024 * 1024;

/// What to do with the message of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keep {
    /// Count its bytes and drop it.
    Nothing,
    /// Return it to the caller.
    Message,
}

/// The response to a unary call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    /// The size of the body, including the message prefix.
    pub(crate) bytes: usize,
    /// Empty with [`Keep::Nothing`].
    pub(crate) message: Bytes,
}

/// A handle to a connection. Clones share the connection, which closes when the last one is
/// dropped.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    sender: SendRequest<Bytes>,
    heads: Rc<Heads>,
}

impl Channel {
    /// Connects to a member. Must be called within a `LocalSet`.
    pub(crate) async fn connect(target: &Target) -> Result<Self> {
        let endpoint = &target.endpoint;
        let scheme = target.scheme;
        let authority = &endpoint.authority;
        let name = if scheme == tls::Scheme::Tls { "https" } else { "http" };
        let heads = Heads::new(name, authority, target.token.as_ref())
            .with_context(|| format!("invalid endpoint {authority:?}"))?;
        let connected = target.connector.connect(scheme, &endpoint.host, endpoint.port);
        let stream = timeout(CONNECT_TIMEOUT, connected)
            .await
            .with_context(|| {
                format!("failed to connect to {authority} within {CONNECT_TIMEOUT:?}")
            })?
            .with_context(|| format!("failed to connect to {authority}"))?;
        let mut builder = h2::client::Builder::new();
        builder
            .enable_push(false)
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let (sender, task) =
            http_stack::connect(stream, builder).await.context("HTTP/2 handshake failed")?;
        tokio::task::spawn_local(task);
        Ok(Self { sender, heads: Rc::new(heads) })
    }

    /// Connects to a member without TLS and authentication.
    pub(crate) async fn plain(endpoint: Endpoint) -> Result<Self> {
        Self::connect(&Target::plain(endpoint)).await
    }

    /// Calls `method` with one framed message, and waits for the response and its status.
    pub(crate) async fn unary(
        &mut self,
        method: Method,
        framed: Bytes,
        keep: Keep,
    ) -> Result<Reply, CallError> {
        poll_fn(|cx| self.sender.poll_ready(cx)).await?;
        let (response, mut body) = self.sender.send_request(self.heads.of(method), false)?;
        body.send_data(framed, true)?;
        read_reply(response, keep).await
    }

    /// Calls `method` with `request`, and discards the response.
    pub(crate) async fn call(
        &mut self,
        method: Method,
        request: &impl prost::Message,
    ) -> Result<(), CallError> {
        self.unary(method, framed(request), Keep::Nothing).await.map(drop)
    }

    /// Starts a call of `method` without sending a message.
    pub(crate) async fn open(&mut self, method: Method) -> Result<(Sender, Receiver), CallError> {
        poll_fn(|cx| self.sender.poll_ready(cx)).await?;
        let (response, body) = self.sender.send_request(self.heads.of(method), false)?;
        Ok((Sender(body), Receiver { state: State::Head(response), decoder: Decoder::default() }))
    }
}

/// Returns the body of a response, or the failure that its headers report.
fn body_of(response: http::Response<RecvStream>) -> Result<RecvStream, CallError> {
    let (head, body) = response.into_parts();
    if head.status != http::StatusCode::OK {
        return Err(CallError::Transport(format!("HTTP status {}", head.status)));
    }
    match status::of_headers(&head.headers) {
        Some(Err(failure)) => Err(failure),
        Some(Ok(())) | None => Ok(body),
    }
}

async fn read_reply(response: ResponseFuture, keep: Keep) -> Result<Reply, CallError> {
    let mut body = body_of(response.await?)?;
    let mut reply = Reply { bytes: 0, message: Bytes::new() };
    let mut decoder = Decoder::default();
    while let Some(chunk) = body.data().await {
        let chunk = chunk?;
        reply.bytes += chunk.len();
        body.flow_control().release_capacity(chunk.len())?;
        if keep == Keep::Message {
            decoder.push(chunk);
        }
    }
    let trailers = body.trailers().await?;
    match trailers.as_ref().and_then(status::of_headers) {
        Some(outcome) => outcome?,
        None => return Err(CallError::Transport("the response has no grpc-status".into())),
    }
    if keep == Keep::Message {
        reply.message = decoder
            .next_message()?
            .ok_or_else(|| CallError::Transport("the response has no message".into()))?;
        decoder.finish()?;
    }
    Ok(reply)
}

/// The sending side of a streaming call. Dropping it before [`Sender::close`] resets the stream.
#[derive(Debug)]
pub(crate) struct Sender(SendStream<Bytes>);

impl Sender {
    pub(crate) fn send(&mut self, framed: Bytes) -> Result<(), CallError> {
        Ok(self.0.send_data(framed, false)?)
    }

    /// Closes the sending side of the stream.
    pub(crate) fn close(&mut self) -> Result<(), CallError> {
        Ok(self.0.send_data(Bytes::new(), true)?)
    }
}

#[derive(Debug)]
pub(crate) struct Receiver {
    state: State,
    decoder: Decoder,
}

#[derive(Debug)]
enum State {
    /// etcd sends its headers with its first message, which may wait for a request.
    Head(ResponseFuture),
    Body(RecvStream),
    Ended,
}

impl Receiver {
    /// Returns the next message. The end of the stream is a failure with the text `if_closed`.
    pub(crate) async fn require(&mut self, if_closed: &str) -> Result<Bytes, CallError> {
        self.next().await?.ok_or_else(|| CallError::Transport(if_closed.to_owned()))
    }

    /// Returns the next message, or `None` if the server closed the stream with status OK.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, CallError> {
        loop {
            if let Some(message) = self.decoder.next_message()? {
                return Ok(Some(message));
            }
            match &mut self.state {
                State::Head(response) => {
                    let response = response.await?;
                    self.state = State::Body(body_of(response)?);
                }
                State::Body(body) => match body.data().await {
                    Some(chunk) => {
                        let chunk = chunk?;
                        body.flow_control().release_capacity(chunk.len())?;
                        self.decoder.push(chunk);
                    }
                    None => {
                        let trailers = body.trailers().await?;
                        self.state = State::Ended;
                        self.decoder.finish()?;
                        trailers.as_ref().and_then(status::of_headers).unwrap_or(Ok(()))?;
                    }
                },
                State::Ended => return Ok(None),
            }
        }
    }
}
