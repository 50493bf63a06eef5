//! Converts the JSON values of a request body to gRPC messages, and reads the messages of the gRPC
//! response.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use go_text::protojson::{Encoder, Method, Splitter};
use http::Response;
use http_body_util::{BodyExt as _, Full, StreamBody};
use http_stack::{
    framing::{self, Decoder},
    grpc::{PREFIX_BYTES, too_large},
};
use hyper::body::{Body as _, Frame};
use member_runtime::{
    calls::{Connection, Limit, Reservation},
    common::RpcError,
};
use tokio::{sync::mpsc, task::JoinHandle};
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};
use tonic::{Code, Status, body::Body};

use super::Dialect;

/// A longer message of a stream is converted to JSON in pieces of this size.
const PIECE_BYTES: usize = 128 << 10;

/// The task that passes the requests of a stream to its call. It is aborted when this is dropped.
pub(super) struct Feeding(JoinHandle<()>, mpsc::Receiver<()>);

impl Feeding {
    /// Resolves if the request body fails, which means that the client has disconnected.
    pub(super) async fn client_left(&mut self) {
        if self.1.recv().await.is_none() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for Feeding {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn framed(message: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    framing::begin(message.len(), &mut frame);
    frame.extend_from_slice(message);
    frame.freeze()
}

/// Splits a body into JSON values of at most `limit` bytes each.
pub(super) struct Values {
    body: Body,
    splitter: Splitter,
    limit: usize,
    connection: Arc<Connection>,
    /// The memory of the largest value so far, because the splitter keeps its buffer.
    memory: Reservation,
    /// Whether reading the body has failed.
    is_broken: bool,
}

impl Values {
    pub(super) fn new(body: Body, limit: usize, connection: &Arc<Connection>) -> Values {
        let splitter = Splitter::default();
        let memory = connection.hold(0);
        Values { body, splitter, limit, connection: connection.clone(), memory, is_broken: false }
    }

    /// Returns the next value, or `None` at the end of the body.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let broken = |error: go_text::protojson::Error| Status::invalid_argument(error.to_string());
        loop {
            if let Some(value) = self.splitter.next_value().map_err(broken)? {
                self.memory.set_waits_for_client(false);
                return Ok(Some(value));
            }

            let pending = self.splitter.pending();
            if pending > self.limit {
                let text = too_large(pending, self.limit);
                let failure = RpcError::new(api::error::Code::ResourceExhausted, text.into());
                return Err(self.connection.refuse(Limit::RequestSize, failure).into());
            }

            match self.body.frame().await {
                None => return Ok(self.splitter.finish()),
                Some(Err(error)) => {
                    self.is_broken = true;
                    return Err(Status::invalid_argument(error.to_string()));
                }
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        let left = self.body.size_hint().lower().min(self.limit as u64) as usize;
                        self.memory.receive(pending + data.len(), left).await?;
                        self.splitter.push(&data);
                    }
                }
            }
        }
    }
}

fn decoded(method: &Method, dialect: Dialect, value: &[u8]) -> Result<Bytes, Status> {
    Ok(framed(&dialect.decode(method.input, value)?))
}

/// Returns the gRPC body of a call with one request. That is the first value, or an empty message
/// if there is none. The reservation keeps other requests waiting until the call ends.
pub(super) async fn single(
    method: &Method,
    dialect: Dialect,
    mut values: Values,
) -> Result<(Body, Reservation), Status> {
    let frame = match values.next().await? {
        Some(value) => decoded(method, dialect, &value)?,
        None => framed(&[]),
    };
    values.memory.resize(0);
    Ok((Body::new(Full::new(frame)), values.memory))
}

