//! Self-healing: each corrupt member starts with `--self-heal`, while the faults continue.
//!
//! Its replacement member runs like any other member of the run. It asks for its promotion with the
//! corrupt member's request, so the corrupt one simply keeps starting until the leader has no more
//! to do.

use ::repair::{
    life::Flags,
    reports::{Fault, Peer},
    rules::{
        admission::{self, Route},
        advice::Remedy,
        healing::{self, Decision, Request, Step},
        leader::Health,
    },
};
use api::ids::MemberId;
use raft_node::Input;
use rand::RngExt;

use super::{
    Event, World,
    driver::{self, Change, Program, Site},
    leader_view::leader_view,
    member_of,
    server::{Server, Volume},
};
use crate::{
    allowance::Allowance,
    cluster::{CLUSTER, member::Identity},
    tally,
    verdict::{Check, RunError, fail},
};

/// The pause between two steps.
const ASK_US: u64 = 400_000;
/// The chance that a voter crashes just before a step. Healing is short, so other faults rarely
/// coincide with it.
const CRASH_CHANCE: f64 = 0.15;
/// The chance that an action fails while there are faults.
const FAILURE_CHANCE: f64 = 0.03;

impl World {
    /// Takes the next step for a corrupt member. Returns false once it has been removed, and where
    /// an operator has to remove it.
    pub(super) fn heal(&mut self, member: u64) -> Result<bool, RunError> {
        // This is derived from another parameter, so that it does not change the random draws of a
        // seed.
        if self.swarm.duration_ms.is_multiple_of(3) {
            return Ok(false);
        }

        let voters = self.voters();
        if self.faulty && !voters.is_empty() && self.rng.random_bool(CRASH_CHANCE) {
            self.count("crashes during a healing");
            let victim = voters[self.rng.random_range(0..voters.len())];
            self.crash(victim, false)?;
        }
        if !self.corrupt.get(&member).is_some_and(Server::is_up) {
            self.start_corrupt(member);
        }
        driver::act(self, member as usize)?;

        if let Some(refusal) = &self.corrupt[&member].refusal {
            tally::ran(Check::Healing);
            if !self.reaches_remover(member as usize, member) {
                return fail(Check::Healing, format!("member {member} gives up: {refusal:?}"));
            }
            return Ok(false);
        }
        if self.is_blocked_by_learner(member) {
            tally::excuse(Allowance::LearnerBlocksHealing);
            return Ok(false);
        }
        self.after(ASK_US, Event::Replace { member });
        Ok(true)
    }

    fn start_corrupt(&mut self, member: u64) {
        let roster = self.slots.keys().map(|id| Peer::from(&member_of(*id, false))).collect();
        let fault = Some(Fault::Files("its disk was corrupted".to_owned()));
        let volume = Volume { cluster: CLUSTER.0, member, fault, roster, ..Volume::default() };
        let mut server = Server { volume: Some(volume), ..Server::default() };
        server.boot(
            Flags { heals: true, ..Flags::default() },
            Program::start_only,
            Site::now_ms(self),
        );
        self.corrupt.insert(member, server);
    }

    /// Returns whether a member still waits after the faults, while a learner that the operator
    /// has added takes the place that its replacement needs.
    fn is_blocked_by_learner(&self, member: u64) -> bool {
        let is_refused = self.corrupt[&member].remedy() == Some(&Remedy::AsLeaderSays);
        let has_learner = self.membership(|it| it.learners().any(|it| it.id.0 < self.next_member));
        !self.faulty && is_refused && has_learner
    }

    fn check_healing(&self, member: u64, voters: &[u64]) -> Result<(), RunError> {
        tally::ran(Check::Healing);
        let running = voters.iter().filter(|id| self.live(**id).is_some()).count();
        if voters.contains(&member) && running <= voters.len() / 2 {
            let what = format!("member {member} heals at the cost of the quorum of {voters:?}");
            return fail(Check::Healing, what);
        }
        Ok(())
    }
}

/// The number of a corrupt member's server is the member's ID.
impl Site for World {
    fn now_ms(&self) -> u64 {
        self.now_us / 1_000
    }

    fn id(&mut self) -> u64 {
        World::id(self)
    }

    fn server(&self, at: usize) -> &Server {
        &self.corrupt[&(at as u64)]
    }

    fn server_mut(&mut self, at: usize) -> &mut Server {
        self.corrupt.get_mut(&(at as u64)).expect("it has started")
    }

    fn identity(&self, at: usize) -> Identity {
        self.slots[&(at as u64)].identity.clone()
    }

    fn send(
        &mut self,
        at: usize,
        _: &[String],
        route: Route,
        request: Request,
    ) -> Result<Option<u64>, RunError> {
        let Some(leader) = self.leader() else { return Ok(None) };
        let live = self.live(leader).expect("it leads");
        let members = live.shared().membership().clone();
        // The server does a linearizable read first, so a leader that has not applied the member's
        // addition does not respond.
        let old = request.member;
        let is_known = members.member(old).is_some() || members.is_removed(old);
        if !is_known || !self.are_connected(leader, leader) {
            return Ok(None);
        }
        let health = |id: MemberId| self.are_connected(leader, id.0).then(Health::default);
        let mut view = leader_view(live.consensus.node(), &members, health);
        // The members of this part do not publish their names.
        if let Some((new, _)) = healing::replacement(&members, old) {
            view.members.set_attributes(new.id, "replacement", &[], &mut Vec::new());
        }
        let (decision, takes_ms) = match admission::decide(&view, route, &request) {
            Step::Respond(decision) => (decision, 0),
            Step::Propose(_) if request.dry_run => (Decision::Proceed, 0),
            Step::Propose(change) => {
                self.check_healing(old.0, &members.conf_state().voters)?;
                self.propose_change(leader, change)?;
                (Decision::Proceed, 1)
            }
        };
        // It makes one call at a time, so all of them can have the same ID.
        let arrives_ms = Site::now_ms(self) + takes_ms;
        self.server_mut(at).respond(0, Some(decision), arrives_ms);
        Ok(Some(0))
    }

    fn count(&mut self, event: &'static str) {
        World::count(self, event);
    }

    fn draw_failure(&mut self) -> bool {
        self.faulty && self.rng.random_bool(FAILURE_CHANCE)
    }

    fn reaches_remover(&self, _: usize, member: u64) -> bool {
        self.slots.keys().any(|id| self.is_removed(*id, member))
    }

    fn feed(&mut self, _: usize, _: Input) -> Result<(), RunError> {
        unreachable!("a corrupt member does not run Raft")
    }

    fn observe(&mut self, _: usize, change: Change) -> Result<(), RunError> {
        if let Change::Joins(new) = change
            && !self.slots.contains_key(&new.member)
        {
            self.count("damaged members healed");
            self.add_slot(new.member, Vec::new());
        }
        Ok(())
    }
}
