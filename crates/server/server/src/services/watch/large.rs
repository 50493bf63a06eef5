//! Sends the events of a large revision while it reads them from history (see [`watch::large`]).
//!
//! The events are read twice: first for the length of their message, and then piece by piece as the client
//! accepts them. A compressed stream needs whole messages, and reserves their memory in between. If that fails, the
//! watcher is canceled as if the revision had been compacted. Every client handles that by reading the keys
//! again and watching from a later revision, whereas it would resume at the same one after any other error.
//! A pin keeps a compaction from removing the events while they are sent.

use std::sync::Arc;

use api::{
    error::{Code, Error},
    etcdserverpb::WatchResponse,
    mvccpb::Event,
};
use bytes::BytesMut;
use futures_util::{StreamExt as _, stream};
use member_core::history::StoreHistory;
use member_runtime::{
    calls::{Connection, Limit, Need, Reservation},
    common::{Failure, fatal},
    reads::TimedPin,
    status::MemberStatus,
};
use mvcc::{Pin, ReadError};
use prost::Message as _;
use tokio::sync::Semaphore;
use watch::{
    history::HistoryError,
    large::{Large, Pieces},
    response,
};

use super::Part;
use crate::services::{Messages, failure};

/// The memory of the events that are read at a time.
const PIECE_BYTES: usize = 256 << 10;
/// The copies of a piece that exist at once: the events, and their encoded form.
const PIECE_COPIES: usize = 2;
/// The same for a whole message, which is then compressed.
const WHOLE_COPIES: usize = 4;
/// The number of request timeouts for which a watcher waits for memory.
const MEMORY_TIMEOUTS: u32 = 4;

/// Why the events cannot be sent.
pub(in crate::services) enum Obstacle {
    /// History before this revision is gone.
    Compacted(i64),
    /// They need too much memory.
    Refused(Failure),
    /// The stream must end with this error.
    Failed(Failure),
}

impl From<Obstacle> for Failure {
    fn from(obstacle: Obstacle) -> Failure {
        match obstacle {
            Obstacle::Compacted(_) => failure(Code::Unavailable, Error::Compacted.message()),
            Obstacle::Refused(failure) | Obstacle::Failed(failure) => failure,
        }
    }
}

/// Reads the next piece on a thread that may block.
pub(in crate::services) async fn read(
    status: &Arc<MemberStatus>,
    mut pieces: Pieces,
    pin: Option<Arc<Pin>>,
) -> Result<(Vec<Event>, Pieces), Obstacle> {
    let status = status.clone();
    let read = executor::blocking(move || {
        let fail = |error: &ReadError| fatal("failed to read a previous value for watchers", error);
        let history = StoreHistory::new(&status.shared.store, fail).with(pin.as_deref());
        pieces.read(&history, PIECE_BYTES).map(|events| (events, pieces))
    });
    read.await.map_err(|_| Obstacle::Failed(Error::Stopped.into()))?.map_err(|error| match error {
        HistoryError::Compacted { compact_revision } => Obstacle::Compacted(compact_revision),
        HistoryError::Failed(error) => Obstacle::Failed(match error.downcast::<ReadError>() {
            Ok(error) => (*error).into(),
            Err(_) => Error::Corrupt.into(),
        }),
    })
}

/// The sending of one large revision to one watcher.
pub(super) struct Sending {
    pub(super) status: Arc<MemberStatus>,
    pub(super) connection: Arc<Connection>,
    /// Limits the streams that read a piece whose size is not known yet.
    pub(super) measuring: Arc<Semaphore>,
    pub(super) large: Arc<Large>,
    /// The response without its events.
    pub(super) empty: WatchResponse,
    /// Whether the stream accepts [`Part::Piece`].
    pub(super) takes_pieces: bool,
}

/// The state of the second reading.
struct Rest {
    pieces: Pieces,
    /// The encoded length of all events, and of those that have not been read again.
    length: usize,
    left: usize,
    memory: Reservation,
    pin: Option<TimedPin>,
}

fn only(events: Vec<Event>) -> WatchResponse {
    WatchResponse { events, ..WatchResponse::default() }
}

impl Sending {
    /// Returns the parts to send. They are a single cancellation if the events cannot be sent, and nothing
    /// follows an error.
    pub(super) fn parts(self) -> Messages<Part> {
        let started = async move {
            let (compact_revision, cancel_reason) = match self.start().await {
                Ok(rest) => return self.rest(rest),
                Err(Obstacle::Compacted(revision)) => (revision, String::new()),
                Err(Obstacle::Refused(why)) => (self.large.revision + 1, why.message().to_owned()),
                Err(Obstacle::Failed(failure)) => {
                    return stream::iter([Err(failure)]).boxed();
                }
            };
            let notice =
                WatchResponse { canceled: true, compact_revision, cancel_reason, ..self.empty };
            stream::iter([Ok(Part::Whole(notice))]).boxed()
        };
        stream::once(started).flatten().boxed()
    }

    fn is_whole(&self) -> bool {
        !self.takes_pieces && !self.large.spec.fragment
    }

    /// Pins the events, with their previous values if those are wanted and still exist.
    fn pin(&self) -> Option<TimedPin> {
        let (store, revision) = (&self.status.shared.store, self.large.revision);
        let previous = self.large.spec.prev_kv.then(|| store.try_pin(revision - 1)).flatten();
        let pin = previous.or_else(|| store.try_pin(revision))?;
        Some(TimedPin::new(store.clone(), pin, self.connection.clone()))
    }

