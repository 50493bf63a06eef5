//! The paging loop of everything that is read while it is sent: large ranges, range streams, and the events
//! of large revisions.
//!
//! A task stays one page ahead of the sender. For each page it waits for memory and for a turn in the fair
//! queue, and reads on a background thread. In between it holds no lock and no read transaction, so a client
//! may pause for as long as it likes.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use api::error::{Code, Error};
use member_core::fair;
use mvcc::{Meter, Store};
use tokio::sync::mpsc;

use super::{Payer, RangeReaders, take_turn};
use crate::{
    calls::{Limit, Reservation},
    common::Failure,
};

/// The time for which values that were found in memory are expected to stay there.
const RECHECK: Duration = Duration::from_secs(1);

/// A position in something long. It keeps its revision from being compacted.
pub trait Source: Send + 'static {
    type Page: Send;

    fn is_done(&self) -> bool;

    /// Returns the next page and the memory that it takes, or `None` if `meter` has missing values.
    fn read(
        &mut self,
        store: &Store,
        meter: &mut Meter,
    ) -> Result<Option<(Self::Page, usize)>, Failure>;
}

/// The pages of a [`Source`]. Dropping this drops the source.
pub struct Pages<T>(mpsc::Receiver<Result<(T, Option<Reservation>), Failure>>);

impl<T> Pages<T> {
    /// Returns the next page, which the caller must count against the memory budget before it waits. It is
    /// an error to ask for more than the source has.
    pub async fn next(&mut self) -> Result<T, Failure> {
        let missing = Failure::new(Code::Internal, "etcdserver: the response ended early".into());
        Ok(self.0.recv().await.ok_or(missing)??.0)
    }
}

impl Payer {
    /// Reports a response that has lost its revision, and returns its error.
    pub fn report_compacted(&self) -> Error {
        let text =
            "aborted a slowly read response, because a compaction had to remove its revision";
        self.connection.refuse(Limit::Stalled, Failure::new(Code::Internal, text.into()));
        Error::Compacted
    }
}

impl RangeReaders {
    /// Starts to read a source whose pages need at most `bytes_max` each.
    pub fn pages<S: Source>(
        self: &Arc<Self>,
        store: &Arc<Store>,
        payer: Option<Payer>,
        bytes_max: usize,
        mut source: S,
    ) -> Pages<S::Page> {
        let (readers, store, (sender, pages)) = (self.clone(), store.clone(), mpsc::channel(1));
        executor::spawn(async move {
            let connection = payer.as_ref().map(|payer| &payer.connection);
            let all = async {
                let (mut bytes, mut meter) = (0, Meter::up_to(usize::MAX).without_waiting());
                let mut checked = Instant::now();
                while !source.is_done()
                    && let Ok(slot) = sender.reserve().await
                {
                    let memory = match connection {
                        Some(connection) => Some(connection.wait_for_memory(bytes_max).await),
                        None => None,
                    };
                    if checked.elapsed() > RECHECK {
                        (meter.is_current, checked) = (false, Instant::now());
                    }
                    let page;
                    (page, bytes) = loop {
                        let turn =
                            take_turn(payer.as_ref(), fair::cost(0, bytes as u64, 250)).await;
                        let moved = store.clone();
                        let read = readers.run(move || {
                            let _turn = turn;
                            source.read(&moved, &mut meter).map(|page| (page, source, meter))
                        });
                        let page;
                        (page, source, meter) = read.await??;
                        match page {
                            Some(page) => break page,
                            None => readers.loader.values(&store, meter.take_missing()).await,
                        }
                    };
                    slot.send(Ok((page, connection.map(|it| it.hold_unsent(bytes)))));
                    drop(memory);
                }
                Ok::<_, Failure>(())
            };
            let read = tokio::select! {
                read = all => read,
                () = sender.closed() => Ok(()),
            };
            let Err(failure) = read else { return };
            if let Some(payer) = payer.as_ref().filter(|_| failure.is(Error::Compacted)) {
                payer.report_compacted();
            } else if !failure.is(Error::FutureRev) {
                let client = payer.as_ref().map(|payer| &*payer.client.name);
                tracing::warn!(
                    client,
                    error = failure.message(),
                    "aborted a response that was partly sent"
                );
            }
            let _gone = sender.send(Err(failure)).await;
        });
        Pages(pages)
    }
}
