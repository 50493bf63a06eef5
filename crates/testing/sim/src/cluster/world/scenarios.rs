//! Scripted runs for interleavings that random faults rarely produce. Each runs with several seeds,
//! which only vary the timing, and ends with the checks of every run.

use rand::{SeedableRng, rngs::StdRng};

use super::{World, reconfiguration::Request};
use crate::cluster::Swarm;

const SECOND_US: u64 = 1_000_000;

/// Runs a script on healthy clusters that have a leader, and checks that they recover afterwards.
fn scenario(members: u64, script: impl Fn(&mut World, u64)) {
    let is_small = |swarm: &Swarm| swarm.shape.bytes() < 50 << 10 && !swarm.tuning.lmdb;
    let draws = (0..).map(StdRng::seed_from_u64).map(|mut rng| (Swarm::draw(&mut rng), rng));
    for (drawn, rng) in draws.filter(|(swarm, _)| is_small(swarm)).take(2) {
        let delay_us = (1_000, 2_000);
        let sync_us = (1_000, 2_000);
        let calm = Swarm { members, clients: 1, lockers: 0, older: false, auth: false, ..drawn };
        let mut world = World::new(rng, Swarm { delay_us, sync_us, quota_bytes: None, ..calm });
        world.faulty = false;
        world.run_for(4 * SECOND_US);
        let leader = world.leader().expect("a leader is elected");
        script(&mut world, leader);
        world.finish().unwrap_or_else(|failure| panic!("{failure}"));
    }
}

impl World {
    fn run_until(&mut self, is_done: impl Fn(&World) -> bool) {
        let deadline_us = self.now_us + 100 * SECOND_US;
        while !is_done(self) {
            assert!(self.now_us < deadline_us, "the scenario has stalled: {}", self.describe());
            self.step().unwrap_or_else(|what| panic!("{what}"));
        }
    }

    fn run_for(&mut self, duration_us: u64) {
        let end_us = self.now_us + duration_us;
        self.run_until(|world| world.now_us >= end_us);
    }

    fn request(&mut self, member: u64, request: Request) {
        assert_eq!(self.request_change(member, request), Ok(true), "{request:?}");
    }

    /// Removes the leader of two voters, and cuts its link before the other learns of the commit.
    fn remove_leader_unnoticed(&mut self, leader: u64, survivor: u64) {
        let has_entry = |world: &World| {
            let live = world.slots[&survivor].live.as_ref().unwrap();
            let positions = live.consensus.node().positions();
            positions.last > positions.committed
        };
        self.quiet = true;
        self.run_for(SECOND_US / 2);
        self.run_until(|world| !has_entry(world));
        self.request(leader, Request::Remove(leader));
        self.run_until(has_entry);
        self.cut.insert((leader, survivor));
        self.run_until(|world| world.is_removed(leader, leader));
        assert!(!self.is_removed(survivor, leader));
        self.quiet = false;
        self.after(0, super::Event::Client(0));
    }
}

#[test]
fn concurrent_removals_of_all_voters_leave_a_working_cluster() {
    scenario(3, |world, leader| {
        (1..=3).for_each(|id| world.request(leader, Request::Remove(id)));
        world.run_for(5 * SECOND_US);
        assert_eq!(world.voters().len(), 2);
    });
    scenario(3, |world, _| {
        (1..=3).for_each(|id| world.request(id, Request::Remove(id)));
        world.run_for(5 * SECOND_US);
        assert_eq!(world.voters().len(), 2);
    });
}

#[test]
fn concurrent_additions_of_voters_that_do_not_start_keep_the_quorum() {
    scenario(3, |world, _| {
        (1..=3).for_each(|id| world.request(id, Request::Add { id: id + 3, is_learner: false }));
        world.run_for(2 * SECOND_US);
        let voters = world.voters();
        assert_eq!(voters.len(), 4);
        world.add_slot(voters[3], Vec::new());
    });
}

#[test]
fn a_survivor_that_loses_power_remembers_the_removal() {
    scenario(2, |world, leader| {
        world.request(leader, Request::Remove(3 - leader));
        world.run_until(|world| world.is_removed(leader, 3 - leader));
        world.faulty = true;
        world.lose_power(leader).unwrap();
        world.faulty = false;
        world.stop_removed(3 - leader);
    });
}

#[test]
fn a_removed_leader_stays_until_the_survivor_knows() {
    scenario(2, |world, leader| {
        world.remove_leader_unnoticed(leader, 3 - leader);
        world.run_for(10 * SECOND_US);
        world.cut.clear();
        world.run_for(5 * SECOND_US);
        assert!(world.slots[&leader].gone, "it exits once it is no longer needed");
    });
}

#[test]
fn a_removed_leader_that_restarts_still_informs_the_survivor() {
    scenario(2, |world, leader| {
        world.remove_leader_unnoticed(leader, 3 - leader);
        world.crash(leader, false).unwrap();
        world.run_for(10 * SECOND_US);
    });
}

#[test]
fn a_learner_that_knows_does_not_release_a_removed_leader() {
    scenario(2, |world, leader| {
        world.add_slot(3, Vec::new());
        world.request(leader, Request::Add { id: 3, is_learner: true });
        world.run_for(2 * SECOND_US);
        world.remove_leader_unnoticed(leader, 3 - leader);
        world.run_for(10 * SECOND_US);
        assert!(world.is_removed(3, leader));
    });
}

#[test]
fn successive_removals_leave_a_survivor_that_missed_their_commits() {
    scenario(3, |world, leader| {
        let mut others = (1..=3).filter(|id| *id != leader);
        let first = others.next().unwrap();
        let survivor = others.next().unwrap();
        world.request(leader, Request::Remove(first));
        world.cut.insert((leader, survivor));
        world.run_until(|world| world.is_removed(leader, first));
        world.cut.clear();
        world.run_until(|world| world.slots[&first].gone && world.leader().is_some());
        world.run_for(3 * SECOND_US);
        let leader = world.leader().unwrap();
        let survivor = world.voters().into_iter().find(|id| *id != leader).unwrap();
        world.remove_leader_unnoticed(leader, survivor);
        world.run_for(10 * SECOND_US);
    });
}
