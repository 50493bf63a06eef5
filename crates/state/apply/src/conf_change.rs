//! Validates conf changes against the current membership, and applies or rejects them.

use api::{error::Error, ids::MemberId, raftpb::ConfChange};
use membership::{Change, Invalid, Member};

use crate::{ApplyError, Effect, Response, Shared, outcome::Effects, v2};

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
    match membership.validate(&change) {
        Ok(valid) => {
            membership.apply(&valid, &mut out.ops);
            v2::conf_changed(shared, &valid, out);
            out.effects.push(Effect::ConfChange(change));
            out.effects.extend(peer_effect(local, valid));
            let members: Vec<Member> = membership.members().cloned().collect();
            Ok(Response::Members(members))
        }
        Err(Invalid::Refused(error)) => {
            if error == Error::MemberExist {
                // In a database from etcd, the `members` bucket can be ahead of the consistent
                // index. This is not a duplicate proposal, because a new member's ID depends on the
                // time.
                v2::member_added(shared, MemberId(change.node_id), out);
            }
            out.effects.push(Effect::ConfChange(ConfChange { node_id: 0, ..change }));
            Err(error.into())
        }
        Err(Invalid::Malformed(reason)) => {
            panic!("apply: entry {index} is a malformed conf change: {reason}")
        }
    }
}

/// Fails if a conf change is malformed, so that applying it would panic.
pub(crate) fn check(shared: &Shared, change: &ConfChange) -> Result<(), String> {
    match shared.membership().validate(change) {
        Err(Invalid::Malformed(reason)) => Err(format!("a malformed conf change: {reason}")),
        Ok(_) | Err(Invalid::Refused(_)) => Ok(()),
    }
}

/// Returns a change's effect on the connections to other members.
fn peer_effect(local: MemberId, change: Change) -> Option<Effect> {
    match change {
        Change::Add(Member { id, peer_urls, .. }) if id != local => {
            Some(Effect::AddPeer { id, peer_urls })
        }
        Change::Update { id, peer_urls } if id != local => {
            Some(Effect::UpdatePeer { id, peer_urls })
        }
        Change::Remove(id) if id == local => Some(Effect::RemovedSelf),
        Change::Remove(id) => Some(Effect::RemovePeer(id)),
        Change::Add(_) | Change::Update { .. } | Change::Promote(_) => None,
    }
}
