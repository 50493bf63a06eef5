//! Keeping a bucket tidy: neighbours are merged, what a larger segment covers goes, and so does what is
//! too old. One thing at a time, and only by the leader.
//!
//! A merge is two errands, which do not know each other. The first fetches the parts and stores the joined
//! segment. The second finds, in a later listing, a segment that covers others, fetches it to see that it is
//! whole, and then deletes what it covers. So whoever leads next goes on with what was left.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, VecDeque},
};

use api::ids::RaftIndex;
use mutants::{Mutant, is_on};

use super::{
    Answer, Request, Shipper, Work,
    calls::{Call, Errand, Pause},
};
use crate::{
    catalog::Contents,
    merge,
    names::{History, Object, Segment},
    retention,
};

/// Objects that one request deletes: what S3 allows.
const DELETE_MAX: usize = 1000;
/// The slowest line that a merge is waited for on, in bytes a millisecond.
const SLOWEST_BYTES_PER_MS: u64 = 1000;

/// What is to be done, and when it may be.
#[derive(Debug, Default)]
pub(super) struct Upkeep {
    /// Errands that have not begun, each with the milliseconds that it may take.
    waiting: VecDeque<(Errand, Work, u64)>,
    pause: Pause,
    /// Objects that are locked are not tried again before this.
    locked_until_ms: u64,
    /// Segments that cannot be read: they cover nothing.
    damaged: BTreeSet<Segment>,
}

impl Shipper {
    /// Finds out what a listing leaves to do, unless the errands of an earlier one are not done.
    pub(super) fn tidy(&mut self, history: History, now_ms: u64) {
        let waits = self.upkeep.waiting.iter().any(|(errand, ..)| !errand.is_delete());
        if waits || self.calls.any(|call| matches!(call, Call::Upkeep(_))) {
            return;
        }
        let Some(mut contents) = self.catalog.histories.get(&history).cloned() else { return };
        contents.segments.retain(|segment, _| !self.upkeep.damaged.contains(segment));
        let copy = |errand, chain: Vec<Segment>, into| {
            let bytes: u64 = chain.iter().map(|segment| contents.segments[segment]).sum();
            let time_ms = self.settings.request_ms + bytes / SLOWEST_BYTES_PER_MS;
            (errand, Work::Copy { history, chain, into }, time_ms)
        };
        let mut errands = Vec::new();
        for chain in merges(&contents, self.hold, &self.settings.merge) {
            let into = merge::name(&chain).filter(|name| !self.upkeep.damaged.contains(name));
            if into.is_some() {
                errands.push(copy(Errand::Merge(names_of(history, &chain)), chain, into));
            }
        }
        if self.upkeep.locked_until_ms <= now_ms {
            for (whole, covered) in covering(&contents) {
                errands.push(copy(Errand::Check(names_of(history, &covered)), vec![whole], None));
            }
        }
        // First: its plan names segments that the others delete.
        if let Some(plan) =
            self.verify.due(&self.catalog, history, &self.settings, (self.state.time_ms, now_ms))
        {
            let work = Work::Verify(Box::new(plan));
            self.upkeep.waiting.push_back((Errand::Verify, work, self.settings.base_ms));
        }
        self.upkeep.waiting.extend(errands);
    }

    /// Begins the next errand, if none is under way.
    pub(super) fn next_errand(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        if !self.is_stopping
            && self.upkeep.pause.is_over(now_ms)
            && !self.calls.any(|call| matches!(call, Call::Upkeep(_)))
            && let Some((errand, work, time_ms)) = self.upkeep.waiting.pop_front()
        {
            self.calls.ask(Call::Upkeep(errand), work, now_ms + time_ms, out);
        }
    }

    /// Has objects deleted, before all other errands.
    fn delete(&mut self, names: &[String]) {
        for names in names.chunks(DELETE_MAX).rev() {
            let (errand, work) =
                (Errand::Delete(names.len()), Work::Delete { names: names.to_vec() });
            self.upkeep.waiting.push_front((errand, work, self.settings.request_ms));
        }
    }

    /// Deletes what is too old.
    pub(super) fn retain(&mut self) {
        let (time_ms, keep) = (self.state.time_ms, &self.settings.keep);
        let expired = retention::expired(&self.catalog, self.cluster, time_ms, keep);
        self.delete(&expired.iter().map(Object::to_string).collect::<Vec<_>>());
    }

