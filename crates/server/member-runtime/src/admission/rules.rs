//! Quotas by prefix: which are in effect, and whether a write fits.
//!
//! A member checks a write before it proposes it, against its own sizes. Applying an entry never
//! looks at quotas, so members with different flags, and members that run etcd, stay equal.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use api::{
    etcdserverpb::{PutRequest, RequestOp, request_op::Request},
    oxetcdpb::{Quota, QuotaUse},
    prefix,
};
use bytes::Bytes;
use mvcc::Sizes;

use crate::telemetry::usage::percent;

/// The most prefixes that are listed for a pattern with a wildcard.
const LISTED_MAX: usize = 200;

/// What a write adds to one limited prefix.
pub(super) struct Charge<'a> {
    pub(super) pattern: &'a [u8],
    pub(super) prefix: &'a [u8],
    pub(super) limit: u64,
    pub(super) bytes: u64,
    /// One of the write's keys under the prefix.
    pub(super) key: &'a [u8],
}

/// The quotas in effect: those of the flags, overridden by those that were set at run time.
#[derive(Debug)]
pub(super) struct Rules {
    /// The run-time quotas from which these rules were made.
    pub(super) run_time: Arc<[Quota]>,
    literals: BTreeMap<Bytes, u64>,
    /// The lengths of `literals`.
    lengths: BTreeSet<usize>,
    wildcards: BTreeMap<Bytes, u64>,
}

impl Rules {
    pub(super) fn new(flags: &[Quota], run_time: Arc<[Quota]>) -> Rules {
        let all = flags.iter().chain(&*run_time).map(|it| (it.pattern.clone(), it.limit));
        let (wildcards, literals): (BTreeMap<_, _>, BTreeMap<_, _>) =
            all.partition(|(pattern, _)| prefix::has_wildcard(pattern));
        Rules { run_time, lengths: literals.keys().map(Bytes::len).collect(), literals, wildcards }
    }

    pub(super) fn patterns(&self) -> impl Iterator<Item = Bytes> {
        self.literals.keys().chain(self.wildcards.keys()).cloned()
    }

    /// Returns the pattern, prefix and limit of each quota that limits a key. A prefix that has a
    /// quota of its own is exempt from the wildcards that match exactly that prefix.
    fn limiting<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = (&'a [u8], &'a [u8], u64)> {
        let prefixes = self.lengths.range(..=key.len()).map(move |length| &key[..*length]);
        let literals = prefixes.filter_map(|it| Some((it, it, *self.literals.get(it)?)));
        let wildcards = self.wildcards.iter().filter_map(move |(pattern, limit)| {
            let prefix = prefix::matched(pattern, key)?;
            (!self.literals.contains_key(prefix)).then_some((&pattern[..], prefix, *limit))
        });
        literals.chain(wildcards).filter(|(.., limit)| *limit > 0)
    }

    /// Returns what a write adds to each limited prefix if the larger of its two branches is taken.
    pub(super) fn charges<'a>(
        &'a self,
        branches: &[Vec<&'a PutRequest>; 2],
        bytes_of: impl Fn(&PutRequest) -> u64,
    ) -> Vec<Charge<'a>> {
        let mut sums = BTreeMap::new();
        for (branch, puts) in branches.iter().enumerate() {
            for &put in puts {
                for quota in self.limiting(&put.key) {
                    sums.entry(quota).or_insert((&put.key[..], [0, 0])).1[branch] += bytes_of(put);
                }
            }
        }
        let charges = sums.into_iter().map(|((pattern, prefix, limit), (key, [one, other]))| {
            Charge { pattern, prefix, limit, bytes: u64::max(one, other), key }
        });
        charges.collect()
    }

    /// Lists how full the quotas are, fullest first.
    pub(super) fn uses(&self, sizes: &Sizes) -> Vec<QuotaUse> {
        let row = |pattern: &Bytes, limit, prefix: Bytes, bytes| QuotaUse {
            quota: Some(Quota { pattern: pattern.clone(), limit }),
            prefix,
            bytes,
            run_time: self.run_time.binary_search_by(|it| it.pattern.cmp(pattern)).is_ok(),
            counting: !sizes.is_complete(Some(pattern)),
            rejecting: false,
        };

        let literals = self.literals.iter();
        let mut uses: Vec<_> = literals
            .map(|(it, limit)| row(it, *limit, it.clone(), sizes.of(it, it).bytes))
            .collect();

        for (pattern, limit) in &self.wildcards {
            let mut listing = sizes.matches(pattern, LISTED_MAX + self.literals.len());
            listing.rows.retain(|(prefix, _)| !self.literals.contains_key(prefix));
            listing.rows.truncate(LISTED_MAX);
            if listing.rows.is_empty() || listing.others.versions > 0 {
                listing.rows.push((pattern.clone(), listing.others));
            }
            let rows = listing.rows.into_iter();
            uses.extend(rows.map(|(prefix, size)| row(pattern, *limit, prefix, size.bytes)));
        }

        uses.sort_by_key(|used| Reverse((percent(used), used.bytes)));
        uses
    }
}

/// Returns the puts in a branch of a transaction, including both branches of nested ones.
pub(super) fn puts_of(ops: &[RequestOp]) -> Vec<&PutRequest> {
    let mut puts = Vec::new();
    for op in ops {
        match &op.request {
            Some(Request::RequestPut(put)) => puts.push(put),
            Some(Request::RequestTxn(txn)) => {
                puts.extend(puts_of(&txn.success));
                puts.extend(puts_of(&txn.failure));
            }
            _ => {}
        }
    }
    puts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quotas(list: &[(&'static str, u64)]) -> Vec<Quota> {
        list.iter()
            .map(|(pattern, limit)| Quota { pattern: (*pattern).into(), limit: *limit })
            .collect()
    }

    /// Returns the prefix that rejects puts of 100 bytes when every prefix holds 1,000 bytes.
    fn exceeded(rules: &Rules, keys: &[&'static str]) -> Option<String> {
        let put = |key: &&'static str| PutRequest { key: (*key).into(), ..PutRequest::default() };
        let puts: Vec<_> = keys.iter().map(put).collect();
        let charges = rules.charges(&[puts.iter().collect(), vec![&puts[0]]], |_| 100);
        let exceeded = charges.iter().find(|it| 1000 + it.bytes > it.limit)?;
        Some(String::from_utf8_lossy(exceeded.prefix).into_owned())
    }

    #[test]
    fn nested_quotas_all_apply_and_a_named_prefix_overrides_its_wildcard() {
        let flags = quotas(&[("/t/*/", 1100), ("/t/small/", 5000), ("/t/big/logs/", 1050)]);
        let run_time = quotas(&[("/t/big/", 9000), ("/t/free/", 0), ("/t/small/", 1099)]);
        let rules = Rules::new(&flags, run_time.into());
        assert_eq!(exceeded(&rules, &["/t/a/1", "/t/b/1", "/other", "/other"]), None);
        assert_eq!(exceeded(&rules, &["/t/a/1", "/t/a/2"]).unwrap(), "/t/a/");
        assert_eq!(exceeded(&rules, &["/t/big/1", "/t/big/2", "/t/free/1", "/t/free/2"]), None);
        assert_eq!(exceeded(&rules, &["/t/big/logs/1"]).unwrap(), "/t/big/logs/");
        assert_eq!(exceeded(&rules, &["/t/small/1"]).unwrap(), "/t/small/");
    }
}
