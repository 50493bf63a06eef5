//! Lets an HTTP/1 client that closes its side after a request receive the response, as a probe with
//! `nc` does.
//!
//! Such a client cannot be told from one that has left, whose request must be canceled. The end of
//! the input is therefore withheld only while a request is new and has no response, and only if its
//! method changes nothing: a client that has given up on a lock must not acquire it.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use parking_lot::Mutex;
use tls::pass_writes_on;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep_until},
};

/// The time from the start of a request in which the end of the input does not cancel it.
const GRACE: Duration = Duration::from_millis(500);

/// The start of the request that awaits its response, if there is one.
pub(crate) type Unanswered = Arc<Mutex<Option<Instant>>>;

pub(crate) struct HalfClose<S> {
    stream: S,
    unanswered: Unanswered,
    grace: Option<Pin<Box<Sleep>>>,
}

impl<S> HalfClose<S> {
    pub(crate) fn new(stream: S, unanswered: Unanswered) -> HalfClose<S> {
        HalfClose { stream, unanswered, grace: None }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HalfClose<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buf.remaining();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        if buf.remaining() < room {
            return Poll::Ready(Ok(()));
        }

        let Some(start) = *self.unanswered.lock() else { return Poll::Ready(Ok(())) };
        let grace = self.grace.get_or_insert_with(|| Box::pin(sleep_until(start + GRACE)));
        grace.as_mut().poll(cx).map(Ok)
    }
}

pass_writes_on!(HalfClose<S>.stream);
