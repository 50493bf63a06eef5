//! The state of the autopilots in a run, and the check of their steps.

use std::collections::BTreeMap;

use api::raftpb::{Message, MessageType};
use member_core::{
    autopilot::{Autopilot, Step},
    lookout::Lookout,
};

/// Both timeouts of the policy. They are shorter than some pauses and partitions, and longer than a
/// restart.
pub(super) const TIMEOUT_MS: u64 = 7_000;

/// The autopilots of a run, and the observations against which their steps are checked.
#[derive(Default)]
pub(super) struct Pilots {
    /// By member and life.
    pub(super) leaders: BTreeMap<(u64, u64), (Lookout, Autopilot)>,
    /// When a heartbeat response last arrived, by sender and receiver.
    heard_us: BTreeMap<(u64, u64), u64>,
    /// The last entry that each member has acknowledged to any leader.
    acknowledged: BTreeMap<u64, u64>,
    /// The length of the committed log when each learner was first seen.
    pub(super) joined_at: BTreeMap<u64, u64>,
    pub(super) operator_us: u64,
}

impl Pilots {
    /// Records a delivered message.
    pub(super) fn delivered(&mut self, message: &Message, now_us: u64) {
        match message.r#type() {
            MessageType::MsgHeartbeatResp => {
                self.heard_us.insert((message.from, message.to), now_us);
            }
            MessageType::MsgAppResp if !message.reject => {
                let last = self.acknowledged.entry(message.from).or_default();
                *last = message.index.max(*last);
            }
            _ => {}
        }
    }

    /// Returns an error if the observations do not justify a step.
    pub(super) fn check_step(
        &self,
        step: Step,
        leader: u64,
        learners: &[u64],
        now_us: u64,
    ) -> Result<(), String> {
        let id = step.member().0;
        let caught_up = |id| self.acknowledged.get(id) >= self.joined_at.get(id).or(Some(&1));
        // The margin allows for clock drift, and for the extra check that each clock jump causes.
        let lately = |at_us: &u64| now_us - at_us < TIMEOUT_MS * 1000 * 2 / 3;
        let wrong = match step {
            Step::Promote(_) if caught_up(&id) => return Ok(()),
            Step::Promote(_) => "has not caught up",
            _ if self.heard_us.get(&(id, leader)).is_some_and(lately) => "answered lately",
            Step::RemoveDead(_) if !learners.iter().any(caught_up) => "has no successor",
            _ => return Ok(()),
        };
        Err(format!("the autopilot of member {leader} decides on {step:?}, which {wrong}"))
    }
}
