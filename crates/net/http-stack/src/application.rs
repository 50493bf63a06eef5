//! The interface between a connection and the program that serves it.

use std::pin::Pin;

use http::{Request, Response, request::Parts};
use tonic::body::Body;

use crate::{body::Incoming, h2::call::UnaryCall};

/// A part of an application's memory budget, which is returned when this is dropped.
pub type Held = Box<dyn Send + Sync>;

/// Resolves when an application reaches some state.
pub type Signal = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Responds to the requests of connections. Each connection has its own clone.
pub trait Application: Clone + Send + Sync + Unpin + 'static {
    /// A unary gRPC method that [`Application::serve_unary`] serves.
    type Method: Copy + Send + Unpin;

    /// Responds to a request.
    fn route(&self, request: Request<Incoming>) -> impl Future<Output = Response<Body>> + Send;

    /// Returns the unary method that a request calls, if it has a fast path that bypasses the
    /// general gRPC layers. Any other request goes to [`Application::route`].
    fn method(&self, head: &Parts) -> Option<Self::Method>;

    /// Returns whether the client of a gRPC method sends a stream of messages. Any other call is
    /// served once its message has arrived, even if the client has not closed its side.
    fn streams_requests(&self, path: &str) -> bool;

    /// Returns whether a gRPC method responds with a stream of messages.
    fn streams_responses(&self, path: &str) -> bool;

    /// Returns the size of the largest message that the fast path accepts.
    fn receive_max(&self) -> usize;

    /// Serves a call on the fast path, once its message has arrived.
    fn serve_unary(&self, method: Self::Method, call: UnaryCall) -> Work;

    /// Reserves memory for a fast-path message that is still arriving. If that is refused, the call
    /// is passed to [`Application::route`] at once.
    fn hold_message(&self, _bytes: usize) -> Option<Held> {
        Some(Box::new(()))
    }

    /// Counts the memory of a write buffer that waits for the socket.
    fn hold_buffer(&self, _bytes: usize) -> Held {
        Box::new(())
    }

    /// Counts the `bytes` of requests that have arrived and that no service has read, whenever that
    /// amount `has_grown` or shrunk.
    fn hold_unread(&self, _bytes: usize, _has_grown: bool) -> Held {
        Box::new(())
    }

    /// Returns whether the client may send more despite its unread data. Otherwise flow control
    /// stops it.
    fn takes_more_unread(&self) -> bool {
        true
    }

    /// Returns the most that the application wants to receive on a stream that it does not read.
    fn stream_window(&self) -> usize {
        usize::MAX
    }

    /// Notes that a stream was refused, because the connection has as many as it may have.
    fn refused_stream(&self) {}

    /// Returns the signal that the application serves, unless it does already. Until then, an
    /// HTTP/2 client gets only the first byte of the server's preface. gRPC libraries wait for all
    /// of it, and use other endpoints meanwhile. A client that sends a request gets the rest.
    fn starting(&self) -> Option<Signal> {
        None
    }

    /// Resolves when the server shuts down. Requests in flight are finished, and then connections
    /// close.
    fn stopping(&self) -> impl Future<Output = ()> + Send + 'static;
}

/// The future that serves a call on the fast path.
pub struct Work {
    pub future: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// Whether the future is polled before the next call starts, rather than at the end of the
    /// turn.
    pub starts_at_once: bool,
}
