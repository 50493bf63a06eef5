//! The peer transport. A member dials the address of each of its peers, whoever responds there.

use ::repair::rules::{
    outdated,
    strangers::{self, Sender},
};
use api::{
    ids::MemberId,
    raftpb::{ConfChange, Entry, EntryType},
};
use prost::Message;
use raft_node::Input;

use super::{Fleet, HOSTS};
use crate::{cluster::world::driver::Site, verdict::RunError};

impl Fleet {
    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        self.hosts[from].is_cut_off == self.hosts[to].is_cut_off && self.server(to).is_up()
    }

    /// Returns the other host that responds at these URLs.
    pub(super) fn host_at(&self, from: usize, urls: &[String]) -> Option<usize> {
        let to = self.hosts.iter().position(|host| host.peer.is_at(urls))?;
        (to != from && self.reaches(from, to)).then_some(to)
    }

    /// Returns the host at the address that a running member has for a peer.
    fn dialled(&self, from: usize, peer: u64) -> Option<usize> {
        let server = self.server(from);
        match server.live()?.workers.env.shared.membership().member(MemberId(peer)) {
            Some(member) => self.host_at(from, &member.peer_urls),
            None => {
                self.host_at(from, &server.data()?.roster.iter().find(|it| it.id.0 == peer)?.urls)
            }
        }
    }

    /// Returns the stranger with this ID that has called a host, and so has told it its address.
    fn caller(&self, at: usize, id: u64) -> Option<usize> {
        let mut callers = self.hosts[at].callers.keys().copied();
        callers.find(|it| self.runs_peer(*it, at, id) && self.reaches(at, *it))
    }

    /// Returns whether a host runs Raft as this peer of `from`.
    fn runs_peer(&self, at: usize, from: usize, peer: u64) -> bool {
        self.server(at).live().is_some()
            && self.server(at).ids() == (self.server(from).ids().0, peer)
    }

    /// Returns the host that has opened a stream to `from` as this peer.
    pub(super) fn stream(&self, from: usize, peer: u64) -> Option<usize> {
        let server = self.server(from);
        let is_member =
            server.live()?.workers.env.shared.membership().member(MemberId(peer)).is_some();
        let is_in_roster = server.data()?.roster.iter().any(|it| it.id.0 == peer);
        if !(is_member || is_in_roster) || server.knows_removed(peer) {
            return None;
        }

        let own = self.server(from).ids().1;
        (0..HOSTS).find(|to| {
            self.runs_peer(*to, from, peer)
                && self.dialled(*to, own) == Some(from)
                && !self.server(*to).knows_removed(own)
        })
    }

    pub(super) fn dial_peers(&mut self, from: usize) {
        let own = self.server(from).ids().1;
        for peer in self.server(from).members().into_iter().filter(|peer| peer.id.0 != own) {
            self.dial(from, peer.id, &peer.urls);
        }
    }

    /// A member dials a peer as soon as it applies its addition, even if a later entry removes it.
    pub(super) fn dial_added(&mut self, from: usize, entry: &Entry) {
        if entry.r#type == EntryType::EntryConfChange as i32
            && let Ok(change) = ConfChange::decode(entry.data.clone())
            && let Ok(peer) = membership::member_from_json(&change.context)
            && peer.id.0 != self.server(from).ids().1
        {
            self.dial(from, peer.id, &peer.peer_urls);
        }
    }

    /// The receiver rejects a member that it has removed, and remembers a stranger.
    fn dial(&mut self, from: usize, peer: MemberId, urls: &[String]) {
        let Some(to) = self.host_at(from, urls) else { return };
        let (cluster, own) = self.server(from).ids();
        let receiver = self.server(to);
        let live = receiver.live().filter(|_| receiver.ids().0 == cluster);
        let is_known = live
            .is_some_and(|it| outdated::knows(&it.workers.env.shared.membership(), MemberId(own)));

        if !is_known {
            self.hosts[to].callers.insert(from, self.round);
        } else if receiver.knows_removed(own) {
            let now_ms = self.now_ms();
            let live = self.hosts[from].server.process.live.as_mut().expect("it dials");
            live.consensus.removed(Some(peer), now_ms);
        }
    }

    pub(super) fn deliver(&mut self) -> Result<(), RunError> {
        for (from, packet) in std::mem::take(&mut self.packets) {
            let peer = packet.message.to;
            let is_snapshot = packet.database.is_some();
            if !self.runs_peer(from, from, packet.message.from) {
                continue;
            }

            let to = self.stream(from, peer).or_else(|| self.dialled(from, peer));
            let to = to.or_else(|| self.caller(from, peer));
            let to = to.filter(|to| self.runs_peer(*to, from, peer) && self.accepts(*to, from));
            if let Some(to) = to {
                self.check_message(from, to)?;
                self.report.messages += 1;
                self.drive(to, |live, now_ms| live.receive(packet, now_ms))?;
            }
            if is_snapshot {
                let delivered = to.is_some();
                self.feed(from, Input::SnapshotStatus { to: MemberId(peer), delivered })?;
            }
        }
        Ok(())
    }

    fn accepts(&self, at: usize, from: usize) -> bool {
        let server = self.server(at);
        let id = MemberId(self.server(from).ids().1);
        let sender = Sender { id, reports: !self.server(from).runs_etcd };

        let members = server.live().expect("it runs").workers.env.shared.membership();
        let ignores = strangers::ignores(&members, server.receiver(), sender);
        !members.is_removed(id) && (server.runs_etcd || !ignores)
    }
}
