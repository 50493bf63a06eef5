//! The autopilot settings that an operator has set at run time. They are replicated and stored, and
//! override the leader's flags.

use api::oxetcdpb::{AutopilotSettings, SetAutopilotRequest};
use backend::{Op, schema};
use prost::Message;

use crate::Membership;

impl Membership {
    pub fn autopilot(&self) -> &AutopilotSettings {
        &self.autopilot
    }

    /// Returns a checksum of the autopilot's settings and the quotas. Members can differ in these,
    /// because etcd skips the entries that change them.
    pub fn settings_hash(&self) -> u32 {
        let quotas = self.quotas.iter().map(Message::encode_length_delimited_to_vec);
        let autopilot = crc32c::crc32c(&self.autopilot.encode_length_delimited_to_vec());
        quotas.fold(autopilot, |hash, quota| crc32c::crc32c_append(hash, &quota))
    }

    /// Changes the settings that are present in the request.
    pub fn set_autopilot(&mut self, request: SetAutopilotRequest, ops: &mut Vec<Op>) {
        let old = if request.reset { AutopilotSettings::default() } else { self.autopilot.clone() };
        let new = request.settings.unwrap_or_default();
        self.autopilot = AutopilotSettings {
            enabled: new.enabled.or(old.enabled),
            dead_after_ms: new.dead_after_ms.or(old.dead_after_ms),
            start_within_ms: new.start_within_ms.or(old.start_within_ms),
            permanent_learners: new.permanent_learners.or(old.permanent_learners),
        };
        ops.push(schema::cluster::set_autopilot(self.autopilot.encode_to_vec().into()));
    }
}
