//! A short run with one fault in an otherwise healthy cluster. No write or linearizable read on a
//! member of the quorum may fail, or wait longer than the manual promises.

use api::ids::MemberId;
use raft_node::Input;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::{Event, World, reconfiguration::Request};
use crate::{
    cluster::{Swarm, boot::ELECTION_MS, tuning::Tuning},
    tally::ran,
    verdict::{Check, RunError, fail},
};

pub(super) const SECOND_US: u64 = 1_000_000;
pub(super) const SLOW_SYNC_US: u64 = 300_000;
/// For how long a link between two members is broken. Without pre-votes, a longer time deposes the
/// leader.
const BROKEN_US: u64 = 500_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Freeze,
    Isolation,
    /// A transfer of leadership, and then the end of the process.
    Stop,
    Removal,
    SlowDisk,
    /// The connections between the leader and one follower are reset, and new ones are refused.
    BrokenLink,
}

/// How such a run differs from others. Its clients also never give up.
#[derive(Clone, Copy, Default)]
pub(super) struct SingleFault {
    /// The member that gets no requests.
    pub(super) avoided: u64,
    /// The member whose syncs take [`SLOW_SYNC_US`].
    pub(super) slow: u64,
}

pub(in crate::cluster) fn run(seed: u64) -> Result<(), RunError> {
    use Fault::*;
    let mut world = healthy_world(seed);
    world.ailments.replaces_leader = true;
    let leader = world.elect_first_leader()?;
    let followers: Vec<u64> = world.voters().into_iter().filter(|id| *id != leader).collect();
    let follower = *followers.choose(&mut world.rng).expect("there are several voters");
    let faults = [Kill, Freeze, Isolation, Stop, Removal, SlowDisk, BrokenLink];
    let fault = *faults.choose(&mut world.rng).expect("there are faults");
    let victim = if world.rng.random_bool(0.7) { leader } else { follower };
    let avoided = if matches!(fault, SlowDisk | BrokenLink) { 0 } else { victim };
    world.single_fault = Some(SingleFault { avoided, slow: 0 });
    world.quiet = false;
    (0..world.swarm.clients).for_each(|client| world.after(0, Event::Client(client)));
    let warm_up_us = world.rng.random_range(0..SECOND_US / 4);
    world.pass(warm_up_us)?;

    let term = world.live(leader).map(|live| live.term());
    world.inject(fault, victim, (leader, follower))?;
    world.pass(SECOND_US * 3 / 2)?;
    world.quiet = true;
    world.pass(SECOND_US)?;

    let what = format!("{fault:?} of member {victim} while {leader} leads");
    world.history.check().map_err(|failure| failure.at(&what))?;
    if avoided != leader {
        ran(Check::StableLeader);
        if world.live(leader).map(|live| live.term()) != term {
            return fail(Check::StableLeader, format!("{what} causes an election"));
        }
    }

    ran(Check::Availability);
    if let Some(member) = world.ailments.cut_off_us.keys().find(|id| **id != avoided) {
        return fail(Check::Availability, format!("{what} makes member {member} refuse calls"));
    }
    let Some(wait_us) = world.history.longest_wait_us(0..u64::MAX) else {
        return fail(Check::Availability, format!("{what} fails a request"));
    };

    ran(Check::Failover);
    let limit_ms = match fault {
        BrokenLink => BROKEN_US / 1000 + 500,
        Freeze | Isolation if victim == leader => ELECTION_MS + 200,
        _ => 150,
    };
    if wait_us > limit_ms * 1000 {
        return fail(Check::Failover, format!("{what} delays a request by {} ms", wait_us / 1000));
    }
    Ok(())
}

/// Returns a cluster within one data centre that has the shipped constants, and whose clients are
/// still idle.
pub(super) fn healthy_world(seed: u64) -> World {
    tuned_world(seed, |_| ())
}

/// Like [`healthy_world`], but `tune` may change the constants.
pub(super) fn tuned_world(seed: u64, tune: impl FnOnce(&mut Tuning)) -> World {
    let mut rng = StdRng::seed_from_u64(!seed);
    let mut draws = std::iter::repeat_with(|| Swarm::draw(&mut rng));
    let drawn = draws.find(|it| !it.auth && it.shape.bytes() < 20 << 10).expect("it is endless");
    let mut tuning = Tuning::shipped();
    tuning.lmdb = false;
    tuning.raft.pre_vote = drawn.tuning.raft.pre_vote;
    tune(&mut tuning);
    let members = rng.random_range(3..=5);
    let clients = 12;
    let delay_us = (100, 1_000);
    let sync_us = (100, 3_000);
    let calm = Swarm { lockers: 0, drift: false, quota_bytes: None, ..drawn };
    let mut world = World::new(rng, Swarm { members, clients, delay_us, sync_us, tuning, ..calm });
    world.faulty = false;
    world.quiet = true;
    world.single_fault = Some(SingleFault::default());
    world
}

impl World {
    pub(super) fn elect_first_leader(&mut self) -> Result<u64, RunError> {
        while self.leader().is_none() {
            if self.now_us > 60 * SECOND_US {
                return fail(Check::Liveness, "a new cluster elects no leader");
            }
            self.step()?;
        }
        self.pass(SECOND_US / 4)?;
        let deposed =
            || RunError::new(Check::StableLeader, "the first leader is deposed without a fault");
        self.leader().ok_or_else(deposed)
    }

    pub(super) fn pass(&mut self, duration_us: u64) -> Result<(), RunError> {
        let end_us = self.now_us + duration_us;
        while self.now_us < end_us {
            self.step()?;
        }
        Ok(())
    }

    fn inject(&mut self, fault: Fault, victim: u64, pair: (u64, u64)) -> Result<(), RunError> {
        let (leader, follower) = pair;
        match fault {
            Fault::Kill | Fault::Stop => {
                if fault == Fault::Stop && victim == leader {
                    self.feed(leader, Input::TransferLeader(MemberId(follower)))?;
                    self.pass(SECOND_US / 20)?;
                }
                self.stop_removed(victim);
                self.close_sockets(victim);
            }
            Fault::Freeze => self.slot(victim).paused_until_us = u64::MAX,
            Fault::Isolation => {
                for other in self.running() {
                    self.cut.extend([(victim, other), (other, victim)]);
                }
            }
            Fault::Removal => {
                let is_proposed = self.request_change(follower, Request::Remove(victim))?;
                assert!(is_proposed, "a healthy cluster lets one member go");
            }
            Fault::SlowDisk => self.single_fault = Some(SingleFault { avoided: 0, slow: victim }),
            Fault::BrokenLink => {
                self.cut.extend([(leader, follower), (follower, leader)]);
                let noticed_us = self.rng.random_range(0..BROKEN_US);
                self.after(noticed_us, Event::Gone { member: leader, observer: follower });
                self.after(BROKEN_US, Event::Heal);
            }
        }
        Ok(())
    }
}