/// Returns the gRPC body of a call with a stream of requests. As in etcd, an invalid value closes
/// the request stream but not the call.
pub(super) fn stream(
    method: &'static Method,
    dialect: Dialect,
    mut values: Values,
) -> (Body, Feeding) {
    let (frames, requests) = mpsc::channel::<Bytes>(1);
    let (leave, left) = mpsc::channel(1);

    let feeding = executor::spawn(async move {
        loop {
            let frame = match values.next().await {
                Ok(Some(value)) => decoded(method, dialect, &value),
                Ok(None) => return,
                Err(status) => Err(status),
            };
            // The stream may last forever, so it must not delay other requests.
            values.memory = values.connection.hold(values.memory.bytes());

            match frame {
                Ok(frame) => {
                    if frames.send(frame).await.is_err() {
                        return;
                    }
                }
                Err(_) if values.is_broken => {
                    let _dropped = leave.send(()).await;
                    // The call is about to be canceled, and must not see a regular end of its
                    // requests.
                    return frames.closed().await;
                }
                Err(status) => {
                    tracing::debug!(error = status.message(), "failed to decode a request");
                    return;
                }
            }
        }
    });

    let requests = ReceiverStream::new(requests).map(|data| Ok::<_, Status>(Frame::data(data)));
    (Body::new(StreamBody::new(requests)), Feeding(feeding, left))
}

pub(super) struct Responses {
    body: Body,
    decoder: Decoder,
    /// The status from the headers, when there is no body.
    status: Option<Status>,
    feeding: Option<Feeding>,
    /// The long message that is being converted, and its remaining bytes.
    long: Option<(Encoder, usize)>,
}

impl Responses {
    pub(super) fn new(response: Response<Body>, feeding: Option<Feeding>) -> Responses {
        let (parts, body) = response.into_parts();
        let status = Status::from_header_map(&parts.headers);
        Responses { body, decoder: Decoder::default(), status, feeding, long: None }
    }

    /// Returns the next message, or `None` once the call has succeeded.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.decoder.next_message().map_err(internal)? {
                return Ok(Some(message));
            }
            if !self.receive().await? {
                return Ok(None);
            }
        }
    }

    /// Returns the next line of a stream's JSON, or the next piece of a long line. Only the end of
    /// a line has a newline.
    pub(super) async fn next_line(&mut self, method: &Method) -> Result<Option<String>, Status> {
        let mut json = String::new();
        loop {
            if self.long.is_none()
                && let Some(length) = self.decoder.next_length().filter(|it| *it > PIECE_BYTES)
            {
                self.decoder.take(PREFIX_BYTES);
                self.long = Some((Encoder::new(method.output), length));
                json.push_str("{\"result\":");
            }

            if let Some((encoder, left)) = &mut self.long {
                let data = self.decoder.take(PIECE_BYTES.min(*left));
                *left -= data.len();
                encoder.push(&data, &mut json).map_err(internal)?;
                if let Some((encoder, _)) = self.long.take_if(|(_, left)| *left == 0) {
                    encoder.finish(&mut json).map_err(internal)?;
                    json.push_str("}\n");
                }
                if !json.is_empty() {
                    return Ok(Some(json));
                }
                if !data.is_empty() {
                    continue;
                }
            } else if let Some(message) = self.decoder.next_message().map_err(internal)? {
                let json = go_text::protojson::encode(method.output, &message).map_err(internal)?;
                return Ok(Some(format!("{{\"result\":{json}}}\n")));
            }

            if !self.receive().await? {
                return Ok(None);
            }
        }
    }

    /// Waits for more bytes. Returns false once the call has succeeded.
    async fn receive(&mut self) -> Result<bool, Status> {
        if let Some(status) = &self.status {
            return if status.code() == Code::Ok { Ok(false) } else { Err(status.clone()) };
        }
        let frame = match &mut self.feeding {
            None => self.body.frame().await,
            Some(feeding) => tokio::select! {
                frame = self.body.frame() => frame,
                () = feeding.client_left() => return Err(Status::cancelled("context canceled")),
            },
        };
        match frame
            .ok_or_else(|| internal("the gRPC response ended without a status"))??
            .into_data()
        {
            Ok(data) => self.decoder.push(data),
            Err(frame) => {
                let status = Status::from_header_map(&frame.into_trailers().unwrap_or_default());
                self.status = Some(status.unwrap_or_else(|| Status::unknown("")));
            }
        }
        Ok(true)
    }
}

pub(super) fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}
