//! Follows this member's proposals from the moment when they are sent until they are committed or
//! lost.
//!
//! A *fenced* proposal can be appended only by the leader of one term, and only until that leader
//! closes its number (`node/forwarding.rs`). It is lost if it is not among the committed entries up
//! to either
//!
//! - the first entry of a later term, because the terms in a log never fall, or
//! - the index at which the leader's log ended when it had closed the number.
//!
//! Proposals are recognized by their payload, which contains a request ID and is therefore unique.

use std::collections::BTreeMap;

use mutants::{Mutant, is_on};

use crate::{
    config::Config,
    convert::{Entry, payload},
    proposals::Proposal,
};

/// What can be concluded if a proposal is missing from the committed entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// It is lost, and may be sent again.
    Fenced,
    /// It will get no result, but must not be sent again. Either a snapshot may contain it, or it
    /// was valid only for one leader.
    Once,
    /// Nothing, because its recipient may still pass it on to a later leader.
    Unfenced,
}

#[derive(Debug)]
struct Sent {
    proposal: Proposal,
    delivery: Delivery,
    term: u64,
    /// The number of its message.
    number: u64,
    /// When the leader is asked to close that number.
    overdue_ms: u64,
    /// The highest index that it can have, once its number is closed.
    index_max: Option<u64>,
    /// When it was first found to be missing.
    missing_ms: Option<u64>,
}

impl Sent {
    /// Returns whether the wait for it is over, given the last committed entry. It notes when the
    /// proposal is first missing.
    fn has_ended(&mut self, (index, term): (u64, u64), config: &Config, now_ms: u64) -> bool {
        let is_missing = self.term < term || self.index_max.is_some_and(|max| max <= index);
        // A former leader that is still running passes proposals on as soon as it knows its
        // successor.
        let is_unfenced = self.delivery == Delivery::Unfenced;
        let grace_ms = if is_unfenced { config.election_ms() / 2 } else { 0 };
        is_missing && *self.missing_ms.get_or_insert(now_ms) + grace_ms <= now_ms
    }
}

/// The proposals that a review has ended.
#[derive(Debug, Default)]
pub(crate) struct Missing {
    /// These can never commit. They are in the order in which they were sent.
    pub(crate) lost: Vec<Proposal>,
    /// The tickets of those whose outcome cannot be known.
    pub(crate) unknown: Vec<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// The key is the checksum of the payload, and the value of `count` when it was sent.
    sent: BTreeMap<(u32, u64), Sent>,
    count: u64,
    /// The number of the last message.
    number: u64,
    /// The latest term in which a leader has closed numbers, and the highest of them.
    closed: (u64, u64),
    /// The index and term of the last committed entry.
    committed: (u64, u64),
    review_at_ms: u64,
    /// The number that the leader is asked to close, or 0.
    pub(crate) overdue: u64,
}

impl InFlight {
    /// Records the proposals of one message to the leader of `term`, and returns its number.
    pub(crate) fn send(
        &mut self,
        proposals: Vec<Proposal>,
        delivery: Delivery,
        term: u64,
        config: &Config,
        now_ms: u64,
    ) -> u64 {
        self.number = self.number.saturating_add(1);
        for proposal in proposals {
            self.count += 1;
            let key = (crc32c::crc32c(payload(&proposal.entry)), self.count);
            // The wait grows with each attempt, in case the request to close overtakes a large
            // message.
            let overdue_ms = now_ms + config.tick_ms + now_ms.saturating_sub(proposal.since_ms) / 2;
            let number = self.number;
            let index_max = None;
            let missing_ms = None;
            let sent = Sent { proposal, delivery, term, number, overdue_ms, index_max, missing_ms };
            self.sent.insert(key, sent);
        }
        self.number
    }

    /// Records the next committed entry. Every entry must pass through this or
    /// [`InFlight::skipped`].
    pub(crate) fn committed(&mut self, entry: &Entry) {
        self.advance(entry.index, entry.term);
        if self.sent.is_empty() {
            return;
        }
        let sum = crc32c::crc32c(payload(entry));
        let mut similar = self.sent.range((sum, 0)..=(sum, u64::MAX));
        let same = similar.find(|(_, sent)| payload(&sent.proposal.entry) == payload(entry));
        if let Some((&key, _)) = same {
            self.sent.remove(&key);
        }
    }

    /// Records that a snapshot has replaced the entries up to this one, which this member never
    /// sees.
    pub(crate) fn skipped(&mut self, index: u64, term: u64) {
        self.advance(index, term);
        for sent in self.sent.values_mut() {
            if sent.delivery == Delivery::Fenced && !is_on(Mutant::ResentAfterSnapshot) {
                sent.delivery = Delivery::Once;
            }
        }
    }

    fn advance(&mut self, index: u64, term: u64) {
        if self.committed.1 < term {
            self.review_at_ms = 0;
        }
        self.committed = (index, term);
    }

    /// Records that the leader of `term` had closed the numbers up to `number` when its log ended
    /// at `last`.
    pub(crate) fn closed(&mut self, term: u64, number: u64, last: u64) {
        if (term, number) <= self.closed {
            return;
        }
        self.closed = (term, number);
        self.review_at_ms = 0;
        // The leader remembers what this member asked for before a restart.
        self.number = self.number.max(number);
        for sent in self.sent.values_mut() {
            if sent.term == term && sent.number <= number && sent.delivery != Delivery::Unfenced {
                sent.index_max.get_or_insert(if is_on(Mutant::ResentUncommitted) {
                    0
                } else {
                    last
                });
            }
        }
    }

    /// Ends the proposals that are missing, and forgets those that are no longer wanted.
    pub(crate) fn review(
        &mut self,
        config: &Config,
        now_ms: u64,
        is_wanted: impl Fn(&Proposal) -> bool,
    ) -> Missing {
        let mut missing = Missing::default();
        if now_ms < self.review_at_ms {
            return missing;
        }
        self.review_at_ms = now_ms + config.tick_ms / 2;
        self.sent.retain(|_, sent| is_wanted(&sent.proposal));

        let has_ended = |_: &_, sent: &mut Sent| sent.has_ended(self.committed, config, now_ms);
        let mut ended: Vec<_> = self.sent.extract_if(.., has_ended).collect();
        ended.sort_unstable_by_key(|((_, count), _)| *count);
        for (_, Sent { proposal, delivery, .. }) in ended {
            match delivery {
                Delivery::Fenced if !is_on(Mutant::LostNotResent) => missing.lost.push(proposal),
                Delivery::Unfenced if is_on(Mutant::UnfencedResent) => missing.lost.push(proposal),
                _ => missing.unknown.extend(proposal.ticket),
            }
        }

        self.overdue = self.number_to_close(now_ms);
        missing
    }

    /// Returns the highest number up to which all messages are overdue, or 0. Closing a number
    /// closes the lower ones too.
    fn number_to_close(&self, now_ms: u64) -> u64 {
        let open = self.sent.values().filter(|sent| now_ms < sent.overdue_ms);
        let first_open = open.map(|sent| sent.number).min().unwrap_or(u64::MAX);
        let numbers = self.sent.values().map(|sent| sent.number);
        numbers.filter(|number| *number < first_open).max().unwrap_or(0)
    }
}
