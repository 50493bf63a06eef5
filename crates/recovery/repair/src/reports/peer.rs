//! How reports name a member and an entry.

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::Entry,
};
use membership::Member;
use serde::{Deserialize, Serialize};

/// An entry of a Raft log. Positions are ordered as in an election: by term, then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    pub term: Term,
    pub index: RaftIndex,
}

impl Position {
    pub fn of(entry: &Entry) -> Position {
        Position { term: Term(entry.term), index: RaftIndex(entry.index) }
    }
}

/// A member's identity, as stored in the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: MemberId,
    /// Empty until the member has started.
    pub name: String,
    /// The peer URLs.
    pub urls: Vec<String>,
    pub is_learner: bool,
}

impl Peer {
    pub fn is_at(&self, urls: &[String]) -> bool {
        self.urls.iter().any(|url| urls.contains(url))
    }

    /// Returns its name, or its ID while it has none.
    pub fn label(&self) -> String {
        if self.name.is_empty() { self.id.to_string() } else { self.name.clone() }
    }
}

impl From<&Member> for Peer {
    fn from(member: &Member) -> Peer {
        let Member { id, name, peer_urls, is_learner, .. } = member.clone();
        Peer { id, name, urls: peer_urls, is_learner }
    }
}

impl From<&Peer> for Member {
    fn from(peer: &Peer) -> Member {
        let Peer { id, name, urls, is_learner } = peer.clone();
        Member { id, name, peer_urls: urls, is_learner, ..Member::default() }
    }
}