    /// Measures the events, and reserves the memory for sending them.
    async fn start(&self) -> Result<Rest, Obstacle> {
        let (mut pieces, mut length, mut largest) = (Pieces::new(&self.large), 0, PIECE_BYTES);
        let pin = self.pin();
        while !pieces.is_done() {
            let pin = pin.as_ref().and_then(TimedPin::get);
            let (status, measuring) = (self.status.clone(), self.measuring.clone());
            // Nothing polls this future while its client does not read, so a task holds the turn.
            let measured = executor::spawn(async move {
                let _turn = measuring.acquire().await;
                let (events, pieces) = read(&status, pieces, pin).await?;
                Ok::<_, Obstacle>((only(events).encoded_len(), pieces))
            });
            let bytes;
            (bytes, pieces) =
                measured.await.map_err(|_| Obstacle::Failed(Error::Stopped.into()))??;
            (length, largest) = (length + bytes, largest.max(bytes));
        }
        let (connection, revision) = (&self.connection, self.large.revision);
        if !self.large.spec.fragment && i32::try_from(self.empty.encoded_len() + length).is_err() {
            let text = format!(
                "etcdserver: the events of revision {revision} have {length} bytes, which is more than one \
                 message can hold; watch with fragments or without previous values"
            );
            let failure = Failure::new(Code::ResourceExhausted, text.into());
            return Err(Obstacle::Refused(connection.refuse(Limit::Other, failure)));
        }
        let bytes = match self.is_whole() {
            true => WHOLE_COPIES * length + size_of::<Event>() * self.large.count,
            false if self.takes_pieces => PIECE_COPIES * largest,
            false => WHOLE_COPIES * largest,
        };
        if bytes > connection.response_max() {
            let what = format!("the watch response for revision {revision}");
            return Err(Obstacle::Refused(connection.never_fits(&what, bytes)));
        }
        pin.iter().for_each(TimedPin::waiting);
        let timeout = MEMORY_TIMEOUTS * self.status.limits.request_timeout;
        let memory = match connection.try_reserve(bytes, Need::Ordinary) {
            Some(memory) => memory,
            None if self.is_whole() => {
                connection.wait_for_memory(bytes, timeout).await.map_err(Obstacle::Refused)?
            }
            // Like any other events, a piece waits for as long as it has to.
            None => loop {
                if let Ok(memory) = connection.wait_for_memory(bytes, timeout).await {
                    break memory;
                }
            },
        };
        Ok(Rest { pieces: Pieces::new(&self.large), length, left: length, memory, pin })
    }

    /// Reads the events again. The memory stays reserved until the stream asks for more after the last part.
    fn rest(self, rest: Rest) -> Messages<Part> {
        let steps = stream::unfold(Some((self, rest)), |state| async {
            let (sending, rest) = state.filter(|(_, rest)| !rest.pieces.is_done())?;
            Some(match sending.step(rest).await {
                Ok((parts, rest)) => (parts.into_iter().map(Ok).collect(), Some((sending, rest))),
                Err(obstacle) => (vec![Err(obstacle.into())], None),
            })
        });
        steps.flat_map(stream::iter).boxed()
    }

    async fn step(&self, mut rest: Rest) -> Result<(Vec<Part>, Rest), Obstacle> {
        rest.memory.set_waits_for_client(false);
        let mut piece = only(Vec::new());
        while piece.events.is_empty() || self.is_whole() && !rest.pieces.is_done() {
            let pin = rest.pin.as_ref().and_then(TimedPin::get);
            let events;
            (events, rest.pieces) = read(&self.status, rest.pieces, pin).await?;
            piece.events.extend(events);
        }
        rest.memory.set_waits_for_client(true);
        let (bytes, is_first, is_last) =
            (piece.encoded_len(), rest.left == rest.length, rest.pieces.is_done());
        rest.pin.take_if(|_| is_last);
        // The pin was given up, and a compaction has removed previous values since they were measured.
        let left = rest.left.checked_sub(bytes).filter(|left| (*left == 0) == is_last);
        rest.left = left.ok_or(Obstacle::Compacted(self.large.revision))?;
        if self.is_whole() {
            let whole = WatchResponse { events: piece.events, ..self.empty.clone() };
            return Ok((vec![Part::Whole(whole)], rest));
        }
        if self.large.spec.fragment {
            let piece = WatchResponse { events: piece.events, ..self.empty.clone() };
            let fragments = response::fragment(piece, self.status.limits.grpc_bytes_max);
            let part = |it: WatchResponse| {
                Part::Whole(WatchResponse { fragment: it.fragment || !is_last, ..it })
            };
            return Ok((fragments.into_iter().map(part).collect(), rest));
        }
        let mut data = BytesMut::new();
        if is_first {
            // The events are the last field of the message.
            let head = self.empty.encode_to_vec();
            data.extend_from_slice(&[0]);
            data.extend_from_slice(&((head.len() + rest.length) as u32).to_be_bytes());
            data.extend_from_slice(&head);
        }
        data.reserve(bytes);
        api::encode::append(&piece, bytes, &mut data);
        Ok((vec![Part::Piece { data: data.freeze(), is_last }], rest))
    }
}
