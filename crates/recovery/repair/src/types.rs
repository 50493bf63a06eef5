//! The values that both a member's report and the record of a recovery contain.

use api::ids::MemberId;
use membership::Member;
use serde::{Deserialize, Serialize};

/// An entry of a Raft log. Positions are ordered as in an election: by term, then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// Its term.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// A member as others know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its ID.
    pub id: u64,
    /// Its name; empty until it has started.
    pub name: String,
    /// Its peer URLs.
    pub urls: Vec<String>,
    /// Whether it has no vote.
    pub is_learner: bool,
}

impl Peer {
    /// Returns whether one of these is among its peer URLs.
    pub fn is_at(&self, urls: &[String]) -> bool {
        self.urls.iter().any(|url| urls.contains(url))
    }

    /// Returns its name, or its ID while it has none.
    pub fn label(&self) -> String {
        if self.name.is_empty() { MemberId(self.id).to_string() } else { self.name.clone() }
    }
}

impl From<&Member> for Peer {
    fn from(member: &Member) -> Peer {
        let Member { id, name, peer_urls, is_learner, .. } = member.clone();
        Peer { id: id.0, name, urls: peer_urls, is_learner }
    }
}

impl From<&Peer> for Member {
    fn from(peer: &Peer) -> Member {
        let Peer { id, name, urls, is_learner } = peer.clone();
        Member { id: MemberId(id), name, peer_urls: urls, is_learner, ..Member::default() }
    }
}
