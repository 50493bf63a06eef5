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

    /// Returns whether it has the host and port of one of these URLs, with or without TLS.
    pub(crate) fn shares_address(&self, urls: &[String]) -> bool {
        self.urls.iter().any(|own| urls.iter().any(|url| address(url) == address(own)))
    }

    /// Returns its name, or its ID while it has none.
    pub fn label(&self) -> String {
        if self.name.is_empty() { self.id.to_string() } else { self.name.clone() }
    }
}

fn address(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_enables_tls_keeps_its_address() {
        let peer = Peer { urls: vec!["http://a:2380".to_owned()], ..Peer::default() };
        let urls = ["https://a:2380", "http://a:2381", "https://b:2380"];
        assert_eq!(urls.map(|url| peer.shares_address(&[url.to_owned()])), [true, false, false]);
    }
}
