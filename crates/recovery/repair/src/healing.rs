//! The steps by which a leader replaces a corrupt member.
//!
//! A corrupt member may have lost votes and entries that it has acknowledged, so it returns under a new ID:
//!
//! 1. Its replacement is added as a learner with a placeholder address, which makes other members wait.
//! 2. The corrupt member is removed.
//! 3. The replacement gets its addresses, starts with an empty data dir, and receives a snapshot.
//! 4. The replacement of a voter is promoted.
//!
//! A replacement's ID is a hash of the corrupt member's, so the membership alone shows how far healing has
//! come. Any leader can continue it, and a member that an operator has removed has no replacement and stays
//! removed. IDs, placeholder addresses and JSON fields call a replacement "heir", as earlier releases expect.

use api::{
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType},
};
use membership::{Member, Membership};
use mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use crate::member_report::Peer;

/// The number of replacements that a member can have. An ID is used up when the replacement is removed.
const REPLACEMENTS_MAX: u8 = 4;
/// The number of entries by which a member may be behind the commit index and count as caught up. A
/// busy follower has about this many in flight.
const LAG_MAX: u64 = 1_000;
const PLACEHOLDER: &str = "unix://heir-of-";
pub(crate) const CORRUPT_LEADER: &str =
    "the leader, which would send the snapshot, has corrupt data";

/// The request of a corrupt, fenced or empty member, which repeats it until it has rejoined.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    pub cluster: u64,
    /// The member's previous ID, or 0 for an empty member. For [`crate::admission`], its new ID.
    pub member: u64,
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
        new_id: u64,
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

/// The cluster as its leader sees it.
pub struct View<'a> {
    pub leader: MemberId,
    pub members: &'a Membership,
    pub commit: u64,
    /// The members that have just responded and reported no corruption, each with the last entry on its disk.
    pub intact: Vec<(MemberId, u64)>,
    /// Whether a process has just responded as the member that the request names.
    pub is_running: bool,
}

impl View<'_> {
    pub(crate) fn is_healthy(&self, id: MemberId) -> bool {
        let is_caught_up = |matched: u64| matched > 0 && matched + LAG_MAX >= self.commit;
        self.intact.iter().any(|(intact, matched)| *intact == id && is_caught_up(*matched))
    }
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

pub fn next_step(view: &View, request: &Request) -> Step {
    let old = MemberId(request.member);
    match (view.members.member(old), replacement(view.members, old)) {
        // A member that heals has stopped, so this request comes from a corrupt copy of its data.
        (Some(_), _) if view.is_running && !request.dry_run => {
            Step::Respond(Decision::Wait("a member with this ID is still running".to_owned()))
        }
        (Some(corrupt), new) => {
            let step = may_leave(view, old, new.is_some()).and_then(|()| match new {
                Some(_) => Ok(Step::Propose(removal(old))),
                None => add_replacement(view.members, corrupt),
            });
            step.unwrap_or_else(|why| Step::Respond(Decision::Wait(why)))
        }
        (None, Some((new, _))) if new.peer_urls == placeholder(old) => {
            let moved = Member { peer_urls: request.urls.clone(), ..new.clone() };
            let context = membership::member_to_json(&moved);
            propose(ConfChangeType::ConfChangeUpdateNode, new.id, context)
        }
        (None, Some((new, true))) if new.is_learner && view.is_healthy(new.id) => {
            let context = membership::change_context(new, true);
            propose(ConfChangeType::ConfChangeAddNode, new.id, context)
        }
        // Only a learner may start with an empty WAL, because no quorum depends on its votes or
        // entries.
        (None, Some((new, _))) if new.is_learner => {
            let members = view.members.members().map(Peer::from).collect();
            Step::Respond(Decision::Join { new_id: new.id.0, members })
        }
        (None, _) => Step::Respond(Decision::Gone),
    }
}

/// Fails with the reason unless the leader and a quorum are healthy without the member `old`.
pub(crate) fn can_do_without(view: &View, old: MemberId) -> Result<(), String> {
    let members = view.members;
    let voters = members.voters().count();
    let healthy =
        members.voters().filter(|voter| voter.id != old && view.is_healthy(voter.id)).count();
    if healthy <= voters / 2 && !is_on(Mutant::HealingCostsQuorum) {
        return Err(format!(
            "without this member, only {healthy} of {voters} voters are intact and up to date, \
             which is not a quorum"
        ));
    }
    if view.leader == old || !view.is_healthy(view.leader) {
        return Err(CORRUPT_LEADER.to_owned());
    }
    Ok(())
}

/// Fails with the reason if the member cannot be removed safely now.
fn may_leave(view: &View, old: MemberId, has_replacement: bool) -> Result<(), String> {
    can_do_without(view, old)?;
    let members = view.members;
    let is_unfinished = |id: &MemberId| {
        replacement(members, *id).is_some_and(|(new, votes)| {
            new.id != old && new.is_learner && (votes || !new.is_started())
        })
    };
    // Two leaders may have added a replacement each, in which case the lower ID goes first.
    let candidates =
        members.members().map(|member| member.id).filter(|id| !has_replacement || *id < old);
    match members.removed().chain(candidates).find(is_unfinished) {
        Some(other) => Err(format!("member {other} must finish healing first")),
        None => Ok(()),
    }
}

fn add_replacement(members: &Membership, corrupt: &Member) -> Result<Step, String> {
    if members.learners().count() >= members.learner_limit() {
        return Err(
            "the --max-learners limit does not allow adding the replacement member as a learner"
                .to_owned(),
        );
    }
    // If a replacement becomes corrupt before its promotion, its own replacement is promoted.
    let votes = !corrupt.is_learner || awaited_vote(members, corrupt.id).is_some();
    let id = replacement_ids(corrupt.id, votes).find(|id| !members.is_removed(*id));
    let id = id.ok_or_else(|| {
        format!("healing of this member has already been aborted {REPLACEMENTS_MAX} times")
    })?;
    let new =
        Member { id, peer_urls: placeholder(corrupt.id), is_learner: true, ..Member::default() };
    Ok(Step::Propose(members.addition(&new)))
}

pub fn removal(id: MemberId) -> ConfChange {
    let r#type = ConfChangeType::ConfChangeRemoveNode as i32;
    ConfChange { r#type, node_id: id.0, ..ConfChange::default() }
}

fn propose(kind: ConfChangeType, id: MemberId, context: Vec<u8>) -> Step {
    Step::Propose(ConfChange { r#type: kind as i32, node_id: id.0, context: context.into(), id: 0 })
}
