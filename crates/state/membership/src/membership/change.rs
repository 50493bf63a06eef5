//! Decodes conf changes, and validates them against the current membership.

use std::collections::BTreeSet;

use api::{
    error::Error,
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType},
    release::Capability,
};

use crate::{Member, Membership, json};

/// A valid change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Add(Member),
    Promote(MemberId),
    Remove(MemberId),
    Update { id: MemberId, peer_urls: Vec<String> },
}

/// Why a conf change is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// The current membership does not allow it. The entry has no effect, and the client gets the
    /// error.
    #[error("{0}")]
    Refused(Error),
    /// The entry is invalid. No correct member proposes it.
    #[error("malformed conf change: {0}")]
    Malformed(String),
}

impl Membership {
    /// Returns the conf change that adds a member. It carries this member's learner limit, so that
    /// all members reach the same result whatever their own `--max-learners` is.
    pub fn addition(&self, member: &Member) -> ConfChange {
        let kind = match member.is_learner {
            true => ConfChangeType::ConfChangeAddLearnerNode,
            false => ConfChangeType::ConfChangeAddNode,
        };
        let context = json::addition_context(member, self.learner_limit()).into();
        ConfChange { id: 0, r#type: kind as i32, node_id: member.id.0, context }
    }

    /// Returns the limit for the learners that this member adds, which every member must accept.
    pub fn learner_limit(&self) -> usize {
        if self.release().has(Capability::SeveralLearners) {
            self.max_learners
        } else {
            self.max_learners.min(1)
        }
    }

    /// Returns whether only the cluster version forbids another learner.
    pub fn is_at_version_limit(&self) -> bool {
        (self.learner_limit()..self.max_learners).contains(&self.learners().count())
    }

    pub fn is_last_voter(&self, id: MemberId) -> bool {
        self.voters().map(|voter| voter.id).eq([id])
    }

    /// Validates a conf change against the membership at the time it is applied. The result is the
    /// same on every member.
    pub fn validate(&self, change: &ConfChange) -> Result<Change, Invalid> {
        let id = MemberId(change.node_id);
        if self.is_removed(id) {
            return Err(Invalid::Refused(Error::MemberNotFound));
        }
        match ConfChangeType::try_from(change.r#type) {
            Ok(ConfChangeType::ConfChangeAddNode) => self.validate_add(change, false),
            Ok(ConfChangeType::ConfChangeAddLearnerNode) => self.validate_add(change, true),
            Ok(ConfChangeType::ConfChangeRemoveNode) => {
                self.require(id)?;
                if self.is_last_voter(id) {
                    return Err(Invalid::Refused(Error::NotEnoughStartedMembers));
                }
                Ok(Change::Remove(id))
            }
            Ok(ConfChangeType::ConfChangeUpdateNode) => self.validate_update(change),
            Err(unknown) => Err(Invalid::Malformed(unknown.to_string())),
        }
    }

    fn validate_add(&self, change: &ConfChange, as_learner: bool) -> Result<Change, Invalid> {
        let id = MemberId(change.node_id);
        let context = json::read_change_context(&change.context);
        let (member, is_promote, max_learners) = context.map_err(|error| malformed(&error))?;
        if is_promote {
            if !self.require(id)?.is_learner {
                return Err(Invalid::Refused(Error::MemberNotLearner));
            }
            same_id(id, &member)?;
            return Ok(Change::Promote(id));
        }
        if self.member(id).is_some() {
            return Err(Invalid::Refused(Error::MemberExist));
        }
        self.require_free_urls(&member, None)?;
        // Entries in etcd's format carry no limit. Their proposers use the local flag.
        let max_learners = max_learners.unwrap_or(self.max_learners);
        if member.is_learner && as_learner && self.learners().count() >= max_learners {
            return Err(Invalid::Refused(Error::TooManyLearners));
        }
        same_id(id, &member)?;
        Ok(Change::Add(member))
    }

    fn validate_update(&self, change: &ConfChange) -> Result<Change, Invalid> {
        let id = MemberId(change.node_id);
        self.require(id)?;
        let member = json::member_from_json(&change.context).map_err(|error| malformed(&error))?;
        self.require_free_urls(&member, Some(id))?;
        same_id(id, &member)?;
        Ok(Change::Update { id, peer_urls: member.peer_urls })
    }

    fn require(&self, id: MemberId) -> Result<&Member, Invalid> {
        self.member(id).ok_or(Invalid::Refused(Error::MemberNotFound))
    }

    fn require_free_urls(&self, member: &Member, except: Option<MemberId>) -> Result<(), Invalid> {
        let others = self.members().filter(|other| Some(other.id) != except);
        let used: BTreeSet<&String> = others.flat_map(|other| &other.peer_urls).collect();
        if member.peer_urls.iter().any(|url| used.contains(url)) {
            return Err(Invalid::Refused(Error::PeerUrlExist));
        }
        Ok(())
    }
}

fn same_id(id: MemberId, member: &Member) -> Result<(), Invalid> {
    if member.id == id {
        return Ok(());
    }
    Err(Invalid::Malformed(format!(
        "the entry is for member {id}, but its context is for member {}",
        member.id
    )))
}

fn malformed(error: &serde_json::Error) -> Invalid {
    Invalid::Malformed(format!("invalid context: {error}"))
}

#[cfg(test)]
mod tests;
