//! Checks which survivors must wait beside a serving cluster, and follows their advice.

use std::collections::BTreeSet;

use ::repair::{
    reports::Recovery,
    rules::{
        advice::Remedy,
        fence,
        plan::{self, Order, PlanOptions},
    },
};
use rand::RngExt;

use super::Aftermath;
use crate::{
    cluster::world::{
        driver::Site,
        recovery::{failed, read_report},
    },
    tally,
    verdict::{Check, RunError, fail},
};

/// The rounds that may pass between a peer's response and the advice that it leads to.
const RESPONSE_ROUNDS: u64 = 20;

impl Aftermath {
    /// Returns the hosts within reach that lead a cluster which the survivor `at` of the
    /// `recovered` one must not stop. There are none once the operator has insisted on a recovery.
    pub(super) fn obstacles(&self, at: usize, recovered: u64) -> BTreeSet<usize> {
        let has_insisted = self.orders.values().any(|order| order.overrule.is_some());
        let Some(order) = self.orders.get(&recovered).filter(|_| !has_insisted) else {
            return BTreeSet::new();
        };

        let must_serve = |other: &usize| {
            let server = self.server(*other);
            let cluster = server.ids().0;
            let is_origin = cluster == order.cluster.0;
            let is_later_twin = self.is_earlier_twin(recovered, cluster);
            let has_same_origin = self.lineage(cluster).any(|it| it.cluster == order.cluster);
            if !self.started.contains(&recovered)
                && (is_origin || has_same_origin || self.is_earlier_twin(cluster, recovered))
            {
                return true;
            }

            let has_removed = is_origin && server.knows_removed(order.survivor.id.0);
            let is_larger = !self.grown.contains(&recovered) && server.voters().len() > 1;
            is_larger && (is_later_twin || has_removed)
        };
        let leaders = self.reachable(at).into_iter().filter(|other| self.leads_quorum(*other));
        leaders.filter(must_serve).collect()
    }

    /// Records what a host would find if it asked the others now.
    pub(super) fn note_quorums(&mut self, at: usize) {
        for leader in 0..self.hosts.len() {
            if self.leads_quorum(leader) {
                self.last_quorum.insert(self.server(leader).ids().0, self.round);
            }
        }

        if !self.hosts[at].obstacles.is_empty() {
            let present = self.obstacles(at, self.server(at).ids().0);
            self.hosts[at].obstacles.retain(|other| present.contains(other));
        }
    }

    pub(super) fn check_start(&mut self, at: usize) -> Result<(), RunError> {
        // The host may have joined another cluster in this round.
        self.note_quorums(at);
        let own = self.server(at).ids().0;
        self.started.insert(own);
        let Some(other) = self.hosts[at].obstacles.first() else { return Ok(()) };
        let serving = self.server(*other).ids().0;
        fail(Check::Leftovers, format!("the survivor of {own:x} starts while {serving:x} serves"))
    }

    /// A survivor waits for a decision only if the cluster that it names has just had a quorum, and
    /// has done without it or is the one that it was to replace.
    pub(super) fn check_wait(&mut self, at: usize, cluster: u64) -> Result<(), RunError> {
        tally::ran(Check::Recovery);
        let own = self.server(at).ids().0;
        let is_origin = self.orders.get(&own).is_some_and(|order| order.cluster.0 == cluster);
        let is_abandoned = is_origin && !self.written.contains(&own);
        let had_quorum =
            self.last_quorum.get(&cluster).is_some_and(|it| it + RESPONSE_ROUNDS >= self.round);
        if !(had_quorum && (is_abandoned || self.has_done_without(cluster, own))) {
            let what = format!("the survivor of {own:x} has no cause to wait for {cluster:x}");
            return fail(Check::Recovery, what);
        }

        self.counts.push(match is_abandoned {
            true => "survivors wait beside their old cluster",
            false => "survivors wait beside a cluster that has done without them",
        });
        Ok(())
    }

    /// No host is fenced by a cluster that has never run.
    pub(super) fn check_fences(&self) -> Result<(), RunError> {
        let volumes = self.hosts.iter().filter_map(|host| host.server.volume.as_ref());
        for fence in volumes.filter_map(|volume| volume.fence.as_ref()) {
            tally::ran(Check::Leftovers);
            if !self.started.contains(&fence.by.0) {
                return fail(Check::Leftovers, format!("{} fences before it has run", fence.by));
            }
        }
        Ok(())
    }

    /// Follows the advice of a survivor that waits for a decision. The operator insists on the
    /// recovery if the other cluster still serves, and otherwise restarts the survivor.
    pub(super) fn judge_recovery(&mut self, at: usize) -> Result<(), RunError> {
        let Some(&Remedy::JudgeRecovery { cluster, .. }) = self.server(at).remedy() else {
            return Ok(());
        };
        self.hosts[at].server.stop(None);
        let leads = |it: &usize| self.leads_quorum(*it) && self.server(*it).ids().0 == cluster.0;
        let Some(leader) = (0..self.hosts.len()).find(leads) else {
            self.counts.push("survivors are restarted as they advise");
            return Ok(());
        };

        let own = read_report(self.hosts[at].server.volume().disk.as_ref().expect("it is down"))?;
        let overrule = Some(cluster);
        let rivals = self.report(leader).recoveries;
        let skipped = fence::skipped(&own, overrule, &rivals.iter().collect::<Vec<&Recovery>>());
        let options =
            PlanOptions { force: true, overrule, now_ms: self.now_ms(), ..PlanOptions::default() };
        let plan = plan::plan(&[own], options, self.rng.random()).map_err(failed)?;

        self.counts.push("operators insist on a recovery");
        self.hosts[at].server.volume().order = Some(Order { skipped, ..plan.order });
        Ok(())
    }
}
