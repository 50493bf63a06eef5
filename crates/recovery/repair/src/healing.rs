//! The steps by which a leader puts a new member in the place of a damaged one.
//!
//! A damaged member may have lost votes and entries that it has promised, so it comes back under a new id:
//!
//! 1. Its *heir* is added as a learner, at an address that leads nowhere. That takes the turn.
//! 2. The damaged member is removed.
//! 3. The heir gets its addresses, starts with an empty data dir, and is sent the store as any learner is.
//! 4. The heir of a voter is promoted.
//!
//! An heir's id is a hash of the damaged member's. So the list of members alone says how far a healing is:
//! any leader goes on with it, and a member that an operator has removed has no heir and stays removed.

use api::{
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType},
};
use membership::{Member, Membership};
use mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use crate::standing::Peer;

/// Heirs that one member may have in turn: an id is spent when somebody removes its heir.
const HEIRS_MAX: u8 = 4;
/// Entries by which a member may be behind the commit index and count as caught up: what a busy follower
/// has in flight.
const LAG_MAX: u64 = 1_000;

/// A damaged member's request, repeated until it is healed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    /// Its cluster.
    pub cluster: u64,
    /// The id that it had when it was damaged.
    pub member: u64,
    /// Its peer URLs.
    pub urls: Vec<String>,
    /// Asks only whether it may stop serving in order to heal.
    pub dry_run: bool,
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// It is still a member, and cannot be spared now for this reason.
    Wait(String),
    /// The healing may begin, or goes on.
    GoOn,
    /// It is to start with an empty data dir.
    Join {
        /// Its new id.
        heir: u64,
        /// The members.
        members: Vec<Peer>,
    },
    /// This id has no place in the cluster any more: its heir has it, or it was removed without one.
    Gone,
}

/// The next thing that a leader does for a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Changes the members.
    Propose(ConfChange),
    /// Changes nothing.
    Answer(Answer),
}

/// The cluster as its leader sees it.
pub struct View<'a> {
    /// The leader.
    pub leader: MemberId,
    /// The members.
    pub members: &'a Membership,
    /// The commit index.
    pub commit: u64,
    /// The members that have just answered and told of no damage, each with the last entry on its disk.
    pub sound: Vec<(MemberId, u64)>,
    /// Whether a process has just answered as the member that the request names.
    pub is_running: bool,
}

impl View<'_> {
    fn is_fit(&self, id: MemberId) -> bool {
        let is_level = |matched: u64| matched > 0 && matched + LAG_MAX >= self.commit;
        self.sound.iter().any(|(sound, matched)| *sound == id && is_level(*matched))
    }
}

/// Returns the ids that heirs of a member may have. They tell whether the heir is to vote.
fn heir_ids(old: MemberId, votes: bool) -> impl Iterator<Item = MemberId> {
    let id = move |turn| membership::member_id(&[], &format!("heir-{old}-{votes}-{turn}"), None);
    (0..HEIRS_MAX).map(id)
}

/// Returns the heir of `old` among the members, and whether it is to vote.
pub fn heir(members: &Membership, old: MemberId) -> Option<(&Member, bool)> {
    let find = |votes| Some((heir_ids(old, votes).find_map(|id| members.member(id))?, votes));
    find(true).or_else(|| find(false))
}

/// Returns the removed voter whose place the learner `own` is to take.
pub fn awaited_vote(members: &Membership, own: MemberId) -> Option<MemberId> {
    members.member(own).filter(|own| own.is_learner)?;
    members.removed().find(|old| heir_ids(*old, true).any(|id| id == own))
}

/// Returns the address of an heir that waits for its own: no two members may have the same.
fn nowhere(old: MemberId) -> Vec<String> {
    vec![format!("unix://heir-of-{old}:0")]
}

/// Decides the next step of a healing.
pub fn next_step(view: &View, request: &Request) -> Step {
    let old = MemberId(request.member);
    match (view.members.member(old), heir(view.members, old)) {
        // A member that heals has stopped, so this request comes from a damaged copy of its data.
        (Some(_), _) if view.is_running && !request.dry_run => {
            Step::Answer(Answer::Wait("a member with this ID is still running".to_owned()))
        }
        (Some(damaged), heir) => {
            let step = may_leave(view, old, heir.is_some()).and_then(|()| match heir {
                Some(_) => Ok(propose(ConfChangeType::ConfChangeRemoveNode, old, Vec::new())),
                None => add_heir(view.members, damaged),
            });
            step.unwrap_or_else(|why| Step::Answer(Answer::Wait(why)))
        }
        (None, Some((heir, _))) if heir.peer_urls == nowhere(old) => {
            let moved = Member { peer_urls: request.urls.clone(), ..heir.clone() };
            let context = membership::member_to_json(&moved);
            propose(ConfChangeType::ConfChangeUpdateNode, heir.id, context)
        }
        (None, Some((heir, true))) if heir.is_learner && view.is_fit(heir.id) => {
            let context = membership::change_context(heir, true);
            propose(ConfChangeType::ConfChangeAddNode, heir.id, context)
        }
        // Only a learner may begin with an empty log: it has promised nothing that a quorum rests on.
        (None, Some((heir, _))) if heir.is_learner => {
            let members = view.members.members().map(Peer::from).collect();
            Step::Answer(Answer::Join { heir: heir.id.0, members })
        }
        (None, _) => Step::Answer(Answer::Gone),
    }
}

/// Says why the cluster cannot spare a member now.
fn may_leave(view: &View, old: MemberId, has_heir: bool) -> Result<(), String> {
    let members = view.members;
    let voters = members.voters().count();
    let fit = members.voters().filter(|voter| voter.id != old && view.is_fit(voter.id)).count();
    if fit <= voters / 2 && !is_on(Mutant::HealingCostsQuorum) {
        return Err(format!(
            "without this member, only {fit} of {voters} voters are intact and up to date, \
             which is not a quorum"
        ));
    }
    if view.leader == old || !view.is_fit(view.leader) {
        return Err("the leader, which would send the snapshot, has corrupt data".to_owned());
    }
    let is_unfinished = |id: &MemberId| {
        heir(members, *id).is_some_and(|(heir, votes)| {
            heir.id != old && heir.is_learner && (votes || !heir.is_started())
        })
    };
    // Two leaders may have added an heir each: the lower id goes first.
    let rivals = members.members().map(|member| member.id).filter(|id| !has_heir || *id < old);
    match members.removed().chain(rivals).find(is_unfinished) {
        Some(other) => Err(format!("member {other} must finish healing first")),
        None => Ok(()),
    }
}

fn add_heir(members: &Membership, damaged: &Member) -> Result<Step, String> {
    if members.learners().count() >= members.max_learners() {
        return Err(
            "the --max-learners limit does not allow adding the replacement member as a learner"
                .to_owned(),
        );
    }
    // An heir that is damaged before its promotion passes the vote on.
    let votes = !damaged.is_learner || awaited_vote(members, damaged.id).is_some();
    let id = heir_ids(damaged.id, votes).find(|id| !members.is_removed(*id));
    let id = id.ok_or_else(|| {
        format!("healing of this member has already been aborted {HEIRS_MAX} times")
    })?;
    let heir = Member { id, peer_urls: nowhere(damaged.id), is_learner: true, ..Member::default() };
    Ok(propose(ConfChangeType::ConfChangeAddLearnerNode, id, membership::member_to_json(&heir)))
}

fn propose(kind: ConfChangeType, id: MemberId, context: Vec<u8>) -> Step {
    Step::Propose(ConfChange { r#type: kind as i32, node_id: id.0, context: context.into(), id: 0 })
}
