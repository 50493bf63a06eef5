//! Finds the keys that differ between two revisions, without reading values.

use std::{cmp::Ordering, collections::VecDeque};

use api::kv::KeyValue;
use bytes::Bytes;
use client::error::Error;

use crate::keyspace::{Content, Pages, Read};

/// The number of keys in one request.
const PAGE: i64 = 1000;
/// The most unchanged keys between two changes of a run. Reading their values costs about as much
/// as another request.
const GAP_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Added,
    Removed,
    Changed,
}

/// Changed keys in ascending order, which are close enough to be read as one range.
pub type Run = Vec<(Change, Bytes)>;

/// A cursor over the changes under a prefix.
pub struct Changes<'a, R> {
    /// The keys at the first and at the second revision.
    pages: [Pages<'a, R>; 2],
    read: [VecDeque<KeyValue>; 2],
}

impl<'a, R: Read> Changes<'a, R> {
    pub fn new(reader: &'a R, prefix: &[u8], (from, to): (i64, i64)) -> Changes<'a, R> {
        let pages = [from, to].map(|revision| Pages::new(reader, prefix, revision));
        Changes { pages, read: Default::default() }
    }

    /// Returns the two revisions. The current one is 0 before the first read.
    pub fn revisions(&self) -> (i64, i64) {
        (self.pages[0].revision(), self.pages[1].revision())
    }

    /// Returns the next changes, or none at the end.
    pub async fn next_run(&mut self) -> Result<Run, Error> {
        loop {
            for (pages, read) in self.pages.iter_mut().zip(&mut self.read) {
                if read.is_empty() {
                    *read = pages.next(PAGE, Content::Keys).await?.into();
                }
            }
            let run = take_run(&mut self.read, self.pages.each_ref().map(Pages::is_done));
            if !run.is_empty() || self.pages.iter().all(Pages::is_done) {
                return Ok(run);
            }
        }
    }
}

/// Compares keys until a run ends, or a side needs its next page.
fn take_run([before, after]: &mut [VecDeque<KeyValue>; 2], is_done: [bool; 2]) -> Run {
    let mut run = Run::new();
    let mut gap = 0;
    while run.is_empty() || gap <= GAP_MAX {
        let order = match (before.front(), after.front()) {
            (Some(old), Some(new)) => old.key.cmp(&new.key),
            (Some(_), None) if is_done[1] => Ordering::Less,
            (None, Some(_)) if is_done[0] => Ordering::Greater,
            _ => break,
        };
        let old = before.pop_front_if(|_| order.is_le());
        let new = after.pop_front_if(|_| order.is_ge());
        let change = match (old, new) {
            (Some(old), Some(new)) if old.mod_revision != new.mod_revision => {
                Some((Change::Changed, new.key))
            }
            (Some(old), None) => Some((Change::Removed, old.key)),
            (None, Some(new)) => Some((Change::Added, new.key)),
            _ => None,
        };
        gap = if change.is_some() { 0 } else { gap + 1 };
        run.extend(change);
    }
    run
}
