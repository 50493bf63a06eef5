//! Serves HTTP/1 connections with hyper.

use std::convert::Infallible;

use http::{Extensions, Request};
use hyper::{body::Incoming as Received, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};

use crate::{application::Application, base::Io, body::Incoming};

/// Serves a connection until it closes. When the application stops, the request in flight is the
/// last.
pub(crate) async fn serve<S: Io, A: Application>(
    stream: S,
    application: A,
    known: Extensions,
) -> Result<(), hyper::Error> {
    let stopping = application.stopping();
    let service = service_fn(move |mut request: Request<Received>| {
        request.extensions_mut().extend(known.clone());
        let application = application.clone();
        async move { Ok::<_, Infallible>(application.route(request.map(Incoming::Http1)).await) }
    });
    let mut builder = http1::Builder::new();
    crate::base::limits::http1_server(&mut builder);
    builder.timer(TokioTimer::new());
    let connection = builder.serve_connection(TokioIo::new(stream), service).with_upgrades();
    tokio::pin!(connection);
    tokio::select! {
        ended = connection.as_mut() => ended,
        () = stopping => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    }
}
