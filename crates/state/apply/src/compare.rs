//! The comparisons of a transaction.
//!
//! All of them see the key space as it was before the transaction, including those of nested
//! transactions. The comparisons of one range therefore share a [`Pass`] over its keys, and those
//! that need its values share another.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    etcdserverpb::{
        Compare, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
    kv::KeyValue,
    range::KeyRange,
};
use bytes::Bytes;
use mvcc::{RangeQuery, RangeResult, ReadError};

use crate::kv::decode;

/// The number of keys that a comparison holds at a time, with and without their values.
const PAGE_VALUES: i64 = 32;
const PAGE_KEYS: i64 = 1000;

/// The key space before a transaction.
pub(crate) trait Before {
    /// Returns whether every key of a range passes `test`, and stops at the first that fails.
    /// `test` always sees the revisions and the version, and sees the lease or the value if that is
    /// `target`.
    fn all_keys(
        &self,
        range: &KeyRange,
        target: Option<CompareTarget>,
        test: &mut dyn FnMut(&KeyValue) -> bool,
    ) -> Result<bool, ReadError>;

    /// Whether a range of the transaction may read this revision.
    fn check_revision(&self, revision: i64) -> Result<(), ReadError>;

    fn has_key(&self, key: &[u8]) -> bool;
}

/// Implements [`Before::all_keys`] by reading `query` page by page.
pub(crate) fn all_in_pages(
    mut query: RangeQuery,
    read: impl Fn(&RangeQuery) -> Result<RangeResult, ReadError>,
    test: &mut dyn FnMut(&KeyValue) -> bool,
) -> Result<bool, ReadError> {
    query.limit = if query.keys_only { PAGE_KEYS } else { PAGE_VALUES };
    query.uncounted = true;
    loop {
        let page = read(&query)?;
        for raw in &page.kvs {
            if !test(&decode(raw)?) {
                return Ok(false);
            }
        }
        match page.kvs.last() {
            Some(last) if page.more => query.continue_after(&decode(last)?.key),
            _ => return Ok(true),
        }
    }
}

/// The data that a comparison reads: its `key`, its `range_end`, and whether it needs the values.
type Scope<'a> = (&'a Bytes, &'a Bytes, bool);

fn scope(compare: &Compare) -> Scope<'_> {
    (&compare.key, &compare.range_end, compare.target == CompareTarget::Value as i32)
}

/// Returns whether a comparison is one lookup in the index, which is not worth sharing.
fn is_lookup(compare: &Compare) -> bool {
    compare.range_end.is_empty() && compare.target != CompareTarget::Value as i32
}

/// Visits the comparisons that need a pass, in both branches of every nested transaction too.
fn each_shared<'a>(txn: &'a TxnRequest, visit: &mut impl FnMut(&'a Compare)) {
    txn.compare.iter().filter(|compare| !is_lookup(compare)).for_each(&mut *visit);
    for op in txn.success.iter().chain(&txn.failure) {
        if let Some(Request::RequestTxn(inner)) = &op.request {
            each_shared(inner, visit);
        }
    }
}

/// Returns the passes that the comparisons of a transaction may need: a range, and whether its
/// values are read.
pub fn comparison_passes(txn: &TxnRequest) -> impl Iterator<Item = (KeyRange, bool)> {
    let mut scopes = BTreeSet::new();
    each_shared(txn, &mut |compare| {
        scopes.insert(scope(compare));
    });
    scopes.into_iter().map(|(key, end, values)| (KeyRange::new(key.clone(), end.clone()), values))
}

/// Evaluates the comparisons of one transaction. A pass runs when its result is first needed.
pub(crate) struct Comparisons<'a> {
    before: &'a dyn Before,
    passes: BTreeMap<Scope<'a>, Pass>,
}

