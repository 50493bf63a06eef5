//! Hands the key-values of a long response to its sender, page by page.

use std::{collections::VecDeque, sync::Arc};

use api::error::Code;
use mvcc::{Cursor, ListSize, Meter, Pin, RangeResult, Store, Value};

use super::pages::{PAGE_BYTES, PAGE_KEYS, Pages, Source, bytes_of};
use crate::{
    calls::{Reservation, Share},
    common::RpcError,
};

/// A result, and the key-values that it lacks because they are sent in pages.
pub struct Read<A> {
    pub result: A,
    pub lists: Option<Box<Lists>>,
}

impl<A> Read<A> {
    pub fn map<B>(self, change: impl FnOnce(A) -> B) -> Read<B> {
        Read { result: change(self.result), lists: self.lists }
    }
}

/// Where the key-values of a range, a put or a deletion in a response are.
#[derive(Clone, Copy, Debug)]
pub enum Kvs {
    /// The message has them, if there are any.
    InMessage,
    /// They are the next ones of [`Lists::next_page`].
    Paged(ListSize),
}

/// The key-values of a long response, which form one or more lists.
pub struct Lists {
    /// The size of each query's list, and its position among the response's operations.
    pub sizes: Vec<ListSize>,
    pub positions: Vec<usize>,
    /// Whether the request was a write, so that an error must say that it has been applied.
    pub is_of_write: bool,
    /// The first pages, their memory, and the resources that they hold.
    kept: VecDeque<Vec<Value>>,
    kept_bytes: usize,
    share: Option<Share>,
    /// The other pages.
    pub(super) second_pass: Option<Pages<Vec<Value>>>,
}

impl Lists {
    pub(super) fn new(
        sizes: Vec<ListSize>,
        kept: VecDeque<Vec<Value>>,
        share: Option<Share>,
    ) -> Lists {
        let kept_bytes = kept.iter().map(|page| bytes_of(page)).sum();
        Lists {
            positions: (0..sizes.len()).collect(),
            sizes,
            is_of_write: false,
            kept,
            kept_bytes,
            share,
            second_pass: None,
        }
    }

    /// Takes the key-values out of complete results.
    pub fn take_from(results: &mut [RangeResult], memory: Option<Reservation>) -> Lists {
        let mut sizes = Vec::new();
        let mut kept = VecDeque::new();
        for result in results {
            let kvs = std::mem::take(&mut result.kvs);
            let mut size = ListSize::default();
            let mut page = Vec::new();
            let mut page_end = PAGE_BYTES;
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
            sizes.push(size);
        }
        Lists::new(sizes, kept, memory.map(|memory| Share::new(memory, None, None)))
    }

    /// Returns the place of each operation's key-values, in the order of the response.
    pub fn places(&self) -> impl Iterator<Item = Kvs> {
        (0..).map(|position| match self.positions.binary_search(&position) {
            Ok(at) if self.sizes[at].keys > 0 => Kvs::Paged(self.sizes[at]),
            _ => Kvs::InMessage,
        })
    }

    /// Returns whether all key-values have been read already.
    pub fn is_in_memory(&self) -> bool {
        self.second_pass.is_none()
    }

    /// Returns whether [`Lists::next_page`] certainly does not wait.
    pub fn has_page_ready(&self) -> bool {
        !self.kept.is_empty()
    }

    /// Returns the next key-values, which the caller must count against the memory budget before it
    /// waits. They may belong to several lists. It is an error to ask for more than the lists have.
    pub async fn next_page(&mut self) -> Result<Vec<Value>, RpcError> {
        if let Some(page) = self.kept.pop_front() {
            let bytes = bytes_of(&page);
            if let Some(share) = &mut self.share {
                share.sent(bytes, self.kept_bytes);
            }
            self.kept_bytes -= bytes;
            return Ok(page);
        }
        let text = "etcdserver: the response has fewer keys than were counted";
        let page = match &mut self.second_pass {
            Some(pages) => pages.next().await,
            None => Err(RpcError::new(Code::Internal, text.into())),
        };
        if self.is_of_write { page.map_err(RpcError::after_write) } else { page }
    }

    /// Returns the resources that the response holds.
    pub fn share(&mut self) -> Option<&mut Share> {
        self.share.as_mut()
    }
}

/// Reads the key-values that the first pass has measured but not kept.
pub(super) struct SecondPass {
    pub(super) cursors: VecDeque<Cursor>,
    /// The most memory of one page.
    pub(super) page_bytes: usize,
    pub(super) _pin: Arc<Pin>,
    /// The memory of the sorted keys in the cursors.
    pub(super) _sorted: Option<Reservation>,
}

impl Source for SecondPass {
    type Page = Vec<Value>;

    fn is_done(&self) -> bool {
        self.cursors.is_empty()
    }

    fn plan_page(&mut self, _is_scarce: bool) -> usize {
        self.page_bytes
    }

    fn read(
        &mut self,
        store: &Store,
        meter: &mut Meter,
    ) -> Result<Option<(Self::Page, usize)>, RpcError> {
        let mut page = Vec::new();
        let mut bytes = 0;
        let keys_max = meter.keys + PAGE_KEYS;

        // Short lists share a page.
        for _ in 0..self.cursors.len().min(PAGE_KEYS) {
            let part = self.cursors[0].read(store, PAGE_BYTES - bytes, meter)?;
            bytes += bytes_of(&part);
            page.extend(part);

            let is_done = self.cursors.pop_front_if(|cursor| cursor.is_done()).is_some();
            if !is_done || bytes >= PAGE_BYTES || meter.keys >= keys_max {
                break;
            }
        }
        Ok((!page.is_empty() || !meter.has_missing() || self.is_done()).then_some((page, bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_page_of_a_write_says_that_it_has_been_applied() {
        for is_of_write in [false, true] {
            let mut lists = Lists { is_of_write, ..Lists::new(Vec::new(), VecDeque::new(), None) };
            let Err(failure) = lists.next_page().await else { panic!("there is no page") };
            assert_eq!(failure.message().contains("has been applied"), is_of_write);
        }
    }
}
