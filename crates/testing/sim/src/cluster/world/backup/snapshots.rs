//! Carries the timeline that a sender names with its snapshot, as the peer transport does.

use ::backup::{names::Timeline, shipper::Event};
use api::ids::RaftIndex;
use member_core::transfer::received;

use super::World;
use crate::{cluster::member::Packet, verdict::RunError};

impl World {
    pub(in crate::cluster) fn vouched_timeline(&self, member: u64) -> Option<Timeline> {
        self.backup.as_ref()?.shippers.get(&member)?.status().vouched
    }

    /// Tells the recipient's shipper about a packet, if that is a snapshot.
    pub(in crate::cluster) fn offer_timeline(&mut self, packet: &Packet) -> Result<(), RunError> {
        let member = packet.message.to;
        let index = received::announced(&packet.message).filter(|_| self.live(member).is_some());
        let (Some(index), Some(backup)) = (index, &mut self.backup) else { return Ok(()) };

        let timeline = packet.timeline;
        backup.offered.insert(member, (index, timeline));
        self.notify_shipper(member, Event::SnapshotReceived { index, timeline })
    }

    pub(in crate::cluster) fn adopt_timeline(&mut self, member: u64) -> Result<(), RunError> {
        let index = self.live(member).map(|live| RaftIndex(live.workers.env.disk.replaced));
        let (Some(index), Some(backup)) = (index, &mut self.backup) else { return Ok(()) };

        if let Some((_, timeline)) = backup.offered.get(&member).filter(|it| it.0 == index) {
            let known = backup.promises.known.entry(member).or_default();
            *known = (*known).max(*timeline);
        }
        self.notify_shipper(member, Event::SnapshotInstalled(index))
    }
}
