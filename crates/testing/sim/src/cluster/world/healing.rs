//! Self-healing: each corrupt member asks the current leader for the next step, while the faults continue.

use ::repair::{
    admission::{self, Route},
    healing::{self, Decision, Request, Step},
    leader::Health,
};
use api::ids::MemberId;
use rand::Rng;

use super::{Event, World, member_of};
use crate::{
    cluster::CLUSTER,
    verdict::{Check, Failure, fail},
};

/// The pause between two requests.
const ASK_US: u64 = 400_000;
/// The chance that a voter crashes just before a request. Healing is short, so other faults rarely
/// coincide with it.
const CRASH_CHANCE: f64 = 0.15;

impl World {
    /// Takes the next step for a corrupt member. Returns false where an operator has to remove it: in the
    /// runs without healing, and when it still cannot heal after the faults have ended.
    pub(super) fn heal(&mut self, member: u64) -> Result<bool, Failure> {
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
        match self.ask_leader(member) {
            Some((leader, Step::Propose(change), voters)) => {
                let runs = |id: &&u64| self.live(**id).is_some();
                let is_quorum = voters.iter().filter(runs).count() > voters.len() / 2;
                if voters.contains(&member) && !is_quorum {
                    return fail(
                        Check::Healing,
                        format!("member {member} heals at the cost of the quorum of {voters:?}"),
                    );
                }
                self.propose_change(leader, change)?;
            }
            Some((_, Step::Respond(Decision::Join { new_id, .. }), _))
                if !self.slots.contains_key(&new_id) =>
            {
                self.count("damaged members healed");
                self.add_slot(new_id, Vec::new());
            }
            Some((_, Step::Respond(Decision::Gone), _)) => return Ok(false),
            Some((_, Step::Respond(Decision::Wait(_)), _))
                if !self.faulty && !self.has_replacement(member) =>
            {
                return Ok(false);
            }
            _ => {}
        }
        self.after(ASK_US, Event::Replace { member });
        Ok(true)
    }

    fn has_replacement(&self, member: u64) -> bool {
        let mut running = self.slots.values().filter_map(|slot| slot.live.as_ref());
        running.any(|live| {
            healing::replacement(&live.shared().membership(), MemberId(member)).is_some()
        })
    }

    /// Returns the leader, its decision, and the voters that it knows.
    fn ask_leader(&self, member: u64) -> Option<(u64, Step, Vec<u64>)> {
        let leader = self.leader()?;
        let live = self.live(leader)?;
        let responds = |id| self.are_connected(leader, id);
        let (node, members) = (live.consensus.node(), live.shared().membership().clone());
        let health = |id: MemberId| responds(id.0).then(Health::default);
        let mut view = super::leader_view::leader_view(node, &members, health);
        // The members of this part do not publish their names.
        if let Some((new, _)) = healing::replacement(&members, MemberId(member)) {
            view.members.set_attributes(new.id, "replacement", &[], &mut Vec::new());
        }
        let urls = member_of(member, false).peer_urls;
        let request = Request { cluster: CLUSTER.0, member, urls, dry_run: false };
        // The server does a linearizable read first, so a leader that has not applied the member's
        // addition does not respond.
        let is_known =
            members.member(MemberId(member)).is_some() || members.is_removed(MemberId(member));
        let voters = members.conf_state().voters;
        (is_known && responds(leader))
            .then(|| (leader, admission::decide(&view, Route::Heal, &request), voters))
    }
}
