//! The body of an answer: gives its connection back at the end, and never promises more than comes.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use object_store::client::{HttpError, HttpErrorKind};

use super::{Failure, pool::Busy};

/// The largest page of names that is read: a thousand names of a thousand bytes, and what else stands
/// there, have a tenth of it.
const PAGE_MAX_BYTES: u64 = 16 << 20;

/// A body on its way.
pub(super) struct Answer {
    body: Incoming,
    connection: Option<Busy>,
    /// What may still come, if there is a limit.
    left: Option<u64>,
}

impl Answer {
    pub(super) fn new(body: Incoming, connection: Busy, is_list: bool) -> Answer {
        let left = is_list.then_some(PAGE_MAX_BYTES);
        let mut answer = Answer { body, connection: Some(connection), left };
        answer.rest_at_end(false);
        answer
    }

    fn rest_at_end(&mut self, has_ended: bool) {
        if (has_ended || self.body.is_end_stream())
            && let Some(connection) = self.connection.take()
        {
            connection.release();
        }
    }
}

impl Body for Answer {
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
        let bytes = frame.as_ref().and_then(Frame::data_ref).map_or(0, Bytes::len) as u64;
        if let Some(left) = &mut self.left {
            match left.checked_sub(bytes) {
                Some(rest) => *left = rest,
                None => {
                    let text =
                        format!("a page of the object listing exceeds {PAGE_MAX_BYTES} bytes");
                    return Poll::Ready(Some(Err(failed(Failure::Cut(text)))));
                }
            }
        }
        self.rest_at_end(frame.is_none());
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    /// Nothing is known: readers reserve what a server promises.
    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
