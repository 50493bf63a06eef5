//! Sends the events of a large revision while it reads them from history (see [`watch::large`]).
//!
//! Unless the watcher accepts fragments, the events are read twice: first for the length of their
//! message, and then page by page as the client takes them. The message is never compressed,
//! because its prefix would need the compressed length. gRPC allows that on any stream.

use std::sync::Arc;

use api::{
    error::{Code, Error},
    etcdserverpb::{ResponseHeader, WatchResponse},
    mvccpb::Event,
};
use bytes::BytesMut;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use member_runtime::{calls::Limit, handle::Handle, reads::Payer};
use prost::Message as _;
use watch::{large::Large, response};

use super::Part;
use crate::services::{Messages, Result, failure};

/// The sending of one large revision to one watcher.
pub(super) struct Sending {
    pub(super) member: Handle,
    pub(super) payer: Payer,
    pub(super) large: Arc<Large>,
    /// The response without its events.
    pub(super) empty: WatchResponse,
}

fn only(events: Vec<Event>) -> WatchResponse {
    WatchResponse { events, ..WatchResponse::default() }
}

impl Sending {
    /// Returns the parts to send. They are a single cancellation if the events cannot be sent.
    /// After an error, the stream ends and its client resumes.
    pub(super) fn parts(self) -> Messages<Part> {
        let parts = match self.large.spec.fragment {
            true => self.fragments(),
            false => stream::once(self.message()).try_flatten().boxed(),
        };
        let retryable = || failure(Code::Unavailable, Error::Compacted.message());
        parts.map_err(move |it| if it.is(Error::Compacted) { retryable() } else { it }).boxed()
    }

    fn pages(&self) -> Messages<(Vec<Event>, bool)> {
        let pages =
            self.member.lists.events(&self.member.status, Some(self.payer.clone()), &self.large);
        let pages = stream::try_unfold((pages, false), |(mut pages, is_done)| async move {
            if is_done {
                return Ok(None);
            }
            let (events, is_last) = pages.next().await?;
            Ok(Some(((events, is_last), (pages, is_last))))
        });
        pages.boxed()
    }

    fn fragments(self) -> Messages<Part> {
        let fragments = self.pages().map_ok(move |(events, is_last)| {
            let page = WatchResponse { events, ..self.empty.clone() };
            stream::iter(response::fragment(page, self.member.limits().grpc_bytes_max)).map(
                move |it| {
                    Ok(Part::Whole(WatchResponse { fragment: it.fragment || !is_last, ..it }))
                },
            )
        });
        fragments.try_flatten().boxed()
    }

    /// Cancels the watcher as if the revision had been compacted. Every client then reads the keys
    /// again and watches from a later revision, whereas it would resume at the same one after any
    /// other error. As after a compaction, the header has no revision, so no client resumes behind
    /// the events.
    fn cancel(self, cancel_reason: String) -> Messages<Part> {
        let compact_revision =
            self.member.shared().store.compact_revision().max(self.large.first.main + 1);
        let header = self.empty.header.map(|header| ResponseHeader { revision: 0, ..header });
        let notice =
            WatchResponse { header, canceled: true, compact_revision, cancel_reason, ..self.empty };
        stream::iter([Ok(Part::Whole(notice))]).boxed()
    }

    async fn message(self) -> Result<Messages<Part>> {
        let add = |sum, (events, _)| std::future::ready(Ok(sum + only(events).encoded_len()));
        let mut left = match self.pages().try_fold(0, add).await {
            Err(failure) if failure.is(Error::Compacted) => return Ok(self.cancel(String::new())),
            length => length?,
        };

        let Ok(length) = i32::try_from(self.empty.encoded_len() + left) else {
            let text = format!(
                "etcdserver: the events of revision {} have {left} bytes, which is more than one message \
                 can hold; watch with fragments or without previous values",
                self.large.first.main
            );
            self.payer
                .connection
                .refuse(Limit::Other, failure(Code::ResourceExhausted, text.clone()));
            return Ok(self.cancel(text));
        };

        // The events are the last field of the message.
        let mut head = [&[0], &length.to_be_bytes()[..], &self.empty.encode_to_vec()].concat();
        let pieces = self.pages().map(move |page| {
            let (page, is_last) = page.map(|(events, is_last)| (only(events), is_last))?;
            let bytes = page.encoded_len();
            let mut data = BytesMut::from(&std::mem::take(&mut head)[..]);
            // A compaction may have had to remove previous values since they were measured.
            left = left
                .checked_sub(bytes)
                .filter(|it| (*it == 0) == is_last)
                .ok_or_else(|| self.payer.report_compacted())?;
            data.reserve(bytes);
            api::encode::append(&page, bytes, &mut data);
            Ok(Part::Piece { data: data.freeze(), is_last })
        });
        Ok(pieces.boxed())
    }
}
