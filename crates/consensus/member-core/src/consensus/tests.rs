//! Tests of which thread does each job, and in which order.

use std::convert::Infallible;

use api::raftpb::{ConfChange, ConfChangeType, ConfState, HardState};
use raft_node::{Config, Recovered};

use super::*;
use crate::snapshots;

#[derive(Default)]
struct Recorder(Vec<String>);

impl JobRunner for Recorder {
    type Error = Infallible;

    fn set_inline(&mut self, inline: bool) -> Result<(), Infallible> {
        self.0.push(format!("inline: {inline}"));
        Ok(())
    }

    fn is_awaited(&self, _: u64) -> bool {
        true
    }

    fn execute(&mut self, job: Job) -> Result<(), Infallible> {
        self.0.extend(match job {
            Job::Persist(request) if !request.entries.is_empty() => {
                Some(format!("persist {}", request.entries.len()))
            }
            Job::Persist(request) if request.can_wait => Some("persist later".to_owned()),
            Job::Exit => Some("exit".to_owned()),
            Job::SyncCommit => Some("sync commit".to_owned()),
            Job::Apply(entries) => Some(format!("apply {}", entries.len())),
            Job::ServesReads(serves) => Some(format!("reads: {serves}")),
            _ => None,
        });
        Ok(())
    }
}

/// Returns a member that has applied five entries.
fn member(voters: &[u64]) -> Consensus {
    let index = RaftIndex(5);
    let conf_state = ConfState { voters: voters.to_vec(), ..ConfState::default() };
    let recovered = Recovered {
        snapshot: (index, Term(1), conf_state.clone()),
        hard_state: HardState { term: 1, vote: 0, commit: 5 },
        entries: Vec::new(),
        applied: index,
    };
    let node = Node::new(Config::new(MemberId(1), 7), recovered).expect("it can start");
    let limits = snapshots::Limits { memory_count: 10, catchup: 5, install_ms: 0 };
    Consensus::new(node, Snapshots::new(limits, conf_state, index), 1_000, 4)
}

fn settle(consensus: &mut Consensus) -> Vec<String> {
    let mut recorder = Recorder::default();
    let Ok(()) = consensus.settle(0, &mut recorder);
    recorder.0
}

#[test]
fn a_single_member_persists_and_applies_an_entry_in_one_settle() {
    let mut consensus = member(&[1]);
    assert_eq!(consensus.tick(0), Ticked::Passed);
    assert_eq!(settle(&mut consensus), ["inline: true", "persist 1", "apply 1"]);
    consensus.handle(Input::Applied { index: RaftIndex(6) }, 0);
    assert_eq!(settle(&mut consensus), ["reads: true"]);
    for ticket in 0..3 {
        consensus.handle(Input::Propose { ticket, data: "x".into() }, 0);
    }
    assert_eq!(settle(&mut consensus), ["persist 3", "apply 3"]);
}

#[test]
fn adding_a_learner_switches_to_the_threaded_mode() {
    let mut consensus = member(&[1]);
    consensus.tick(0);
    settle(&mut consensus);
    consensus.handle(Input::Applied { index: RaftIndex(6) }, 0);
    let change = ConfChange {
        r#type: ConfChangeType::ConfChangeAddLearnerNode as i32,
        node_id: 2,
        ..ConfChange::default()
    };
    consensus
        .handle(Input::ProposeConfChange { change: change.clone(), checked_at: RaftIndex(6) }, 0);
    assert_eq!(settle(&mut consensus), ["persist 1", "reads: true", "apply 1"]);
    consensus.handle(Input::ApplyConfChange { change }, 0);
    assert_eq!(settle(&mut consensus), ["inline: false", "reads: false"]);
    consensus.handle(Input::Propose { ticket: 2, data: "x".into() }, 0);
    assert_eq!(settle(&mut consensus), ["persist 1"], "it is applied when the disk has it");
}

#[test]
fn a_member_that_has_not_joined_yet_does_not_run_inline() {
    assert_eq!(settle(&mut member(&[])), ["inline: false"]);
    assert_eq!(settle(&mut member(&[1, 2, 3])), ["inline: false"]);
}

