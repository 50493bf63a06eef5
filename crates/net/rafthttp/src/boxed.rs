//! The server side for callers that are optimized for size.
//!
//! Generic and async functions are compiled with the crate that runs them. These functions are
//! neither, so the code that handles each message is compiled here, and is optimized for speed.

use std::{io, time::Duration};

use bytes::Bytes;
use futures_core::future::BoxFuture;
use http::{Request, Response};
use http_body_util::{BodyExt as _, combinators::UnsyncBoxBody};
use http_stack::base::Io;
use hyper::body::Incoming;

use crate::{Served, Transport};

pub type Body = UnsyncBoxBody<Bytes, io::Error>;
pub type Handler =
    Box<dyn Fn(Request<Incoming>) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

/// Works like [`crate::serve_connection`].
#[inline(never)]
pub fn serve_connection(
    stream: Box<dyn Io>,
    stalled: Duration,
    handler: Handler,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), hyper::Error>> {
    Box::pin(crate::serve_connection(stream, stalled, handler, shutdown))
}

/// Works like [`Transport::serve`], and returns a request that is not the transport's.
#[inline(never)]
pub fn serve(
    transport: &Transport,
    request: Request<Incoming>,
) -> BoxFuture<'_, Result<Response<Body>, Request<Incoming>>> {
    Box::pin(async move {
        match transport.serve(request).await {
            Served::Response(response) => Ok(response.map(|body| body.boxed_unsync())),
            Served::NotMine(request) => Err(request),
        }
    })
}
