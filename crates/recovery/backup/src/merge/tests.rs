//! Merging costs what it is said to cost.

use api::ids::{RaftIndex, Term};

use super::*;

/// All segments between two bases, looked at every 10 seconds: a day of a quiet cluster, 256 MB of a busy
/// one, 2 GB of a very busy one.
#[test]
fn the_cost_is_bounded() {
    for (segments, bytes, most) in
        [(172_800, 1_000, 9.5), (13_000, 20_000, 5.0), (500, 4_000_000, 2.0)]
    {
        let policy = Policy::default();
        let mut chain: Vec<(names::Segment, u64)> = Vec::new();
        let (mut stored, mut merged, mut longest) = (0u64, 0u64, 0);
        for at in 1..=segments {
            let (first, last) = (RaftIndex(at), RaftIndex(at));
            let name =
                names::Segment { first, last, term: Term(1), crc: 0, revision: 1, time_ms: 0 };
            chain.push((name, bytes));
            stored += bytes;
            if at % 20 != 0 {
                continue;
            }
            while let Some(run) = choose(&chain, &policy) {
                let total = chain[run.clone()].iter().map(|(_, bytes)| bytes).sum();
                merged += total;
                let joined =
                    names::Segment { last: chain[run.end - 1].0.last, ..chain[run.start].0 };
                chain.splice(run, [(joined, total)]);
            }
            longest = longest.max(chain.iter().filter(|(_, b)| *b < policy.full_bytes).count());
        }
        let cost = merged as f64 / stored as f64;
        println!("{segments} of {bytes} bytes: {cost:.2} times merged, {longest} growing");
        assert!(cost < most, "{segments} segments of {bytes} bytes: merged {cost:.2} times");
        assert!(longest <= policy.count);
        let full = chain.len().saturating_sub(policy.count) as u64;
        assert!(full <= stored / policy.full_bytes + 1, "{full} full ones");
    }
}
