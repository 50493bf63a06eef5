//! The queue of proposals. They wait here for the next ready, which takes them all at once, and for
//! a leader if there is none. A membership change also waits for the previous one to be applied.
//!
//! A membership change is only valid for the membership against which it was checked, so it is
//! discarded if another change takes effect first. etcd discards only those that arrive while
//! another is pending.

use std::collections::VecDeque;

use crate::convert::{Entry, EntryType, payload_len};

/// The waiting proposals, oldest first.
#[derive(Debug)]
pub(crate) struct Proposals {
    normal: VecDeque<Proposal>,
    conf_changes: VecDeque<Proposal>,
    bytes: usize,
    max_count: usize,
    pub(crate) max_bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Proposal {
    /// The proposer's ID for it, or `None` if it comes from another member.
    pub(crate) ticket: Option<u64>,
    pub(crate) since_ms: u64,
    pub(crate) entry: Entry,
}

impl Proposal {
    pub(crate) fn is_conf_change(&self) -> bool {
        self.entry.entry_type != EntryType::EntryNormal
    }
}

impl Proposals {
    /// Creates a queue that holds at most `max_count` proposals and `max_bytes` in total.
    pub(crate) fn new(max_count: usize, max_bytes: usize) -> Proposals {
        Proposals {
            normal: VecDeque::new(),
            conf_changes: VecDeque::new(),
            bytes: 0,
            max_count,
            max_bytes,
        }
    }

    /// Returns whether `entry` would exceed a limit. An empty queue accepts any entry.
    pub(crate) fn is_full(&self, entry: &Entry) -> bool {
        let count = self.len();
        let bytes = self.bytes + payload_len(entry);
        count != 0 && (self.max_count <= count || self.max_bytes < bytes)
    }

    pub(crate) fn push(&mut self, proposal: Proposal) {
        self.count_in(&proposal).push_back(proposal);
    }

    /// Puts lost proposals in front of the others. They were admitted before, so no limit applies.
    pub(crate) fn put_back(&mut self, lost: Vec<Proposal>) {
        for proposal in lost.into_iter().rev() {
            self.count_in(&proposal).push_front(proposal);
        }
    }

    /// Counts the size of a proposal, and returns the queue to which it must be added.
    fn count_in(&mut self, proposal: &Proposal) -> &mut VecDeque<Proposal> {
        self.bytes += payload_len(&proposal.entry);
        if proposal.is_conf_change() { &mut self.conf_changes } else { &mut self.normal }
    }

    pub(crate) fn len(&self) -> usize {
        self.normal.len() + self.conf_changes.len()
    }

    /// Takes the oldest proposals, up to `max_size` bytes in total but at least one if there is
    /// any. Either all of them are this member's own, or none is.
    pub(crate) fn take_batch(&mut self, max_size: u64) -> Vec<Proposal> {
        let mut size = 0;
        let fits = self.normal.iter().take_while(|waiting| {
            let first = size == 0;
            size += payload_len(&waiting.entry) as u64 + 1;
            first
                || (size <= max_size && waiting.ticket.is_some() == self.normal[0].ticket.is_some())
        });
        let count = fits.count();
        let batch: Vec<Proposal> = self.normal.drain(..count).collect();
        self.bytes -= batch.iter().map(|taken| payload_len(&taken.entry)).sum::<usize>();
        batch
    }

    pub(crate) fn take_conf_change(&mut self) -> Option<Proposal> {
        let change = self.conf_changes.pop_front()?;
        self.bytes -= payload_len(&change.entry);
        Some(change)
    }

    /// Discards the membership changes that were checked before the change at `conf_index`. Those
    /// from etcd members carry no such index, and count as checked on their arrival.
    pub(crate) fn discard_outdated(&mut self, conf_index: u64) {
        self.conf_changes.retain_mut(|Proposal { entry, .. }| {
            if entry.index == 0 {
                entry.index = conf_index;
            }
            let is_outdated = entry.index < conf_index;
            self.bytes -= if is_outdated { payload_len(entry) } else { 0 };
            !is_outdated
        });
    }

    /// Returns whether a proposal other than a membership change was queued before `now_ms`.
    pub(crate) fn has_waited(&self, now_ms: u64) -> bool {
        self.normal.front().is_some_and(|oldest| oldest.since_ms < now_ms)
    }

    /// Discards this member's proposals whose clients have left.
    pub(crate) fn discard_abandoned(&mut self, is_awaited: impl Fn(u64) -> bool) {
        for queue in [&mut self.normal, &mut self.conf_changes] {
            queue.retain(|waiting| {
                let is_kept = waiting.ticket.is_none_or(&is_awaited);
                self.bytes -= if is_kept { 0 } else { payload_len(&waiting.entry) };
                is_kept
            });
        }
    }

    /// Drops the proposals that were queued before `since_ms`, and returns their tickets.
    pub(crate) fn expire(&mut self, since_ms: u64) -> Vec<u64> {
        let mut tickets = Vec::new();
        for queue in [&mut self.normal, &mut self.conf_changes] {
            while queue.front().is_some_and(|waiting| waiting.since_ms < since_ms) {
                let expired = queue.pop_front().expect("the front was just seen");
                self.bytes -= payload_len(&expired.entry);
                tickets.extend(expired.ticket);
            }
        }
        tickets
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::proposal;

    fn of_size(size: usize) -> Entry {
        proposal(vec![0; size].into())
    }

    fn queued(size: usize, conf_change: bool, since_ms: u64) -> Proposal {
        let entry_type =
            if conf_change { EntryType::EntryConfChange } else { EntryType::EntryNormal };
        Proposal { ticket: None, since_ms, entry: Entry { entry_type, ..of_size(size) } }
    }

    #[test]
    fn limits_hold_but_one_always_fits() {
        let mut proposals = Proposals::new(2, 100);
        assert!(!proposals.is_full(&of_size(1000)));
        proposals.push(queued(60, false, 0));
        assert!(proposals.is_full(&of_size(41)));
        assert!(!proposals.is_full(&of_size(40)));
        proposals.push(queued(40, true, 0));
        assert!(proposals.is_full(&of_size(0)));
        assert_eq!(proposals.take_batch(u64::MAX).len(), 1);
        assert!(!proposals.is_full(&of_size(60)));
    }

    #[test]
    fn batches_are_cut_by_size() {
        let mut proposals = Proposals::new(10, 1000);
        for size in [50, 40, 40, 5] {
            proposals.push(queued(size, false, 0));
        }
        let mut sizes = Vec::new();
        while proposals.len() != 0 {
            let batch = proposals.take_batch(45);
            sizes.push(batch.iter().map(|it| it.entry.data.len()).collect::<Vec<_>>());
        }
        assert_eq!(sizes, [vec![50], vec![40], vec![40], vec![5]]);
        assert_eq!(proposals.bytes, 0);
    }

    #[test]
    fn old_proposals_expire() {
        let mut proposals = Proposals::new(10, 1000);
        for (since, conf_change) in [(1, false), (2, true), (3, false), (4, true)] {
            proposals.push(queued(1, conf_change, since));
        }
        proposals.expire(3);
        assert_eq!((proposals.len(), proposals.bytes), (2, 2));
    }
}