impl<'a> Comparisons<'a> {
    pub(crate) fn new(txn: &'a TxnRequest, before: &'a dyn Before) -> Comparisons<'a> {
        let mut passes = BTreeMap::<_, Pass>::new();
        each_shared(txn, &mut |compare| passes.entry(scope(compare)).or_default().add(compare));
        Comparisons { before, passes }
    }

    /// Returns whether all comparisons of the transaction, or of one that is nested in it, hold.
    pub(crate) fn all_hold(&mut self, txn: &'a TxnRequest) -> Result<bool, ReadError> {
        for compare in &txn.compare {
            let holds = match self.passes.get_mut(&scope(compare)) {
                Some(pass) => pass.holds(compare, self.before)?,
                None => holds(compare, self.before)?,
            };
            if !holds {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Evaluates one comparison on its own. It holds for a range if it holds for each key in it.
pub(crate) fn holds(compare: &Compare, before: &dyn Before) -> Result<bool, ReadError> {
    let range = KeyRange::new(compare.key.clone(), compare.range_end.clone());
    let target = target_of(compare);
    let mut is_empty = true;
    let all = before.all_keys(&range, target, &mut |key| {
        is_empty = false;
        matches(compare, key)
    })?;
    Ok(if is_empty { holds_without_keys(compare) } else { all })
}

/// A missing key compares as zeros, but has no value to compare.
fn holds_without_keys(compare: &Compare) -> bool {
    target_of(compare) != Some(CompareTarget::Value) && matches(compare, &KeyValue::default())
}

/// The comparisons of one [`Scope`]. Its work for each key hardly depends on their number.
#[derive(Default)]
struct Pass {
    /// For each target and result, the operands for which all keys so far have passed.
    holding: BTreeMap<(Option<CompareTarget>, Option<CompareResult>), BTreeSet<Operand>>,
    /// Whether the range is empty, or `None` until the pass has run.
    is_empty: Option<bool>,
}

impl Pass {
    fn add(&mut self, compare: &Compare) {
        let kind = (target_of(compare), result_of(compare));
        self.holding.entry(kind).or_default().insert(Operand::given(compare));
    }

    /// Returns the result of a comparison that was added.
    fn holds(&mut self, compare: &Compare, before: &dyn Before) -> Result<bool, ReadError> {
        if self.is_empty.is_none() {
            let range = KeyRange::new(compare.key.clone(), compare.range_end.clone());
            // Values and leases are the only targets that need more than the revisions, and they
            // sort last.
            let target = self.holding.keys().next_back().and_then(|(target, _)| *target);
            let mut is_empty = true;
            before.all_keys(&range, target, &mut |key| {
                is_empty = false;
                self.visit(key)
            })?;
            self.is_empty = Some(is_empty);
        }
        if self.is_empty == Some(true) {
            return Ok(holds_without_keys(compare));
        }
        let holding = &self.holding[&(target_of(compare), result_of(compare))];
        Ok(holding.contains(&Operand::given(compare)))
    }

    /// Removes the operands for which a key fails. Returns whether any are left.
    fn visit(&mut self, key: &KeyValue) -> bool {
        let mut has_any = false;
        for (&(target, result), operands) in &mut self.holding {
            let found = Operand::found(target, key);
            match result {
                Some(CompareResult::Equal) => operands.retain(|given| *given == found),
                Some(CompareResult::NotEqual) => {
                    operands.remove(&found);
                }
                Some(CompareResult::Greater) => {
                    while operands.last().is_some_and(|given| found <= *given) {
                        operands.pop_last();
                    }
                }
                Some(CompareResult::Less) => {
                    while operands.first().is_some_and(|given| found >= *given) {
                        operands.pop_first();
                    }
                }
                None => {}
            }
            has_any |= !operands.is_empty();
        }
        has_any
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Operand {
    Number(i64),
    Value(Bytes),
}

impl Operand {
    /// Returns the client's side. A union of another kind than the target counts as zero or empty.
    fn given(compare: &Compare) -> Operand {
        use {CompareTarget as Target, TargetUnion as Union};
        match (target_of(compare), &compare.target_union) {
            (Some(Target::Version), Some(Union::Version(number)))
            | (Some(Target::Create), Some(Union::CreateRevision(number)))
            | (Some(Target::Mod), Some(Union::ModRevision(number)))
            | (Some(Target::Lease), Some(Union::Lease(number))) => Operand::Number(*number),
            (Some(Target::Value), Some(Union::Value(value))) => Operand::Value(value.clone()),
            (Some(Target::Value), _) => Operand::Value(Bytes::new()),
            _ => Operand::Number(0),
        }
    }

    /// Returns the key's side. An unknown target compares equal, as in etcd.
    fn found(target: Option<CompareTarget>, key: &KeyValue) -> Operand {
        match target {
            Some(CompareTarget::Version) => Operand::Number(key.version),
            Some(CompareTarget::Create) => Operand::Number(key.create_revision),
            Some(CompareTarget::Mod) => Operand::Number(key.mod_revision),
            Some(CompareTarget::Lease) => Operand::Number(key.lease),
            Some(CompareTarget::Value) => Operand::Value(key.value.clone()),
            None => Operand::Number(0),
        }
    }
}

fn target_of(compare: &Compare) -> Option<CompareTarget> {
    CompareTarget::try_from(compare.target).ok()
}

fn result_of(compare: &Compare) -> Option<CompareResult> {
    CompareResult::try_from(compare.result).ok()
}

/// Compares one key. An unknown result always holds, as in etcd.
fn matches(compare: &Compare, key: &KeyValue) -> bool {
    let order = Operand::found(target_of(compare), key).cmp(&Operand::given(compare));
    match result_of(compare) {
        Some(CompareResult::Equal) => order.is_eq(),
        Some(CompareResult::NotEqual) => order.is_ne(),
        Some(CompareResult::Greater) => order.is_gt(),
        Some(CompareResult::Less) => order.is_lt(),
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::harness::{then, txn, txn_request};

    #[test]
    fn a_value_that_does_not_decode_is_an_error() {
        let kvs = vec![api::kv::RawKeyValue(Bytes::from_static(b"\x0a\x7f"))];
        let page = RangeResult { kvs, ..RangeResult::default() };
        let query = RangeQuery::new(KeyRange::Single("a".into()));

        let compared = all_in_pages(query, |_| Ok(page.clone()), &mut |_| true);
        assert!(matches!(compared, Err(ReadError::Storage(error)) if error.is_corruption()));
    }

    /// The keys of every range, and the number of passes over them.
    struct Keys(Vec<KeyValue>, Cell<usize>);

    impl Before for Keys {
        fn all_keys(
            &self,
            _: &KeyRange,
            target: Option<CompareTarget>,
            test: &mut dyn FnMut(&KeyValue) -> bool,
        ) -> Result<bool, ReadError> {
            self.1.set(self.1.get() + 1);
            Ok(self.0.iter().cloned().all(|mut key| {
                if target != Some(CompareTarget::Value) {
                    key.value.clear();
                }
                if target != Some(CompareTarget::Lease) {
                    key.lease = 0;
                }
                test(&key)
            }))
        }

        fn check_revision(&self, _: i64) -> Result<(), ReadError> {
            Ok(())
        }

        fn has_key(&self, _: &[u8]) -> bool {
            false
        }
    }

    /// Returns every target and result, including an unknown one of each, with every kind of
    /// operand.
    fn every_comparison() -> Vec<Compare> {
        use TargetUnion::{CreateRevision, Lease, ModRevision, Value, Version};
        let unions = (0..5).flat_map(|n| {
            let value = Value(n.to_string().into());
            [Version(n), CreateRevision(n), ModRevision(n), Lease(n), value].map(Some)
        });
        let of_union = |union: Option<TargetUnion>| {
            (0..30).map(move |kind| Compare {
                key: "a".into(),
                range_end: "z".into(),
                target: kind / 5,
                result: kind % 5,
                target_union: union.clone(),
            })
        };
        unions.chain([None]).flat_map(of_union).collect()
    }

    #[test]
    fn comparisons_of_one_range_share_two_passes_and_have_their_own_results() {
        let nested = every_comparison().into_iter().map(|it| txn(vec![it], vec![], vec![]));
        let request = txn_request(then(nested.collect()));
        assert_eq!(comparison_passes(&request).count(), 2);
        let key = |n: &i64| KeyValue {
            version: *n,
            create_revision: 4 - n,
            mod_revision: n + 1,
            lease: n % 3,
            value: n.to_string().into(),
            ..KeyValue::default()
        };
        for numbers in [&[][..], &[2], &[2, 2], &[1, 3], &[3, 1, 2], &[0, 4, 4]] {
            let [shared, alone] =
                [(); 2].map(|()| Keys(numbers.iter().map(key).collect(), Cell::new(0)));
            let mut comparisons = Comparisons::new(&request, &shared);
            for op in &request.success {
                let Some(Request::RequestTxn(inner)) = &op.request else { unreachable!() };
                let expected = holds(&inner.compare[0], &alone).unwrap();
                assert_eq!(comparisons.all_hold(inner).unwrap(), expected, "{numbers:?} {inner:?}");
            }
            assert_eq!(shared.1.get(), 2);
        }
    }
}
