//! A short run in which the leader is cut off together with one other member, often in the middle
//! of a membership change. The leader does not notice, while the others elect a successor and
//! accept a write. No member may then serve a read that lacks this write.
//!
//! A leader responds to some reads without asking anybody. Random faults rarely combine all that it
//! takes to show a mistake in that rule.

use api::etcdserverpb::{InternalRaftRequest, PutRequest, RangeRequest};
use rand::{RngExt, seq::IndexedRandom};

use super::{
    World,
    reads::Waiter,
    reconfiguration::Request,
    single_fault::{SECOND_US, healthy_world},
};
use crate::{
    cluster::history::Call,
    tally::ran,
    verdict::{Check, RunError, fail},
};

const KEY: &[u8] = b"a";
/// Enough time for a change to be committed and applied in a healthy cluster.
const CHANGE_US: u64 = 50_000;
/// Enough time for most elections.
const ELECTION_US: u64 = 5 * SECOND_US / 2;

pub(super) fn run(seed: u64) -> Result<(), RunError> {
    let mut world = healthy_world(seed);
    world.is_mixed = world.rng.random_bool(0.3);
    let leader = world.elect_first_leader()?;
    let learner = world.next_member;
    world.add_slot(learner, Vec::new());
    world.request_change(leader, Request::Add { id: learner, is_learner: true })?;
    world.pass(SECOND_US)?;

    let others: Vec<u64> = world.members().into_iter().filter(|id| *id != leader).collect();
    let companion = *others.choose(&mut world.rng).expect("there are several members");
    let changes = [None, Some(Request::Promote(learner)), Some(Request::Remove(leader))];
    let change = *changes.choose(&mut world.rng).expect("there are changes");
    // The leader applies its removal only after it has been cut off, and a promotion never.
    let is_leaving = matches!(change, Some(Request::Remove(_)));
    let stall_us = if is_leaving { 2 * CHANGE_US } else { 60 * SECOND_US };
    world.slot(leader).stalled_until_us = world.now_us + stall_us;
    if is_leaving {
        // The companion would forget a removed leader, so it applies the change after its read has
        // begun.
        world.slot(companion).stalled_until_us = world.now_us + ELECTION_US + SECOND_US / 2;
    }
    if let Some(change) = change {
        world.request_change(leader, change)?;
    }
    world.pass(CHANGE_US)?;

    let minority = [leader, companion];
    let majority: Vec<u64> = others.into_iter().filter(|id| *id != companion).collect();
    for inside in minority {
        // Its ticks stall, so it misses nobody.
        world.slot(inside).tick_pace = 1_000_000;
        for outside in &majority {
            world.cut.extend([(inside, *outside), (*outside, inside)]);
        }
    }
    world.pass(ELECTION_US)?;

    // The others must elect a leader if they are a quorum both before and after the change.
    let founders = world.swarm.members as usize;
    let has_quorum = majority.iter().filter(|id| **id != learner).count() > founders / 2;
    let is_growing = matches!(change, Some(Request::Promote(_)));
    if has_quorum && (!is_growing || 2 * majority.len() > founders + 1) {
        world.await_leader_among(&majority)?;
    }
    let Some(successor) = majority.iter().copied().find(|id| world.leads(*id)) else {
        // The others are no quorum.
        return Ok(());
    };

    // A follower of the successor can reach the former leader again, and applies the write late.
    let follower = *majority.choose(&mut world.rng).expect("there is a successor");
    if follower != successor {
        world.slot(follower).stalled_until_us = world.now_us + SECOND_US / 2;
        world.cut.retain(|link| ![(leader, follower), (follower, leader)].contains(link));
    }
    world.put_at(successor)?;
    world.pass(CHANGE_US)?;
    for (client, member) in world.running().into_iter().enumerate() {
        world.get_at(client + 1, member)?;
    }
    world.pass(SECOND_US)?;
    let what = format!("{leader} is cut off with {companion} during {change:?}");
    world.history.check().map(drop).map_err(|failure| failure.at(&what))
}

impl World {
    fn await_leader_among(&mut self, quorum: &[u64]) -> Result<(), RunError> {
        ran(Check::Liveness);
        let deadline_us = self.now_us + 30 * SECOND_US;
        while !quorum.iter().any(|id| self.leads(*id)) {
            if self.now_us > deadline_us {
                return fail(
                    Check::Liveness,
                    format!("{quorum:?} elect nobody: {}", self.describe()),
                );
            }
            self.pass(CHANGE_US)?;
        }
        Ok(())
    }

    fn put_at(&mut self, member: u64) -> Result<(), RunError> {
        let put = Some(PutRequest { key: KEY.into(), ..PutRequest::default() });
        let request = InternalRaftRequest { put, ..InternalRaftRequest::default() };
        self.begin_change(0, member, request, self.clients[0].caller.clone()).map(drop)
    }

    fn get_at(&mut self, client: usize, member: u64) -> Result<(), RunError> {
        let request = RangeRequest { key: KEY.into(), ..RangeRequest::default() };
        let operation =
            self.begin(client, Call::Read(request), self.clients[client].caller.clone());
        self.await_round(member, Waiter::Read(operation))
    }
}
