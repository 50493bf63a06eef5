//! Sorts the keys that a range read has chosen. The sort is stable, so equal keys stay in key
//! order.
//!
//! A sort by value never holds all values. It sorts runs of them in memory, and then merges the
//! runs in pairs, for which it reads the values again.

use std::cmp::{Ordering, Reverse};

use api::kv::KeyValue;
use backend::{Access, Bucket};
use bytes::Bytes;

use super::{Chosen, View, bytes_of, fetch::Values};
use crate::{Meter, RangeQuery, ReadError, SortOrder, SortTarget, meter::Stop};

/// The size of the values that are sorted in memory at a time.
const RUN_BYTES: usize = 4 << 20;

impl View<'_> {
    /// Sorts the chosen keys and keeps the first `count`. Returns whether there were more.
    pub(super) fn keep_first(
        &self,
        query: &RangeQuery,
        at: i64,
        chosen: &mut Vec<Chosen>,
        count: usize,
        meter: &mut Meter,
    ) -> Result<bool, Stop> {
        let has_more = chosen.len() > count;

        let number = |chosen: &Chosen| match query.target {
            SortTarget::Version => chosen.version.version,
            SortTarget::Create => chosen.version.create,
            _ => chosen.version.main,
        };
        match (query.target, query.order) {
            (SortTarget::Key, _) => {}
            (SortTarget::Value, _) => {
                let sort = ByValue { view: self, query, at, count };
                *chosen = sort.sort(std::mem::take(chosen), meter)?;
            }
            (_, SortOrder::Descend) => chosen.sort_by_key(|chosen| Reverse(number(chosen))),
            _ => chosen.sort_by_key(number),
        }

        cut(chosen, count, meter);
        Ok(has_more)
    }
}

fn cut(chosen: &mut Vec<Chosen>, count: usize, meter: &mut Meter) {
    meter.release(bytes_of(chosen.get(count..).unwrap_or_default()));
    chosen.truncate(count);
}

/// A sort by value, of which only the first `count` keys are needed.
struct ByValue<'a> {
    view: &'a View<'a>,
    query: &'a RangeQuery,
    at: i64,
    count: usize,
}

impl ByValue<'_> {
    fn sort(&self, all: Vec<Chosen>, meter: &mut Meter) -> Result<Vec<Chosen>, Stop> {
        let store = self.view.store;
        if meter.is_trial() && store.first_uncached(all.iter().map(Chosen::revision)).is_some() {
            return Err(Stop::Exceeded);
        }
        let mut all = store.loading(all, Access::Lookup, Chosen::revision);
        let mut runs = Vec::new();
        while all.len() > 0 {
            runs.push(self.next_run(&mut all, meter)?);
        }
        drop(all);
        while runs.len() > 1 {
            let mut unmerged = std::mem::take(&mut runs).into_iter();
            while let Some(first) = unmerged.next() {
                runs.push(match unmerged.next() {
                    Some(second) => self.merge(first, second, meter)?,
                    None => first,
                });
            }
        }
        Ok(runs.pop().unwrap_or_default())
    }

    /// Sorts as many of the next keys as fit into memory.
    fn next_run(
        &self,
        all: &mut impl Iterator<Item = Chosen>,
        meter: &mut Meter,
    ) -> Result<Vec<Chosen>, Stop> {
        let mut run = Vec::new();
        let mut bytes = 0;
        while bytes < RUN_BYTES
            && let Some(mut chosen) = all.next()
        {
            let mut kv = self.read(&chosen)?;
            let length = kv.key.len() + kv.value.len();
            let value = std::mem::take(&mut kv.value);
            bytes += length + size_of::<(Bytes, Chosen)>();
            if meter.is_trial() {
                meter.add(0, length)?;
            }

            // Unlike a key from the index, this one includes its lease, as in etcd.
            if self.query.keys_only && chosen.raw.0.is_empty() {
                chosen.raw = kv.to_raw();
                meter.add(0, chosen.raw.0.len())?;
            }
            run.push((value, chosen));
        }

        run.sort_by(|(a, _), (b, _)| self.order(a, b));
        let mut run: Vec<Chosen> = run.into_iter().map(|(_, chosen)| chosen).collect();
        cut(&mut run, self.count, meter);
        run.shrink_to_fit();
        Ok(run)
    }

    fn merge(
        &self,
        first: Vec<Chosen>,
        second: Vec<Chosen>,
        meter: &mut Meter,
    ) -> Result<Vec<Chosen>, ReadError> {
        let mut merged = Vec::with_capacity(first.len() + second.len());
        let mut runs = [first.into_iter(), second.into_iter()];
        let head = |run: &[Chosen]| run.first().map(|first| self.read(first)).transpose();
        let mut heads = [head(runs[0].as_slice())?, head(runs[1].as_slice())?];
        while merged.len() < self.count
            && let [Some(a), Some(b)] = &heads
        {
            let side = usize::from(self.order(&a.value, &b.value).is_gt());
            merged.extend(runs[side].next());
            heads[side] = head(runs[side].as_slice())?;
        }
        merged.extend(runs.into_iter().flatten());
        cut(&mut merged, self.count, meter);
        Ok(merged)
    }

    fn order(&self, a: &[u8], b: &[u8]) -> Ordering {
        if self.query.order == SortOrder::Descend { b.cmp(a) } else { a.cmp(b) }
    }

    fn read(&self, chosen: &Chosen) -> Result<KeyValue, ReadError> {
        let raw = Values::new(self.view, self.query, self.at, 1).get(chosen.revision())?;
        raw.decode().map_err(|_| {
            let what = "a value is not a valid KeyValue message";
            backend::Error::Corrupt { bucket: Bucket::Key.name(), what }.into()
        })
    }
}
