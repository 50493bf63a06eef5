//! The invariants of the aftermath, checked against the orders that the operators gave.

use std::collections::BTreeSet;

use ::repair::rules::plan::Order;

use super::{Aftermath, FAULTY_ROUNDS, Host};
use crate::{
    allowance::Allowance,
    cluster::{CLUSTER, world::driver::Site},
    tally,
    verdict::{Check, RunError, fail},
};

/// The rounds between two checks of a host's monitor.
const MONITOR_ROUNDS: u64 = 10;
/// The rounds for which members of two clusters may be in contact. The winner may need one
/// check to find the loser, and the loser another to find its marker.
const CONTACT_ROUNDS_MAX: u64 = 3 * MONITOR_ROUNDS;

#[derive(Clone, Copy)]
pub(super) struct Contact {
    began: u64,
    /// The last round in which the host that should prevail had no quorum, or else `began`.
    idle_until: u64,
}

impl Aftermath {
    /// Returns the orders that have led to a cluster, the latest first.
    pub(super) fn lineage(&self, cluster: u64) -> impl Iterator<Item = &Order> {
        let latest = self.orders.get(&cluster);
        let all = std::iter::successors(latest, |order| self.orders.get(&order.cluster.0));
        // A recovery that wrongly keeps its cluster's ID would make this endless.
        all.take(self.orders.len())
    }

    /// Returns whether two clusters stem from different recoveries of one cluster, of which that of
    /// `one` was ordered first.
    pub(super) fn is_earlier_twin(&self, one: u64, other: u64) -> bool {
        let rank = |order: &Order| (order.decided_ms, order.new_cluster);
        self.lineage(one).any(|ours| {
            self.lineage(other).any(|it| it.cluster == ours.cluster && rank(ours) < rank(it))
        })
    }

    /// Returns whether the cluster `one` stops `other` if it has a quorum.
    pub(super) fn prevails(&self, one: u64, other: u64) -> bool {
        self.lineage(one).any(|order| order.cluster.0 == other) || self.is_earlier_twin(one, other)
    }

    /// Returns whether a host runs without a quorum, in a recovered cluster that would otherwise
    /// stop the cluster of `other`.
    pub(super) fn is_idle_leftover(&self, at: usize, other: usize) -> bool {
        self.server(at).live().is_some()
            && self.prevails(self.server(at).ids().0, self.server(other).ids().0)
            && !self.has_quorum(at)
    }

    /// Returns whether a cluster is a later twin of the `recovered` one, or has removed the member
    /// that was recovered.
    pub(super) fn has_done_without(&self, cluster: u64, recovered: u64) -> bool {
        let is_dropped =
            |it: &Order| it.cluster.0 == cluster && self.has_removal(cluster, it.survivor.id.0);
        self.is_earlier_twin(recovered, cluster) || self.lineage(recovered).any(is_dropped)
    }

    /// Returns whether a host runs a cluster of several voters that has done without the recovery
    /// of `survivor`.
    pub(super) fn is_witness(&self, at: usize, survivor: usize) -> bool {
        let [cluster, recovered] = [at, survivor].map(|it| self.server(it).ids().0);
        self.server(at).voters().len() > 1 && self.has_done_without(cluster, recovered)
    }

    pub(super) fn check_contacts(&mut self) -> Result<(), RunError> {
        for one in 0..self.hosts.len() {
            (0..one).try_for_each(|other| self.check_contact(one, other))?;
        }
        Ok(())
    }

    fn check_contact(&mut self, one: usize, other: usize) -> Result<(), RunError> {
        let known = self.contacts.remove(&(one, other));
        let [a, b] = [one, other].map(|at| self.server(at).live().map(|_| self.server(at).ids().0));
        let (Some(a), Some(b), true) = (a, b, a != b && self.reaches(one, other)) else {
            return Ok(());
        };
        let are_twins = self.is_earlier_twin(a, b) || self.is_earlier_twin(b, a);
        if known.is_none() && are_twins {
            self.counts.push("twins meet");
        }

        let mut contact = known.unwrap_or(Contact { began: self.round, idle_until: self.round });
        if self.is_idle_leftover(one, other) || self.is_idle_leftover(other, one) {
            contact.idle_until = self.round;
        }
        self.contacts.insert((one, other), contact);

        tally::ran(Check::Twins);
        let both_wrote = self.last_commit.get(&a).min(self.last_commit.get(&b)).map_or(0, |it| *it);
        if both_wrote > contact.idle_until + CONTACT_ROUNDS_MAX {
            let what = format!("clusters {a:x} and {b:x} reach each other and both keep writing");
            return fail(Check::Twins, what);
        }
        if both_wrote > contact.began + CONTACT_ROUNDS_MAX {
            tally::excuse(Allowance::MinorityInContact);
        }
        Ok(())
    }

    pub(super) fn check_voters(&self) -> Result<(), RunError> {
        for host in self.hosts.iter().filter(|host| host.server.ids().0 != CLUSTER.0) {
            let Some(live) = host.server.live() else { continue };
            tally::ran(Check::RejoinQuorum);
            let voters = live.shared().membership().conf_state().voters;
            if let Some(voter) =
                voters.iter().find(|id| !self.had_data.contains(&(host.server.ids().0, **id)))
            {
                return fail(
                    Check::RejoinQuorum,
                    format!(
                        "the quorum of a recovered cluster depends on member {voter:x}, which has no data"
                    ),
                );
            }
        }
        Ok(())
    }

    /// Counts the allowances with which the hosts have settled, or returns why they have not.
    pub(super) fn settle(&self) -> Result<(), String> {
        let hosts = || self.hosts.iter().filter(|host| host.down_until != u64::MAX);
        if hosts().any(|host| host.down_until > self.round || host.is_busy()) {
            return Err("a host is still starting or recovering".to_owned());
        }

        let running: BTreeSet<u64> = hosts()
            .filter(|host| host.server.live().is_some())
            .map(|host| host.server.ids().0)
            .collect();
        let cluster = match running.into_iter().collect::<Vec<_>>()[..] {
            [] | [_] if self.logs.len() == 1 => return Ok(()),
            [cluster] if cluster != CLUSTER.0 => cluster,
            ref running => {
                return Err(format!("these clusters run after a recovery: {running:x?}"));
            }
        };
        if self.last_commit.get(&cluster).is_none_or(|at| *at < FAULTY_ROUNDS) {
            return Err(format!("cluster {cluster:x} accepts no writes"));
        }

        // A leader that has exited after its own removal keeps its last state.
        let leads = |host: &Host| host.down_until != u64::MAX && host.server.leads();
        let leader = self.hosts.iter().position(leads);
        let allowances = self.explain_absences(leader.ok_or("there is no leader")?)?;
        allowances.into_iter().for_each(tally::excuse);
        Ok(())
    }
}
