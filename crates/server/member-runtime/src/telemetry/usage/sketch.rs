//! Counts load by name in bounded memory, with the Misra-Gries algorithm for three measures at
//! once.
//!
//! Each row has a *credit* for requests, bytes and cost. When the table is full, every credit is
//! reduced by the ([`KEPT`] + 1)th largest of its measure, and rows without any credit are removed.
//! The reductions of a measure add up to at most 1/([`KEPT`] + 1) of its total. No name is ever
//! overcounted, and none is undercounted by more than that, whatever the order of the names.

use std::collections::HashMap;

/// Limits the error to 0.04 % of the total, which is 4 % of a name that has 1 % of it.
const KEPT: usize = 2500;
/// The size at which the table is pruned. At most `3 * KEPT` rows remain.
const ROWS_MAX: usize = 4 * KEPT;
/// Names are cut to this length.
const NAME_BYTES_MAX: usize = api::prefix::GROUP_BYTES_MAX;

/// An amount of load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) requests: u64,
    pub(crate) bytes: u64,
    pub(crate) cost: u64,
    pub(crate) errors: u64,
}

impl Counts {
    pub(crate) fn add(&mut self, other: Counts) {
        self.requests += other.requests;
        self.bytes += other.bytes;
        self.cost += other.cost;
        self.errors += other.errors;
    }

    fn measures(&self) -> [u64; 3] {
        [self.requests, self.bytes, self.cost]
    }

    /// Returns whether this is at least 0.01 % of `total` in some measure. Leaving out the rest
    /// adds at most 1 % to the error of a name that has 1 % of a cluster's load.
    pub(crate) fn is_notable_in(&self, total: &Counts) -> bool {
        let mut shares = self.measures().into_iter().zip(total.measures());
        shares.any(|(own, total)| own > 0 && own >= total / 10_000)
    }
}

/// Cuts a name to the length that is counted.
pub(crate) fn shortened(name: &[u8]) -> &[u8] {
    &name[..name.len().min(NAME_BYTES_MAX)]
}

#[derive(Debug, Default)]
pub(super) struct Sketch(HashMap<Box<[u8]>, (Counts, [u64; 3])>);

impl Sketch {
    pub(super) fn add(&mut self, name: &[u8], counts: Counts) {
        let name = shortened(name);
        if let Some((sum, credits)) = self.0.get_mut(name) {
            sum.add(counts);
            credits.iter_mut().zip(counts.measures()).for_each(|(credit, more)| *credit += more);
            return;
        }
        self.0.insert(name.into(), (counts, counts.measures()));
        if self.0.len() >= ROWS_MAX {
            self.prune();
        }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = (&[u8], Counts)> {
        self.0.iter().map(|(name, (counts, _))| (&**name, *counts))
    }

    fn prune(&mut self) {
        let cuts = [0, 1, 2].map(|measure| {
            let mut credits: Vec<u64> = self.0.values().map(|row| row.1[measure]).collect();
            *credits.select_nth_unstable_by(KEPT, |one, other| other.cmp(one)).1
        });
        self.0.retain(|_, (_, credits)| {
            credits.iter_mut().zip(cuts).for_each(|(it, cut)| *it = it.saturating_sub(cut));
            *credits != [0; 3]
        });
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    /// Checks the bounds on memory and error for 60,000 pairs of a name and a size.
    fn check(mut call: impl FnMut(u64) -> (u64, u64)) {
        let mut sketch = Sketch::default();
        let mut total = Counts::default();
        let mut exact = HashMap::<u64, Counts>::new();
        for number in 0..60_000 {
            let (name, bytes) = call(number);
            let counts = Counts { requests: 1, bytes, cost: 10 + bytes / 500, errors: 0 };
            sketch.add(&name.to_be_bytes(), counts);
            exact.entry(name).or_default().add(counts);
            total.add(counts);
            assert!(sketch.0.len() < ROWS_MAX);
        }
        assert!(exact.len() > ROWS_MAX, "the table overflowed");
        for (name, exact) in exact {
            let found = sketch.0.get(&name.to_be_bytes()[..]).map(|row| row.0).unwrap_or_default();
            for at in 0..3 {
                let missing = exact.measures()[at] - found.measures()[at];
                assert!(missing <= total.measures()[at] / 2500, "{name}: {found:?}, {exact:?}");
            }
        }
    }

    #[test]
    fn the_error_is_bounded_for_adversarial_distributions() {
        // A client with 1 % of the requests, all tiny, among large requests that never repeat a
        // name.
        check(|number| if number % 100 == 0 { (0, 1) } else { (number, 1 << 20) });
        // A client that is large only in bytes, and starts after the table has filled.
        check(|number| if number > 30_000 && number % 5000 == 0 { (0, 9000) } else { (number, 1) });
        // More names than fit, in rotation, so that each is evicted just before it returns.
        check(|number| (number % (ROWS_MAX as u64 + 1), 100));
        let mut random = StdRng::seed_from_u64(1);
        check(|_| (1e9_f64.powf(random.random()) as u64, 1 << random.random_range(0..20)));
    }
}
