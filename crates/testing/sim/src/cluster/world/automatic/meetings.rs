//! Checks which of two clusters or copies must stop when they meet, and which must not.

use ::repair::reports::{Peer, Service};

use super::{Installation, PODS, checks::Cluster, pod::Pod};
use crate::{
    allowance::Allowance,
    tally,
    verdict::{Check, RunError, fail},
};

/// The rounds within which one of two histories stops serving once they reach each other. Rounds
/// in which the simulator delays one of the member's actions do not count.
const PARTING_ROUNDS: u64 = 30;

/// Returns whether two pods list each other, or the cluster of `one` is larger, has a member at the
/// address of `other`, and is listed by it or has the addresses of all its voters.
fn are_rivals(one: &Pod, other: &Pod) -> bool {
    let one = one.report();
    let other = other.report();
    let (Some(ours), Some(theirs)) = (one.own(), other.own()) else { return false };

    let is_listed = other.list.iter().any(|it| it.is_at(&ours.urls));
    let list_each_other = is_listed && one.list.iter().any(|it| it.is_at(&theirs.urls));
    let has = |at: &Peer| one.voters().any(|it| it.is_at(&at.urls) && !it.name.is_empty());
    let has_address = has(theirs) && (is_listed || other.voters().all(has));
    let is_larger = one.voters().count() > other.voters().count();
    list_each_other || has_address && is_larger
}

impl Installation {
    /// Returns each pair of serving pods of different clusters, in both orders.
    fn serving_pairs(&self) -> Vec<(usize, usize)> {
        let serves = |at: &usize| self.pods[*at].service() == Service::Serving;
        let serving = || (0..self.pods.len()).filter(serves);
        let pairs = serving().flat_map(|one| serving().map(move |other| (one, other)));
        pairs.filter(|(one, other)| self.pods[*one].ids().0 != self.pods[*other].ids().0).collect()
    }

    /// A founder starts no second cluster beside one that it lists or that calls it.
    pub(super) fn check_one_serves(&mut self) -> Result<(), RunError> {
        tally::ran(Check::OneCluster);
        for (one, other) in self.serving_pairs() {
            let [one, other] = [one, other].map(|at| self.root(&self.pods[at]).expect("it serves"));
            if one >= other || !self.rivals.insert((one, other)) {
                continue;
            }

            let missed = |root, unseen| self.clusters[&root].unseen.contains(&unseen);
            if !missed(one, other) && !missed(other, one) {
                let what = format!("the unrelated clusters {one:x} and {other:x} serve");
                return fail(Check::OneCluster, what);
            }
            tally::excuse(Allowance::UnseenCluster);
        }
        Ok(())
    }

    /// Two pods of unrelated clusters do not both keep serving if they [`are_rivals`].
    pub(super) fn check_rivals_part(&mut self) -> Result<(), RunError> {
        let earlier = std::mem::take(&mut self.rival_rounds);
        for pair in self.serving_pairs() {
            let one = &self.pods[pair.0];
            let other = &self.pods[pair.1];
            let have_met = pair.0.max(pair.1) < PODS && self.reaches(pair.0, pair.1);
            if !have_met || self.root(one) == self.root(other) || !are_rivals(one, other) {
                continue;
            }

            let is_prompt = one.process.late_until.max(other.process.late_until) < self.round;
            let rounds = earlier.get(&pair).unwrap_or(&0) + u64::from(is_prompt);
            if rounds > PARTING_ROUNDS {
                let what = format!("the pods {pair:?} keep serving unrelated clusters");
                return fail(Check::OneCluster, what);
            }
            self.rival_rounds.insert(pair, rounds);
        }
        Ok(())
    }

    /// Returns each pair of serving pods whose clusters recoveries have made from one.
    fn serving_relatives(&self) -> Vec<(usize, usize)> {
        let mut pairs = self.serving_pairs();
        pairs.retain(|(one, other)| self.root(&self.pods[*one]) == self.root(&self.pods[*other]));
        pairs
    }

    pub(super) fn are_relatives_parting(&self) -> bool {
        let is_original = |at: usize| !self.pods[at].is_fork();
        self.serving_relatives().into_iter().any(|it| is_original(it.0) && is_original(it.1))
    }

