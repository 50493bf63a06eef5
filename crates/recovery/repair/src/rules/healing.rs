//! The order in which a leader replaces a corrupt member, and the messages of every admission.
//!
//! A corrupt member may have lost votes and entries that it has acknowledged, so it returns under a
//! new ID:
//!
//! 1. Its replacement is added as a learner with a placeholder address, which makes other members
//!    wait.
//! 2. The corrupt member is removed.
//! 3. The replacement gets its addresses, starts with an empty data dir, and receives a snapshot.
//! 4. The replacement of a voter is promoted.
//!
//! A replacement's ID is a hash of the corrupt member's, so the membership alone shows how far
//! healing has come. Any leader can continue it, and a member that an operator has removed has no
//! replacement and stays removed. IDs, placeholder addresses and JSON fields call a replacement
//! "heir", and members of all releases must agree on them.

use api::{
    ids::{ClusterId, MemberId},
    raftpb::{ConfChange, ConfChangeType},
};
use membership::{Member, Membership};
use serde::{Deserialize, Serialize};

use crate::{
    reports::Peer,
    rules::{
        leader::{Next, View},
        obstacle::Obstacle,
    },
};

/// The number of replacements that a member can have. An ID is used up when the replacement is
/// removed.
const REPLACEMENTS_MAX: u8 = 4;
const PLACEHOLDER: &str = "unix://heir-of-";

/// The request of a corrupt, fenced or empty member, which repeats it until it has rejoined.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    pub cluster: ClusterId,
    /// The member's previous ID, or 0 for an empty member. One that joins gives its new ID.
    pub member: MemberId,
    pub urls: Vec<String>,
    /// Only checks whether the next step is possible.
    pub dry_run: bool,
}

/// The leader's response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decision {
    /// Nothing has changed, and the member must wait for this reason.
    Wait(String),
    /// The next step is possible, or was taken.
    #[serde(rename = "GoOn")]
    Proceed,
    /// The member must start with an empty data dir.
    Join {
        /// The member's new ID.
        #[serde(rename = "heir")]
        new_id: MemberId,
        members: Vec<Peer>,
    },
    /// The member cannot rejoin: it was already replaced, or removed without a replacement.
    Gone,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    Propose(ConfChange),
    Respond(Decision),
}

/// Returns the IDs that a member's replacements can have. They encode whether it is to vote.
pub(crate) fn replacement_ids(old: MemberId, votes: bool) -> impl Iterator<Item = MemberId> {
    let id = move |turn| membership::member_id(&[], &format!("heir-{old}-{votes}-{turn}"), None);
    (0..REPLACEMENTS_MAX).map(id)
}

/// Returns the replacement of `old` among the members, and whether it is to vote.
pub fn replacement(members: &Membership, old: MemberId) -> Option<(&Member, bool)> {
    let find =
        |votes| Some((replacement_ids(old, votes).find_map(|id| members.member(id))?, votes));
    find(true).or_else(|| find(false))
}

/// Returns the removed voter that the learner `own` replaces.
pub fn awaited_vote(members: &Membership, own: MemberId) -> Option<MemberId> {
    members.member(own).filter(|own| own.is_learner)?;
    members.removed().find(|old| replacement_ids(*old, true).any(|id| id == own))
}

/// Returns a replacement's address while the corrupt member still has the real one. Members cannot
/// share an address.
fn placeholder(old: MemberId) -> Vec<String> {
    vec![format!("{PLACEHOLDER}{old}:0")]
}

/// Returns whether a member is a replacement that has no address of its own yet.
pub(crate) fn is_placeholder(member: &Member) -> bool {
    member.peer_urls.iter().any(|url| url.starts_with(PLACEHOLDER))
}

pub(crate) fn next(view: &View, request: &Request) -> Result<Next, Obstacle> {
    let old = request.member;
    Ok(match (view.members.member(old), replacement(&view.members, old)) {
        // A member that heals has stopped, so this request comes from a corrupt copy of its data.
        (Some(_), _) if view.health(old).is_some() && !request.dry_run => {
            return Err(Obstacle::StillRunning);
        }

        // Steps 1 and 2: the corrupt member is still a member.
        (Some(corrupt), None) if is_in_the_way(view, corrupt) => Next::Retire(old),
        (Some(corrupt), new) => {
            may_leave(view, old, new.is_some())?;
            match new {
                Some(_) => Next::Retire(old),
                None => add_replacement(&view.members, corrupt)?,
            }
        }

        // Steps 3 and 4: it has been removed.
        (None, Some((new, _))) if new.peer_urls == placeholder(old) => {
            Next::Move(Member { peer_urls: request.urls.clone(), ..new.clone() })
        }
        (None, Some((new, true)))
            if new.is_learner && new.is_started() && view.is_healthy(new.id) =>
        {
            Next::Promote(new.id)
        }
        (None, Some((new, _))) if new.is_learner => Next::Start(new.id),
        (None, _) => Next::Gone,
    })
}

/// Returns whether a corrupt learner leaves no place for its replacement, and so would block all
/// applicants. It is removed, and then applies like them.
fn is_in_the_way(view: &View, corrupt: &Member) -> bool {
    view.auto && corrupt.is_learner && !view.is_permanent(corrupt) && view.free_places() == 0
}

/// Fails with the reason if the member cannot be removed safely now.
fn may_leave(view: &View, old: MemberId, has_replacement: bool) -> Result<(), Obstacle> {
    view.can_do_without(old)?;

    let members = &view.members;
    let is_unfinished = |id: &MemberId| {
        replacement(members, *id).is_some_and(|(new, votes)| {
            new.id != old && new.is_learner && (votes || !new.is_started())
        })
    };
    // Two leaders may have added a replacement each, in which case the lower ID goes first.
    let candidates =
        members.members().map(|member| member.id).filter(|id| !has_replacement || *id < old);
    match members.removed().chain(candidates).find(is_unfinished) {
        Some(other) => Err(Obstacle::OtherHeals(other)),
        None => Ok(()),
    }
}

fn add_replacement(members: &Membership, corrupt: &Member) -> Result<Next, Obstacle> {
    // If a replacement becomes corrupt before its promotion, its own replacement is promoted.
    let votes = !corrupt.is_learner || awaited_vote(members, corrupt.id).is_some();
    let id = replacement_ids(corrupt.id, votes).find(|id| !members.is_removed(*id));
    let id = id.ok_or(Obstacle::AbortedTooOften(REPLACEMENTS_MAX))?;
    Ok(Next::add_learner(id, placeholder(corrupt.id)))
}

pub fn removal(id: MemberId) -> ConfChange {
    let r#type = ConfChangeType::ConfChangeRemoveNode as i32;
    ConfChange { r#type, node_id: id.0, ..ConfChange::default() }
}
