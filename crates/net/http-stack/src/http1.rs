//! Serves HTTP/1 connections with hyper.

use std::{
    convert::Infallible,
    sync::atomic::{AtomicBool, Ordering},
};

use futures_util::FutureExt as _;
use http::{Extensions, Request};
use hyper::{body::Incoming as Received, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::time::Instant;

use crate::{
    application::Application,
    base::{Io, limits::SILENCE},
    body::Incoming,
    close::{LAST_RESPONSES, close},
    half_close::{HalfClose, Unanswered},
};

/// Serves a connection until it closes. When the application stops, the request in flight is the
/// last.
pub(crate) async fn serve<S: Io, A: Application>(
    stream: S,
    application: A,
    known: Extensions,
) -> Result<(), hyper::Error> {
    let stopping = application.stopping();
    let unanswered = Unanswered::default();
    let stream = HalfClose::new(stream, unanswered.clone());
    let is_used = &AtomicBool::new(false);

    let service = service_fn(move |mut request: Request<Received>| {
        is_used.store(true, Ordering::Relaxed);
        *unanswered.lock() = request.method().is_safe().then(Instant::now);
        request.extensions_mut().extend(known.clone());

        let application = application.clone();
        let unanswered = unanswered.clone();
        async move {
            let response = application.route(request.map(Incoming::Http1)).await;
            *unanswered.lock() = None;
            Ok::<_, Infallible>(response)
        }
    });
    let is_silent = async {
        tokio::time::sleep(SILENCE).await;
        !is_used.load(Ordering::Relaxed)
    };

    let mut builder = http1::Builder::new();
    crate::base::limits::http1_server(&mut builder);
    let mut connection = builder.serve_connection(TokioIo::new(stream), service).with_upgrades();
    tokio::select! {
        ended = &mut connection => return ended,
        true = is_silent => return Ok(()),
        () = stopping => std::pin::Pin::new(&mut connection).graceful_shutdown(),
    }

    // An idle connection ends at once. Its client may not look at it before its next request.
    if let Some(ended) = (&mut connection).now_or_never() {
        return ended;
    }
    (&mut connection).await?;
    if let Some(stream) = connection.into_parts().map(|parts| parts.io.into_inner()) {
        close(stream, LAST_RESPONSES).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::SILENCE;
    use crate::{Versions, testing::serve};

    /// Sends texts with long pauses between them, closes its side, and counts the responses.
    async fn responses(texts: &[&str]) -> usize {
        let (mut client, _served) = serve(Versions::All, None, 4096);
        for (at, text) in texts.iter().enumerate() {
            if at > 0 {
                tokio::time::sleep(2 * SILENCE).await;
            }
            let _maybe_closed = client.write_all(text.as_bytes()).await;
        }
        client.shutdown().await.unwrap();

        let mut received = String::new();
        client.read_to_string(&mut received).await.unwrap();
        received.matches("200 OK").count()
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_may_idle_only_after_its_first_request() {
        assert_eq!(responses(&["GET / HTTP/1.1\r\n\r\n"; 3]).await, 3);
        assert_eq!(responses(&["GET / HTTP/1.1\r\n", "\r\n"]).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_half_close_cancels_only_a_request_that_waits() {
        assert_eq!(responses(&["GET / HTTP/1.1\r\n\r\n"]).await, 1);
        assert_eq!(responses(&["GET /unread HTTP/1.1\r\n\r\n"]).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_may_change_something_is_cancelled_at_once() {
        let began = tokio::time::Instant::now();
        assert_eq!(responses(&["POST /unread HTTP/1.1\r\n\r\n"]).await, 0);
        assert!(began.elapsed().is_zero());
    }
}