#[test]
fn other_threads_may_settle_only_when_no_job_can_run_inline() {
    let mut alone = member(&[1]);
    let mut with_peers = member(&[1, 2, 3]);
    assert!(!with_peers.is_threaded_for_peers(), "the workers start inline");
    settle(&mut alone);
    settle(&mut with_peers);
    assert!(!alone.is_threaded_for_peers());
    assert!(with_peers.is_threaded_for_peers());
}

#[test]
fn only_a_change_of_the_commit_index_may_wait_for_the_next_write() {
    let mut consensus = member(&[1, 2, 3]);
    let mut receive = |term, index, commit, entries| {
        let r#type = MessageType::MsgApp as i32;
        let header = Message { r#type, from: 2, to: 1, log_term: 1, ..Message::default() };
        consensus.handle(Input::Message(Message { term, index, commit, entries, ..header }), 0);
        settle(&mut consensus)
    };
    let entries = (6..8).map(|index| Entry { term: 1, index, ..Entry::default() }).collect();
    assert_eq!(receive(1, 5, 5, entries), ["inline: false", "persist 2"]);
    assert_eq!(receive(1, 7, 6, Vec::new()), ["persist later", "apply 1"]);
    assert_eq!(receive(2, 7, 7, Vec::new()), ["apply 1"], "a new term must be synced now");
}

#[test]
fn a_commit_index_is_synced_in_time_unless_entries_follow_it() {
    let mut consensus = member(&[1]);
    let syncs_at = |consensus: &mut Consensus, now_ms| {
        let mut recorder = Recorder::default();
        let Ok(()) = consensus.settle(now_ms, &mut recorder);
        recorder.0.contains(&"sync commit".to_owned())
    };
    // The member is elected, and commits an empty entry.
    consensus.tick(0);
    assert!(!syncs_at(&mut consensus, 0));
    assert_eq!(consensus.due_in_ms(30), Some(COMMIT_SYNC_MS - 30));
    consensus.handle(Input::Propose { ticket: 1, data: "x".into() }, 60);
    let times = [60, 59 + COMMIT_SYNC_MS, 60 + COMMIT_SYNC_MS, 1_000];
    assert_eq!(times.map(|at| syncs_at(&mut consensus, at)), [false, false, true, false]);
    assert_eq!(consensus.due_in_ms(1_000), None);
}

#[test]
fn a_new_single_member_leads_without_a_tick() {
    for (founders, leads) in [(1, true), (3, false)] {
        let members: Vec<_> = (1..=founders).map(|id| (MemberId(id), "{}".into())).collect();
        let (hard_state, entries) = raft_node::bootstrap_entries(&members);
        let snapshot = (RaftIndex(0), Term(0), ConfState::default());
        let recovered = Recovered { snapshot, hard_state, entries, applied: RaftIndex(0) };
        let node = Node::new(Config::new(MemberId(1), 7), recovered).expect("it can start");
        let limits = snapshots::Limits { memory_count: 10, catchup: 5, install_ms: 0 };
        let snapshots = Snapshots::new(limits, ConfState::default(), RaftIndex(0));
        let mut consensus = Consensus::new(node, snapshots, 1_000, 4);
        for node_id in 1..=founders {
            settle(&mut consensus);
            let change = ConfChange { node_id, ..ConfChange::default() };
            consensus.handle(Input::ApplyConfChange { change }, 0);
            consensus.handle(Input::Applied { index: RaftIndex(node_id) }, 0);
        }
        settle(&mut consensus);
        assert_eq!(
            (consensus.leads(), consensus.node().status().term.0),
            (leads, 1 + u64::from(leads))
        );
    }
}

#[test]
fn a_removed_member_exits_once_a_voter_knows_or_after_a_minute() {
    let exits_at_ms = |rejected_by: Option<u64>| {
        let mut consensus = member(&[2, 3]);
        let members = ConfState { voters: vec![2, 3], learners: vec![4], ..ConfState::default() };
        consensus.snapshots.members_changed(members, RaftIndex(6));
        consensus.removed(rejected_by.map(MemberId), 0);
        (100..100_000).step_by(100).find(|now_ms| {
            consensus.tick(*now_ms);
            settle(&mut consensus).contains(&"exit".to_owned())
        })
    };
    assert_eq!([Some(2), Some(4), None].map(exits_at_ms), [1_000, 60_000, 60_000].map(Some));
}
