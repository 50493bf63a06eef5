//! Passes requests for a read index to Raft.
//!
//! A leader's heartbeats carry the context of a request, and a quorum of responses with that
//! context confirms it and all earlier requests. etcd before 3.5.28 and 3.6.9 repeats a request
//! under the same context, so a delayed response to the first could confirm reads that began after
//! it was sent. The leader therefore appends a number of its own to each context, and removes it
//! from its response.

use mutants::{Mutant, is_on};

use super::Node;
use crate::convert::{Message, MessageType};

const NUMBER_BYTES: usize = size_of::<u64>();

impl Node {
    pub(super) fn read(&mut self, read: Message) {
        if self.defers_reads() {
            // If the queue is full, the caller retries.
            if self.deferred_reads.len() < self.config.max_deferred_reads {
                self.deferred_reads.push(read);
            }
        } else {
            let queued = self.raw.raft.msgs.len();
            let from = read.from;
            self.pass_read(read);
            self.ask_quorum_only(queued, from);
        }
    }

    /// Passes Raft the reads that waited for the leader's first commit. A member that has lost
    /// leadership forwards its own reads and drops those of other members.
    pub(super) fn flush_reads(&mut self) {
        if self.deferred_reads.is_empty() || self.defers_reads() {
            return;
        }
        for read in std::mem::take(&mut self.deferred_reads) {
            if self.leads() || read.from == 0 {
                self.pass_read(read);
            }
        }
    }

    fn defers_reads(&self) -> bool {
        self.leads() && (self.leaving || !self.raw.raft.commit_to_current_term())
    }

    fn pass_read(&mut self, mut read: Message) {
        if self.leads() {
            self.numbered_reads += u64::from(!is_on(Mutant::ReadContextReused));
            let context = &mut read.entries[0].data;
            *context = [&context[..], &self.numbered_reads.to_be_bytes()].concat().into();
        }
        // Without a leader the request is lost. That is not an error, because the caller retries.
        let _ = self.raw.raft.step(read);
    }
}

/// Gives the leader's responses the contexts of their requests.
pub(super) fn remove_numbers(messages: &mut [Message]) {
    for response in messages.iter_mut().filter(|it| it.msg_type == MessageType::MsgReadIndexResp) {
        let context = &mut response.entries[0].data;
        context.truncate(context.len() - NUMBER_BYTES);
    }
}

/// Returns the ID of this member's request that has this context, with or without a number.
pub(super) fn id_in(context: &[u8]) -> Option<u64> {
    context.first_chunk().copied().map(u64::from_be_bytes)
}
