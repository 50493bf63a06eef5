//! Messages that arrive at the worst moment, which random delays would hardly ever hit.
//!
//! A follower that runs an older etcd repeats a request for a read index under the same ID. That
//! request, and the delayed responses to the heartbeats that the first one caused, reach a deposed
//! leader just after it has asked for a read index of its own.

use api::raftpb::{Message, MessageType};
use raft_node::Input;
use rand::RngExt;

use super::{Event, World};
use crate::verdict::RunError;

/// The last request that a member got from a follower, and then the acknowledgements for it.
#[derive(Default)]
pub(super) struct Stragglers(Vec<Message>);

impl Stragglers {
    /// Notes a message that the member receives.
    pub(super) fn note(&mut self, message: &Message) {
        match (message.r#type(), &self.0[..]) {
            (MessageType::MsgReadIndex, _) => self.0 = vec![message.clone()],
            (MessageType::MsgHeartbeatResp, [request, known @ ..])
                if message.context.starts_with(&request.entries[0].data)
                    && known.iter().all(|known| known.from != message.from) =>
            {
                self.0.push(message.clone());
            }
            _ => {}
        }
    }
}

impl World {
    /// Returns whether a member still leads although it has a successor.
    fn is_deposed(&self, member: u64) -> bool {
        let term = |id: u64| self.live(id).filter(|live| live.leads()).map(|live| live.term());
        term(member).is_some_and(|own| self.slots.keys().any(|other| term(*other) > Some(own)))
    }

    /// Sometimes follows the response to a write with a read at a deposed leader.
    pub(super) fn plan_late_read(&mut self) {
        let deposed = self.slots.keys().copied().find(|member| self.is_deposed(*member));
        if let Some(member) = deposed.filter(|_| self.faulty && self.rng.random_bool(0.3)) {
            self.after(1, Event::LateRead { member });
        }
    }

    pub(super) fn read_late(&mut self, member: u64) -> Result<(), RunError> {
        self.read_at_once(member)?;
        // The read may wait for an earlier round.
        self.deliver_stragglers(member)
    }

    /// Delivers the stragglers of a member, if it is deposed.
    pub(super) fn deliver_stragglers(&mut self, member: u64) -> Result<(), RunError> {
        if !self.faulty || !self.is_deposed(member) {
            return Ok(());
        }
        for message in self.slots[&member].readers.stragglers.0.clone() {
            self.count("late messages of a repeated read");
            self.feed(member, Input::Message(message))?;
        }
        Ok(())
    }
}
