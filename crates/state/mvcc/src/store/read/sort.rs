//! Sorts the keys that a range read has chosen. The sort is stable, so equal keys stay in key
//! order.
//!
//! A sort by value holds only two values. It compares each with one of them, the *pivot*, and
//! keeps the place at which they differ and the next few bytes. Those decide most of the order. The
//! keys whose order they leave open are sorted again in the same way.

use std::{
    cmp::Ordering,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    ops::ControlFlow,
};

use bytes::Bytes;

use super::{Chosen, View, bytes_of, fetch::decode, revisions_of};
use crate::{Meter, RangeQuery, SortOrder, SortTarget, meter::Stop, store::PIECE_KEYS};

/// The bytes of a value that a [`Rank`] has.
const RANK_BYTES: usize = 32;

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
                ByValue { view: self, query, at }.sort(chosen, count, meter)?
            }
            // A cached key is much smaller to move than a chosen one.
            (_, SortOrder::Descend) => chosen.sort_by_cached_key(|chosen| -number(chosen)),
            _ => chosen.sort_by_cached_key(number),
        }

        meter.release(bytes_of(chosen.get(count..).unwrap_or_default()));
        chosen.truncate(count);
        Ok(has_more)
    }
}

/// The place of a value relative to a pivot. Different ranks are in the order of their values.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// It is 0 for a value that equals the pivot, and otherwise has the sign of their order. The
    /// sooner they differ, the further it is from 0.
    distance: isize,
    /// The bytes from that difference on, padded with zeros, and their number.
    next: [u128; RANK_BYTES / 16],
    bytes: usize,
}

impl Rank {
    fn of(value: &[u8], pivot: &[u8]) -> Rank {
        let shared = shared_bytes(value, pivot);
        let sign = value.get(shared).cmp(&pivot.get(shared)) as isize;
        let bytes = RANK_BYTES.min(value.len() - shared);
        let mut next = [[0; 16]; RANK_BYTES / 16];
        next.as_flattened_mut()[..bytes].copy_from_slice(&value[shared..][..bytes]);
        let distance = sign * (pivot.len() - shared + 1) as isize;
        Rank { distance, next: next.map(u128::from_be_bytes), bytes }
    }

    /// Whether values of this rank can differ.
    fn is_open(&self) -> bool {
        self.bytes == RANK_BYTES
    }
}

/// Returns a position that has no relation to the order of the keys or their values. With a fixed
/// one, there would be orders in which each round settles little more than its pivot.
fn draw(keys: &[Chosen]) -> usize {
    let mut hasher = DefaultHasher::new();
    keys.iter().for_each(|chosen| (chosen.version.main, chosen.version.sub).hash(&mut hasher));
    (hasher.finish() % keys.len() as u64) as usize
}

/// Returns the length of the common prefix.
fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    let blocks = one.as_chunks::<32>().0.iter().zip(other.as_chunks::<32>().0);
    let start = 32 * blocks.take_while(|(a, b)| a == b).count();
    start + one[start..].iter().zip(&other[start..]).take_while(|(a, b)| a == b).count()
}

struct ByValue<'a> {
    view: &'a View<'a>,
    query: &'a RangeQuery,
    at: i64,
}

