//! Membership changes. Operators request several at once through any members, and only the
//! product's own checks keep them from costing the quorum.

use std::time::Duration;

use api::{
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType, Entry},
};
use member_core::{
    autopilot::Step,
    reconfig::{self, Links},
};
use prost::Message;
use raft_node::Input;
use rand::{RngExt, seq::IndexedRandom};

use super::{Event, World, member_of};
use crate::{
    tally::ran,
    verdict::{Check, RunError, fail},
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    Add { id: u64, is_learner: bool },
    Promote(u64),
    Remove(u64),
}

pub(super) fn removal(node_id: u64) -> ConfChange {
    let r#type = ConfChangeType::ConfChangeRemoveNode as i32;
    ConfChange { r#type, node_id, ..ConfChange::default() }
}

impl World {
    /// Requests one change, or several at the same moment.
    pub(super) fn change_members(&mut self) -> Result<(), RunError> {
        let Some(leader) = self.leader().filter(|_| !self.is_replacing()) else { return Ok(()) };
        let members = self.members();
        let voters = self.voters();
        let learner = members.iter().copied().find(|id| !voters.contains(id));
        let count = if self.rng.random_bool(0.3) { self.rng.random_range(2..5) } else { 1 };
        if count > 1 {
            self.count("concurrent membership changes");
        }

        let shrinks = voters.len() > 3 || (voters.len() > 1 && self.rng.random_bool(0.4));
        for _ in 0..count {
            let Some(&voter) = voters.choose(&mut self.rng) else { return Ok(()) };
            let request = match learner.filter(|_| count == 1 || self.rng.random()) {
                Some(id) if self.rng.random_bool(0.7) => Request::Promote(id),
                Some(id) => Request::Remove(id),
                None if shrinks => Request::Remove(voter),
                None => {
                    Request::Add { id: self.next_member, is_learner: self.rng.random_bool(0.8) }
                }
            };

            let through = *voters.choose(&mut self.rng).expect("there is a voter");
            if !self.request_change(through, request)? {
                self.count("membership changes that are refused");
                continue;
            }
            self.count("changes of members");
            if let Request::Add { id, .. } = request {
                self.next_member += 1;
                self.add_slot(id, Vec::new());
            }

            if self.rng.random_bool(0.5) {
                // Members then act on different memberships for a while.
                self.count("state machines that stall at a change of members");
                let victim = if self.rng.random() { voter } else { leader };
                self.slot(victim).stalled_until_us =
                    self.now_us + self.rng.random_range(0..1_000_000);
            }
        }
        Ok(())
    }

    /// Checks a request at a member as the server does, and proposes it. Returns `false` if it is
    /// refused.
    pub(super) fn request_change(
        &mut self,
        member: u64,
        request: Request,
    ) -> Result<bool, RunError> {
        let Some(live) = self.live(member) else { return Ok(false) };
        let members = live.shared().membership().clone();
        let connected_for =
            |id: MemberId| self.are_connected(member, id.0).then_some(Duration::MAX);
        let links = Links { own: MemberId(member), connected_for: &connected_for };

        let (checked, change) = match request {
            Request::Add { id, is_learner } => {
                let new = member_of(id, is_learner);
                (reconfig::may_add(&members, &new, &links), members.addition(&new))
            }
            Request::Promote(id) => {
                (reconfig::may_promote(&members), Step::Promote(MemberId(id)).change())
            }
            Request::Remove(id) => {
                (reconfig::may_remove(&members, MemberId(id), &links), removal(id))
            }
        };
        if checked.is_err() {
            return Ok(false);
        }

        self.members_changed_us = self.now_us;
        self.propose_change(member, change).map(|()| true)
    }

    /// Proposes a change that was decided on with the member's current state.
    pub(super) fn propose_change(
        &mut self,
        member: u64,
        change: ConfChange,
    ) -> Result<(), RunError> {
        let Some(live) = self.live(member) else { return Ok(()) };
        let checked_at = live.applied();
        let change = ConfChange { id: self.id(), ..change };
        // A member that has applied nothing yet knows of no leader's address, and serves no
        // requests.
        if checked_at.0 == 0 {
            return Ok(());
        }
        self.operator.checked_at.insert(change.id, checked_at);
        self.with(member, |live| live.workers.env.waiting.extend([change.id]))?;
        self.feed(member, Input::ProposeConfChange { change, checked_at })
    }

    /// Has every member propose an update that changes nothing. A leader that did not queue them
    /// would append empty entries in the middle of its term.
    pub(super) fn update_at_once(&mut self, leader: u64) -> Result<(), RunError> {
        self.count("changes of members at once");
        let update = ConfChange {
            id: 0,
            r#type: ConfChangeType::ConfChangeUpdateNode as i32,
            node_id: leader,
            context: membership::change_context(&member_of(leader, false), false).into(),
        };
        let members: Vec<u64> = self.slots.keys().copied().collect();
        members.into_iter().try_for_each(|member| self.propose_change(member, update.clone()))
    }

    /// Sometimes cuts a follower off from its leader just before it would learn that a change is
    /// committed.
    pub(super) fn change_appended(&mut self, member: u64) {
        let may_cut = self.faulty && self.swarm.partition_ms.is_some();
        if let Some(leader) = self.leader().filter(|leader| may_cut && *leader != member)
            && self.rng.random_bool(0.2)
        {
            self.count("links cut before the commit of a membership change");
            self.cut.insert((leader, member));
            let length_us = self.rng.random_range(100_000..8_000_000);
            self.after(length_us, Event::Heal);
        }
    }

    /// Checks that a change takes effect in the membership for which it was checked. The member may
    /// have acknowledged it now, so it sometimes loses power at once.
    pub(super) fn change_applied(&mut self, member: u64, entry: &Entry) -> Result<(), RunError> {
        let id = ConfChange::decode(entry.data.clone())
            .map_err(|error| RunError::new(Check::LogsMatch, error))?
            .id;
        let index = entry.index;
        let operator = &mut self.operator;
        let last = operator.last_change.entry(member).or_default();
        let is_replayed = index <= *last;
        *last = index.max(*last);
        operator.changes.insert(index);
        let Some(checked_at) = operator.checked_at.get(&id) else { return Ok(()) };

        ran(Check::ChangeChecked);
        if let Some(other) = operator.changes.range(..index).next_back()
            && *other > checked_at.0
        {
            return fail(
                Check::ChangeChecked,
                format!(
                    "the membership change at {index} was checked at {checked_at}, before the one at {other}"
                ),
            );
        }

        if self.faulty && self.swarm.crash_ms.is_some() && !is_replayed && self.rng.random_bool(0.1)
        {
            self.count("power losses after a membership change");
            self.after(0, Event::PowerLoss { member });
        }
        Ok(())
    }

    /// Checks that a member that has just started still knows that its last change is committed.
    pub(super) fn check_change_is_kept(&mut self, member: u64) -> Result<(), RunError> {
        let slot = &self.slots[&member];
        let Some(live) = &slot.live else { return Ok(()) };
        let committed = live.consensus.node().positions().committed.0;
        if let Some(index) = self.operator.last_change.get(&member) {
            ran(Check::ChangeDurable);
            if committed < *index {
                let what = format!("member {member} has forgotten the change at {index}");
                return fail(Check::ChangeDurable, what);
            }
        }

        if self.is_removed(member, member) {
            self.report_removal(member, None);
        }
        Ok(())
    }

    /// A member keeps dialling its peers, and those that have applied its removal reject it.
    pub(super) fn dial_peers(&mut self, member: u64) {
        let rejects = |peer: &u64| {
            *peer != member
                && self.is_removed(*peer, member)
                && self.are_connected(member, *peer)
                && !self.is_removed(member, *peer)
        };
        for peer in self.slots.keys().copied().filter(rejects).collect::<Vec<_>>() {
            self.report_removal(member, Some(MemberId(peer)));
        }
    }

    pub(super) fn report_removal(&mut self, member: u64, peer: Option<MemberId>) {
        let now_ms = self.clock(member);
        if let Some(live) = &mut self.slot(member).live {
            live.consensus.removed(peer, now_ms);
        }
    }
}
