//! Merging: neighbours become one larger segment, so that a restore has few to fetch and a listing stays
//! short.
//!
//! Every merge fetches and stores again what was there. So nothing is merged while there are few segments;
//! then the newest ones become one, as far back as they are small beside all that is newer.
//! `the_cost_is_bounded` in the tests computes how often a byte is copied. [`crate::pack`] does the copying.

use std::ops::Range;

use crate::names;

/// When to merge, and how far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// So many segments may stay as they are, not counting those that are full. (What a leader has shipped
    /// since it last looked comes on top.)
    pub count: usize,
    /// Bytes, as they are stored, from which on a segment is full. Newer segments wait
    /// while a merge runs, and one of this size takes ten seconds at 1 Gbit/s.
    pub full_bytes: u64,
}

impl Default for Policy {
    fn default() -> Policy {
        // With the two that lead across its base and the next, a restore reads twelve.
        Policy { count: 10, full_bytes: 1 << 30 }
    }
}

/// Which neighbours of a chain to merge now, if any. The chain is in order, each segment with its bytes.
pub fn choose(chain: &[(names::Segment, u64)], policy: &Policy) -> Option<Range<usize>> {
    let is_full = |(_, bytes): &(names::Segment, u64)| *bytes >= policy.full_bytes;
    let growing = chain.iter().rposition(is_full).map_or(0, |full| full + 1);
    if chain.len() - growing <= policy.count.max(1) {
        return None;
    }
    // The more places there are behind a segment, the more has to gather in them before it is copied again.
    let end = growing + policy.count.max(1);
    let is_outgrown = |at: &usize| {
        let newer: u64 = chain[at + 1..].iter().map(|(_, bytes)| bytes).sum();
        chain[*at].1 * (end - at) as u64 <= newer * 2
    };
    let from = (growing..end).find(is_outgrown).unwrap_or(end - 1);
    // No further than one that is full.
    let mut to = from;
    let mut joined = 0;
    while to < chain.len() && (joined < policy.full_bytes || to < from + 2) {
        joined += chain[to].1;
        to += 1;
    }
    Some(from..to)
}

/// The name of what the segments of a chain are merged to; `None` without any.
pub fn name(chain: &[names::Segment]) -> Option<names::Segment> {
    chain.iter().copied().reduce(|merged, next| names::Segment {
        first: merged.first,
        revision: merged.revision.max(next.revision),
        time_ms: merged.time_ms.max(next.time_ms),
        ..next
    })
}

#[cfg(test)]
mod tests;
