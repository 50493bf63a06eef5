//! Validates conf changes against the current membership, and applies or rejects them.

use api::{error::Error, ids::MemberId, raftpb::ConfChange};
use membership::{Change, Invalid, Member};

use crate::{ApplyError, Effect, MemberChange, Response, Shared, outcome::Effects, v2};

/// Applies a membership change, and returns the members after it.
///
/// # Panics
/// If the conf change is malformed.
pub(crate) fn conf_change(
    shared: &Shared,
    local: MemberId,
    index: u64,
    change: ConfChange,
    out: &mut Effects,
) -> Result<Response, ApplyError> {
    let mut membership = shared.membership_mut();
    let id = MemberId(change.node_id);
    let valid = match membership.validate(&change) {
        Ok(valid) => valid,
        Err(Invalid::Refused(error)) => {
            if error == Error::MemberExist {
                // In a database from etcd, the `members` bucket can be ahead of the consistent
                // index. This is not a duplicate proposal, because a new member's ID depends on the
                // time.
                v2::member_added(shared, id, out);
            }
            out.effects.push(Effect::ConfChange(ConfChange { node_id: 0, ..change }));
            return Err(error.into());
        }
        Err(Invalid::Malformed(reason)) => {
            panic!("apply: entry {index} is a malformed conf change: {reason}")
        }
    };

    let former = membership.member(id).cloned();
    membership.apply(&valid, &mut out.ops);
    v2::conf_changed(shared, &valid, out);
    out.effects.push(Effect::ConfChange(change));

    let kind = match valid {
        Change::Add(_) => MemberChange::Added,
        Change::Promote(_) => MemberChange::Promoted,
        Change::Update { .. } => MemberChange::Updated,
        Change::Remove(_) => MemberChange::Removed,
    };
    let member = membership.member(id).cloned().or(former);
    out.effects.extend(member.map(|member| Effect::Member(kind, member)));
    if valid == Change::Remove(local) {
        out.effects.push(Effect::RemovedSelf);
    }

    let members: Vec<Member> = membership.members().cloned().collect();
    Ok(Response::Members(members))
}

/// Fails if a conf change is malformed, so that applying it would panic.
pub(crate) fn check(shared: &Shared, change: &ConfChange) -> Result<(), String> {
    match shared.membership().validate(change) {
        Err(Invalid::Malformed(reason)) => Err(format!("a malformed conf change: {reason}")),
        Ok(_) | Err(Invalid::Refused(_)) => Ok(()),
    }
}
