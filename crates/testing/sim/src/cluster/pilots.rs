//! The state of the autopilots in a run, and the check of their steps.

use std::collections::BTreeMap;

use api::raftpb::{Message, MessageType};
use member_core::{
    autopilot::{Autopilot, Step},
    lookout::Lookout,
};

/// Both times of the policy: shorter than some pauses and partitions, longer than a restart.
pub(super) const PATIENCE_MS: u64 = 7_000;

/// The autopilots of a run, and the facts that they are judged by.
#[derive(Default)]
pub(super) struct Pilots {
    /// By member and life.
    pub(super) leaders: BTreeMap<(u64, u64), (Lookout, Autopilot)>,
    /// When an answer to a heartbeat last arrived, by sender and receiver.
    heard_us: BTreeMap<(u64, u64), u64>,
    /// The last entry that each member has acknowledged to anybody.
    acknowledged: BTreeMap<u64, u64>,
    /// The length of the committed log when each learner was first seen.
    pub(super) joined_at: BTreeMap<u64, u64>,
    pub(super) operator_us: u64,
}

impl Pilots {
    /// Notes a message that arrives.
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

    /// Refuses a step that these facts do not bear out.
    pub(super) fn judge(
        &self,
        step: Step,
        leader: u64,
        learners: &[u64],
        now_us: u64,
    ) -> Result<(), String> {
        let id = step.member().0;
        let caught_up = |id| self.acknowledged.get(id) >= self.joined_at.get(id).or(Some(&1));
        // Clocks drift, and each jump adds a look.
        let lately = |at_us: &u64| now_us - at_us < PATIENCE_MS * 1000 * 2 / 3;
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