impl ByValue<'_> {
    /// Sorts the keys at least as far as the first `count`.
    fn sort(&self, all: &mut [Chosen], count: usize, meter: &mut Meter) -> Result<(), Stop> {
        let store = self.view.store;
        if meter.is_trial() && store.first_uncached(all.iter().map(Chosen::revision)).is_some() {
            return Err(Stop::Exceeded);
        }

        let mut unsorted = Vec::from_iter((!all.is_empty()).then_some(0..all.len()));
        while let Some(range) = unsorted.pop() {
            let mut start = range.start;
            let ranks = self.sort_by_rank(&mut all[range], meter)?;
            for equal in ranks.chunk_by(|one, next| one.0 == next.0) {
                if equal.len() > 1 && equal[0].0.is_open() && start < count {
                    unsorted.push(start..start + equal.len());
                }
                start += equal.len();
            }
        }
        Ok(())
    }

    /// Sorts keys by their ranks, and returns those in the same order.
    fn sort_by_rank(
        &self,
        keys: &mut [Chosen],
        meter: &mut Meter,
    ) -> Result<Vec<(Rank, usize)>, Stop> {
        let drawn = draw(keys);
        let mut pivot = Bytes::new();
        self.each_value(&mut keys[drawn..=drawn], meter, |value| pivot = value)?;

        let mut ranks = Vec::with_capacity(keys.len());
        self.each_value(keys, meter, |value| ranks.push((Rank::of(&value, &pivot), ranks.len())))?;
        ranks.sort_unstable_by(|a, b| self.order(&a.0, &b.0).then(a.1.cmp(&b.1)));

        // Each key moves straight to its place, along the cycles of the permutation.
        for first in 0..keys.len() {
            let mut place = first;
            loop {
                let source = std::mem::replace(&mut ranks[place].1, place);
                if source == first {
                    break;
                }
                keys.swap(place, source);
                place = source;
            }
        }
        Ok(ranks)
    }

    fn order(&self, a: &Rank, b: &Rank) -> Ordering {
        if self.query.order == SortOrder::Descend { b.cmp(a) } else { a.cmp(b) }
    }

    /// Visits the values of some keys, and waits for the disk if necessary.
    fn each_value(
        &self,
        mut keys: &mut [Chosen],
        meter: &mut Meter,
        mut visit: impl FnMut(Bytes),
    ) -> Result<(), Stop> {
        while !keys.is_empty() {
            let next = keys.iter().take(PIECE_KEYS).map(Chosen::revision);
            let ready = self.view.store.prepare(next, &mut Meter::default());
            let piece = keys.split_off_mut(..ready).expect("only these keys can be ready");

            let read = (self.query, self.at);
            self.view.look_up_chosen(read, &revisions_of(piece), |position, found| {
                let mut kv = decode(&found.into_raw()?)?;
                if meter.is_trial() {
                    meter.add(0, kv.key.len() + kv.value.len())?;
                }
                visit(std::mem::take(&mut kv.value));

                // Unlike a key from the index, this one includes its lease, as in etcd.
                let chosen = &mut piece[position];
                if self.query.keys_only && chosen.raw.0.is_empty() {
                    chosen.raw = kv.to_raw();
                    meter.add(0, chosen.raw.0.len())?;
                }
                Ok::<_, Stop>(ControlFlow::Continue(()))
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use api::{ids::LeaseId, range::KeyRange};
    use backend::mem::MemBackend;
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::Store;

    fn key(number: usize) -> Bytes {
        format!("{number:03}").into()
    }

    fn store_with(kvs: &[(Bytes, Bytes)]) -> Store {
        let store = Store::open(Arc::new(MemBackend::new())).unwrap().store;
        let mut ops = Vec::new();
        let mut txn = store.write(&mut ops);
        for (key, value) in kvs {
            let _ = txn.put(key.clone(), value.clone(), LeaseId(0));
        }
        let _ = txn.end();
        store
    }

    #[test]
    fn values_that_begin_with_each_other_are_read_a_few_times_in_any_order() {
        for shortest in [0, 200, 400] {
            let value =
                |number: usize| Bytes::from(vec![7; RANK_BYTES * number.abs_diff(shortest)]);
            let kvs = Vec::from_iter((0..400).map(|number| (key(number), value(number))));
            let all = RangeQuery::new(KeyRange::From(key(0)));
            let query = RangeQuery { target: SortTarget::Value, order: SortOrder::Ascend, ..all };

            // A trial counts every value that is read.
            let mut meter = Meter::trial(usize::MAX, usize::MAX);
            store_with(&kvs).range_within(&query, &mut meter).unwrap().unwrap();
            let reads = meter.bytes / kvs.iter().map(|(_, value)| value.len()).sum::<usize>();
            assert!((2..20).contains(&reads), "{reads} reads with {shortest}");
        }
    }

    /// Generates values that share long prefixes, begin with each other, or differ only in zeros.
    fn value() -> impl Strategy<Value = Vec<u8>> {
        let run = (0..2_u8, prop_oneof![0..3_usize, 30..35_usize]);
        vec(run, 0..5).prop_map(|runs| runs.iter().flat_map(|it| vec![it.0; it.1]).collect())
    }

    proptest! {
        #[test]
        fn values_are_sorted_as_a_stable_sort_of_all_their_bytes_would(
            values in vec(value(), 0..60),
            descends: bool,
            limit in 0..20_usize,
        ) {
            let mut expected = Vec::from_iter((0..).map(key).zip(values.into_iter().map(Bytes::from)));
            let store = store_with(&expected);

            expected.sort_by(|a, b| if descends { b.1.cmp(&a.1) } else { a.1.cmp(&b.1) });
            expected.truncate(if limit == 0 { usize::MAX } else { limit });
            let query = RangeQuery {
                target: SortTarget::Value,
                order: if descends { SortOrder::Descend } else { SortOrder::Ascend },
                limit: limit as i64,
                ..RangeQuery::new(KeyRange::From(key(0)))
            };
            let found = store.range(&query).unwrap().kvs.into_iter().map(|kv| kv.decode().unwrap());
            prop_assert_eq!(Vec::from_iter(found.map(|kv| (kv.key, kv.value))), expected);
        }
    }
}
