//! Keeps a sole voter from starting while a member without a quorum says that its data is outdated.

use api::ids::ClusterId;
use repair::{
    member_report::{Activity, MemberReport, State},
    outdated,
};
use tokio::time::sleep;

use super::{Starter, outline};
use crate::life_cycle::{
    outdated::Doubted,
    peers,
    replace::{PAUSE, Version},
};

/// The number of queries in a row that a witness must miss. It may merely be restarting.
const MISSES_MAX: u32 = 5;

impl Starter<'_> {
    /// Waits until the witness has a quorum or is gone. The start then looks for evidence again.
    pub(super) async fn await_witness(&self, note: &Doubted) {
        let dir = &self.local.dir;
        let version = Version::of(dir);
        let own = MemberReport { fault: Some(outdated::fault()), ..outline(self.settings, dir) };
        self.standby.report(&own, Activity::Waiting);
        self.standby.wait_for(&note.advice(&self.local));
        let limit = 3 * self.settings.limits.election_timeout;
        let mut misses = 0;
        while misses < MISSES_MAX && Version::of(dir) == version {
            sleep(5 * PAUSE).await;
            let reports = peers::reports(self.client, &note.0.witness.urls, Some(limit)).await;
            if reports.iter().any(|it| it.state == State::Serving) {
                return;
            }
            let is_upheld =
                reports.iter().any(|it| outdated::upholds_doubt(ClusterId(own.cluster), it));
            misses = if is_upheld { 0 } else { misses + 1 };
        }
    }
}
