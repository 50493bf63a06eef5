//! One member of the cluster.

use api::{etcdserverpb, ids::MemberId};

/// A member's Raft configuration and published attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub id: MemberId,
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
    /// Empty until the member has started and published its attributes.
    pub name: String,
    /// Empty until the member has published its attributes.
    pub client_urls: Vec<String>,
}

impl Member {
    /// Whether the member has ever started, which is when it publishes its name.
    pub fn is_started(&self) -> bool {
        !self.name.is_empty()
    }

    pub fn to_proto(&self) -> etcdserverpb::Member {
        etcdserverpb::Member {
            id: self.id.0,
            name: self.name.clone(),
            peer_urls: self.peer_urls.clone(),
            client_urls: self.client_urls.clone(),
            is_learner: self.is_learner,
        }
    }
}
