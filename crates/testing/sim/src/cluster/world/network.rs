//! The simulated network, which delays, loses, duplicates and reorders messages, and cuts links.

use api::{
    ids::MemberId,
    raftpb::{Message, MessageType},
};
use member_core::lateness::wire::is_report;
use rand::RngExt;

use super::{Event, World};
use crate::{
    cluster::member::Packet,
    tally::{Strike, ran, struck},
    verdict::{Check, RunError},
};

impl World {
    pub(super) fn send(&mut self, from: u64, mut packet: Packet) {
        let to = packet.message.to;
        if self.lacks_fences(from) && is_report(&packet.message) {
            return;
        }
        if self.lacks_fences(from) || self.ailments.hides_fences {
            hide_fences(&mut packet.message);
        }
        if self.lacks_fences(from) {
            hide_lateness(&mut packet.message);
        }

        let is_snapshot = packet.database.is_some();
        if is_snapshot && !self.lacks_fences(from) {
            packet.timeline = self.vouched_timeline(from);
        }
        let message = &packet.message;
        if message.r#type() == MessageType::MsgVoteResp && !message.reject {
            self.slot(from).granted = (message.term, to);
        }

        let lossy = self.faulty && self.rng.random_range(0..1000) < self.swarm.loss;
        if lossy {
            struck(Strike::LostMessage);
            self.count("messages lost");
        }
        let ailing_us = self.ailing_delay_us(from, &packet.message);
        if ailing_us != Some(0) {
            struck(Strike::DegradedLink);
        }
        let is_cut = self.cut.contains(&(from, to));
        if is_cut {
            struck(Strike::CutLink);
        }

        let lost = lossy || ailing_us.is_none() || is_cut || !self.slots.contains_key(&to);
        let ailing_us = ailing_us.unwrap_or(0);
        if is_snapshot {
            // The acknowledgement of a snapshot may be lost.
            let unheard = self.faulty && self.rng.random_bool(0.2);
            let took = self.delay();
            let delivered = !lost && !unheard;
            self.count("snapshots sent");
            self.after(2 * took + ailing_us, Event::SnapshotStatus { from, to, delivered });
        }
        if lost {
            return;
        }

        let is_proposal = packet.message.r#type == MessageType::MsgProp as i32;
        let twice =
            self.faulty && !is_proposal && self.rng.random_range(0..1000) < self.swarm.duplication;
        if twice {
            struck(Strike::DoubledMessage);
            self.count("messages doubled");
            let delay = self.delay();
            self.after(delay, Event::Deliver(Box::new(packet.clone())));
        }

        let mut delay = self.delay();
        if is_proposal && self.faulty && self.rng.random_range(0..2000) < self.swarm.loss {
            self.count("proposals that arrive very late");
            delay += self.rng.random_range(0..3_000_000);
        }
        if self.single_fault.is_some() {
            let last_us = self.arrivals_us.entry((from, to)).or_default();
            *last_us = (self.now_us + delay).max(*last_us);
            delay = *last_us - self.now_us;
        }
        self.after(delay + ailing_us, Event::Deliver(Box::new(packet)));
    }

    /// Returns whether the member stands for etcd in its current life.
    fn lacks_fences(&self, member: u64) -> bool {
        self.is_mixed && (member + self.slots[&member].life).is_multiple_of(2)
    }

    /// Lets the others notice that a member's process has ended, after its last messages.
    pub(super) fn close_sockets(&mut self, member: u64) {
        for observer in self.running() {
            let delay = self.swarm.delay_us.1 + self.rng.random_range(0..15_000);
            self.after(delay, Event::Gone { member, observer });
        }
    }

    pub(super) fn delay(&mut self) -> u64 {
        let (least, most) = self.swarm.delay_us;
        let most = if self.faulty { most } else { most.min(2_000) };
        self.rng.random_range(least..most)
    }

    pub(super) fn deliver(&mut self, mut packet: Packet) -> Result<(), RunError> {
        let from = packet.message.from;
        let to = packet.message.to;
        if self.cut.contains(&(from, to)) || self.is_removed(to, from) {
            return Ok(());
        }
        if self.lacks_fences(to) {
            hide_lateness(&mut packet.message);
            hide_fences(&mut packet.message);
        }
        self.report.messages += 1;
        if let Some(pilots) = &mut self.pilots {
            pilots.delivered(&packet.message, self.now_us);
        }
        self.slot(to).readers.stragglers.note(&packet.message);
        self.mix(from << 32 | to);
        self.offer_timeline(&packet)?;
        let now_ms = self.clock(to);
        self.attempt(to, |live| {
            ran(Check::Messages);
            live.receive(packet, now_ms)
        })
    }

    /// Returns whether `member` knows that `other` was removed, and therefore ignores its messages.
    pub(super) fn is_removed(&self, member: u64, other: u64) -> bool {
        let live = self.live(member);
        live.is_some_and(|live| live.workers.env.shared.membership().is_removed(MemberId(other)))
    }
}

/// Removes what etcd neither sends nor reads. Raft then gets a report as a heartbeat response.
fn hide_lateness(message: &mut Message) {
    message.reject &= !is_report(message);
    message.vote = 0;
}

/// Removes a leader's offer to accept fenced proposals.
fn hide_fences(message: &mut Message) {
    use MessageType::{MsgApp, MsgHeartbeat, MsgSnap};
    if matches!(message.r#type(), MsgApp | MsgHeartbeat | MsgSnap) {
        message.reject_hint = 0;
    }
}