    /// Takes the times of proofs from a listing.
    pub(super) fn note_proofs(&mut self) {
        let newest = |only_restores| self.catalog.proof(self.cluster, only_restores);
        let [checked_ms, restored_ms] =
            [false, true].map(|kind| newest(kind).map_or(0, |proof| proof.time_ms));
        if checked_ms > self.status.checked_ms {
            self.status.verify_error.clear();
        }
        (self.status.checked_ms, self.status.restored_ms) = (checked_ms, restored_ms);
    }

    pub(super) fn errand_done(&mut self, errand: Errand, answer: Answer, now_ms: u64) {
        self.upkeep.pause.over();
        match (errand, answer) {
            (_, Answer::Damaged(segment, why)) => self.damaged(segment, why, now_ms),
            (Errand::Merge(parts), _) => {
                self.status.merged += parts.len() as u64;
                if is_on(Mutant::PartsDeletedUnverified) {
                    self.delete(&parts);
                }
            }
            (Errand::Check(covered), _) => self.delete(&covered),
            (Errand::Verify, _) => {
                self.verify.done(&self.settings, now_ms);
                self.list_at_ms = now_ms;
            }
            (Errand::Delete(count), answer) => {
                let refused = if let Answer::Deleted { refused } = answer { refused } else { 0 };
                self.status.deleted += count.saturating_sub(refused) as u64;
                self.status.refused += refused as u64;
                if refused > 0 {
                    self.upkeep.locked_until_ms = now_ms + self.settings.audit_ms;
                }
            }
        }
    }

    /// Gives up what the last listing led to: the next one finds what is left.
    pub(super) fn errand_failed(&mut self, errand: &Errand, now_ms: u64) {
        self.upkeep.waiting.retain(|(waiting, ..)| waiting.is_delete() && !errand.is_delete());
        self.upkeep.pause.failed(now_ms, self.settings.pause_ms);
        if matches!(errand, Errand::Verify) {
            self.verify.failed(&self.settings, now_ms);
            self.status.verify_error = self.status.last_error.clone();
            // A new base needs nothing of what is there.
            (self.wants_base, self.list_at_ms) = (true, now_ms);
        }
    }

    /// Makes up for a damaged segment by a new base, unless there is one behind it.
    fn damaged(&mut self, segment: Segment, why: String, now_ms: u64) {
        if !self.upkeep.damaged.insert(segment) {
            return;
        }
        self.status.failures += 1;
        self.status.lost += 1;
        self.status.last_error = why;
        let contents = self.status.history.and_then(|history| self.catalog.histories.get(&history));
        let base = contents.and_then(|contents| contents.bases.keys().next_back());
        self.wants_base |= base.is_none_or(|base| base.index < segment.last);
        self.list_at_ms = now_ms;
    }
}

/// Chooses neighbours to merge, up to the entry `end`: for each base among those that lead to the next.
fn merges(contents: &Contents, mut end: RaftIndex, policy: &merge::Policy) -> Vec<Vec<Segment>> {
    let mut merges = Vec::new();
    for base in contents.bases.keys().rev() {
        let (mut chain, _) = contents.chain(base.index, |_| false);
        // One that leads across a base stays: merged on and on, it would keep old entries from expiring.
        chain.retain(|(segment, _)| base.index < segment.first && segment.last <= end);
        if let Some(run) = merge::choose(&chain, policy) {
            merges.push(chain[run].iter().map(|(segment, _)| *segment).collect());
        }
        end = end.min(base.index);
    }
    merges
}

/// Finds the segments that cover others. Of two with the same entries, one covers the other.
fn covering(contents: &Contents) -> Vec<(Segment, Vec<Segment>)> {
    let mut sorted: Vec<Segment> = contents.segments.keys().copied().collect();
    sorted.sort_by_key(|segment| (segment.first, Reverse((segment.last, *segment))));
    let mut found: Vec<(Segment, Vec<Segment>)> = Vec::new();
    for segment in sorted {
        match found.last_mut() {
            Some((whole, covered)) if whole.covers(&segment) => covered.push(segment),
            _ => found.push((segment, Vec::new())),
        }
    }
    found.retain(|(_, covered)| !covered.is_empty());
    found
}

fn names_of(history: History, segments: &[Segment]) -> Vec<String> {
    segments.iter().map(|segment| Object::Segment(history, *segment).to_string()).collect()
}
