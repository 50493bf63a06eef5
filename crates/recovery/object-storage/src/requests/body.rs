//! The body of a response. It reports progress, and returns its connection to the pool at its end.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use object_store::client::{HttpError, HttpErrorKind};

use super::{Failure, pool::Busy};
use crate::progress::Progress;

pub(super) struct ResponseBody {
    body: Incoming,
    connection: Option<Busy>,
}

impl ResponseBody {
    pub(super) fn new(body: Incoming, connection: Busy) -> ResponseBody {
        let mut response = ResponseBody { body, connection: Some(connection) };
        response.release_at_end(false);
        response
    }

    fn release_at_end(&mut self, has_ended: bool) {
        if (has_ended || self.body.is_end_stream())
            && let Some(connection) = self.connection.take()
        {
            connection.release();
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let failed = |failure| HttpError::new(HttpErrorKind::Interrupted, failure);
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        let frame = match frame {
            None => None,
            Some(Err(error)) => return Poll::Ready(Some(Err(failed(Failure::cut(&error))))),
            Some(Ok(frame)) => Some(frame),
        };
        Progress::current().report();
        self.release_at_end(frame.is_none());
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    /// Hides the announced size, because readers would allocate whatever a server claims.
    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
