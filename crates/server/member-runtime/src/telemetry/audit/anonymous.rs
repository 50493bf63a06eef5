//! Limits the records of clients without credentials, so that they can neither rotate the log away
//! nor fill its queue. Calls beyond the limits are counted, and the counts are written every few
//! minutes.
//!
//! Together, the records and the counts add less than 5 MB a day.

use std::{collections::HashMap, sync::Arc};

/// The allowance of all such clients together, and that of each one.
const OF_ALL: Allowance = Allowance { burst_bytes: 256 << 10, ms_per_byte: 32 };
const OF_ONE: Allowance = Allowance { burst_bytes: 64 << 10, ms_per_byte: 128 };
/// The most clients whose allowance is tracked. Any others share one.
const CLIENTS_MAX: usize = 1024;
/// The most combinations of client, method and code that are counted apart.
const COUNTS_MAX: usize = 16;
/// The longest client name or method that a count keeps.
const NAME_CHARS_MAX: usize = 64;
/// The time for which calls are counted before the counts are written.
const SUMMARY_MS: u64 = 300_000;
/// The name that stands for all others.
const OTHERS: &str = "*";

/// A token bucket. Its state is the time at which it will be full again.
struct Allowance {
    burst_bytes: u64,
    ms_per_byte: u64,
}

impl Allowance {
    /// Returns the state after `bytes` are taken, if that many are left.
    fn take(&self, full_at_ms: u64, bytes: usize, now_ms: u64) -> Option<u64> {
        let after = full_at_ms.max(now_ms) + bytes as u64 * self.ms_per_byte;
        (after - now_ms <= self.burst_bytes * self.ms_per_byte).then_some(after)
    }
}

/// What the calls that are counted together have in common.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Kind<Name = String> {
    pub(super) client: Name,
    pub(super) method: Name,
    pub(super) code: Name,
}

impl Kind<&str> {
    fn shortened(self) -> Kind {
        let shorten = |name: &str| name.chars().take(NAME_CHARS_MAX).collect::<String>();
        Kind {
            client: shorten(self.client),
            method: shorten(self.method),
            code: shorten(self.code),
        }
    }
}

/// The allowances, and the counts of the calls beyond them.
#[derive(Default)]
pub(super) struct Anonymous {
    all_full_at_ms: u64,
    full_at_ms: HashMap<Arc<str>, u64>,
    counts: Vec<(Kind, u64)>,
    counted_since_ms: u64,
}

impl Anonymous {
    /// Returns whether a record of this size may be written. Otherwise it counts the call.
    pub(super) fn admit(&mut self, kind: Kind<&str>, bytes: usize, now_ms: u64) -> bool {
        let is_allowed = self.charge(kind.client, bytes, now_ms);
        if !is_allowed {
            self.count(kind.shortened(), now_ms);
        }
        is_allowed
    }

    /// Takes `bytes` from the client's allowance and from the common one, or from neither.
    fn charge(&mut self, client: &str, bytes: usize, now_ms: u64) -> bool {
        let is_tracked =
            self.full_at_ms.len() < CLIENTS_MAX || self.full_at_ms.contains_key(client);
        let client = if is_tracked { client } else { OTHERS };

        let own = self.full_at_ms.get(client).copied().unwrap_or(0);
        let Some(own) = OF_ONE.take(own, bytes, now_ms) else { return false };
        let Some(all) = OF_ALL.take(self.all_full_at_ms, bytes, now_ms) else { return false };

        self.all_full_at_ms = all;
        // A client whose allowance is full again needs no entry.
        self.full_at_ms.retain(|_, at_ms| *at_ms > now_ms);
        self.full_at_ms.insert(client.into(), own);
        true
    }

    fn count(&mut self, mut kind: Kind, now_ms: u64) {
        if self.counts.is_empty() {
            self.counted_since_ms = now_ms;
        }

        if self.counts.len() >= COUNTS_MAX && self.counts.iter().all(|(it, _)| *it != kind) {
            kind = Kind { client: OTHERS, method: OTHERS, code: OTHERS }.shortened();
        }
        match self.counts.iter_mut().find(|(it, _)| *it == kind) {
            Some((_, count)) => *count += 1,
            None => self.counts.push((kind, 1)),
        }
    }

    /// Takes the counts if they are due at `now_ms`.
    pub(super) fn take_counts(&mut self, now_ms: u64) -> Vec<(Kind, u64)> {
        let is_due = now_ms.saturating_sub(self.counted_since_ms) >= SUMMARY_MS;
        if is_due { std::mem::take(&mut self.counts) } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(client: &str) -> Kind<&str> {
        Kind { client, method: "KV/Put", code: "Unauthenticated" }
    }

    #[test]
    fn a_flood_from_many_addresses_adds_little_in_a_day_and_every_call_is_accounted_for() {
        let mut anonymous = Anonymous::default();
        let mut bytes = 0;
        let mut calls = 0;
        for second in 0..=86_400 {
            let client = format!("addr:{second}");
            let now_ms = second * 1000;
            if anonymous.admit(put(&client), 200, now_ms) {
                bytes += 200;
                calls += 1;
            }
            let counts = anonymous.take_counts(if second == 86_400 { u64::MAX } else { now_ms });
            bytes += 200 * counts.len();
            calls += counts.iter().map(|(_, count)| count).sum::<u64>();
        }
        assert!(bytes < 5_000_000 && calls == 86_401, "{bytes} bytes, {calls} calls");
    }

    #[test]
    fn one_client_cannot_use_up_the_allowance_of_another() {
        let mut anonymous = Anonymous::default();
        let mut admit = |client| anonymous.admit(put(client), 1024, 0);
        assert_eq!((0..1000).filter(|_| admit("addr:a")).count(), 64);
        assert!(admit("addr:b"));
    }
}
