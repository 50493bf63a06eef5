//! Hands the key-values of a long response to its sender, page by page.
//!
//! A task reads the pages that the first pass did not keep, and stays at most one page ahead of the
//! sender. It holds no read transaction while it waits, only the pin of its revision. The task, unlike
//! the sender, also runs while the client does not read, so it can give up the pin in time.

use std::{collections::VecDeque, sync::Arc};

use api::{error::Code, kv::RawKeyValue};
use member_core::fair;
use mvcc::{Cursor, ListSize, Meter, Pin, RangeResult, SELECTED_KEY_BYTES, Store, Value};
use tokio::sync::mpsc;

use super::{
    PAGE_BYTES, Payer, RangeReaders, bytes_of,
    overdue::{DELAY_MAX, Progress, overdue},
    take_memory, take_turn,
};
use crate::{
    calls::{Reservation, Share},
    common::Failure,
};

/// A page from the second pass, with its memory.
type Page = Result<(Vec<Value>, Option<Reservation>), Failure>;

/// The key-values of a long response, which form one or more lists.
pub struct Lists {
    /// Returns the sizes of the lists, in order. None of them is empty.
    pub sizes: VecDeque<ListSize>,
    /// The first pages, their memory, and the resources that they hold.
    kept: VecDeque<Vec<Value>>,
    kept_bytes: usize,
    share: Option<Share>,
    /// The other pages, and what their reader knows about the client.
    rest: Option<(mpsc::Receiver<Page>, Arc<Progress>)>,
}

impl Lists {
    pub(super) fn new(
        sizes: VecDeque<ListSize>,
        kept: VecDeque<Vec<Value>>,
        share: Option<Share>,
    ) -> Lists {
        let kept_bytes = kept.iter().map(|page| bytes_of(page)).sum();
        Lists { sizes, kept, kept_bytes, share, rest: None }
    }

    /// Takes the key-values out of complete results, and leaves an empty one in place of each list.
    pub fn take_from(results: &mut [RangeResult], memory: Option<Reservation>) -> Lists {
        let (mut sizes, mut kept) = (VecDeque::new(), VecDeque::new());
        for result in results.iter_mut().filter(|result| !result.kvs.is_empty()) {
            let kvs = std::mem::replace(&mut result.kvs, vec![RawKeyValue::default()]);
            let (mut size, mut page, mut page_end) = (ListSize::default(), Vec::new(), PAGE_BYTES);
            for kv in kvs {
                size.add(kv.0.len());
                page.push(Value::Plain(kv));
                if size.bytes >= page_end {
                    let next = Vec::with_capacity(page.len());
                    kept.push_back(std::mem::replace(&mut page, next));
                    page_end = size.bytes + PAGE_BYTES;
                }
            }
            kept.push_back(page);
            sizes.push_back(size);
        }
        Lists::new(sizes, kept, memory.map(|memory| Share::new(memory, None, None)))
    }

    /// Starts the second pass.
    pub(super) fn continue_with(&mut self, rest: Rest) {
        let longest = self.sizes.iter().map(|size| size.longest).max().unwrap_or(0);
        let total = self.sizes.iter().map(|size| size.bytes + size.keys * SELECTED_KEY_BYTES).sum();
        let ((sender, pages), progress) = (mpsc::channel(1), Arc::new(Progress::default()));
        executor::spawn(rest.run((PAGE_BYTES + longest).min(total), sender, progress.clone()));
        self.rest = Some((pages, progress));
    }

    /// Returns whether all key-values have been read already.
    pub fn is_in_memory(&self) -> bool {
        self.rest.is_none()
    }

    /// Returns whether [`Lists::next_page`] certainly does not wait.
    pub fn has_page_ready(&self) -> bool {
        !self.kept.is_empty()
    }

    /// Returns the next key-values, which the caller must count against the memory budget before it
    /// waits. It is an error to ask for more than the lists have.
    pub async fn next_page(&mut self) -> Result<Vec<Value>, Failure> {
        if let Some((_, progress)) = &self.rest {
            progress.read();
        }
        if let Some(page) = self.kept.pop_front() {
            let bytes = bytes_of(&page);
            if let Some(share) = &mut self.share {
                share.sent(bytes, self.kept_bytes);
            }
            self.kept_bytes -= bytes;
            return Ok(page);
        }
        let page = match &mut self.rest {
            Some((pages, progress)) => {
                progress.waiting();
                let page = pages.recv().await;
                progress.read();
                page
            }
            None => None,
        };
        let text = "etcdserver: the response has fewer keys than were counted";
        let (page, _memory) = page.ok_or(Failure::new(Code::Internal, text.into()))??;
        Ok(page)
    }

    /// Returns the resources that the response holds.
    pub fn share(&mut self) -> Option<&mut Share> {
        self.share.as_mut()
    }
}

/// The second pass of a response.
pub(super) struct Rest {
    pub(super) readers: Arc<RangeReaders>,
    pub(super) store: Arc<Store>,
    pub(super) payer: Option<Payer>,
    pub(super) cursors: Vec<Cursor>,
    pub(super) pin: Arc<Pin>,
    /// The memory of the sorted keys in the cursors.
    pub(super) _sorted: Option<Reservation>,
}

impl Rest {
    /// Sends all pages, each of which needs at most `page_bytes`, or else the reason why it cannot.
    async fn run(mut self, page_bytes: usize, sender: mpsc::Sender<Page>, progress: Arc<Progress>) {
        let cursors = std::mem::take(&mut self.cursors);
        let connection = self.payer.as_ref().map(|payer| &*payer.connection);
        let failure = tokio::select! {
            read = self.read(cursors, page_bytes, &sender) => read.err(),
            failure = overdue(&self.store, &self.pin, &progress, connection) => Some(failure),
            () = sender.closed() => None,
        };
        let Some(failure) = failure else { return };
        let client = self.payer.as_ref().map(|payer| &*payer.client.name);
        tracing::warn!(
            client,
            error = failure.message(),
            "aborted a response that was partly sent"
        );
        drop(self);
        let _gone = sender.send(Err(failure)).await;
    }

    async fn read(
        &self,
        cursors: Vec<Cursor>,
        page_bytes: usize,
        sender: &mpsc::Sender<Page>,
    ) -> Result<(), Failure> {
        let payer = self.payer.as_ref();
        for mut cursor in cursors {
            while !cursor.is_done() {
                let Ok(slot) = sender.reserve().await else { return Ok(()) };
                let mut memory = take_memory(payer, page_bytes, DELAY_MAX).await?;
                let turn = take_turn(payer, fair::cost(0, page_bytes as u64, 250)).await;
                let store = self.store.clone();
                let read = self.readers.run(move || {
                    let _turn = turn;
                    (cursor.read(&store, PAGE_BYTES, &mut Meter::up_to(usize::MAX)), cursor)
                });
                let page;
                (page, cursor) = read.await?;
                let page = page?;
                if let Some(memory) = &mut memory {
                    memory.shrink_to(bytes_of(&page));
                    memory.set_waits_for_client(true);
                }
                if !page.is_empty() {
                    slot.send(Ok((page, memory)));
                }
            }
        }
        Ok(())
    }
}
