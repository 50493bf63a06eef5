//! The interface between a connection and the program that serves it.

use std::pin::Pin;

use http::{Request, Response, request::Parts};
use tonic::body::Body;

use crate::{body::Incoming, h2::call::Call};

/// Answers the requests of connections. Each connection has a clone of its own.
pub trait Application: Clone + Send + Sync + Unpin + 'static {
    /// A unary method of gRPC that [`Application::answer`] takes.
    type Method: Copy + Send + Unpin;

    /// Answers a request.
    fn route(&self, request: Request<Incoming>) -> impl Future<Output = Response<Body>> + Send;

    /// The unary method that a request calls, if it is one that is answered without gRPC's general
    /// layers. Any other request goes to [`Application::route`].
    fn method(&self, head: &Parts) -> Option<Self::Method>;

    /// Bytes of the largest message that such a method takes.
    fn receive_max(&self) -> usize;

    /// Answers a call of such a method, whose message has come.
    fn answer(&self, method: Self::Method, call: Call) -> Next;

    /// Ends when no more requests are to be taken: those under way are answered, then connections end.
    fn stopping(&self) -> impl Future<Output = ()> + Send + 'static;
}

/// How a call is answered.
pub enum Next {
    /// By this, maybe as soon as it is polled.
    AtOnce(Pin<Box<dyn Future<Output = ()> + Send>>),
    /// By this, later.
    Work(Pin<Box<dyn Future<Output = ()> + Send>>),
    /// By [`Application::route`]: something about it is unusual.
    Route(Box<Call>),
}
