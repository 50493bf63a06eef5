//! Tests of the replication status and the autopilot, on a cluster that commits ten entries per
//! sample.

use std::collections::BTreeSet;

use api::ids::{ClusterId, RaftIndex};
use membership::Membership;
use raft_node::{PeerProgress, progress::Positions};

use super::*;
use crate::{fixtures, replication::ReplicationTracker};

/// A cluster that member 1 leads.
struct Rig {
    members: Vec<(Member, PeerProgress)>,
    /// Members that do not respond.
    down: BTreeSet<u64>,
    /// Members that respond to heartbeats but accept no entries.
    stuck: BTreeSet<u64>,
    policy: Policy,
    term: u64,
    committed: u64,
    now_ms: u64,
    tracker: ReplicationTracker,
    pilot: Autopilot,
    view: Vec<ReplicationStatus>,
}

impl Rig {
    fn new(voters: u64) -> Rig {
        let mut rig = Rig {
            members: Vec::new(),
            down: BTreeSet::new(),
            stuck: BTreeSet::new(),
            policy: Policy {
                enabled: true,
                dead_after_ms: 60_000,
                start_within_ms: 30_000,
                permanent_learners: "other, m9".to_owned(),
            },
            term: 1,
            committed: 0,
            now_ms: 0,
            tracker: ReplicationTracker::new(1_000),
            pilot: Autopilot::default(),
            view: Vec::new(),
        };
        (1..=voters).for_each(|id| rig.add(id, false));
        assert_eq!(rig.run(10), []);
        rig
    }

    fn add(&mut self, id: u64, learner: bool) {
        let peer = fixtures::peer(id, learner, RaftIndex(0));
        self.members.push((Member { id: peer.id, is_learner: learner, ..Member::default() }, peer));
    }

    /// Advances the clock, and returns the steps that were taken.
    fn run(&mut self, seconds: u64) -> Vec<Step> {
        (0..seconds * 1000 / SAMPLE_MS).filter_map(|_| self.sample()).collect()
    }

    fn sample(&mut self) -> Option<Step> {
        self.now_ms += SAMPLE_MS;
        self.committed += 10;
        let committed = RaftIndex(self.committed);
        for (member, peer) in self.members.iter_mut().filter(|m| !self.down.contains(&m.0.id.0)) {
            peer.heartbeats += 1;
            if !self.stuck.contains(&peer.id.0) {
                member.name = format!("m{}", peer.id);
                peer.matched = committed;
            }
        }
        let status = fixtures::leader(self.term, Positions { committed, ..Positions::default() });
        let (members, peers): (Vec<_>, Vec<_>) = self.members.iter().cloned().unzip();
        let members = Membership::from_members(ClusterId(1), 1, members);
        self.view = self.tracker.sample(&status, &peers, &members, self.now_ms);
        let step = self.pilot.step(&self.view, &self.policy)?;
        let at = peers.iter().position(|peer| peer.id == step.member()).unwrap();
        match step {
            Step::Promote(_) => self.members[at].0.is_learner = false,
            _ => drop(self.members.remove(at)),
        }
        Some(step)
    }

    fn obstacle(&self) -> Option<Obstacle> {
        obstacle(&self.view, self.view.last().unwrap(), &self.policy)
    }
}

fn exchange(dead: u64, replacement: u64) -> [Step; 2] {
    [Step::RemoveDead(MemberId(dead)), Step::Promote(MemberId(replacement))]
}

#[test]
fn a_learner_is_promoted_five_seconds_after_it_has_caught_up() {
    let mut rig = Rig::new(3);
    rig.add(4, true);
    rig.stuck.insert(4);
    assert_eq!(rig.run(100), [], "a responding member counts as started");
    assert_eq!(rig.obstacle(), Some(Obstacle::Behind(rig.committed)));
    rig.stuck.clear();
    assert_eq!((rig.run(4), rig.obstacle()), (vec![], Some(Obstacle::NotStableYet)));
    assert_eq!(rig.run(1), [Step::Promote(MemberId(4))]);
}

#[test]
fn a_disabled_autopilot_changes_nothing() {
    let mut rig = Rig::new(3);
    let off = AutopilotSettings { enabled: Some(false), ..AutopilotSettings::default() };
    rig.policy = rig.policy.overridden(&off);
    rig.add(4, true);
    assert_eq!((rig.run(100), rig.obstacle()), (vec![], None));
}

#[test]
fn a_permanent_learner_is_not_promoted_and_replaces_no_voter() {
    let mut rig = Rig::new(3);
    rig.add(9, true);
    assert_eq!(rig.run(100), []);
    rig.down.insert(3);
    assert_eq!((rig.run(100), rig.obstacle()), (vec![], Some(Obstacle::Permanent)));
}

#[test]
fn each_ready_learner_replaces_one_dead_voter() {
    let mut rig = Rig::new(5);
    rig.down.insert(4);
    rig.run(1);
    rig.down.insert(5);
    assert_eq!(rig.run(100), []);
    rig.add(6, true);
    assert_eq!(rig.run(100), exchange(4, 6));
    rig.add(7, true);
    assert_eq!(rig.run(100), exchange(5, 7));
}

#[test]
fn a_restarting_voter_is_not_replaced() {
    let mut rig = Rig::new(3);
    rig.down.insert(3);
    rig.add(4, true);
    assert_eq!((rig.run(59), rig.obstacle()), (vec![], Some(Obstacle::SilentVoter(MemberId(3)))));
    rig.down.clear();
    assert_eq!(rig.run(100), [Step::Promote(MemberId(4))]);
}

#[test]
fn clock_jumps_and_earlier_terms_do_not_count_as_downtime() {
    let mut rig = Rig::new(3);
    rig.down.insert(3);
    rig.add(4, true);
    rig.now_ms += 3_600_000;
    assert_eq!(rig.run(50), []);
    rig.term += 1;
    assert_eq!(rig.run(59), []);
    assert_eq!(rig.run(2), exchange(3, 4));
}

#[test]
fn nothing_changes_without_a_quorum_in_sync() {
    let mut rig = Rig::new(3);
    rig.down.insert(3);
    rig.stuck.insert(2);
    rig.add(4, true);
    assert_eq!((rig.run(100), rig.obstacle()), (vec![], Some(Obstacle::UnstableQuorum)));
}

#[test]
fn a_member_that_never_starts_is_removed() {
    for learner in [true, false] {
        let mut rig = Rig::new(2);
        rig.add(3, learner);
        rig.down.insert(3);
        assert_eq!(rig.run(30), []);
        assert_eq!(rig.run(1), [Step::RemoveUnstarted(MemberId(3))]);
    }
}

#[test]
fn lag_is_reported_in_entries_and_time_however_long_it_lasts() {
    let mut rig = Rig::new(5);
    rig.down.insert(5);
    rig.run(1_000);
    rig.stuck.insert(4);
    rig.run(3);
    let lag = |s: &ReplicationStatus| (s.state, s.entries_behind, s.behind_ms, s.silent_ms);
    assert_eq!(lag(&rig.view[2]), (State::InSync, 0, 0, 0));
    assert_eq!(lag(&rig.view[3]), (State::Behind, 120, 2_750, 0));
    assert_eq!(lag(&rig.view[4]), (State::Silent, 40_120, 1_002_750, 1_003_000));
}
