//! Retention: which objects nobody needs any more, from a listing and the time alone.
//!
//! Every moment of the last days can be restored: that takes the newest base from before them and everything
//! after it. Of the time before, one base a day stays. The newest base and what joins to it always stay,
//! however old they are: a cluster that has stopped, or whose clock runs ahead, keeps its backup. So does
//! the base that was last proven to be whole, and for as long as daily bases stay, all segments after it.

use api::ids::ClusterId;

use crate::{
    catalog::Catalog,
    names::{Base, Object, Proof},
};

const DAY_MS: u64 = 24 * 3_600_000;

/// What is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    /// Any moment of so many last milliseconds can be restored.
    pub moments_ms: u64,
    /// One base for each of so many last days.
    pub days: u64,
}

impl Default for Keep {
    fn default() -> Keep {
        Keep { moments_ms: 7 * DAY_MS, days: 30 }
    }
}

/// The objects of a cluster that may go at a time (unix milliseconds), in the order in which they should: a
/// base loses its info first, so that what is half deleted does not count. The listing must be
/// whole.
pub fn expired(catalog: &Catalog, cluster: ClusterId, now_ms: u64, keep: &Keep) -> Vec<Object> {
    let since_ms = now_ms.saturating_sub(keep.moments_ms);
    let daily_ms = now_ms.saturating_sub(keep.days.saturating_mul(DAY_MS));
    let mut objects = Vec::new();
    // Whether a newer history has a base from before the moments that are kept: it is all they need.
    let mut is_replaced = false;
    let mut is_newest = true;
    let proofs = [false, true].map(|only_restores| catalog.proof(cluster, only_restores));
    for (history, contents) in catalog.histories.iter().rev() {
        if history.cluster != cluster {
            continue;
        }
        // The one that the oldest of these moments begins with.
        let old = contents.bases.keys().rfind(|base| base.time_ms <= since_ms);
        let anchor = old.filter(|_| !is_replaced).copied();
        let needed = |base: &Base| match anchor {
            Some(anchor) => *base >= anchor,
            None => !is_replaced,
        };
        // It proves that a log joins to this history.
        let end = contents.ends().pop().filter(|_| is_newest);
        let (proven, outdated): (Vec<Proof>, Vec<Proof>) =
            contents.proofs.iter().partition(|proof| proofs.contains(&Some(**proof)));
        objects.extend(outdated.into_iter().map(|proof| Object::Proof(*history, proof)));
        // Not for ever: proofs may have been switched off.
        let last_proof =
            proofs[0].filter(|proof| proven.contains(proof) && proof.time_ms >= daily_ms);
        let mut day = None;
        for base in contents.bases.keys() {
            // The first of each day.
            let of = Some(base.time_ms / DAY_MS);
            let is_daily = std::mem::replace(&mut day, of) != of && base.time_ms >= daily_ms;
            if !needed(base) && !is_daily && proven.iter().all(|proof| proof.base != *base) {
                objects.push(Object::Info(*history, *base));
                objects.push(Object::Image(*history, *base));
            }
        }
        for base in contents.fragments.keys() {
            // Nobody is still at work on it.
            if base.time_ms + DAY_MS < now_ms {
                objects.push(Object::Info(*history, *base));
                objects.push(Object::Image(*history, *base));
            }
        }
        for segment in contents.segments.keys() {
            let is_needed = match anchor {
                Some(anchor) => segment.last > anchor.index,
                None => !is_replaced,
            };
            let is_proven = last_proof.is_some_and(|proof| segment.last > proof.base.index);
            if !is_needed && !is_proven && end != Some(*segment) {
                objects.push(Object::Segment(*history, *segment));
            }
        }
        is_replaced |= anchor.is_some();
        is_newest &= contents.bases.is_empty();
    }
    objects
}

#[cfg(test)]
mod tests;