    /// After the faults, at most one of such clusters keeps serving. One of them may begin to serve
    /// only then, so the rounds count from that moment.
    pub(super) fn check_one_remains(&mut self) -> Result<(), RunError> {
        for pair in self.serving_relatives() {
            let one = &self.pods[pair.0];
            let other = &self.pods[pair.1];
            if one.is_fork() || other.is_fork() {
                tally::excuse(Allowance::UnnoticedCopy);
                continue;
            }

            let ids = (one.ids().0, other.ids().0);
            let rounds = self.relative_rounds.entry(ids).or_default();
            rounds.insert(self.round);
            if rounds.len() as u64 > PARTING_ROUNDS {
                let what = format!("the clusters {:x} and {:x} keep serving", ids.0, ids.1);
                return fail(Check::OneCluster, what);
            }
        }
        Ok(())
    }

    /// A member that has served stops only for a cluster that has had as many voters as its own.
    pub(super) fn check_yield(&self, pod: usize, rival: &str) -> Result<(), RunError> {
        let (own, seen) = self.pods[pod].server.process.survey.as_ref().expect("it has asked");
        let rival = seen.iter().find(|it| it.peer.name == rival);
        let to = rival.and_then(|it| it.report.as_ref()).expect("the rival has responded");
        let ours = own.voters().count();
        let theirs = self.clusters[&to.cluster.0].most_voters;
        tally::ran(Check::QuorumServes);
        if own.has_served && theirs < ours {
            let what = format!("a serving cluster of {ours} voters stops for one of {theirs}");
            return fail(Check::QuorumServes, what);
        }
        Ok(())
    }

    /// Only an old copy stops as outdated, or a lone survivor that has not started Raft and whose
    /// relatives have continued without it. If nobody has written to it, a quorum of its old
    /// cluster is enough.
    pub(super) fn check_outdated(&self, pod: usize) -> Result<(), RunError> {
        let server = &self.pods[pod].server;
        let id = self.pods[pod].ids().0;
        let own = &self.clusters[&id];
        let has_continued = |(other_id, other): (&u64, &Cluster)| {
            let mut dropped = own.recoveries.iter().filter(|it| !other.recoveries.contains(it));
            let is_later = dropped.any(|(_, round)| *round <= other.last_commit);
            let counts = other.most_voters > 1 || !own.is_written;
            *other_id != id && other.root == own.root && counts && is_later
        };
        let origin = own.recoveries.iter().nth_back(1).map_or(own.root, |(id, _)| *id);
        let has_resumed = |(_, round): &(u64, u64)| *round <= self.clusters[&origin].last_quorum;
        let is_abandoned = !own.is_written && own.recoveries.last().is_some_and(has_resumed);
        let is_leftover = server.live().is_none()
            && own.voters.len() <= 1
            && (is_abandoned || self.clusters.iter().any(has_continued));
        tally::ran(Check::QuorumServes);
        if !is_leftover && server.data().is_some_and(|it| it.copied.is_none()) {
            return fail(Check::QuorumServes, format!("pod {pod} stops, but its data is current"));
        }
        Ok(())
    }

    /// An old copy does not keep serving beside a leader of its cluster that it lists or is called
    /// by.
    pub(super) fn check_forks_stop(&mut self) -> Result<(), RunError> {
        for at in 0..PODS {
            let fork = &self.pods[at];
            let meets = |leader: usize| {
                let is_listed = fork.process.list.has(&self.peer(leader).urls);
                self.leads(leader, fork.ids().0)
                    && self.pods[leader].service() == Service::Serving
                    && (is_listed && self.reaches(at, leader) || self.calls_address(leader, at))
            };
            let has_met =
                fork.is_fork() && fork.service() == Service::Serving && (0..PODS).any(meets);
            let is_prompt = fork.process.late_until < self.round;
            let rounds = &mut self.pods[at].process.forked_rounds;
            *rounds = if has_met { *rounds + u64::from(is_prompt) } else { 0 };
            if *rounds > PARTING_ROUNDS {
                let what = format!("pod {at} keeps serving an old copy beside its cluster");
                return fail(Check::OneHistory, what);
            }
        }
        Ok(())
    }
}
