//! The connections to the other members.

use std::{sync::Arc, time::Instant};

use api::{ids::MemberId, raftpb::Message};
use membership::Member;
use parking_lot::RwLock;
use rafthttp::{Stats, Transport};

/// The connections to the other members. Without a transport (before the start, after the end)
/// nobody is connected and messages are lost, as raft expects of them now and then.
#[derive(Default)]
pub struct Connections {
    transport: RwLock<Option<Transport>>,
}

impl Connections {
    /// Puts the transport in its place.
    pub fn start(&self, transport: Transport) {
        *self.transport.write() = Some(transport);
    }

    /// Ends all connections.
    pub fn stop(&self) {
        let transport = self.transport.write().take();
        if let Some(transport) = transport {
            transport.stop();
        }
    }

    /// The transport, while there is one.
    pub fn transport(&self) -> Option<Transport> {
        self.transport.read().clone()
    }

    /// Since when this member is connected to another one.
    pub fn active_since(&self, id: MemberId) -> Option<Instant> {
        self.transport.read().as_ref()?.active_since(id)
    }

    /// How many members this one is connected to.
    pub(crate) fn active_count(&self) -> usize {
        self.transport.read().as_ref().map_or(0, Transport::active_peers)
    }

    /// The counters of the connections.
    pub fn stats(&self) -> Option<Arc<Stats>> {
        self.transport.read().as_ref().map(Transport::stats)
    }

    /// Begins to talk to a member. URLs that no transport takes were refused before they became
    /// part of the membership; of a member of another release they are logged.
    pub fn add(&self, id: MemberId, urls: &[String]) {
        let transport = self.transport.read();
        let added = transport.as_ref().map(|transport| transport.add_peer(id, urls));
        if let Some(Err(error)) = added {
            tracing::warn!("remote-peer-id" = %id, %error, "failed to add remote peer");
        }
    }

    /// Remembers a member that can be answered before it is known to be one.
    pub(crate) fn add_remote(&self, id: MemberId, urls: &[String]) {
        let transport = self.transport.read();
        let added = transport.as_ref().map(|transport| transport.add_remote(id, urls));
        if let Some(Err(error)) = added {
            tracing::warn!("remote-peer-id" = %id, %error, "failed to add remote peer");
        }
    }

    /// A member has moved.
    pub fn update(&self, id: MemberId, urls: &[String]) {
        let transport = self.transport.read();
        let updated = transport.as_ref().map(|transport| transport.update_peer(id, urls));
        if let Some(Err(error)) = updated {
            tracing::warn!("remote-peer-id" = %id, %error, "failed to update remote peer");
        }
    }

    /// A member has left.
    pub fn remove(&self, id: MemberId) {
        if let Some(transport) = &*self.transport.read() {
            transport.remove_peer(id);
        }
    }

    /// Talks to exactly these members but `own`: a snapshot has replaced the membership.
    pub(crate) fn replace_all<'a>(&self, own: MemberId, members: impl Iterator<Item = &'a Member>) {
        let Some(transport) = self.transport() else { return };
        transport.remove_all();
        for member in members.filter(|member| member.id != own) {
            self.add(member.id, &member.peer_urls);
        }
    }

    /// Sends messages to the members that they name.
    pub fn send(&self, messages: Vec<Message>) {
        // The lock is released first, because sending may poll a connection, which takes it too.
        if let Some(transport) = self.transport() {
            transport.send(messages);
        }
    }
}
